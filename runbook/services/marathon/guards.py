"""The preconditions of a restart of a Marathon instance."""

from itertools import permutations

from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.services.common.links import check_routes
from runbook.services.marathon.instances import stalls
from runbook.services.marathon.instances.checks import Instances
from runbook.services.marathon.questions import join_times, marathon_instances
from runbook.services.mesos.questions import master_ensemble
from runbook.site import HostParameters, Site


def can_spare(hosts: Hosts, host: HostParameters, instances: Instances) -> CheckOutcome:
    """Check that the instance on `host` may restart; if it leads, also that no running one has stalled (over SSH).

    The connections that its new process needs are tried too.
    """
    running = hosts.only(*instances.answering, *instances.misled)
    if instances.leader == host.name:
        successors = stalls.none_stalled(running, lambda: join_times(Cluster(hosts.site)))
        if not successors.holds:
            return successors
    spared = instances.can_spare(host.name)
    if spared.holds and host.name in instances.answering and not (rejoins := _can_rejoin(hosts, host, instances)).holds:
        return rejoins
    return spared


def can_rejoin(site: Site, host: str, afresh: Afresh = Cluster) -> CheckOutcome:
    """Check that a new instance on `host` gets its connections. Pass if the present one does not answer."""
    instances = marathon_instances(Cluster(site))
    if host not in instances.answering:
        return CheckOutcome(True, f"{host} has no connection to lose")
    with afresh(site) as cluster:
        return _can_rejoin(cluster.hosts, site.host(host), instances)


def _can_rejoin(hosts: Hosts, host: HostParameters, instances: Instances) -> CheckOutcome:
    """Check that a new instance on `host` reaches ZooKeeper and the leading master, and the instances each other.

    That master must also reach each instance at its `libprocess_port`, or that instance gets no offers as the leader.
    """
    pairs = permutations(instances.answering, 2)
    routes = [(caller, called, hosts.site.on(called).marathon.api_port) for caller, called in pairs]
    if master := master_ensemble(Cluster(hosts.site)).leader:
        routes.append((host.name, master, hosts.site.on(master).mesos.master.port))
        ports = {name: hosts.site.on(name).marathon.libprocess_port for name in instances.answering}
        routes += [(master, name, port) for name, port in ports.items() if port]
    return check_routes(hosts, routes, host.name)
