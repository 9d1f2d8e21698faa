"""Find known causes in the log of a daemon; if there are none, report the last error before it exited.

LOG = log_rule(SlaveOnHost, CAUSES, works=lambda slave: slave.host.name in registered(slave.cluster))
"""

import re
import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from runbook.cluster.causes import ExaminedCluster, Kind, KnownCause, logged
from runbook.cluster.causes.gaps import current_contacts
from runbook.cluster.causes.rule import Rule
from runbook.errors import ServiceError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails, ContainerLog
from runbook.hosts.facts.logs import SYSTEM_LOGS, JournalLines, LogEnd
from runbook.hosts.facts.system import Platform
from runbook.services.common.logs import DELIVERY_CHECK, RAISE_LIMIT, drops_of, journal_drops, output_of
from runbook.services.common.rules.daemon import HostDaemon
from runbook.services.common.rules.log_causes import LOGGED_BY_ANY
from runbook.views.findings import Finding, Severity

LINES = 1000
"""The lines that are read. A program that refuses a flag prints several hundred lines of usage."""
JUST_STARTED = 10.0
"""Seconds for which a process may be one more attempt of a daemon that keeps ending."""
RESTART_DELAY = 90.0
"""Seconds before such an attempt in which the previous one is sought. The packages wait for up to 60."""

_NOISE = re.compile(rf"^\s|^$|http\.cpp|{DELIVERY_CHECK}")
_ERROR = re.compile(r"^[EF]\d{4} |(?i:error|exception|fatal|failed|cannot|unable|denied|not found|no such|invalid)")

FAILED = KnownCause(
    "daemon.failed",
    "the daemon has exited, and nothing restarts it",
    hint="correct what the evidence shows, then start {program}; if it exits again, read `{log}`",
    on_host="journalctl -n 50 --no-pager -u {unit}",
    source="systemd.service(5), Restart=; systemd.unit(5), StartLimitBurst=",
    kind=Kind.EFFECT,
)
KEEPS_ENDING = KnownCause(
    "daemon.keeps-ending",
    "the daemon exits, and is restarted",
    hint="find in its log why {program} exits, and correct that; systemd or Docker then starts it again",
    on_host="journalctl -n 50 --no-pager -u {unit}",
    source="systemd.service(5), Restart=; Docker 1.11.2, 'Restart policies'",
    kind=Kind.EFFECT,
)
LINES_DROPPED = KnownCause(
    "daemon.log-dropped",
    "journald dropped log lines: the cause may be missing",
    hint=RAISE_LIMIT,
    source="journald.conf(5), RateLimitBurst=",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)


def recent_lines(daemon: HostDaemon) -> list[str]:
    """Return the daemon's unmasked log lines since its last start, wherever it logs. Raises FactUnknown.

    If its process has only just started, the attempt before it is included. Indented lines (stack frames, usage) and
    lines about HTTP requests are left out.
    """
    if daemon.container:
        lines = container_lines(daemon.host, daemon.container.details) if daemon.container.details else []
    elif daemon.host.need(Platform()).has_systemd:
        lines = _read_journal_lines(daemon)
    else:
        lines = _read_syslog_lines(daemon)
    return [line for line in lines if not _NOISE.search(line)]


def container_lines(host: HostFacts, container: ContainerDetails) -> list[str]:
    """Return what a container has logged since its last start; unmasked. Raises FactUnknown."""
    log = host.value(ContainerLog(container.id, LINES, timestamps=True))
    if log is None:
        return []
    return log.stamped_since(int(container.started))  # Docker notes the start after the first lines


def _read_journal_lines(daemon: HostDaemon) -> list[str]:
    """Return the daemon's journal lines since its last start, or since the attempt before a very recent one."""
    journal = daemon.host.need(
        JournalLines(("-b", "-n", str(LINES), *output_of(daemon.unit_name, daemon.program)), LINES, "short-monotonic")
    )
    since = int(daemon.unit_property("ExecMainStartTimestampMonotonic") or 0) / 1e6
    if daemon.process is not None and daemon.age < JUST_STARTED:
        since -= RESTART_DELAY
    return journal.messages_since(since)


def _read_syslog_lines(daemon: HostDaemon) -> list[str]:
    """Return the lines of the program's last process in the system's log, or else the end of Upstart's log."""
    upstart = LogEnd(f"/var/log/upstart/{daemon.name}.log", 4096)
    daemon.host.load([upstart, *map(LogEnd, SYSTEM_LOGS)])
    text = "\n".join(line for log in daemon.host.existing(map(LogEnd, SYSTEM_LOGS)) for line in log.lines)
    entries = re.findall(rf"(?m) {re.escape(daemon.program)}(\[\d+\])?: (.*)$", text)
    if entries:
        return [line for pid, line in entries if pid == entries[-1][0]]
    return [line for log in daemon.host.existing([upstart]) for line in log.lines]


def log_command(daemon: HostDaemon) -> str:
    if daemon.container:
        return shlex.join(["docker", "logs", "--tail", "50", daemon.container.name])
    if daemon.host.need(Platform()).has_systemd:
        return shlex.join(["journalctl", "-n", "50", "--no-pager", *output_of(daemon.unit_name, daemon.program)])
    return f"grep -sh {shlex.quote(daemon.program)} {' '.join(SYSTEM_LOGS)} | tail -n 50"


def errors_among(lines: Sequence[str]) -> list[str]:
    """Return those of the last lines of a log that read like errors."""
    return [line for line in lines[-40:] if _ERROR.search(line)]


def last_error(lines: Sequence[str]) -> str:
    """Return the last line that reads like an error, or else the last line; empty if there is none."""
    return next(reversed(errors_among(lines) or lines), "").strip()


def ending(daemon: HostDaemon, lines: Sequence[str], log: str = "") -> Finding:
    """Return the finding for a daemon that has ended for no known cause. `log`: a command that shows its log."""
    evidence = "; its log ends with: ".join(filter(None, [daemon.state, last_error(lines)]))
    log = log or log_command(daemon)
    if daemon.is_restarting:
        return replace(daemon.finding(KEEPS_ENDING, evidence), command=log)
    failed = daemon.finding(FAILED, evidence, log=log)
    with_start = daemon.then_start(failed)
    is_withheld = with_start.hint != failed.hint
    if is_withheld or _count_seconds_of_last_run(daemon) > RESTART_DELAY:
        return with_start
    # Its start may be what has just failed, and would fail again.
    hint = f"correct what the evidence and the log show, then start {daemon.program}"
    if with_start.command_host:
        hint += f": `{with_start.command}`"
    return replace(failed, hint=hint, command=log, command_host=daemon.host.name)


def _count_seconds_of_last_run(daemon: HostDaemon) -> float:
    """Return how long the last process of a daemon ran; 0 if no unit shows that."""
    start, end = (int(daemon.unit_property(f"ExecMain{event}TimestampMonotonic") or 0) for event in ("Start", "Exit"))
    return max(0, end - start) / 1e6


def log_rule[D: HostDaemon](
    kind: type[D],
    causes: Sequence[KnownCause],
    *,
    works: Callable[[D], bool] = lambda _: True,
    skips: Callable[[D], bool] = lambda _: False,
) -> Rule:
    """Return a rule that finds `causes` in the log of a daemon, or else reports its last error if it has exited.

    The log is read if the daemon has ended by itself, or if it runs and `works` denies that it works, or raises
    ServiceError. `skips` tells a daemon that is down on purpose. The causes of `LOGGED_BY_ANY` are tried after
    `causes`. Their texts may use the named groups of their pattern, and what `HostDaemon.finding` offers.
    """

    def is_suspect(daemon: D) -> bool:
        """Return whether to read the log: the daemon ended, is down without a unit, or runs but does not work."""
        if daemon.process is None:
            return daemon.has_ended or (daemon.unit is None and daemon.container is None and daemon.is_installed)
        try:
            return not works(daemon) and not current_contacts().is_barred(kind.area, daemon.host.name)
        except ServiceError:
            return True

    def judge(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
        """Yield the causes in a suspect daemon's log; without any, its last error and lines that journald dropped."""
        daemon = kind(cluster, host)
        if not is_suspect(daemon) or skips(daemon):
            return
        lines = recent_lines(daemon)
        revealed = list(logged(lines, causes)) or list(logged(lines, LOGGED_BY_ANY))
        for cause, line in revealed:
            match = cause.search(line)
            groups = match.groupdict("") if match else {}
            yield daemon.finding(cause, line, **groups)
        if daemon.has_ended and not revealed:
            yield ending(daemon, lines)
        if daemon.unit is not None and not revealed:
            for line in drops_of([daemon.unit_name], host.need(journal_drops("3 min ago")).lines)[-1:]:
                yield daemon.finding(LINES_DROPPED, line)

    return Rule(kind.area, "log", (*causes, *LOGGED_BY_ANY, FAILED, KEEPS_ENDING, LINES_DROPPED), judge, True)
