"""The state of each role on each host, from the last data of all sources."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from runbook.board.rows import host_name
from runbook.board.sources import Reading
from runbook.board.state import Containers, MarathonState, MastersState, MemberState, MesosState, RegistryState
from runbook.errors import RunbookError
from runbook.services.marathon.client import InstanceView
from runbook.services.mesos.election import MasterView
from runbook.site import Role, Site

UNKNOWN = "unknown"
"""The state of a role whose source has no current data."""
SILENT = "no answer"


@dataclass(frozen=True)
class ClusterReadings:
    """The last reading of each source."""

    zookeeper: Reading[Sequence[MemberState]] = field(default_factory=Reading)
    masters: Reading[MastersState] = field(default_factory=Reading)
    mesos: Reading[MesosState] = field(default_factory=Reading)
    marathon: Reading[MarathonState] = field(default_factory=Reading)
    containers: Reading[Containers] = field(default_factory=Reading)
    registry: Reading[RegistryState] = field(default_factory=Reading)


def node_states(site: Site, readings: ClusterReadings) -> Mapping[tuple[str, Role], str]:
    """Return the state of each role of each host, by host name and role: `leader`, `active`, `no answer`, ….

    A role is `unknown` until its source has data, and while its source fails.
    """
    states = {**dict(_coordination(readings)), **dict(_workloads(site, readings))}
    return {(host.name, role): states.get((host.name, role), UNKNOWN) for host in site.hosts for role in host.roles}


def master_state(view: MasterView | RunbookError) -> str:
    """Return the state of a Mesos master by its own report: `leader`, `standby` or `no answer`."""
    if not isinstance(view, MasterView):
        return SILENT
    return "leader" if view.elected else "standby"


def instance_state(view: InstanceView) -> str:
    """Return the state of a Marathon instance by its own report: `leader`, `standby` or `no answer`."""
    if view.problem:
        return SILENT
    return "leader" if view.leader == view.address else "standby"


def _coordination(readings: ClusterReadings) -> Iterator[tuple[tuple[str, Role], str]]:
    """Yield the states of the members of the ensemble, and of the masters."""
    for member in readings.zookeeper.current or ():
        yield (member.host, "zookeeper"), member.mode or SILENT
    for host, view in readings.masters.current.views.items() if readings.masters.current else ():
        yield (host, "mesos_master"), master_state(view)


def _workloads(site: Site, readings: ClusterReadings) -> Iterator[tuple[tuple[str, Role], str]]:
    """Yield the states of slaves, Marathon, Docker and the registry."""
    mesos, names = readings.mesos.current, site.names
    if mesos:
        states = {host_name(slave, names): mesos.state_of(slave) for slave in mesos.cluster.slaves}
        for host in site.having("mesos_slave"):
            yield (host.name, "mesos_slave"), states.get(host.name, "not registered")
    for view in readings.marathon.current.instances if readings.marathon.current else ():
        yield (view.name, "marathon"), instance_state(view)
    containers = readings.containers.current
    if containers is not None:
        web_ui = site.registry_web.container
        running = {item.host for item in containers.running if item.name == web_ui}
        for host in site.hosts:
            silent = host.name in containers.errors
            yield (host.name, "docker"), SILENT if silent else "running"
            yield (host.name, "registry_web"), SILENT if silent else "running" if host.name in running else "down"
    for host in site.having("registry"):
        if readings.registry.error:
            yield (host.name, "registry"), SILENT
        elif readings.registry.data is not None:
            yield (host.name, "registry"), "running"
