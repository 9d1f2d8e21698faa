"""A member as the shared daemon rules see it. It often has no unit, and other ZooKeepers may run beside it."""

import re
import shlex
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import cached_property

from runbook.cluster.causes import Area, ExaminedCluster, KnownCause
from runbook.cluster.causes.rule import Rule
from runbook.engine.change import Change, ChangePayload
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.processes import CommandLines, Process, ProcessDetails, Processes
from runbook.hosts.facts.system import Platform
from runbook.hosts.facts.units import Unit
from runbook.hosts.facts.users import reader_name
from runbook.services.common.rules.daemon import HostDaemon
from runbook.services.common.rules.log import recent_lines
from runbook.services.zookeeper.config import myid_path, pid_file, zoo_cfg_path
from runbook.services.zookeeper.guard import MemberGuard
from runbook.services.zookeeper.member import HostMember, boot_starters, unit_of
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.report import MemberReport, warnings_among
from runbook.steps.services import Guard
from runbook.views.findings import Finding, Severity

_UNITS = ("zookeeper", "zookeeper-server")
_UPSTART_JOB = PathStatus("/etc/init/zookeeper.conf")
_LOST_CONNECTION = re.compile(
    r"(Connect|Socket|SocketTimeout|EOF|EndOfStream|Interrupted|CancelledKey)Exception|reset by"
)


class ZooKeeperOnHost(HostDaemon):
    """A member of the ensemble."""

    role, area, chapter = "zookeeper", Area.ZOOKEEPER, "1"
    callers = ("mesos_master", "marathon", "mesos_slave")
    start_by_hand = "Check its myid and its server lines, and that it has data unless the others have a quorum"

    @cached_property
    def report(self) -> MemberReport:
        """The member's files and processes on its host, outside containers."""
        self.host.load([*HostMember.needed_facts(self.site), CommandLines(), Processes(), *map(Unit, _UNITS)])
        return MemberReport(self.site.host(self.host.name), HostMember(self.site, self.host))

    @property
    def serves(self) -> bool:
        """Whether the member answers this machine as a part of the ensemble."""
        asked = zookeeper_ensemble(self.cluster)
        member = asked[self.host.name]
        return member.stats is not None and (member.mode != "standalone" or len(asked.members) == 1)

    @property
    def ports(self) -> tuple[int, ...]:
        return super().ports[:1] if len(self.site.having("zookeeper")) == 1 else super().ports

    @cached_property
    def own_process(self) -> ProcessDetails | None:
        """The member's process: that of the pid file or unit, else any of its servers; None if it has a container."""
        report = self.report
        if self.container is not None:
            return None
        servers = self.host.existing(map(Process, report.running))
        return report.member.process or next((process for process in servers if not process.is_shell), None)

    @cached_property
    def unit_name(self) -> str:
        """The unit that started the process; else the first existing one of `_UNITS`; else `zookeeper`."""
        if self.own_process is not None and (unit := unit_of(self.host, self.own_process)):
            return unit.removesuffix(".service")
        return next((name for name in _UNITS if self.host.value(Unit(name))), self.name)

    @property
    def _start_program(self) -> str:
        return f"{self.site.zookeeper.home}/bin/zkServer.sh"

    @property
    def start_programs(self) -> list[str]:
        if self.start_command:
            return super().start_programs
        return [self._start_program]

    @property
    def is_installed(self) -> bool:
        if super().is_installed or self.report.member.files.static is not None:
            return True
        return self.host.value(PathStatus(self._start_program)) is not None

    @property
    def _has_left_pid(self) -> bool:
        """Whether the member is down and has no unit, and `zkServer.sh stop` has not removed its pid file."""
        return self.process is None and self.unit is None and not self.container and bool(self.report.noted_pid)

    @property
    def has_ended(self) -> bool:
        return self._has_left_pid or super().has_ended

    @property
    def was_killed(self) -> bool:
        """Whether it was killed. Without a unit: its pid file is left, the process is gone, and no error was logged."""
        if not self._has_left_pid:
            return super().was_killed
        return self.report.member.files.named_process is None and not self.has_logged_its_end

    @property
    def has_logged_its_end(self) -> bool:
        """Whether the log ends with an error, or with output of Java or the shell. Warnings are routine."""
        last = self.complaints[-3:]
        return any(" - ERROR " in line for line in last) or bool(last and not _is_routine(last))

    @property
    def state(self) -> str:
        if self._has_left_pid:
            return f"{pid_file(self.site)} contains {self.report.noted_pid}, but that process is gone"
        return super().state

    @cached_property
    def complaints(self) -> list[str]:
        """The last masked warnings and errors since the start: from the log files, then the unit or container."""
        in_files = [] if self.container else list(self.report.complaints)
        if self.container or self.unit is not None:
            return in_files + warnings_among(recent_lines(self))
        return in_files

    @property
    def user(self) -> str:
        """The user as which the member runs, or would start."""
        if self.process is None and self.unit is not None and self.unit.user:
            return self.unit.user
        return self.process.user if self.process else self.report.member.user

    def guard(self) -> Guard:
        return MemberGuard(self.cluster.site, self.cluster.afresh)

    def change_by_chapter(self) -> Change:
        """Return the start or restart that chapter 1 would make after writing myid and zoo.cfg, for the guard."""
        written = frozenset({myid_path(self.site), zoo_cfg_path(self.site)})
        if self.process is None:
            return Change("start", actions=("start",), payload=ChangePayload(pending=written))
        return Change("restart", actions=("stop", "start"), payload=ChangePayload(pending=written))

    def require_former_state(self) -> None:
        """Raise StepFailed if the member has no data files, and the others have no quorum from which to copy them."""
        report = self.report
        if not (report.files or report.txn_files or self.others_have_quorum):
            raise StepFailed(
                f"{report.stores[0]} is empty, and the others have no quorum. First start the members that have data: "
                "empty ones can form a quorum that has lost all znodes"
            )

    @property
    def others_have_quorum(self) -> bool:
        """Whether a majority of the voters serves without this member."""
        asked = zookeeper_ensemble(self.cluster)
        serving = [voter.host for voter in asked.voters if voter.mode in ("leader", "follower")]
        return len(set(serving) - {self.host.name}) >= asked.majority

    @property
    def _others_serve(self) -> bool:
        return all(
            member.stats is not None
            for member in zookeeper_ensemble(self.cluster).members
            if member.host != self.host.name
        )

    def why_not_at_boot(self) -> str:
        """Return why the member would not start at boot; empty if a unit, init script, rc.local or crontab
        starts it.
        """
        if self.container:
            return super().why_not_at_boot()
        if any(boot_starters(self.host)):
            return ""
        if not self.host.need(Platform()).has_systemd and self.host.existing([_UPSTART_JOB]):
            return super().why_not_at_boot()
        return "no enabled unit or init script, rc.local or crontab starts ZooKeeper"

    def finding(self, cause: KnownCause, evidence: str, **values: object) -> Finding:
        """Return a finding whose texts may also use `{myid}` and the member's directories, such as `{data}`."""
        zookeeper, report = self.site.zookeeper, self.report
        paths = {"data": report.data, "txns": report.txns, "conf": zookeeper.conf_dir, "logs": zookeeper.log_dir}
        known = {**paths, "home": zookeeper.home, "stores": report.stores, "myid": report.host.myid}
        known["directories"] = tuple(dict.fromkeys([report.data, report.txns]))
        return super().finding(cause, evidence, **{**known, **values})

    @property
    def manual_start(self) -> str:
        """The sh command that starts the member: its unit's, else zkServer.sh in the log directory, as its user."""
        if self.start_command:
            return self.start_command
        start = f"cd {shlex.quote(self.site.zookeeper.log_dir)} && {shlex.quote(self._start_program)} start"
        if self.user != reader_name(self.host):
            return shlex.join(["su", "-s", "/bin/sh", "-c", start, self.user])
        return start

    @property
    def prefers_chapter(self) -> bool:
        # Chapter 1 on this host alone would start it, but then fail for another member that does not serve.
        return not self.start_command and self._others_serve


def _is_routine(lines: Iterable[str]) -> bool:
    """Return whether log lines are only warnings, with the exceptions of lost connections that they quote."""
    return all(" - WARN " in line or _LOST_CONNECTION.search(line) for line in lines)


Judge = Callable[[ZooKeeperOnHost], Iterable[Finding]]


def member_rule(title: str, *causes: KnownCause) -> Callable[[Judge], Rule]:
    """Declare a rule about the files and processes of a member that is installed on its host.

    While the member serves, the findings are warnings: they would break its next start.
    """

    def declare(judge: Judge) -> Rule:
        def judged(cluster: ExaminedCluster, host: HostFacts) -> Iterable[Finding]:
            member = ZooKeeperOnHost(cluster, host)
            if member.container is None and member.is_installed:
                for finding in judge(member):
                    yield replace(finding, severity=Severity.WARNING) if member.serves else finding

        return Rule(Area.ZOOKEEPER, title, causes, judged, True)

    return declare
