"""Whether the slaves of a site are registered with the leading master.

Sources: recordings of Mesos 0.28.0 (tests/payloads); the 2016 guide's 3.2.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

lazy import pandas as pd

from runbook._util.wording import plural
from runbook.engine.checks import CheckOutcome
from runbook.errors import RunbookError
from runbook.services.common.daemon.addresses import ips_of
from runbook.services.common.machines import without_port
from runbook.services.mesos.client import State
from runbook.services.mesos.election import address_of
from runbook.services.mesos.host_names import slaves_by_host
from runbook.services.mesos.model import ClusterState, SlaveRecord
from runbook.services.mesos.tables import attributes_text
from runbook.site import Role, Site
from runbook.views.cells import NO_COUNT, NO_TIME, time_cell
from runbook.views.tables import Table


def list_announced_addresses(site: Site, role: Role, port: str) -> dict[str, str]:
    """Return the `ip:port` that the daemon of each host with `role` announces, by host name."""
    return {name: f"{ip}:{site.on(name).value(port)}" for name, ip in ips_of(site.having(role)).items()}


@dataclass(frozen=True)
class Registrations:
    """The slaves of a site at one moment, as the leader lists them.

    `addresses`: the `ip:port` of each slave, by host name. `cluster`: the state from the leader; None if no leader
    answered, in which case `problem` is the error.
    """

    addresses: Mapping[str, str]
    cluster: ClusterState | None = None
    problem: RunbookError | None = None

    @cached_property
    def slaves(self) -> Mapping[str, SlaveRecord]:
        """The registered slaves, by host name. One at another port counts only if none is at the host's `ip:port`."""
        if self.cluster is None:
            return {}
        names = {without_port(address): host for host, address in self.addresses.items()}
        slaves = slaves_by_host(self.cluster, self.addresses, names)
        return {host: slave for host in self.addresses if (slave := slaves[host])}

    @classmethod
    def of(cls, addresses: Mapping[str, str], state: State) -> Registrations:
        return cls(addresses, ClusterState.of(state))

    def at_other_ports(self, host: str) -> list[SlaveRecord]:
        """Return the active slaves at the IP address of a host whose port is not that of the parameters."""
        address = self.addresses[host]
        active = (slave for slave in self.cluster.slaves if slave.active) if self.cluster else ()
        return [slave for slave in active if slave.endpoint != address and slave.address == without_port(address)]

    def is_deactivated(self, host: str) -> bool:
        """Return whether an operator has deactivated or drained the slave of a host (Mesos 1.9 and later)."""
        return host in self.slaves and bool(self.slaves[host].deactivated)

    def registered(self, hosts: Sequence[str], *, or_deactivated: bool = False) -> CheckOutcome:
        """Check that the slaves on `hosts` (host names) are registered with the leader and active.

        `or_deactivated`: also accept a slave that an operator has deactivated.
        """
        if self.cluster is None:
            assert self.problem is not None
            return CheckOutcome.of_error(self.problem)
        missing = [host for host in hosts if host not in self.slaves]
        inactive = [host for host in hosts if host in self.slaves and not self.slaves[host].active]
        lost = [host for host in inactive if not self.is_deactivated(host)]
        deactivated = [host for host in inactive if self.is_deactivated(host) and not or_deactivated]
        hosts_by_problem = {
            "not registered": missing,
            "does not answer the leader": lost,
            "deactivated, so it receives no tasks": deactivated,
        }
        problems = [f"{', '.join(names)}: {problem}" for problem, names in hosts_by_problem.items() if names]
        leader = address_of(self.cluster.leader or "")
        hint = (
            "read the log of the slave (section 3.2); check that it and the leader reach each other's address and port"
        )
        if not problems:
            text = f"{plural(len(hosts), 'slave is', 'slaves are')} registered with {leader}"
            return CheckOutcome(True, text, hint=hint)
        if not missing and not lost:
            hint = "when its maintenance is over, run the operation return_slaves"
        outcome = CheckOutcome(False, "; ".join(problems), self.table(hosts).shown, hint)
        return outcome.blaming(*missing, *lost, *deactivated)

    def table(self, hosts: Sequence[str] | None = None) -> Table:
        """Return the slaves on `hosts` (host names; default: all), with a column for each amount.

        The frame also has the hidden columns `CPUs`, `memory`, `disk` (GB) and `ports` as text: `total / used / free`.
        """
        names = list(self.addresses if hosts is None else hosts)
        tasks = Counter(task.slave_id for task in self.cluster.live_tasks) if self.cluster else Counter()
        state = "not registered" if self.problem is None else "unknown"
        unlisted_cells = {"state": state, "tasks": NO_COUNT, "registered (UTC)": NO_TIME}
        rows = [
            {"host": name}
            | (_build_slave_row(slave, tasks[slave.id]) if (slave := self.slaves.get(name)) else unlisted_cells)
            for name in names
        ]
        attributes = ["attributes"] if any(row.get("attributes") for row in rows) else []
        frame = pd.DataFrame(rows, columns=[*SLAVE_COLUMNS, *attributes], dtype=object).fillna("")
        frame[list(_AMOUNTS)] = pd.DataFrame(rows, columns=list(_AMOUNTS), dtype="float64")
        order = ["host", "state", *_AMOUNTS, *SLAVE_COLUMNS[2:], *attributes]
        caption = f"Mesos: {plural(len(names), 'slave')}"
        return Table(frame[order], caption, states=("state",), hidden=tuple(_RESOURCES))


SLAVE_COLUMNS = [
    *("host", "state", "slave id", "CPUs", "memory", "disk", "ports", "port ranges", "tasks", "registered (UTC)"),
    "version",
]
_RESOURCES = {"CPUs": "cpus", "memory": "mem", "disk": "disk", "ports": "ports"}
_IN_MB = ("memory", "disk")
_PARTS = ("total", "used", "free")
_AMOUNTS = {
    f"{heading} {part}{' (MB)' if heading in _IN_MB else ''}": (name, part)
    for heading, name in _RESOURCES.items()
    for part in _PARTS
}
"""The resource and the part of it for each amount that is shown."""


def _build_slave_row(slave: SlaveRecord, tasks: int) -> dict[str, Any]:
    """Return the cells of a registered slave for `Registrations.table`. `tasks`: the number of its live tasks."""
    since = slave.reregistered_time or slave.registered_time
    parts = dict(zip(_PARTS, (slave.resources, slave.used_resources, slave.free), strict=True))
    return {
        **{heading: parts[part].amount(name) for heading, (name, part) in _AMOUNTS.items()},
        "state": _describe_state(slave),
        "slave id": slave.id,
        "CPUs": " / ".join(f"{part.cpus:.4g}" for part in parts.values()),
        "memory": " / ".join(f"{part.mem / 1024:.4g}" for part in parts.values()),
        "disk": " / ".join(f"{part.disk / 1024:.4g}" for part in parts.values()),
        "ports": " / ".join(str(len(part.ports)) for part in parts.values()),
        "port ranges": str(slave.resources.ports),
        "tasks": tasks,
        "registered (UTC)": time_cell(since or None),
        "attributes": attributes_text(slave),
        "version": slave.version,
    }


def _describe_state(slave: SlaveRecord) -> str:
    if slave.deactivated:
        return "deactivated"
    return "active" if slave.active else "lost"
