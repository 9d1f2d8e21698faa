"""Mesos, chapters 2 and 3 of the 2016 guide. Begin with `master.chapter` or `slave.chapter`.

`master` and `slave` set up and change one daemon each. `rules` explain why one does not work. The rest is shared:

- On a host: `steps` installs the package; `flags`, `wrapper` and `configuration` describe the settings; `workload`
  reads what Mesos has started.
- Over HTTP: `client` asks; `model` has the answers as types, and `tables` as DataFrames; `election`
  finds the leader; `host_names` matches slaves with the hosts of the site.

Mesos 1.0 renamed slaves to agents in its flags and logs, but not in the JSON state and the paths used here. The runbook
keeps the name that the 2016 guide uses.
"""
