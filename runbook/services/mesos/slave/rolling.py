"""Configure and start slaves one at a time, and check that each one kept its tasks. Used by chapters 3 and 5."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.wording import plural
from runbook.errors import StepFailed
from runbook.facts import Unknown
from runbook.remote.checks import CheckOutcome
from runbook.remote.engine.step import Step
from runbook.remote.gates.limit import part_of_a_change
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.services.common import logs
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.refusals import refusals
from runbook.services.mesos.flags import (
    MASTER,
    SLAVE,
    directories,
    duration,
    flag_source,
)
from runbook.services.mesos.log_lines import DESTROYED
from runbook.services.mesos.model import TaskRecord
from runbook.services.mesos.slave.checks import Registrations, registration
from runbook.services.mesos.slave.forecast import ENDED_TASKS, Forecast, forecasts
from runbook.services.mesos.slave.steps import start_steps
from runbook.services.mesos.slave.tasks import ended_tasks
from runbook.site import HostParameters, Site
from runbook.steps import Absent, File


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
