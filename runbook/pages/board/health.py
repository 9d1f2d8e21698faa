"""The state of each role on each host, from the last data of all sources."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.overview.daemon_states import SILENT, UNKNOWN, failure_state, instance_state, master_state
from runbook.pages.board.sources import Reading
from runbook.pages.board.state import Containers, MarathonState, MastersState, MesosState, RegistryState
from runbook.services.mesos.host_names import slave_endpoints, slaves_by_host
from runbook.services.zookeeper.ensemble import EnsembleMember
from runbook.site import Role, Site
from runbook.views.findings import DEAD_HOST_ID


@dataclass(frozen=True)
class ClusterReadings:
    """The last reading of each source."""

    zookeeper: Reading[Sequence[EnsembleMember]] = field(default_factory=Reading)
    masters: Reading[MastersState] = field(default_factory=Reading)
    mesos: Reading[MesosState] = field(default_factory=Reading)
    marathon: Reading[MarathonState] = field(default_factory=Reading)
    containers: Reading[Containers] = field(default_factory=Reading)
    registry: Reading[RegistryState] = field(default_factory=Reading)
    causes: Reading[Diagnosis] = field(default_factory=Reading)


def node_states(site: Site, readings: ClusterReadings) -> Mapping[tuple[str, Role], str]:
    """Return the state of each role of each host, by host name and role: `leader`, `active`, `no answer`, ….

    A role is `unknown` until its source has data, and while its source fails. On a host that the diagnosis has found
    dead, it is `unreachable` instead. So is the slave there, which Mesos still lists as active for a while.
    """
    states = {**dict(_list_member_and_master_states(readings)), **dict(_list_workload_states(site, readings))}
    dead = {finding.subject for finding in readings.causes.current or () if finding.id == DEAD_HOST_ID}

    def judge(host: str, role: Role) -> str:
        state = states.get((host, role), UNKNOWN)
        return "unreachable" if host in dead and state in (UNKNOWN, "active") else state

    return {(host.name, role): judge(host.name, role) for host in site.hosts for role in host.roles}


def _list_member_and_master_states(readings: ClusterReadings) -> Iterator[tuple[tuple[str, Role], str]]:
    """Yield `((host, role), state)` for each ZooKeeper member and Mesos master, if their source has data."""
    for member in readings.zookeeper.current or ():
        yield (member.host, "zookeeper"), failure_state(member.error) if member.error else member.mode
    for host, view in readings.masters.current.views.items() if readings.masters.current else ():
        yield (host, "mesos_master"), master_state(view)


def _list_workload_states(site: Site, readings: ClusterReadings) -> Iterator[tuple[tuple[str, Role], str]]:
    """Yield `((host, role), state)` for slaves, Marathon, Docker, the registry and its web UI, as far as known."""
    if mesos := readings.mesos.current:
        names = {**site.names, **mesos.names}
        slaves = slaves_by_host(mesos.cluster, slave_endpoints(site), names)
        for host in site.having("mesos_slave"):
            slave = slaves[host.name]
            yield (host.name, "mesos_slave"), mesos.state_of(slave) if slave else "not registered"
    for view in readings.marathon.current.instances if readings.marathon.current else ():
        yield (view.name, "marathon"), instance_state(view)
    containers = readings.containers.current
    if containers is not None:
        web_ui = site.registry_web.container
        running = {item.host for item in containers.running if item.name == web_ui}
        for host in site.hosts:
            silent = host.name in containers.errors
            failure = UNKNOWN if host.name in containers.unreachable else SILENT
            yield (host.name, "docker"), failure if silent else "running"
            web_state = "running" if host.name in running else "down"
            yield (host.name, "registry_web"), failure if silent else web_state
    for host in site.having("registry"):
        if readings.registry.error:
            yield (host.name, "registry"), failure_state(readings.registry.error)
        elif readings.registry.data is not None:
            yield (host.name, "registry"), "running"
