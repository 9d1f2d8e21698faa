"""Configure and start Mesos slaves one at a time, and check that each one kept its tasks. Begin with `roll_out`.

A *forecast* predicts, from a reading of a slave's host, what its restart will do, and lists the tasks that run there. A
*gate* is an approval that the operator must give, here for a restart that may end tasks. Chapters 3 and 5 use this
module.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.wording import plural
from runbook.errors import StepFailed
from runbook.events import Note, emit_note
from runbook.facts import HostFacts, Unknown
from runbook.facts.files import PathStatus
from runbook.remote.checks import CheckOutcome
from runbook.remote.engine.step import Step
from runbook.remote.gates.limit import part_of_a_change
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.services.common import logs
from runbook.services.common.daemon.first_start import (
    has_started_since_boot,
    holds_on_all,
    is_blocked_since_installation,
)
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
from runbook.services.mesos.slave.effect import Forecast
from runbook.services.mesos.slave.forecast import ENDED_TASKS, forecasts
from runbook.services.mesos.slave.steps import start_steps
from runbook.services.mesos.slave.tasks import ended_tasks
from runbook.site import HostParameters, Site
from runbook.steps import Absent, File


def roll_out(
    site: Site, hosts: Hosts, *, upgrade: bool = False, recent: Mapping[str, Forecast] | None = None
) -> ApplyResult:
    """Configure and start the slaves of these hosts, one at a time, and return the result of each step.

    The next slave follows when this one is registered and its tasks still run. A start that may end tasks needs the
    gate `interrupt-tasks`. If the last restart of any slave ended a task, every start with tasks needs it.

    Chapter 5 calls this again after installing Docker: until then, slaves run without the containerizer `docker`.
    `upgrade`: each host first gets the package of the parameters.
    `recent`: forecasts of these hosts that were just made. Only `verify` uses them, which approves nothing.
    Raises ApplyFailed, CheckFailed and GateRefused, each with the results of all hosts.
    """
    if hosts.mode is not Mode.VERIFY:  # an approval must rest on a new forecast
        recent = None
    expected = dict(recent or forecasts(site, hosts))
    refused = _find_refusals(site, hosts, expected)
    slaves = RollingSlaves(
        site, hosts, expected, destructive=restarts_end_tasks(expected), upgrade=upgrade, refused=refused
    )
    return hosts.rolling(
        slaves.steps,
        until=slaves.is_back,
        all_well=slaves.are_registered,
        name="service mesos-slave start",
        works=slaves.works,
        rollback_after=partial(rollback_after, site),
        never_ran=partial(holds_on_all, hosts, "mesos_slave", partial(_is_unused, site)),
    )


def _is_unused(site: Site, host: HostFacts) -> bool:
    """Return whether the slave of a host has never been started, and has no metadata. Raises StepFailed."""
    if not is_blocked_since_installation(host, SLAVE) or has_started_since_boot(host, SLAVE, flag_source(SLAVE, site)):
        return False
    (work_dir,) = directories(site, SLAVE, "work_dir").on(host)
    return host.value(PathStatus(f"{work_dir}/meta")) is None


def _find_refusals(site: Site, hosts: Hosts, expected: Mapping[str, Forecast]) -> Mapping[str, StepFailed]:
    """Return why a slave must not be changed, by host name, judged by the flags of the slaves and of the masters."""
    source = flag_source(SLAVE, site)
    flags = {name: forecast.flags or Flags.unread(source, forecast.problem) for name, forecast in expected.items()}
    return refusals(hosts, flags, {"mesos_master": flag_source(MASTER, site)})


def rollback_after(site: Site) -> float:
    """Return the seconds for which a restarted slave is awaited before its rollback: 30 with the defaults of Mesos.

    The leader removes a slave, and with it its tasks, after a number of pings without an answer. The rest of that time
    is left for the rollback. A healthy slave may need 15 s, however short the leader's timeout is.
    """
    cluster = Registrations.ask(site).cluster
    flags = {"slave_ping_timeout": "15secs", "max_slave_ping_timeouts": "5"}
    if cluster is not None:
        flags |= {name.replace("agent", "slave"): value for name, value in cluster.flags.items()}
    removal = duration(flags["slave_ping_timeout"]).total_seconds() * int(flags["max_slave_ping_timeouts"])
    return max(0.4 * removal, 15.0)


def restarts_end_tasks(expected: Mapping[str, Forecast]) -> bool:
    """Return whether any of these forecasts shows that an earlier restart of a slave has ended tasks."""
    return any(forecast.has_destroyed for forecast in expected.values())


@dataclass
class RollingSlaves:
    """The state of one rolling change of slaves, and the callbacks that `Hosts.rolling` calls for each host.

    `Hosts.rolling` applies the `steps` of a host, and waits until the slave `is_back`. It continues only while the
    earlier slaves `are_registered`. It rolls a slave back unless it `works`.

    unused: the forecasts that were made for all hosts at once; each serves for the first plan of its host.
    destructive: whether restarts are known to end tasks.
    restarted: the forecast of each slave just before its restart, and the ids of the tasks that its gate named.
    upgrade: whether each host first gets the package of the parameters.
    refused: why a slave must not be changed, by host name.
    """

    site: Site
    hosts: Hosts
    unused: dict[str, Forecast]
    destructive: bool
    restarted: dict[str, tuple[Forecast, set[str]]] = field(default_factory=dict)
    upgrade: bool = False
    refused: Mapping[str, StepFailed] = field(default_factory=dict)
    _reported_losses: set[str] = field(default_factory=set, init=False)  # the names of their hosts

    def steps(self, host: HostParameters) -> Sequence[Step]:
        """Return the steps that configure and start the slave of a host. This uses up its forecast in `unused`."""
        forecast = self._take_forecast(host.name)
        named_at_gate = {task.id for task in forecast.endangered(self.destructive)}
        return start_steps(
            self.site,
            host,
            forecast,
            self.hosts.mode,
            hosts=self.hosts,
            observe=partial(self._record_restart, named_at_gate),
            destructive=self.destructive,
            upgrade=self.upgrade,
            refusal=self.refused.get(host.name),
        )

    def _take_forecast(self, host: str) -> Forecast:
        """Remove the forecast of a host from `unused` and return it. If there is none, read the host for a new one.

        The forecast of a host that this run does not change stays in `unused`.
        """
        if host not in self.unused:
            return forecasts(self.site, self.hosts.only(host))[host]
        if not self.hosts.targets.include(host):  # this run does not change it, so its forecast stays valid
            return self.unused[host]
        return self.unused.pop(host)

    def _record_restart(self, named_at_gate: set[str], before: Forecast) -> None:
        """Store in `restarted` the forecast made just before a restart, and the tasks that its gate named."""
        self.restarted[before.host] = (before, named_at_gate)

    def are_registered(self, hosts: Sequence[HostParameters]) -> CheckOutcome:
        """Check that the leader lists the slaves of these hosts."""
        return Registrations.ask(self.site).registered([host.name for host in hosts], or_deactivated=True)

    def is_back(self, host: HostParameters) -> CheckOutcome:
        """Check that a slave is registered, and that its restart has ended no task without an approval.

        After a restart, this also records the ended tasks on the host (`_check_tasks`).
        """
        registered = registration(self.hosts.only(host.name), or_deactivated=True)
        if not registered.holds or host.name not in self.restarted:
            return registered
        return self._check_tasks(host, registered)

    def _check_tasks(self, host: HostParameters, registered: CheckOutcome) -> CheckOutcome:
        """Check that the restart ended no task that its gate did not name, by the slave's log and the leader's list.

        This updates the host's file `ENDED_TASKS`, and adds the host to `_reported_losses` if any task has ended.
        `registered` is the outcome of the registration check, which a success extends.
        """
        before, named_at_gate = self.restarted[host.name]
        if not before.live:
            return registered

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
        self._save_ended_tasks(before, ended)

        if not ended:
            text = f"{registered.text}; none of its {plural(len(before.live), 'task')} was lost"
            return replace(registered, text=text)
        self._reported_losses.add(host.name)
        were_approved = all(task.id in named_at_gate for task in ended)
        text = f"the restart of its slave ended {plural(len(ended), 'task')}: {'; '.join(map(str, ended))}"
        hint = f"read the log of {program} there; drain the other slaves before their restarts (drain_slaves)"
        return CheckOutcome(were_approved, text, hint=hint, final=True)

    def works(self, host: HostParameters) -> CheckOutcome:
        """Check that a slave is registered. Lost tasks do not fail this check, because a rollback brings none back.

        Like `is_back`, it records the ended tasks on the host. It emits a warning for a loss not yet reported.
        """
        outcome = registration(self.hosts.only(host.name), or_deactivated=True)
        if not outcome.holds or host.name not in self.restarted:
            return outcome
        was_reported = host.name in self._reported_losses
        tasks = self.is_back(host)
        if host.name in self._reported_losses and not was_reported:  # no one is shown the text of a check that holds
            emit_note(Note.warning(f"{host.name}: {tasks.text}"))
        return replace(outcome, text=tasks.text)

    @part_of_a_change()
    def _save_ended_tasks(self, before: Forecast, ended: Sequence[TaskRecord]) -> None:
        """Write the `ended` tasks that should have survived to the file `ENDED_TASKS` on the host, for later runs.

        Remove that file if an earlier restart ended tasks, and this one ended none.
        """
        host = self.hosts.only(before.host)
        name = "tasks that the restart ended"
        lost = "".join(f"{task}\n" for task in ended if task.checkpointed)
        if lost:
            host.apply([File(ENDED_TASKS, lost)], name=name)
        elif before.has_destroyed and not ended:
            host.apply([Absent(ENDED_TASKS)], name=name)
