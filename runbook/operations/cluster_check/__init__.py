"""The daily check of a cluster: what will fail soon, and what to do about it. Begin with `chapter`.

chapter      the methods of the notebook; the first runs the catalogue (`runbook.cluster.causes`)
measured     the numbers that the next check compares with
access       the services that have no authentication
backups      the age of the last backup and proof; which hosts could be rebuilt
comparison   what is new, worse, still there, gone or accepted
ids          the ids that findings can have
verdict      the sentence on the cluster with which the check ends
"""

from runbook.operations.cluster_check.chapter import ClusterCheck

__all__ = ["ClusterCheck"]
