"""The questions to Mesos. A reading of the cluster asks each once."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook.cluster.cluster import Cluster, question
from runbook.errors import NoLeader, RunbookError, ServiceError
from runbook.hosts.facts import Unknown
from runbook.services.common.daemon.addresses import ip_of, ips_of
from runbook.services.common.http.client import Timeouts
from runbook.services.common.machines import without_port
from runbook.services.common.zookeeper_session import SESSION_TIMEOUT, session_of
from runbook.services.mesos.client import Masters, MesosMaster, MesosSlave, State, masters_of
from runbook.services.mesos.election import Election, MasterView, read_election
from runbook.services.mesos.ensemble import MasterEnsemble, find_process_and_replica
from runbook.services.mesos.host_names import names_of_slaves
from runbook.services.mesos.model import ClusterState, ExecutorUse, TaskRecord
from runbook.services.mesos.registrations import Registrations, list_announced_addresses

_HURRIED = 5.0
"""Seconds for which a diagnosis waits for a session with ZooKeeper."""


@question
def master_views(cluster: Cluster, *others: str) -> dict[str, MasterView | RunbookError]:
    """Return the report or error of each master, and of those on the hosts `others`, by name. Raises SecretError."""
    site, timeouts = cluster.site, Timeouts(read=cluster.patience or Timeouts.read)
    hosts = (*site.having("mesos_master"), *map(site.host, others))
    with Masters(MesosMaster.of(site, host, timeouts=timeouts) for host in hosts) as masters:
        views = masters.views()
    for name, view in views.items():
        cluster.note("mesos_master", name, view)
    return views


@question
def master_ensemble(cluster: Cluster, *, probes: bool = False, also: str = "") -> MasterEnsemble:
    """Ask ZooKeeper and every master. Raises ServiceError if ZooKeeper does not answer.

    `probes`: look for the process of each master that does not answer, over the reading's connections.
    `also`: ask the master on this host too, and those on all other hosts without the role that have a log replica.
    """
    site, listed = cluster.site, election(cluster)
    others = [host for host in site.hosts if host.name == also]
    if others:
        others += [host for host in site.hosts if ip_of(host) in map(without_port, listed.replicas)]
    members = {host.name: host for host in (*site.having("mesos_master"), *others)}
    addresses = {name: f"{ip}:{site.on(name).mesos.master.port}" for name, ip in ips_of(members.values()).items()}
    views = master_views(cluster, *(name for name, host in members.items() if "mesos_master" not in host.roles))
    ensemble = MasterEnsemble(views, listed, addresses, site.quorum)
    if not probes:
        return ensemble
    silent = cluster.hosts.only(*(views.keys() - ensemble.answering.keys()))
    answers = silent.examine(partial(find_process_and_replica, site))
    known = {host: answer for host, answer in answers.items() if not isinstance(answer, Unknown)}
    processes = {host: runs for host, (runs, _) in known.items()}
    with_log = frozenset(host for host, (_, has_log) in known.items() if has_log)
    return replace(ensemble, processes=processes, with_log=with_log)


@question
def master_metrics(cluster: Cluster, host: str) -> Mapping[str, float]:
    """Return the metrics of the master on a host. Raises ServiceError."""
    with MesosMaster.of(cluster.site, cluster.site.host(host)) as master:
        return master.metrics()


@question
def flags_in_use(cluster: Cluster, host: str) -> Mapping[str, str]:
    """Return the flags that the master on a host runs with. Raises ServiceError."""
    with MesosMaster.of(cluster.site, cluster.site.host(host)) as master:
        return master.flags()


@question
def leader_state(cluster: Cluster) -> ClusterState:
    """Return the state of the leading master. Raises ServiceError."""
    with _connect_to_leader(cluster) if cluster.skips_silent else masters_of(cluster.site) as leader:
        return leader.cluster()


@question
def slave_registrations(cluster: Cluster) -> Registrations:
    """Return the slaves as the leader lists them. If no leader answers, set `problem` instead of raising the error."""
    addresses = list_announced_addresses(cluster.site, "mesos_slave", "mesos.slave.port")
    try:
        return Registrations(addresses, leader_state(cluster))
    except ServiceError as error:
        return Registrations(addresses, problem=error)


@question
def slave_hosts(cluster: Cluster) -> Mapping[str, str]:
    """Return the names of the site's hosts by their addresses and by the hostnames of their registered slaves."""
    try:
        state = leader_state(cluster)
    except ServiceError:
        return cluster.site.names
    return {**cluster.site.names, **names_of_slaves(cluster.site, state)}


@question
def last_statuses(cluster: Cluster) -> Mapping[str, State]:
    """Return each task's last status by its id; none before Mesos 1.1, which does not tell. Raises ServiceError."""
    if leader_state(cluster).version.startswith(("0.", "1.0.")):
        return {}
    with masters_of(cluster.site) as masters:
        return masters.leader().last_statuses()


@question
def slave_tasks(cluster: Cluster, *hosts: str, live: bool) -> dict[str, list[TaskRecord] | ServiceError]:
    """Return the ended tasks of the slave on each host, with `live` all, or its error. Raises SecretError."""
    return _ask_slaves(cluster, hosts, partial(MesosSlave.tasks, live=live))


@question
def slave_statistics(cluster: Cluster, *hosts: str) -> dict[str, list[ExecutorUse] | ServiceError]:
    """Return what the executors on each host use, or the error of its slave. Raises SecretError."""
    return _ask_slaves(cluster, hosts, MesosSlave.statistics)


def _ask_slaves[T](
    cluster: Cluster, names: Collection[str], ask: Callable[[MesosSlave], T]
) -> dict[str, T | ServiceError]:
    hosts = {host.name: host for host in cluster.site.hosts}

    def ask_slave(name: str) -> T | ServiceError:
        try:
            with MesosSlave.of(cluster.site, hosts[name]) as slave:
                return ask(slave)
        except ServiceError as error:
            return error

    return dict(zip(names, run_concurrently(ask_slave, names), strict=True))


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
    with session_of(cluster.site, timeout=_HURRIED if cluster.skips_silent else SESSION_TIMEOUT) as zookeeper:
        return read_election(zookeeper, cluster.site.mesos.zk_path)
