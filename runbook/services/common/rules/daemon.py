"""A daemon on one host, however it was set up: its process, its unit or container, and how to start it.

Sources: systemd.exec(5) (exit statuses); org.freedesktop.systemd1(5) (the properties of a service).
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import ClassVar, TypeVar

from runbook.causes import Area, ClusterReading, KnownCause
from runbook.causes.rule import Rule
from runbook.errors import RunbookError
from runbook.facts import HostFacts
from runbook.facts.daemons import DAEMON_PROCESSES, ProcessSearch
from runbook.facts.docker import DAEMON_NAMES, DAEMON_WORD
from runbook.facts.files import PathStatus
from runbook.facts.processes import ProcessDetails, Processes
from runbook.facts.system import Clock, Platform
from runbook.facts.units import Enablement, Unit, UnitState
from runbook.findings import Finding
from runbook.services.common.daemon.containers import DaemonContainer, daemon_containers
from runbook.site import Role, Site

ROLLOUT = "runbook apply SITE --chapters {chapter} --hosts {host}"

_BY_SIGNAL = ("2", "3")
"""ExecMainCode of a process that a signal has ended: CLD_KILLED and CLD_DUMPED."""
_ASKED_TO_END = (1, 2, 15)
_KILL = 9


@dataclass(frozen=True)
class HostDaemon:
    """A daemon in one reading of its host; each kind is a subclass. What reads the host raises FactUnknown."""

    cluster: ClusterReading = field(repr=False)
    host: HostFacts = field(repr=False)

    role: ClassVar[Role]
    area: ClassVar[Area]
    name: ClassVar[str]
    """The usual name of its unit."""
    chapter: ClassVar[str]
    """The chapter that installs and starts it."""
    callers: ClassVar[tuple[Role, ...]] = ()
    """The roles that connect to its `port`."""
    port_flag: ClassVar[str] = ""
    start_warning: ClassVar[str] = ""
    """What any start by hand can cost."""
    blocks: ClassVar[Mapping[str, KnownCause]] = {}
    """The drop-ins with which an operation keeps it down, by path."""

    @property
    def site(self) -> Site:
        """The parameters as its host has them."""
        return self.cluster.site.on(self.host.name)

    @property
    def program(self) -> str:
        """The name under which it logs."""
        return self.name

    @property
    def ports(self) -> tuple[int, ...]:
        """The ports that the parameters give it; the first is that of its clients."""
        return ()

    @cached_property
    def _search(self) -> ProcessSearch:
        self.host.load([Unit(self.name), Processes(), Platform(), Clock()])
        return ProcessSearch(self.host, self.name, *DAEMON_PROCESSES.get(self.name, (DAEMON_NAMES, DAEMON_WORD)))

    @cached_property
    def own_process(self) -> ProcessDetails | None:
        """Its process on the host itself."""
        if self.container is not None:
            return None
        return self._search.process()

    @cached_property
    def container(self) -> DaemonContainer | None:
        """Its container, also a stopped one; None if it is installed on the host."""
        return daemon_containers(self.site, self._search.host, [self.role]).get(self.role)

    @property
    def process(self) -> ProcessDetails | None:
        """Its process, on the host or in its container; None if it is down."""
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
        """The service that has started it, or else the usual one."""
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
        """How the last process of its unit ended, as a shell tells it: 128 and the number of a signal."""
        status = int(self.unit_property("ExecMainStatus") or 0)
        return status + 128 if self.unit_property("ExecMainCode") in _BY_SIGNAL else status

    @property
    def was_killed(self) -> bool:
        """Whether it is down because of SIGKILL, which systemd did not send for a time limit."""
        return self.process is None and self.exit_status == 128 + _KILL and self.unit_property("Result") != "timeout"

    @property
    def is_restarting(self) -> bool:
        """Whether it is down, and systemd or Docker is about to start it again."""
        if self.container:
            return self.container.is_restarting
        return self.process is None and self.unit is not None and self.unit.active == "activating"

    @property
    def has_ended(self) -> bool:
        """Whether it is down although nobody has asked it to stop."""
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
        """What its unit or its container shows, as evidence."""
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
        """Whether the host has something that could start it."""
        return bool(self.process or self.container or self.start_command)

    @property
    def start_command(self) -> str:
        """The command that starts it on its host; empty if the host has none."""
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

    def why_not_to_start(self, finding: Finding) -> str:
        """Return the harm that a start could do once `finding` is repaired; empty if none. Raises RunbookError."""
        return ""

    def why_not_at_boot(self) -> str:
        """Return the evidence that a reboot would leave it down; empty if there is none."""
        if self.container:
            if self.container.details is None or self.container.starts_at_boot(self.host):
                return ""
            policy = self.container.details.restart_policy
            return f"{self.container}, with the restart policy {policy}, and no enabled unit starts it"
        if self.unit is None or self.unit.load == "not-found":
            return ""
        enablement = self.host.need(Enablement(self.unit_name))
        return f"{self.unit_name}.service is {enablement}" if enablement.startswith(("disabled", "masked")) else ""

    def finding(self, cause: KnownCause, evidence: str, **values: object) -> Finding:
        """Return a finding about it. Its texts may use `{unit}`, `{program}`, `{chapter}` and `{port}`."""
        known = {"unit": self.unit_name, "program": self.program, "chapter": self.chapter}
        known["port"] = str(next(iter(self.ports), ""))
        return cause.finding(self.host.name, evidence, **{**known, **values})  # type: ignore[arg-type]

    def then_start(self, finding: Finding, repair: str = "") -> Finding:
        """Return a finding whose command is `repair` on the host, followed by the start if the daemon is down.

        Such a start passes no guard. If it could do harm, the hint says so, and the command only plans the chapter.
        """
        start = ""
        if self.process is None:
            if harm := self._harm_of_start(finding):
                plan = ROLLOUT.replace("apply", "plan").format(chapter=self.chapter, host=self.host.name)
                return replace(finding, hint=f"do not start {self.program} yet: {harm}", command=plan, command_host="")
            start = self.start_command
        if start and self.start_warning:
            finding = replace(finding, hint=f"{finding.hint}. {self.start_warning}")
        if command := " && ".join(filter(None, [repair, start])):
            return replace(finding, command=command, command_host=self.host.name)
        return replace(finding, command=ROLLOUT.format(chapter=self.chapter, host=self.host.name), command_host="")

    def _harm_of_start(self, finding: Finding) -> str:
        try:
            return self.why_not_to_start(finding)
        except RunbookError as error:
            return f"it is unknown whether that is safe ({error.message}). Chapter {self.chapter} checks it first"


class DockerDaemon(HostDaemon):
    """Docker's daemon."""

    role, area, name, chapter = "docker", Area.DOCKER, "docker", "3"


D = TypeVar("D", bound=HostDaemon)
RuleMaker = Callable[[type[HostDaemon]], Rule]


def daemon_rule(
    title: str, *causes: KnownCause, foresees: bool = False
) -> Callable[[Callable[[HostDaemon], Iterable[Finding]]], RuleMaker]:
    """Declare a rule for any daemon. The result makes the rule for one kind of daemon."""

    def declare(judge: Callable[[HostDaemon], Iterable[Finding]]) -> RuleMaker:
        return lambda kind: Rule(
            kind.area, title, causes, lambda cluster, host: judge(kind(cluster, host)), True, foresees
        )

    return declare
