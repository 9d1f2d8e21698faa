"""Read the slaves of a site as a `ClusterCapacity`, and find the hostname of a host's slave."""

from runbook.cluster.cluster import Cluster
from runbook.errors import ServiceError
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.questions import capacity
from runbook.services.mesos.host_names import host_names
from runbook.services.mesos.questions import leader_state
from runbook.site import Site


def slaves_of(site: Site) -> ClusterCapacity:
    """Ask Mesos, and Marathon if its role matters, and return the slaves. Raises ServiceError if Mesos is silent."""
    if not site.having("marathon"):
        return ClusterCapacity(leader_state(Cluster(site)).slaves)
    return capacity(Cluster(site))


def registered_hostname(site: Site, host: str) -> str:
    """Return the hostname by which a constraint must name the slave on `host`.

    It is empty if the slave is not registered, or if Mesos does not answer.
    """
    if not site.having("mesos_master"):
        return ""
    try:
        state = leader_state(Cluster(site))
    except ServiceError:
        return ""
    names = host_names(site, state)
    slaves = sorted(state.slaves, key=lambda slave: not slave.active)  # an earlier registration may be listed
    return next((slave.hostname for slave in slaves if names.get(slave.hostname) == host), "")
