"""Why a daemon is down although it did not fail by itself, and whether it would be back after a reboot."""

import re
import shlex
from collections.abc import Iterator
from dataclasses import replace

from runbook.cluster.causes import Kind, KnownCause
from runbook.cluster.causes.rule import Rule
from runbook.engine.staying_up import DEATHS, judge_processes
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.logs import JournalLines
from runbook.hosts.facts.system import Clock, Platform
from runbook.hosts.facts.units import Unit
from runbook.services.common.daemon.steps import AllowUnitStart
from runbook.services.common.rules.daemon import ROLLOUT, HostDaemon, daemon_rule
from runbook.services.common.rules.limits import memory_evidence
from runbook.services.common.rules.log import errors_among, recent_lines
from runbook.steps.deaths import list_container_deaths, list_unit_deaths
from runbook.views.findings import Finding, Severity

STOPPED = KnownCause(
    "daemon.stopped",
    "the daemon is stopped",
    hint="start {program}, unless it was stopped on purpose",
    command=ROLLOUT,
    source="d2iq-archive/marathon-pkg#24",
)
KILLED = KnownCause(
    "daemon.killed",
    "the daemon was killed",
    hint="start {program}. Unless an operator or a power cut ended it, look for the kernel's OOM killer in dmesg",
    command=ROLLOUT,
    source="signal(7), SIGKILL",
)
MASKED = KnownCause(
    "daemon.masked",
    "the unit of the daemon is masked",
    hint="unmask and start {program}, unless it was masked on purpose",
    on_host="systemctl unmask {unit}",
    source="systemctl(1), mask; kubernetes/minikube#4425",
)
NOT_INSTALLED = KnownCause(
    "daemon.not-installed",
    "the daemon is not installed",
    hint="install {program} with chapter {chapter}, or remove its role from {host} in the parameters",
    command=ROLLOUT,
    source="systemctl(1), the load state not-found",
)
BROKEN_UNIT = KnownCause(
    "daemon.unit-broken",
    "systemd cannot start the unit as it is written",
    hint="correct the unit {unit} or its drop-ins, run `systemctl daemon-reload`, and start it",
    on_host="systemctl cat {unit}",
    source="systemd.exec(5), process exit codes; systemd.unit(5), conditions",
)
UNCONFIGURED = KnownCause(
    "daemon.unconfigured",
    "the daemon is installed, but its start is blocked until it is configured",
    hint="chapter {chapter} configures and starts {program}. Do not remove the drop-in: the daemon would run with the "
    "package's defaults",
    command=ROLLOUT,
    source="systemd.unit(5), ConditionPathExists=",
)
NO_PROGRAM = KnownCause(
    "daemon.program-missing",
    "the program of the daemon is missing",
    hint="put {path} back by reinstalling its package, or correct the path in the unit {unit}; then start it",
    on_host="rpm -qf {path}",
    source="systemd.exec(5), EXIT_EXEC",
)
NOT_EXECUTABLE = KnownCause(
    "daemon.not-executable",
    "the program of the daemon is not executable",
    hint="make {path} executable, and start {program}",
    on_host="chmod +x {path}",
    source="systemd.exec(5), EXIT_EXEC",
)
KEEPS_DYING = KnownCause(
    "daemon.keeps-dying",
    "the daemon runs, but keeps dying",
    hint="read why {program} has ended, and correct that",
    on_host="journalctl -n 50 --no-pager -u {unit}",
    source="systemd.service(5), Restart=; docker-run(1), --restart",
    kind=Kind.EFFECT,
)
NOT_AT_BOOT = KnownCause(
    "daemon.not-at-boot",
    "a reboot would leave the daemon down",
    hint="{how}; that restarts {restarted}",
    on_host="systemctl enable {unit}",
    source="d2iq-archive/marathon-pkg#24; Docker 1.11.2, 'Automatically start containers'",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)

_NOT_RUN = (126, 127)
"""The statuses of a shell that could not run a program."""
_FAILED_WITH_SERVICE = ("service-failed-permanent", "service-start-limit-hit", "trigger-limit-hit")
"""The results of a socket that fails because its service does not start (systemd, src/core/socket.c)."""
_UNIT_FAULTS = {
    200: "its WorkingDirectory cannot be entered",
    203: "its ExecStart cannot be executed",
    205: "its limits cannot be set",
    216: "its Group does not exist",
    217: "its User does not exist",
}


@daemon_rule("stopped", STOPPED, KILLED, MASKED, NOT_INSTALLED, UNCONFIGURED, BROKEN_UNIT, NO_PROGRAM, NOT_EXECUTABLE)
def _explain_down_daemon(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield the first cause that keeps a daemon down; none if it is drained, exited, or ran out of memory."""
    if daemon.process is not None or daemon.is_drained:  # `slave.in-maintenance` names that
        return
    if block := _find_start_block(daemon):
        yield block
    elif daemon.unit is not None and daemon.unit.load == "masked":
        finding = daemon.finding(MASKED, f"{daemon.unit_name}.service is masked")
        yield daemon.then_start(finding, _build_unmask_command(daemon))
    elif not daemon.is_installed:
        yield daemon.finding(NOT_INSTALLED, f"{daemon.program} has no process, unit, init script or container")
    elif unusable := next(_find_unusable_programs(daemon), None):
        yield unusable
    elif fault := _describe_unit_fault(daemon):
        yield daemon.finding(BROKEN_UNIT, f"{daemon.unit_name}.service: {fault}")
    elif required := _find_failed_requirement(daemon):
        yield required
    elif memory_evidence(daemon):
        return
    elif daemon.was_killed and not daemon.is_restarting:
        yield daemon.then_start(daemon.finding(KILLED, daemon.state))
    elif not daemon.has_ended:
        yield daemon.then_start(daemon.finding(STOPPED, daemon.state))


def down(kind: type[HostDaemon]) -> Rule:
    """Return the rule that tells why a kind of daemon is down."""
    rule = _explain_down_daemon(kind)
    return replace(rule, causes=(*rule.causes, *kind.blocks.values()))


@daemon_rule("staying up", KEEPS_DYING)
def dying(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield a problem if systemd or Docker keeps replacing a daemon that runs at this moment."""
    if daemon.process is None:
        return
    container = daemon.container.details if daemon.container else None
    if container is not None:
        deaths = list_container_deaths(daemon.host, container)
    else:
        deaths = list_unit_deaths(daemon.host, daemon.unit, DEATHS) if daemon.unit else []
    if evidence := deaths and judge_processes(deaths, daemon.host.need(Clock()).now):
        finding = daemon.finding(KEEPS_DYING, evidence)
        if container is not None:
            finding = replace(finding, command=f"docker logs --tail 50 {shlex.quote(container.name)}")
        yield finding


def _find_start_block(daemon: HostDaemon) -> Finding | None:
    """Return the finding for a drop-in with which the runbook itself keeps a daemon down."""
    causes = {**daemon.blocks, AllowUnitStart(daemon.unit_name).path: UNCONFIGURED}
    for file in daemon.host.existing(map(PathStatus, causes)):
        return daemon.finding(causes[file.path], f"{file.path} exists", path=file.path)
    return None


def _build_unmask_command(daemon: HostDaemon) -> str:
    is_for_this_boot = daemon.unit is not None and daemon.unit.enablement == "masked-runtime"
    return f"systemctl unmask {'--runtime ' if is_for_this_boot else ''}{shlex.quote(daemon.unit_name)}"


def _find_unusable_programs(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield a finding for each program of the unit or its start script that is missing or not executable."""
    paths = daemon.start_programs
    if any(path.endswith("/mesos-init-wrapper") for path in paths) and daemon.exit_status in _NOT_RUN:
        paths.append(f"/usr/sbin/{daemon.program}")  # its logger may end before it has passed on the message
    if daemon.exit_status in _NOT_RUN:
        last = "\n".join(recent_lines(daemon)[-3:])
        paths += re.findall(r"(/[^\s:]+): (?:No such file or directory|Permission denied|not found)", last)
    daemon.host.load(map(PathStatus, paths))
    for path in paths:
        file = daemon.host.value(PathStatus(path))
        if file is None or file.kind == "link":
            finding = daemon.finding(NO_PROGRAM, f"{path} does not exist; {daemon.state}", path=path)
            if daemon.host.need(Platform()).package_manager == "dpkg":
                finding = replace(finding, command=f"dpkg -S {shlex.quote(path)}")
            yield finding
        elif not file.mode & 0o111:
            finding = daemon.finding(NOT_EXECUTABLE, f"{path} has the mode {file.mode:o}; {daemon.state}", path=path)
            yield daemon.then_start(finding, f"chmod +x {shlex.quote(path)}")


def _find_failed_requirement(daemon: HostDaemon) -> Finding | None:
    """Return the finding for a failed unit that the daemon's unit requires, such as docker.socket."""
    names = " ".join(map(daemon.unit_property, ("Requires", "Requisite", "BindsTo"))).split()
    names = [name for name in names if not name.endswith((".target", ".slice"))]  # these do not fail
    for unit in daemon.host.existing(map(Unit, names)):
        if unit.active == "failed" and unit.properties.get("Result") not in _FAILED_WITH_SERVICE:
            journal = daemon.host.need(JournalLines(("-b", "-n", "20", "-u", unit.id), 20))
            lines = errors_among(journal.lines) or journal.lines
            errors = "; ".join(lines[-4:]) or "nothing"  # systemd adds three lines to the cause
            evidence = f"{daemon.unit_name}.service requires {unit.id}, which has failed; its log ends with: {errors}"
            hint = f"repair what {unit.id} reports, then start {daemon.program}"
            command = f"systemctl status -l -- {shlex.quote(unit.id)}"
            return replace(daemon.finding(BROKEN_UNIT, evidence), hint=hint, command=command)
    return None


def _describe_unit_fault(daemon: HostDaemon) -> str:
    """Return why systemd could not load or start the daemon's unit; empty if the unit shows no such fault."""
    if daemon.unit is None:
        return ""
    if daemon.unit.load in ("error", "bad-setting"):
        return f"it cannot be loaded: {daemon.unit_property('LoadError')}"
    for check in ("Condition", "Assert"):
        was_tried = daemon.unit_property(f"{check}TimestampMonotonic") not in ("", "0")
        if was_tried and daemon.unit_property(f"{check}Result") == "no":
            return f"a line {check}…= in the unit prevented its last start"
    if daemon.unit_property("Result") == "resources":
        return "its EnvironmentFile, its PIDFile or another resource is missing"
    if failed := re.search(r"path=(\S+) ;.*ignore_errors=no.*status=([1-9]\d*)", daemon.unit_property("ExecStartPre")):
        return f"its ExecStartPre, {failed[1]}, exited with status {failed[2]}"
    return _UNIT_FAULTS.get(daemon.exit_status, "")


@daemon_rule("start at boot", NOT_AT_BOOT, foresees=True)
def at_boot(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield a warning if nothing would start a running daemon after a reboot."""
    if daemon.process is None or not (evidence := daemon.why_not_at_boot()):
        return
    if daemon.container:
        how = "let Docker start the container, and enable Docker's unit"
        finding = daemon.finding(NOT_AT_BOOT, evidence, how=how, restarted="nothing")
        update = f"docker update --restart always {shlex.quote(daemon.container.name)}"
        yield replace(finding, command=f"{update} && systemctl enable docker")
    elif job := daemon.manual_job:
        how = f"remove the line `manual` from {job}, unless another program starts {daemon.program}"
        finding = daemon.finding(NOT_AT_BOOT, evidence, how=how, restarted="nothing")
        yield replace(finding, command=f"grep -n manual {shlex.quote(job)}")
    elif daemon.unit is None:
        how = f"set {daemon.role}.start_at_boot: true in the parameters, and run chapter {daemon.chapter}"
        yield daemon.then_start(daemon.finding(NOT_AT_BOOT, evidence, how=how, restarted="one member at a time"))
    else:
        finding = daemon.finding(NOT_AT_BOOT, evidence, how=f"enable the unit {daemon.unit_name}", restarted="nothing")
        if daemon.unit.load == "masked":
            finding = replace(finding, command=f"{_build_unmask_command(daemon)} && {finding.command}")
        yield finding
