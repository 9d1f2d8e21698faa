"""ZooKeeper: the ensemble that elects the leaders of Mesos and Marathon.

Begin with `chapter.ZooKeeper`, then read `steps`: the desired state of a member.

A setting takes the way that `services.common.daemon` describes:

- read: `config` (zoo.cfg), `settings` (the keys of each version), `member`; compare: `running`; write: `writing`
- restart: `member_service.ManagedMember`, with `restart` (what it activates and loses) and `guard` (quorum and data)
- check: `daemon.ZooKeeperDaemon`; roll back: `member_service.ManagedMember`

Beside that way:

- `install`: Apache's archive; `process`, `boot`: its start; `files`, `admin_server`, `foreign`: its other settings
- `client`: four-letter words; `checks`: what must be true of the ensemble; `marathon`: Marathon after a restart
- `rules`: why a member does not start or serve, from its `report` and its answers to the `questions`

Sources: ZooKeeper's Administrator's Guide of 3.4.6 (configuration) and zkServer.sh of 3.4.6.
"""
