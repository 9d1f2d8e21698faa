"""A daemon on one host, however it was set up: its process, its unit or container, and how to start it.

Sources: systemd.exec(5) (exit statuses); org.freedesktop.systemd1(5) (the properties of a service).
"""

import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import ClassVar

from runbook.cluster.causes import Area, ExaminedCluster, KnownCause
from runbook.cluster.causes.rule import Rule
from runbook.cluster.daemon import BY_HAND
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.engine.guarding import daemon_support, unchangeable
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.daemons import ProcessSearch
from runbook.hosts.facts.files import FileText, PathStatus
from runbook.hosts.facts.processes import ProcessDetails, Processes
from runbook.hosts.facts.system import Clock, Platform, SupportLevel
from runbook.hosts.facts.units import Enablement, Unit, UnitState
from runbook.secrets import mask
from runbook.services.common.daemon.containers import DaemonContainer, daemon_containers
from runbook.services.common.rules.guarded import refused_apply, refused_start, without_apply
from runbook.site import Role, Site
from runbook.site.roles import ROLES
from runbook.steps.services import Guard
from runbook.views.findings import ApplyCommand, Finding

ROLLOUT = ApplyCommand("{chapter}", "{host}")

_BY_SIGNAL = ("2", "3")
"""ExecMainCode of a process that a signal has ended: CLD_KILLED and CLD_DUMPED."""
_ASKED_TO_END = (1, 2, 15)
_KILL = 9


@dataclass(frozen=True)
class HostDaemon:
    """A daemon in one reading of its host; each kind is a subclass. Members that read the host raise FactUnknown."""

    cluster: ExaminedCluster = field(repr=False)
    host: HostFacts = field(repr=False)

    role: ClassVar[Role]
    area: ClassVar[Area]
    chapter: ClassVar[str]
    """The chapter that installs and starts it."""
    callers: ClassVar[tuple[Role, ...]] = ()
    """The roles that connect to its `port`."""
    port_flag: ClassVar[str] = ""
    start_by_hand: ClassVar[str] = ""
    """What a person must check before a start that no chapter can make."""
    guard_needs_files: ClassVar[bool] = True
    """Whether its guard reads its files on the host, which a daemon in a container does not use."""
    blocks: ClassVar[Mapping[str, KnownCause]] = {}
    """The drop-ins with which an operation keeps it down, by path."""

    @property
    def site(self) -> Site:
        """The parameters, with the overrides of this host."""
        return self.cluster.site.on(self.host.name)

    @property
    def name(self) -> str:
        """The usual name of its unit."""
        return ROLES[self.role].unit

    @property
    def program(self) -> str:
        """The name under which the daemon logs."""
        return ROLES[self.role].syslog_name.format(site=self.site) or self.name

    @property
    def ports(self) -> tuple[int, ...]:
        """The daemon's ports in the parameters; the first is for its clients."""
        return tuple(map(self.site.value, ROLES[self.role].ports))

    @cached_property
    def _search(self) -> ProcessSearch:
        self.host.load([Unit(self.name), Processes(), Platform(), Clock()])
        return ProcessSearch(self.host, self.name, *ROLES[self.role].process_patterns)

    @cached_property
    def own_process(self) -> ProcessDetails | None:
        """The daemon's process on the host itself; None if it is down or has a container."""
        if self.container is not None:
            return None
        return self._search.process()

    @cached_property
    def container(self) -> DaemonContainer | None:
        """The daemon's container, even a stopped one; None if the daemon is installed on the host."""
        return daemon_containers(self.site, self._search.host, [self.role]).get(self.role)

    @property
    def process(self) -> ProcessDetails | None:
        """The daemon's process, on the host or in its container; None if it is down."""
        return self.container.process if self.container else self.own_process

    @property
    def age(self) -> float:
        """The seconds for which its process has run; 0 if it is down."""
        if self.process is None:
            return 0.0
        clock = self.host.need(Clock())
        return clock.now - clock.time_of(self.process.started)

    @cached_property
    def unit_name(self) -> str:
        """The name of the unit that started the daemon, or else the usual name."""
        if self.own_process is None:
            return self.name
        return self._search.owner(self.own_process) or self.name

    @property
    def unit(self) -> UnitState | None:
        """Its unit; None if it has none, or runs in a container."""
        return None if self.container else self.host.value(Unit(self.unit_name))

    def unit_property(self, name: str) -> str:
        """Return a property of its unit; empty if that is not set."""
        return self.unit.properties.get(name, "") if self.unit else ""

    @property
    def exit_status(self) -> int:
        """The exit status of the unit's last process; as in a shell, 128 plus the number of a fatal signal."""
        status = int(self.unit_property("ExecMainStatus") or 0)
        return status + 128 if self.unit_property("ExecMainCode") in _BY_SIGNAL else status

    @property
    def was_killed(self) -> bool:
        """Whether the daemon is down because of a SIGKILL that systemd did not send for a time limit."""
        return self.process is None and self.exit_status == 128 + _KILL and self.unit_property("Result") != "timeout"

    @property
    def is_restarting(self) -> bool:
        """Whether the daemon is down, and systemd or Docker is about to start it again."""
        if self.container:
            return self.container.is_restarting
        return self.process is None and self.unit is not None and self.unit.active == "activating"

    @property
    def has_ended(self) -> bool:
        """Whether the daemon is down although nobody asked it to stop."""
        if self.process is not None:
            return False
        if self.is_restarting:
            return True
        if self.container and self.container.details:
            state = self.container.details.inspected["State"]
            return not self.container.is_stopped or state.get("ExitCode", 0) not in (0, 130, 128 + _KILL, 143)
        result = self.unit_property("Result")
        if result in ("exit-code", "signal"):
            return self.exit_status - 128 not in _ASKED_TO_END
        return result not in ("", "success") or (self.unit is not None and self.unit.active == "active")

    @property
    def state(self) -> str:
        """A description of the state of the daemon's container, unit or process, for use as evidence."""
        if self.container:
            return str(self.container)
        if self.unit is None:
            return f"{self.program} has {'a' if self.process else 'no'} process"
        text = f"{self.unit_name}.service is {self.unit.active}"
        if self.has_ended:
            return f"{text} ({self.unit_property('Result') or self.unit.sub}, status {self.exit_status})"
        return text

    @property
    def start_programs(self) -> list[str]:
        """The paths of the programs with which its start begins."""
        return re.findall(r"path=(/\S+) ;", self.unit_property("ExecStart"))

    @property
    def is_installed(self) -> bool:
        """Whether the daemon has a process, a container or a start command on the host."""
        return bool(self.process or self.container or self.start_command)

    @property
    def start_command(self) -> str:
        """The shell command that starts the daemon on its host; empty if there is none."""
        if self.container:
            if self.container.details is None:
                return f"systemctl start {shlex.quote(self.container.name.removeprefix('of '))}"
            return f"docker {'start' if self.container.is_stopped else 'restart'} {shlex.quote(self.container.name)}"
        unit = shlex.quote(self.unit_name)
        if self.unit is not None and self.unit.active == "failed":
            return f"systemctl reset-failed {unit} && systemctl start {unit}"
        if self.unit is not None:  # `start` does nothing for an active unit, and may wait out RestartSec
            return f"systemctl {'start' if self.unit.is_stopped else 'restart'} {unit}"
        job, script = PathStatus(f"/etc/init/{self.name}.conf"), PathStatus(f"/etc/init.d/{self.name}")
        self.host.load([job, script])
        if self.host.value(job) and not self.host.need(Platform()).has_systemd:
            return f"initctl start {unit}"
        return f"service {unit} start" if self.host.value(script) else ""

    @property
    def is_drained(self) -> bool:
        """Whether it is known to be down for maintenance."""
        return False

    def guard(self) -> Guard | None:
        """Return the guard of the step with which its chapter starts it; None if that has none."""
        return None

    def change_by_chapter(self) -> Change:
        """Return the start or the restart with which its chapter would repair it."""
        action = "start" if self.process is None else "restart"
        return Change(action, actions=(action,))

    @classmethod
    def unless_refused(cls, cluster: ExaminedCluster, finding: Finding, host: str, is_alone: bool) -> Finding:
        """Ask the daemon's guard; return `finding`, without its apply command if the apply would be refused.

        `is_alone`: the apply selects only `host`. If the guard cannot be asked, the apply stays: it asks again itself.
        """
        if not any(member.name == host and not member.read_only for member in cluster.site.having(cls.role)):
            return finding
        try:
            refusal = cls(cluster, cluster.host(host))._find_apply_refusal(is_alone)
        except RunbookError:
            return finding
        return finding if refusal is None else without_apply(finding, refusal)

    def _find_apply_refusal(self, is_alone: bool) -> CheckOutcome | None:
        """Return the failed check at which an apply of the chapter would stop on this host; None if there is none."""
        if self.container:
            return CheckOutcome(False, "the runbook does not change a daemon in a container", hint=BY_HAND)
        support = daemon_support(self.site, self.site.host(self.host.name), self.host)
        if support.level < SupportLevel.CHANGE:
            return CheckOutcome(False, f"the runbook {unchangeable(support)}", hint="make the change by hand")
        if not self.is_installed:  # the guard judges what the chapter has yet to install
            return None
        return refused_apply(self.cluster, type(self), self.host.name, is_alone)

    def require_former_state(self) -> None:
        """Raise RunbookError if a start might found a new cluster instead of resuming. By default, do nothing."""

    @property
    def manual_job(self) -> str:
        """The file that keeps Upstart from starting the daemon at boot; empty if there is none. Source: init(5)."""
        if self.host.need(Platform()).has_systemd:
            return ""
        files = self.host.existing(FileText(f"/etc/init/{self.name}.{suffix}") for suffix in ("override", "conf"))
        for file in files:
            if stanzas := re.findall(r"(?m)^\s*(manual|start on)(?=\s|$)", file.text):
                return file.path if stanzas[-1] == "manual" else ""
        return ""

    def why_not_at_boot(self) -> str:
        """Return the evidence that the daemon would stay down after a reboot; empty if there is none."""
        if self.container:
            if self.container.details is None or self.container.starts_at_boot(self.host):
                return ""
            policy = self.container.details.restart_policy
            return f"{self.container}, with the restart policy {policy}, and no enabled unit starts it"
        if self.unit is None or self.unit.load == "not-found":
            return f"{self.manual_job} has the line `manual`" if self.manual_job else ""
        enablement = self.host.need(Enablement(self.unit_name))
        return f"{self.unit_name}.service is {enablement}" if enablement.startswith(("disabled", "masked")) else ""

    def finding(self, cause: KnownCause, evidence: str, **values: object) -> Finding:
        """Return a finding about this daemon. Its texts may use `{unit}`, `{program}`, `{chapter}` and `{port}`."""
        known = {"unit": self.unit_name, "program": self.program, "chapter": self.chapter}
        known["port"] = str(next(iter(self.ports), ""))
        return cause.finding(self.host.name, evidence, **{**known, **values})  # type: ignore[arg-type]

    @property
    def manual_start(self) -> str:
        """The start command that a finding prints."""
        return self.start_command

    @property
    def prefers_chapter(self) -> bool:
        """Whether a start that needs no repair is left to the chapter."""
        return False

    def then_start(self, finding: Finding, repair: str = "", *, writes: tuple[str, ...] = ()) -> Finding:
        """Return a copy of `finding` whose command is `repair`, followed by the start if the daemon is down.

        Without either, the command is an apply of the chapter. A start needs the chapter's preconditions, for which the
        files in `writes` count as correct. If they fail, the repair is not offered either: systemd may start the daemon
        right after it.
        """
        start = ""
        if self.process is None:
            if refusal := self._explain_unsafe_start(writes):
                return self._withhold_start(finding, refusal, repair)
            if repair or not self.prefers_chapter:
                start = self.manual_start
        if command := " && ".join(filter(None, [repair, start])):
            return replace(finding, command=command, command_host=self.host.name)
        return replace(finding, command=ApplyCommand(self.chapter, self.host.name), command_host="")

    def _explain_unsafe_start(self, writes: tuple[str, ...]) -> str:
        """Run the preconditions of a start, and return why it must not be offered; empty if it may."""
        if self.container and self.container.rivals:
            return f"several containers match: {', '.join([self.container.name, *self.container.rivals])}"
        if self.container and self.guard_needs_files:
            return "the runbook cannot check its settings and data in a container"
        try:
            self.require_former_state()
            outcome = refused_start(self.cluster, type(self), self.host.name, writes)
        except RunbookError as error:
            return f"its start is not known to be safe: {error.message}"
        if outcome is None:
            return ""
        return "; ".join(filter(None, [outcome.text, outcome.hint])) or "its chapter refuses the start"

    def _withhold_start(self, finding: Finding, refusal: str, repair: str) -> Finding:
        """Return a copy of `finding` that warns against a start. Its command only reads, such as a plan."""
        warning = f"do not start {self.program} yet: {mask(' '.join(refusal.split()))}"
        later = f"Once the start is safe: {finding.hint}"
        if repair:
            later += f" (`{repair}`)"
        parameters = self.site.host(self.host.name)
        is_supported = daemon_support(self.site, parameters, self.host).level >= SupportLevel.CHANGE
        if is_supported and not self.container and not parameters.read_only:
            plan = f"runbook plan SITE --chapters {self.chapter} --hosts {self.host.name}"
            return replace(finding, hint=f"{warning}. {later}", command=plan, command_host="")
        hint = ". ".join(filter(None, [warning, self.start_by_hand, later]))
        if self.container:
            return replace(finding, hint=hint, command="docker ps -a --no-trunc", command_host=self.host.name)
        return replace(finding, hint=hint, command="", command_host="")


class DockerOnHost(HostDaemon):
    """Docker's daemon."""

    role, area, chapter = "docker", Area.DOCKER, "5"


RuleMaker = Callable[[type[HostDaemon]], Rule]


def daemon_rule(
    title: str, *causes: KnownCause, foresees: bool = False
) -> Callable[[Callable[[HostDaemon], Iterable[Finding]]], RuleMaker]:
    """Return a decorator that turns a function of a daemon into a factory of rules, one per kind of daemon."""

    def declare(judge: Callable[[HostDaemon], Iterable[Finding]]) -> RuleMaker:
        return lambda kind: Rule(
            kind.area, title, causes, lambda cluster, host: judge(kind(cluster, host)), True, foresees
        )

    return declare
