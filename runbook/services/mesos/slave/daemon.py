"""The slaves as a `Daemon`: configure and start them one at a time, and check that each one kept its tasks.

A *forecast* predicts, from a reading of a slave's host, what its restart will do, and lists the tasks that run there. A
*gate* is an approval that the operator must give, here for a restart that may end tasks. Chapters 3 and 5 use this
module.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from runbook._util.wording import plural
from runbook.cluster.cluster import Cluster
from runbook.cluster.daemon import Comparison
from runbook.cluster.judged_step import JudgedStep
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.limit import part_of_a_change
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.events import Note, emit_note
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.files import PathStatus
from runbook.services.common import logs
from runbook.services.common.daemon.first_start import (
    has_started_since_boot,
    holds_on_all,
    is_blocked_since_installation,
)
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.launch import LaunchQuery
from runbook.services.common.daemon.refusals import refusals
from runbook.services.common.daemon.settings import DesiredSettings
from runbook.services.common.machines import match_hosts
from runbook.services.mesos.configuration import desired_slave
from runbook.services.mesos.flags import (
    MASTER,
    SLAVE,
    directories,
    duration,
    flag_source,
)
from runbook.services.mesos.log_lines import DESTROYED
from runbook.services.mesos.model import TaskRecord
from runbook.services.mesos.packaged import MesosDaemon, without_roles
from runbook.services.mesos.questions import slave_registrations
from runbook.services.mesos.slave.checks import registration
from runbook.services.mesos.slave.effect import Forecast
from runbook.services.mesos.slave.forecast import ENDED_TASKS, forecasts
from runbook.services.mesos.slave.steps import start_steps
from runbook.services.mesos.slave.tasks import ended_tasks
from runbook.services.mesos.steps import without_slave
from runbook.site import HostParameters, Site
from runbook.steps import Absent, CommandService, File, Service

START = f"service {SLAVE} start"
"""The title of the results of a start."""


class SlaveDaemon(MesosDaemon):
    """mesos-slave. `recent`: forecasts of the hosts that were just made. Only `verify` uses them: it approves nothing.

    unused: the forecasts that were made for all hosts at once; each serves for the first plan of its host.
    destructive: whether restarts are known to end tasks.
    restarted: the forecast of each slave just before its restart, and the ids of the tasks that its gate named.
    """

    role = "mesos_slave"
    program = SLAVE
    signalled = "main"  # the others are its tasks

    def __init__(self, hosts: Hosts, recent: Mapping[str, Forecast] | None = None) -> None:
        super().__init__(hosts)
        self.unused = dict(recent or {}) if hosts.mode is Mode.VERIFY else {}
        self.destructive = False
        self.restarted: dict[str, tuple[Forecast, set[str]]] = {}
        self._reported_losses: set[str] = set()  # the names of their hosts

    def begin(self) -> None:
        """Make the forecasts of all hosts."""
        self.unused = self.unused or dict(forecasts(self.site, self.hosts))
        self.destructive = restarts_end_tasks(self.unused)

    def start(self, upgrade: bool = False) -> ApplyResult:
        """Configure and start the slaves. The next one follows when this one is registered and its tasks still run.

        A start that may end tasks needs the gate `interrupt-tasks`. If the last restart of any slave ended a task,
        every start with tasks needs it. Chapter 5 calls this again after installing Docker: until then, slaves run
        without the containerizer `docker`.
        """
        self.begin()
        refused = self._find_refusals()
        return self.roll_out(lambda host: self._list_start_steps(host, upgrade, refused.get(host.name)), START)

    def _find_refusals(self) -> Mapping[str, StepFailed]:
        """Return why a slave must not be changed, by host name, judged by the flags of slaves and masters."""
        source = flag_source(SLAVE, self.site)
        flags = {name: slave.flags or Flags.unread(source, slave.problem) for name, slave in self.unused.items()}
        return refusals(self.hosts, flags, {"mesos_master": flag_source(MASTER, self.site)})

    @staticmethod
    def build_own_flags(site: Site, host: HostParameters) -> DesiredSettings:
        return desired_slave(site, host, docker="docker" in host.roles)

    def list_comparisons(self) -> Iterator[Comparison]:
        yield "3.1", self._compare_package
        yield "3.2", self.start

    def guard_service(self, host: HostParameters, step: Service | CommandService) -> FactStep:
        steps = self._list_start_steps(host) if step.running else without_slave(without_roles(host))
        return JudgedStep(step, self._pick_service(steps))

    def never_ran(self) -> bool:
        return holds_on_all(self.hosts, self.role, self._is_unused)

    def _is_unused(self, host: HostFacts) -> bool:
        """Return whether the slave of a host has never been started, and has no metadata. Raises StepFailed."""
        if not is_blocked_since_installation(host, SLAVE):
            return False
        if has_started_since_boot(host, SLAVE, flag_source(SLAVE, self.site)):
            return False
        (work_dir,) = directories(self.site, SLAVE, "work_dir").on(host)
        return host.value(PathStatus(f"{work_dir}/meta")) is None

    def rollback_after(self) -> float:
        """Return the seconds for which a restarted slave is awaited before its rollback: 30 with Mesos' defaults.

        The leader removes a slave, and with it its tasks, after a number of pings without an answer. The rest of that
        time is left for the rollback. A healthy slave may need 15 s, however short the leader's timeout is.
        """
        cluster = slave_registrations(Cluster(self.site)).cluster
        flags = {"slave_ping_timeout": "15secs", "max_slave_ping_timeouts": "5"}
        if cluster is not None:
            flags |= {name.replace("agent", "slave"): value for name, value in cluster.flags.items()}
        removal = duration(flags["slave_ping_timeout"]).total_seconds() * int(flags["max_slave_ping_timeouts"])
        return max(0.4 * removal, 15.0)

    def is_complete(self) -> CheckOutcome:
        return slave_registrations(Cluster(self.site)).registered([host.name for host in self.site.having(self.role)])

    def _list_start_steps(
        self, host: HostParameters, upgrade: bool = False, refusal: StepFailed | None = None
    ) -> Sequence[FactStep]:
        """Return the steps that configure and start the slave of a host. This uses up its forecast in `unused`."""
        forecast = self._take_forecast(host.name)
        named_at_gate = {task.id for task in forecast.endangered(self.destructive)}
        return start_steps(
            self.site,
            host,
            forecast,
            self.hosts.mode,
            afresh=self.afresh,
            observe=partial(self._record_restart, named_at_gate),
            destructive=self.destructive,
            upgrade=upgrade,
            refusal=refusal,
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

    def are_back(self, hosts: Sequence[HostParameters]) -> CheckOutcome:
        return slave_registrations(Cluster(self.site)).registered([host.name for host in hosts], or_deactivated=True)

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

        registrations = slave_registrations(Cluster(self.site))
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
            host.apply([File(ENDED_TASKS, lost, mode="0644")], name=name)
        elif before.has_destroyed and not ended:
            host.apply([Absent(ENDED_TASKS)], name=name)

    @staticmethod
    def build_launch_query(site: Site) -> LaunchQuery:
        return flag_source(SLAVE, site).query

    @classmethod
    def find_signs_of_life(cls, survivors: Site, lost: Mapping[str, HostParameters]) -> Iterator[str]:
        """Yield a message for each lost slave that is connected to the leading master. Raises ServiceError."""
        registrations = slave_registrations(Cluster(survivors))
        if registrations.problem is not None:
            raise registrations.problem
        assert registrations.cluster is not None
        for name in match_hosts([slave.pid for slave in registrations.cluster.slaves if slave.is_connected], lost):
            yield f"the leading master lists the slave on {name} as active or deactivated"


def restarts_end_tasks(expected: Mapping[str, Forecast]) -> bool:
    """Return whether any of these forecasts shows that an earlier restart of a slave has ended tasks."""
    return any(forecast.has_destroyed for forecast in expected.values())
