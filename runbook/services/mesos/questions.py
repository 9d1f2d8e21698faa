"""The requests that `status` and the rules send to Mesos. Each is sent once per reading of the cluster."""

from __future__ import annotations

from collections.abc import Mapping

from runbook.cluster.cluster import Cluster, question
from runbook.errors import NoLeader, RunbookError, ServiceError
from runbook.services.common.http.client import Timeouts
from runbook.services.common.zookeeper_session import session_of
from runbook.services.mesos.client import Masters, MesosMaster
from runbook.services.mesos.election import Election, MasterView, read_election
from runbook.services.mesos.host_names import names_of_slaves
from runbook.services.mesos.model import ClusterState


@question
def master_views(cluster: Cluster) -> dict[str, MasterView | RunbookError]:
    """Return each master's report or error by host name, and record which ones answered. Raises SecretError."""
    site, timeouts = cluster.site, Timeouts(read=cluster.patience or Timeouts.read)
    with Masters(MesosMaster.of(site, host, timeouts=timeouts) for host in site.having("mesos_master")) as masters:
        views = masters.views()
    for name, view in views.items():
        cluster.note("mesos_master", name, view)
    return views


@question
def leader_state(cluster: Cluster) -> ClusterState:
    """Return the state of the leading master, without waiting again for silent ones. Raises ServiceError."""
    with _connect_to_leader(cluster) as master:
        return master.cluster()


@question
def slave_hosts(cluster: Cluster) -> Mapping[str, str]:
    """Return the names of the site's hosts by their addresses and by the hostnames of their registered slaves."""
    try:
        state = leader_state(cluster)
    except ServiceError:
        return cluster.site.names
    return {**cluster.site.names, **names_of_slaves(cluster.site, state)}


@question
def machines_down(cluster: Cluster) -> frozenset[str]:
    """Return the hostnames and IP addresses of the machines that are down for maintenance. Raises ServiceError."""
    with _connect_to_leader(cluster) as master:
        return master.down()


def is_down(cluster: Cluster, host: str) -> bool:
    """Return whether a host is down for maintenance. Raises ServiceError."""
    return any(slave_hosts(cluster).get(machine) == host for machine in machines_down(cluster))


def leading(cluster: Cluster) -> list[str]:
    """Return the hosts whose master is elected and has recovered the registry."""
    views = master_views(cluster).items()
    return [name for name, view in views if isinstance(view, MasterView) and view.elected and view.recovered]


def _connect_to_leader(cluster: Cluster) -> MesosMaster:
    if names := leading(cluster):
        return MesosMaster.of(cluster.site, cluster.site.host(names[0]))
    raise NoLeader("no leading master answers", "run `runbook status SITE`")


@question
def election(cluster: Cluster) -> Election:
    """Return the masters' election in ZooKeeper. Raises ServiceError and SecretError."""
    with session_of(cluster.site, timeout=5.0) as zookeeper:
        return read_election(zookeeper, cluster.site.mesos.zk_path)
