"""Docker on the hosts of a site: its package, its daemon and its images (2016 guide, 5).

Begin with `chapter.DockerHosts`, then read `steps`: the desired state of a host.

A setting takes the way that `services.common.daemon` describes:

- read: `settings` (daemon.json); compare: `running` (`docker info`); write: `writing`
- restart: `steps.DockerService`, with `restart` (what it activates and loses) and `workload` (the containers it ends)
- check: `daemon.DockerDaemon`, with `checks.DockerSnapshot`; roll back: `steps.DockerUnit`

`upgrade` judges another package. `client` and `tables` show engines, containers and images; `rules` explain failures.
"""
