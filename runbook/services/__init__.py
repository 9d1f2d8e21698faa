"""The code for each system of the cluster, in the order of the 2016 guide's chapters.

    0  overview     1  zookeeper    2, 3  mesos       4  marathon
    5  docker       6  mysql        7     registry    8  registry_web

Begin with the `chapter` of a system: its methods are the cells of the notebook. Beside it, `steps` is the desired state
of a host, `checks` has the claims about the running system, `client` asks it, and `rules` explain why it does not work.

Four packages serve several systems: `common` (settings and restarts of daemons, HTTP, logs), `versions` (upgrades),
`syslog` (log files), and `guarding` (the daemons' guards for a user's own steps).
"""
