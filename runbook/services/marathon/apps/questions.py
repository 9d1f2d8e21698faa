"""The question to Mesos and Marathon about room for tasks."""

from runbook.cluster.cluster import Cluster, question
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.questions import answering_client
from runbook.services.mesos.questions import leader_state


@question
def capacity(cluster: Cluster) -> ClusterCapacity:
    """Return the slaves as Marathon sees them. Raises ServiceError."""
    slaves = ClusterCapacity(leader_state(cluster).slaves)
    with answering_client(cluster) as marathon:
        return slaves.seen_by(marathon)
