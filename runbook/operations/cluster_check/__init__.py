"""The daily check of a cluster: what will fail soon, and what to do about it.

chapter      the methods of the notebook
thresholds   the limits, each a parameter of the notebook
hosts        disks, clocks, logs, reboots and certificates, read over SSH
zookeeper    members, znodes and connections
scheduling   masters, slaves, Marathon: capacity without the largest slave, failing tasks, deployments, versions
stranded     tasks that Marathon counts on a slave that the leading master has no contact with
backups      the age of the last backup and proof; which hosts could be rebuilt
baseline     the numbers of the last check, for forecasts
"""

from runbook.operations.cluster_check.chapter import ClusterCheck

__all__ = ["ClusterCheck"]
