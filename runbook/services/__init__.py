"""The code for each system of the cluster, in the order of the 2016 guide's chapters.

    1  zookeeper    2, 3  mesos    4  marathon    5  docker    6  mysql    7  registry    8  registry_web

Begin with the `chapter` of a system: its methods are the cells of the notebook. docs/architecture.md lists the modules
beside it.

Four packages serve several systems: `common` (settings and restarts of daemons, HTTP, logs), `versions` (upgrades),
`syslog` (log files), and `platform` (rules about a host's disks, clocks and kernel).
"""
