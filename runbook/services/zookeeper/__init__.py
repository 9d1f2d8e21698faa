"""ZooKeeper: the ensemble that elects the leaders of Mesos and Marathon. Each module is for one subject.

- `chapter`: the chapter that a notebook opens; `steps`: the desired state of a member; `config`: zoo.cfg
- `install`: Apache's archive; `daemon`, `process`, `boot`: its start; `files`, `admin_server`: its other settings
- `client`: four-letter words; `checks`: what must be true of the ensemble; `marathon`: Marathon after a restart
- `rules`: why a member does not start or serve, from its `report` and its answers to the `questions`

Sources: ZooKeeper's Administrator's Guide of 3.4.6 (configuration) and zkServer.sh of 3.4.6.
"""
