"""The Mesos masters and slaves of a site. Each module covers one subject:

- `chapter`: the chapters that notebooks open; `steps`: the desired state of a host; `flags`: the flags of mesos-master
  and mesos-slave; `packaging`: the packages of Mesosphere and of Apache
- `slaves`: configure and start slaves; `forecast`: the effect of new settings on them; `slave_info`: the settings that
  Mesos refuses for a registered slave; `reset`: registration under a new id
- `maintenance`: take a slave out of service, and return it
- `client`: HTTP clients; `election`: which master leads; `checks`: checks of masters and slaves
- `model`: the state of the cluster as types; `tables`: the same as DataFrames, for display
- `resources`: the values of resources and attributes; `diagnose`: known failures

Mesos 1.0 renamed slaves to agents in its flags and logs, but not in the JSON state and the paths used here. The runbook
keeps the name that the document uses.
"""
