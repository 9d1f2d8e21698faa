"""Configure and start slaves, and check the result. Used by chapters 3 and 5."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import pandas as pd

from runbook._util.wording import first, plural
from runbook.errors import StepFailed
from runbook.facts import Unknown
from runbook.remote.checks import CheckOutcome
from runbook.remote.engine.step import Step
from runbook.remote.gates.limit import part_of_a_change
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.services.common import logs
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.common.daemon.flags import Flags, OwnUnit
from runbook.services.common.daemon.steps import AllowUnitStart
from runbook.services.common.daemon.writing import RefusedSettings, edits_for, refusals, seen_from, unless_refused
from runbook.services.common.versions import version_numbers
from runbook.services.mesos import guards, steps
from runbook.services.mesos.checks import Registrations
from runbook.services.mesos.client import State
from runbook.services.mesos.configuration import desired_slave, written
from runbook.services.mesos.flags import (
    MASTER,
    SLAVE,
    containerizers_of,
    directories,
    duration,
    flag_differences,
    flag_source,
    running_slave_flags,
    runs_docker,
    slave_warnings,
)
from runbook.services.mesos.forecast import ENDED_TASKS, Forecast, forecasts, slave_states
from runbook.services.mesos.guards import INTERRUPT
from runbook.services.mesos.log_lines import DESTROYED, REGISTRATION
from runbook.services.mesos.model import SlaveRecord, TaskRecord
from runbook.services.mesos.packaging import SlavePackaging
from runbook.services.mesos.reset import RESET, EndSlaveTasks, ResetSlaveMetadata, describe_loss
from runbook.services.mesos.resources import parse_attributes
from runbook.services.mesos.slave_tasks import ended_tasks
from runbook.services.versions.order import UpgradeOrder
from runbook.site import HostParameters, Site
from runbook.site.as_found import found_flags
from runbook.site.ports import PortRanges
from runbook.steps import Absent, File, Service


def roll_out(
    site: Site, hosts: Hosts, *, upgrade: bool = False, recent: Mapping[str, Forecast] | None = None
) -> ApplyResult:
    """Configure and start the slaves of these hosts, one at a time.

    The next slave follows when this one is registered and its tasks still run. A start that may end tasks needs the
    gate `interrupt-tasks` (`gated`). If the last restart of any slave ended a task, that is every start with tasks.

    Chapter 5 calls this again after installing Docker: until then, slaves run without the containerizer `docker`.
    `upgrade`: each host first gets the package of the parameters.
    `recent`: forecasts of these hosts that were just made. Only `verify` uses them, which approves nothing.
    Raises ApplyFailed, CheckFailed and GateRefused, each with the results of all hosts.
    """
    first = dict(recent) if recent and hosts.mode is Mode.VERIFY else forecasts(site, hosts)
    source = flag_source(SLAVE, site)
    daemons = {name: forecast.flags or Flags.unread(source, forecast.problem) for name, forecast in first.items()}
    refused = refusals(hosts, daemons, {"mesos_master": flag_source(MASTER, site)})
    rollout = RollingSlaves(site, hosts, first, destroying(first), upgrade=upgrade, refused=refused)
    return hosts.rolling(
        rollout.steps,
        until=rollout.is_back,
        all_well=lambda earlier: Registrations.ask(site).registered(
            [host.name for host in earlier], or_deactivated=True
        ),
        name="service mesos-slave start",
        works=rollout.works,
        rollback_after=partial(rollback_after, site),
    )


def rollback_after(site: Site) -> float:
    """Return the seconds for which a restarted slave is awaited before its rollback: 30 with the defaults of Mesos.

    The leader removes a slave, and with it its tasks, after a number of pings without an answer. The rest of that time
    is left for the rollback. A slave that is well may need 15 s, however impatient the leader is.
    """
    cluster = Registrations.ask(site).cluster
    flags = {"slave_ping_timeout": "15secs", "max_slave_ping_timeouts": "5"}
    if cluster is not None:
        flags |= {name.replace("agent", "slave"): value for name, value in cluster.flags.items()}
    removal = duration(flags["slave_ping_timeout"]).total_seconds() * int(flags["max_slave_ping_timeouts"])
    return max(0.4 * removal, 15.0)


def destroying(expected: Mapping[str, Forecast]) -> bool:
    """Return whether these forecasts show that the restart of a slave ends tasks on this cluster."""
    return any(forecast.has_destroyed for forecast in expected.values())


@dataclass
class RollingSlaves:
    """One rolling change of slaves.

    `unused`: the forecasts that were made for all hosts at once; each serves for the first plan of its host.
    `destructive`: whether restarts are known to end tasks. `restarted`: the forecast of each slave just before its
    restart, and the ids of the tasks that its gate named. `refused`: the result of `refusals`.
    """

    site: Site
    hosts: Hosts
    unused: dict[str, Forecast]
    destructive: bool
    restarted: dict[str, tuple[Forecast, set[str]]] = field(default_factory=dict)
    upgrade: bool = False
    refused: Mapping[str, StepFailed] = field(default_factory=dict)

    def steps(self, host: HostParameters) -> Sequence[Step]:
        """Return the steps of a host, according to its current state."""
        forecast = self.unused.get(host.name)
        if self.hosts.targets.include(host.name):
            forecast = self.unused.pop(host.name, None)
        forecast = forecast or forecasts(self.site, self.hosts.only(host.name))[host.name]
        named = {task.id for task in forecast.endangered(self.destructive)}
        return start_steps(
            self.site,
            host,
            forecast,
            self.hosts.mode,
            hosts=self.hosts,
            observe=lambda last: self.restarted.update({last.host: (last, named)}),
            destructive=self.destructive,
            upgrade=self.upgrade,
            refusal=self.refused.get(host.name),
        )

    def is_back(self, host: HostParameters) -> CheckOutcome:
        """Check that a slave is registered, and that its restart has ended no task without an approval."""
        outcome = registration(self.hosts.only(host.name), or_deactivated=True)
        before, named = self.restarted.get(host.name, (Forecast(host.name), set()))
        if not outcome.holds or not before.live:
            return outcome
        program = self.site.mesos.slave_program
        log_dir = directories(self.site, SLAVE, "log_dir")
        read = partial(logs.logged_lines, directory=log_dir, program=program, patterns=[DESTROYED])
        lines = self.hosts.only(host.name).examine(read)[host.name]
        if isinstance(lines, Unknown):
            return CheckOutcome(False, f"could not read the log of {program}: {lines}")
        if lines is None:
            return CheckOutcome(False, f"could not read the log of {program}: it does not exist yet")
        destroyed = DESTROYED.findall("\n".join(lines))
        registrations = Registrations.ask(self.site)
        if registrations.cluster is None or host.name not in registrations.slaves:
            return registrations.registered([host.name])
        ended = ended_tasks(before.live, registrations.cluster, destroyed)
        self._remember(before, ended)
        if not ended:
            return replace(outcome, text=f"{outcome.text}; none of its {plural(len(before.live), 'task')} was lost")
        text = f"the restart of its slave ended {plural(len(ended), 'task')}: {'; '.join(map(str, ended))}"
        hint = f"read the log of {program} there; drain the other slaves before their restarts (drain_slaves)"
        return CheckOutcome(all(task.id in named for task in ended), text, hint=hint, final=True)

    def works(self, host: HostParameters) -> CheckOutcome:
        """Check that a slave is registered, and report on its tasks. A rollback brings back none that has ended."""
        outcome = registration(self.hosts.only(host.name), or_deactivated=True)
        if outcome.holds and host.name in self.restarted:
            return replace(outcome, text=self.is_back(host).text)
        return outcome

    @part_of_a_change()
    def _remember(self, before: Forecast, ended: Sequence[TaskRecord]) -> None:
        """Keep on the host, for later runs, whether its restart ended tasks that should have survived."""
        host, name = self.hosts.only(before.host), "tasks that the restart ended"
        if lost := "".join(f"{task}\n" for task in ended if task.checkpointed):
            host.apply([File(ENDED_TASKS, lost)], name=name)
        elif before.has_destroyed and not ended:
            host.apply([Absent(ENDED_TASKS)], name=name)


def gated(service: Service, forecast: Forecast, destructive: bool = False) -> Service:
    """Return the service of a slave with the gate that its start or restart needs, if any.

    `destructive`: restarts are known to end tasks (`destroying`).
    """
    listings = forecast.listings(destructive)
    if forecast.abandons_tasks:
        loss = describe_loss(forecast.tasks, forecast.executors)
        return replace(service, gate=RESET, consequence=loss, gates_start=True, listings=listings)
    if interruption := forecast.interruption(destructive):
        return replace(service, gate=INTERRUPT, consequence=interruption, gates_start=True, listings=listings)
    return service


def start_steps(
    site: Site,
    host: HostParameters,
    forecast: Forecast,
    mode: Mode,
    *,
    hosts: Hosts | None = None,
    observe: guards.Observer | None = None,
    destructive: bool = False,
    upgrade: bool = False,
    refusal: StepFailed | None = None,
) -> Sequence[Step]:
    """Return the steps that configure and start the slave of a host.

    If the forecast requires a reset, the reset comes first, so that nothing is written if its gate is refused. The
    tasks on the host end before the slave gets a new id. Without a forecast nothing is changed. `hosts` and
    `observe` are those of `SlaveGuard`. `destructive`: restarts are known to end tasks (`destroying`).
    `upgrade`: the package comes first. A plan always includes it, because it may not be installed yet.
    `refusal`: why this slave must not be changed.
    """
    site = site.on(host)
    if forecast.problem:
        message = f"could not determine the effect of the settings: {forecast.problem}"
        return (RefusedSettings(SLAVE, message, "check the host, then run this again"),)
    flags = forecast.flags or seen_from(site, host, Flags.unread(flag_source(SLAVE, site)))
    order = UpgradeOrder(site, "mesos_slave", hosts, lambda *_: [guards.led(site)])
    reset: tuple[Step, ...] = ()
    end_tasks = EndSlaveTasks((forecast.work_dir,), forecast.slave_id)
    if forecast.needs_reset:
        registered = forecast.work_dir, forecast.slave_id
        removal = ResetSlaveMetadata(*registered, forecast.differences, forecast.tasks, (guards.led(site),))
        reset = end_tasks, replace(removal, listings=forecast.listings())
    elif not forecast.slave_id and forecast.restarts:
        reset = (end_tasks,)
    if flags.elsewhere and (reset or upgrade):
        return (OwnUnit(flags.source),)

    def planned() -> Sequence[Step]:
        edits = edits_for({**desired_slave(site, host, docker=forecast.docker), **flags.declared}, flags)
        service: Service = steps.slave_service(site, host, hosts=hosts, observe=observe, edits=edits)
        if not forecast.needs_reset and (forecast.slave_id or forecast.restarts):
            service = gated(service, forecast, destructive and bool(forecast.slave_id))
        if reset:
            service = replace(service, irreversible="the slave's registration is reset")
        if forecast.may_be_removed:
            service = replace(service, may_end_once=True)
        return (
            *(steps.install(site, order) if upgrade or mode is Mode.PLAN else ()),
            SlavePackaging(site.mesos),
            *reset,
            *written(site, edits, flags),
            *steps.drift(site, flags),
            AllowUnitStart(SLAVE),
            service,
            *steps.without_master(host, site),
        )

    return unless_refused(flags, planned, refusal)


def registration(hosts: Hosts, *, or_deactivated: bool = False) -> CheckOutcome:
    """Check that the slaves of these hosts are registered, according to the leader and to their own logs (3.2).

    `or_deactivated`: also accept a slave that an operator has deactivated.
    """
    outcome = Registrations.ask(hosts.site).registered([host.name for host in hosts], or_deactivated=or_deactivated)
    if not outcome.holds:
        return outcome
    mesos = hosts.site.mesos
    reached = logs.reached_milestones(
        hosts.managed(), directories(hosts.site, SLAVE, "log_dir"), mesos.slave_program, REGISTRATION
    )
    unconfirmed = [host for host, log in reached.items() if log.is_logged and "is registered" not in log.details]
    if unconfirmed:
        text = f"{outcome.text}; the log of {', '.join(unconfirmed)} does not confirm it"
        return CheckOutcome(False, text, outcome.table, f"read {mesos.slave_program}.INFO there")
    if silent := logs.not_logged(reached):
        return replace(outcome, text=f"{outcome.text}; {silent}")
    if len(reached) < len(hosts):
        return outcome
    return CheckOutcome(True, f"{outcome.text}, and their logs confirm it", outcome.table)


def offered(site: Site, hosts: Hosts) -> CheckOutcome:
    """Check that the slaves of these hosts offer the ports in the parameters and run with the configured flags."""
    registrations = Registrations.ask(site)
    if registrations.cluster is None:
        assert registrations.problem is not None
        return CheckOutcome.of_error(registrations.problem)
    states = slave_states(site, tuple(hosts))
    offers = [_Offer.of(site, host, registrations.slaves.get(host.name), states.get(host.name)) for host in hosts]
    others = {host.name: registrations.at_other_ports(host.name) for host in hosts}
    offers = [offer.beside(others[offer.host]) for offer in offers]
    table = pd.DataFrame([offer.row for offer in offers], columns=["host", "ports", "containerizers", "findings"])
    wrong: dict[str, list[str]] = {}  # the hosts with each problem
    for offer in offers:
        for problem in offer.problems:
            wrong.setdefault(problem, []).append(offer.host)
    ports = " or ".join(dict.fromkeys(offer.ports for offer in offers))
    text = "; ".join(f"{first(names, 5)}: {problem}" for problem, names in wrong.items())
    text = text or f"{len(offers)} slaves offer {ports}"
    hint = "run section 3.2 again: it writes the files and restarts the slave"
    if any(others.values()):
        hint = f"stop any slave that was started by hand, and end its tasks; then {hint}"
    return CheckOutcome(not wrong, text, table, hint)


@dataclass(frozen=True)
class _Offer:
    """What one slave offers, and how it differs from the parameters."""

    host: str
    problems: Sequence[str]
    warnings: Sequence[str] = ()
    ports: str = ""
    containerizers: str = ""

    @classmethod
    def of(cls, site: Site, host: HostParameters, entry: SlaveRecord | None, state: State | None) -> _Offer:
        """Compare the entry of a slave in the leader's state, and its own state, with the parameters."""
        site = site.on(host)
        if entry is None:
            return cls(host.name, ["not registered"])
        ports, desired = entry.resources.ports, site.mesos.slave.ports
        problems = []
        if ports != desired and "resources" not in found_flags(site, host.name, "mesos_slave"):
            problems.append(f"it offers {ports}, expected {desired}")
        flags = state["flags"] if state is not None else {}
        if not flags:
            warning = f"its port {site.mesos.slave.port} does not answer this machine"
            return cls(host.name, problems, [warning], str(ports))
        detected = {"ip": ip_of(host), "hostname": entry.hostname}  # the entry was found by that address
        problems += flag_differences(running_slave_flags(site, host), detected | flags, host)
        return cls(
            host.name, problems, list(_warnings(site, host, flags, ports)), str(ports), flags.get("containerizers", "")
        )

    def beside(self, slaves: Sequence[SlaveRecord]) -> _Offer:
        """Return the offer with a problem for each of these slaves, which run on the same host at other ports."""
        problems = (f"a slave at another port, {slave.pid}, offers {slave.resources.ports}" for slave in slaves)
        return replace(self, problems=[*self.problems, *problems])

    @property
    def row(self) -> tuple[str, ...]:
        findings = [*(f"✗ {problem}" for problem in self.problems), *(f"⚠ {warning}" for warning in self.warnings)]
        return self.host, self.ports, self.containerizers, "\n".join(findings) or "✓"


def _warnings(site: Site, host: HostParameters, flags: Mapping[str, str], ports: PortRanges) -> Iterator[str]:
    """Yield a warning for each setting of a slave that will cause a failure.

    A missing containerizer `docker` gets a warning of its own, because it is missing until chapter 5 installs Docker.
    """
    containerizers = containerizers_of(site, host.name)
    if runs_docker(containerizers) and not runs_docker(flags.get("containerizers")):
        yield "it runs no Docker tasks yet: chapter 5 installs Docker and adds that containerizer"
        flags = {**flags, "containerizers": containerizers}
    yield from slave_warnings(flags, ports=ports, open_ports=site.open_ports)
    if site.having("marathon") and version_numbers(site.marathon.version) < (1, 2):  # Constraints.scala of 1.1.7
        for name, value in parse_attributes(flags.get("attributes")).items():
            if not isinstance(value, str):
                yield f"Marathon 1.1 reads its attribute {name} as empty: for constraints, use a text such as r1"
