"""Forecast on which slaves a task of an app fits: for deployments, drains, the daily check and the board.

It is a forecast: Marathon takes the first offer that fits, and other frameworks take resources too. Marathon 1.1 only
reports that a task waits, not why.

Sources: 'Ports' of Marathon's documentation; `ResourceMatcher.scala` of 1.1.1 to 1.8.222; `InfoResource.scala`.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import islice
from typing import NamedTuple

from msgspec.structs import replace

from runbook.errors import ServiceError
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import minor_version
from runbook.services.marathon.model import AnyApp, MarathonApp, MarathonTask
from runbook.services.mesos.model import SCALARS, MesosAmounts, SlaveRecord
from runbook.site.ports import PortRanges
from runbook.site.resources import scalar

_NO_TEXT = re.compile(r"-?[0-9]+(?:\.[0-9]+)?|\[.*\]")
"""The values of attributes that Mesos stores as a number or as ranges."""


class Shortage(IntEnum):
    """What keeps a task off a slave, in the order in which to deal with it."""

    INACTIVE, FOREIGN_PORT, USED_PORT, ROLES, MISREAD, CONSTRAINT, AMOUNT = range(7)


class Lack(NamedTuple):
    """One reason against a slave. `subject` is the same on all slaves that lack the same thing, such as `mem`."""

    kind: Shortage
    subject: str
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.subject}: {self.detail}" if self.detail else self.subject


@dataclass(frozen=True)
class SlaveFit:
    """What a slave `lacks` for one more task. `doubts`: the requirements that Mesos' state cannot decide."""

    slave: SlaveRecord
    lacks: Sequence[Lack]
    doubts: Sequence[str]

    @property
    def fits(self) -> bool | None:
        """Whether the task fits; None if that is unknown."""
        if self.lacks:
            return False
        return None if self.doubts else True

    @property
    def reason(self) -> str:
        """What it lacks, or else what is unknown, in words."""
        return "; ".join(map(str, self.lacks or self.doubts))


@dataclass(frozen=True)
class AppPlacement:
    """The result for each slave. `best` lacks nothing, and if possible has no doubts; None if there is none."""

    slaves: Sequence[SlaveFit]
    best: SlaveFit | None

    def hosts(self, fits: bool | None) -> list[str]:
        """Return the hostnames of the slaves with this result."""
        return [fit.slave.hostname for fit in self.slaves if fit.fits is fits]


class ClusterCapacity:
    """The slaves' resources as a Marathon with this `role` and `version` sees them.

    Only in memory: `take` and `release` change the amounts in use.
    """

    def __init__(self, slaves: Iterable[SlaveRecord], role: str | None = None, version: str | None = None) -> None:
        self._slaves = {slave.id: slave for slave in slaves}
        self._role, self._version = role, version

    @property
    def slaves(self) -> Collection[SlaveRecord]:
        """The slaves, with what is in use by now."""
        return self._slaves.values()

    def seen_by(self, marathon: Marathon) -> ClusterCapacity:
        """Return the same slaves with Marathon's role and version, or `self` if these are not needed.

        Marathon is asked only if a slave has reserved resources, or an attribute that is no text. If it does not
        answer, reserved resources are a doubt.
        """
        values = (value for slave in self.slaves for value in slave.attribute_texts.values())
        if not (any(slave.reserved_resources for slave in self.slaves) or any(map(_NO_TEXT.fullmatch, values))):
            return self
        try:
            info = marathon.info()
        except ServiceError:
            return self
        role = (info.get("marathon_config") or {}).get("mesos_role") or "*"
        return ClusterCapacity(self.slaves, role, str(info["version"]))

    def of_host(self, hostname: str) -> ClusterCapacity:
        """Return a copy with only the slaves of this hostname. An earlier registration may be listed too."""
        slaves = (slave for slave in self.slaves if slave.hostname == hostname)
        return ClusterCapacity(slaves, self._role, self._version)

    def place(
        self, app: AnyApp, beside: Iterable[MarathonTask] | None = None, without: Collection[str] = ()
    ) -> AppPlacement:
        """Return where one more task fits `beside` these tasks (default: the app's own), `without` these slave ids.

        As in Marathon, tasks of an earlier definition do not count for the constraints. The best slave has the fewest
        tasks of the app, and among those the most free memory.
        """
        app = MarathonApp.of(app)
        tasks = app.tasks if beside is None else beside
        peers = [task for task in tasks if task.may_run and not task.is_before(app.changed_at)]
        occupied = [self._read_attributes(task.slave_id, task.host) for task in peers]
        fits = [self._assess_slave(app, slave, occupied) for slave in self.slaves if slave.id not in without]
        counts = Counter(task.slave_id for task in peers)

        def rank(fit: SlaveFit) -> tuple[bool, int, float]:
            return bool(fit.doubts), counts[fit.slave.id], -fit.slave.free.mem

        return AppPlacement(fits, min((fit for fit in fits if not fit.lacks), key=rank, default=None))

    def take(self, app: MarathonApp, fit: SlaveFit) -> MarathonTask:
        """Count one more task of an app as used on the slave of `fit`, from `place`. Return that task."""
        slave, fixed = fit.slave, PortRanges.of(filter(None, app.host_ports))
        ports = fixed | PortRanges.of(islice(slave.free.ports - fixed, app.host_ports.count(0)))
        used = slave.used_resources + replace(app.resources, ports=ports)
        self._slaves[slave.id] = replace(slave, used_resources=used)
        return MarathonTask("", app.id, slave.hostname, slave.id, tuple(ports))

    def release(self, app: MarathonApp) -> None:
        """Count the resources of all instances of an app as free."""
        for task in app.instance_tasks:
            if slave := self._slaves.get(task.slave_id or ""):
                held = replace((task.definition or app).resources, ports=PortRanges.of(task.ports))
                self._slaves[slave.id] = replace(slave, used_resources=slave.used_resources - held)

    def crowded_out(self, lost: SlaveRecord, apps: Iterable[MarathonApp]) -> Iterator[str]:
        """Yield the id of each app with a task on `lost` for which the other slaves have too few resources.

        The tasks are placed app by app on a copy, so `self` is unchanged. An app counts only if some slave lacks
        nothing but CPUs, memory, disk or free ports. Apps with a persistent volume cannot move, and are skipped.
        """
        survivors = ClusterCapacity((slave for slave in self.slaves if slave is not lost), self._role, self._version)
        for app in (app for app in apps if not app.is_resident):
            tasks = [task for task in app.instance_tasks if task.slave_id != lost.id]
            for _ in range(len(app.instance_tasks) - len(tasks)):
                placement = survivors.place(app, tasks)
                if placement.best is None:
                    if any({lack.kind for lack in fit.lacks} == {Shortage.AMOUNT} for fit in placement.slaves):
                        yield app.id
                    break
                tasks.append(survivors.take(app, placement.best))

    def after_worst_loss(self, resource: str, role: str, used: Mapping[str, float]) -> tuple[float, SlaveRecord]:
        """Return the least amount of a resource that a role can use after the loss of one slave, and that slave.

        `used`: the amount that each role uses. A role has its reservations, and the unreserved resources that no other
        role needs. These are sums: `crowded_out` tells whether each task finds a slave.
        """
        shares = [{name: part.amount(resource) for name, part in slave.by_role.items()} for slave in self.slaves]
        total: Counter[str] = Counter()
        for share in shares:
            total.update(share)

        def usable(lost: Mapping[str, float]) -> float:
            rest = {name: total[name] - lost.get(name, 0.0) for name in (*used, role, "*")}
            others = sum(max(0.0, used[name] - rest[name]) for name in used.keys() - {role, "*"})
            return scalar(sum(rest[name] for name in {role, "*"}) - others)

        return min(zip(map(usable, shares), self.slaves, strict=True), key=lambda pair: pair[0])

    def _assess_slave(self, app: MarathonApp, slave: SlaveRecord, occupied: Sequence[Mapping[str, str]]) -> SlaveFit:
        """Return what a slave lacks for one more task of an app, and what cannot be decided."""
        lacks = [] if slave.active else [Lack(Shortage.INACTIVE, "it is not active")]
        lacks += _find_shortages(app, slave.free, slave.resources)
        doubts = [f"gpus: {app.gpus:g} needed, number of free ones unknown"] if app.gpus else []
        if not lacks and (slave.reserved_resources or app.accepted_roles):
            lacks, doubt = self._check_roles(app, slave)
            doubts += doubt
        attributes = self._read_attributes(slave.id, slave.hostname)
        for constraint in app.constraints:
            subject = f"constraint {constraint}"
            if problem := constraint.doubt(attributes):
                doubts.append(f"{subject}: {problem}")
            elif violation := constraint.violation(attributes, occupied):
                misread = self._describe_misreading(constraint.field, slave.attribute_texts.get(constraint.field, ""))
                lacks.append(Lack(Shortage.MISREAD if misread else Shortage.CONSTRAINT, subject, misread or violation))
        return SlaveFit(slave, lacks, doubts)

    def _check_roles(self, app: MarathonApp, slave: SlaveRecord) -> tuple[list[Lack], list[str]]:
        """Return `(lacks, doubts)`: one lack if the usable roles have too little, one doubt if they may have, or none.

        Mesos offers Marathon unreserved resources and those of its role (from 1.9 on: of the app's role), of which the
        app takes its `acceptedResourceRoles`. The state does not show from which role a task has its resources.
        """
        by_role, role = slave.by_role, app.role or self._role
        refused = by_role.keys() - (app.accepted_roles or by_role.keys())
        maybe_withheld = refused | (by_role.keys() - {"*", role or "*"})  # the roles that may be withheld from the app
        withheld = maybe_withheld if role else refused
        most = slave.resources - sum((by_role[name] for name in withheld), MesosAmounts())
        if missing := list(_find_shortages(app, replace(most, ports=most.ports - slave.used_resources.ports), most)):
            amounts = (
                f"{name} {app.resources.amount(name):g} of {most.amount(name):g}" if name in SCALARS else "ports"
                for _, name, _ in missing
            )
            detail = f"it needs {', '.join(dict.fromkeys(amounts))}, and cannot use {_describe_reservations(withheld)}"
            return [Lack(Shortage.ROLES, "roles", detail)], []
        least = slave.free - sum((by_role[name] for name in maybe_withheld), MesosAmounts())
        if any(_find_shortages(app, least, slave.resources)):
            return [], [f"roles: unknown how much is free outside {_describe_reservations(maybe_withheld)}"]
        return [], []

    def _read_attributes(self, slave_id: str | None, hostname: str) -> dict[str, str]:
        """Return a slave's hostname and attributes, those that Marathon misreads as empty; if unlisted, its
        hostname.
        """
        if (slave := self._slaves.get(slave_id or "")) is None:
            return {"hostname": hostname}
        texts = {
            name: "" if self._describe_misreading(name, value) else value
            for name, value in slave.attribute_texts.items()
        }
        return texts | {"hostname": slave.hostname}

    def _describe_misreading(self, name: str, value: str) -> str | None:
        """Return how Marathon misreads an attribute, or None. Up to 1.1 it reads only values that are texts."""
        if self._version and minor_version(self._version) < (1, 2) and _NO_TEXT.fullmatch(value):
            return f"Marathon {self._version} reads {name}:{value} as empty, because the value is no text"
        return None


def _find_shortages(app: MarathonApp, free: MesosAmounts, total: MesosAmounts) -> Iterator[Lack]:
    """Yield what a task of an app needs beyond the `free` part of a slave's `total`."""
    for name in SCALARS:
        if (needed := app.resources.amount(name)) > max(free.amount(name), 0.0):
            yield Lack(
                Shortage.AMOUNT, name, f"{needed:g} needed, {free.amount(name):g} of {total.amount(name):g} free"
            )
    fixed = [port for port in app.host_ports if port]
    for port in fixed:
        if port not in total.ports:
            yield Lack(Shortage.FOREIGN_PORT, f"port {port}", f"not among its ports {total.ports}")
        elif port not in free.ports:
            yield Lack(Shortage.USED_PORT, f"port {port}", "in use")
    if (any_port := app.host_ports.count(0)) > (left := len(free.ports - PortRanges.of(fixed))):
        yield Lack(Shortage.AMOUNT, "ports", f"{any_port} needed, {left} free")


def _describe_reservations(roles: Iterable[str]) -> str:
    names = (f"reserved for {role}" if role != "*" else "unreserved" for role in sorted(roles))
    return f"the resources that are {' or '.join(names)}"
