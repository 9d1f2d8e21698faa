"""The logs of mesos-master, mesos-slave and Marathon on their hosts (2016 guide: 2.2.7, 3.2 and 4.2).

Mesos writes a new file at each start, `mesos-master.HOST.USER.log.INFO.DATE.PID`, and links `mesos-master.INFO` (and
WARNING, ERROR) to the newest. Everything also passes through `logger` to syslog, which keeps one file per program.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

lazy import pandas as pd

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import Found, HostFacts, Unknown
from runbook.hosts.facts.files import LinkStatus, PathStatus
from runbook.hosts.facts.logs import JournalLines, LogEnd, MatchingLines
from runbook.hosts.facts.processes import Process
from runbook.hosts.facts.system import Clock
from runbook.secrets import mask
from runbook.services.common.daemon.directories import DaemonDirectories
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.typed_table import whole_numbers
from runbook.views.cells import TIME, Cell, time_cell
from runbook.views.tables import Table

LogDirectory = str | DaemonDirectories
"""A path, or the flag of a daemon that names it."""

DELIVERY_CHECK = "runbook: delivery check"
"""The start of the test line that the runbook logs under the name of each daemon."""

_LEVELS = ("INFO", "WARNING", "ERROR", "FATAL")
_NO_LOG = "nothing yet"
_KEPT = 3600.0
"""Seconds after the start of a daemon from which on a rotation or a cleanup may have taken its first lines."""
_JOURNAL_LINES = 5000


def _resolve_log_directory(host: HostFacts, directory: LogDirectory) -> str:
    return directory if isinstance(directory, str) else directory.on(host)[0]


def level_on(host: HostFacts, directory: LogDirectory) -> str:
    """Return the lowest level that a daemon logs; INFO for a plain path. Raises StepFailed.

    Each start creates a new file for that level (src/logging/logging.cpp of Mesos 0.28.0 and 1.11.0).
    """
    if isinstance(directory, str):
        return "INFO"
    flag = Flags.read(directory.source, host).effective.get("logging_level")
    return flag.value if flag and flag.value in _LEVELS else "INFO"


def why_not_logged(host: HostFacts, directory: LogDirectory) -> str:
    """Return why no file has the INFO lines of a daemon; an empty text if one should. Raises StepFailed."""
    if (level := level_on(host, directory)) != "INFO":
        return f"not logged with logging_level {level}"
    return "not logged to a file without log_dir" if _lacks_log_dir(host, directory) else ""


def _lacks_log_dir(host: HostFacts, directory: LogDirectory) -> bool:
    """Return whether the daemon runs, and has no flag `log_dir`; False for a plain path."""
    if isinstance(directory, str):
        return False
    running = Flags.read(directory.source, host).running
    return bool(running) and "log_dir" not in running


def _measure_uptime(host: HostFacts, directory: LogDirectory) -> float:
    """Return the seconds for which a daemon has run; 0 if it does not. Raises FactUnknown."""
    daemon = None if isinstance(directory, str) else Flags.read(directory.source, host).launch.process
    process = host.value(Process(daemon.pid)) if daemon else None
    if process is None:
        return 0.0
    clock = host.need(Clock())
    return clock.now - clock.time_of(process.started)


def links(hosts: Hosts, directory: LogDirectory, program: str) -> Table:
    """Return a table of a program's log links on each host: the file that each points to, its size and last change."""
    rows: list[tuple[str, ...]] = []
    answers = hosts.examine(lambda host: list(_list_link_rows(host, _resolve_log_directory(host, directory), program)))
    for host, files in answers.items():
        if isinstance(files, Unknown):
            rows.append((host, "", "", Cell(str(files), None, TIME), ""))
        else:
            rows += [(host, *file) for file in files] or [(host, "", "", Cell(_NO_LOG, None, TIME), "")]
    frame = pd.DataFrame(rows, columns=["host", "link", "bytes", "last written (UTC)", "points to"], dtype=object)
    frame["bytes"] = whole_numbers(frame["bytes"])
    frame["problem"] = [str(cell) if cell.value is None else "" for cell in frame["last written (UTC)"]]
    caption = f"{program}: logs in {directory if isinstance(directory, str) else 'its log_dir'}"
    return Table(frame, caption, hidden=("problem",))


def _list_link_rows(host: HostFacts, directory: str, program: str) -> Iterator[tuple[str, ...]]:
    """Yield name, size, last change and target of each link `PROGRAM.LEVEL` that leads to a file."""
    paths = [f"{directory}/{program}.{level}" for level in _LEVELS]
    host.load([*map(PathStatus, paths), *map(LinkStatus, paths)])
    for file in host.existing(map(PathStatus, paths)):
        if file.is_link and file.kind != "link":
            yield file.name, str(file.size), time_cell(file.modified), host.need(LinkStatus(file.path)).target


RAISE_LIMIT = (
    "the files of Mesos in its log_dir are complete. Set RateLimitBurst=10000 in /etc/systemd/journald.conf, which "
    "takes effect at the next boot. Do not restart journald: before CentOS 7.5 that cuts off the output of every "
    "running service, and can crash Docker with its containers"
)
"""The hint if journald drops lines.

A restarted journald keeps the streams of services only from Red Hat's systemd 219-45 on (run: 219-19 and 219-78).
Source for Docker: moby/moby#19728.
"""


def journal_drops(since: str) -> JournalLines:
    """Return the fact of journald's lines 'Suppressed N messages from /system.slice/UNIT'.

    219 drops lines of a unit beyond 1000 in 30 s (journald-server.c), 252 beyond 10000. The id is that of
    SD_MESSAGE_JOURNAL_DROPPED in sd-messages.h.
    """
    return JournalLines(("--since", since, "MESSAGE_ID=a596d6fe7bfa4994828e72309e95d61e"), 3000)


def drops_of(units: Iterable[str], drops: Iterable[str]) -> list[str]:
    """Return the last three of the lines of `journal_drops` that are about these units."""
    names = [f"/{unit}.service" for unit in units]
    return [line for line in drops if any(name in line for name in names)][-3:]


def last_lines(hosts: Hosts, directory: str, programs: Iterable[str], lines: int) -> Table:
    """Return the last lines of each program's syslog file on each host, without those about HTTP requests.

    If journald dropped lines of a program within the last day, a row shows how many.
    """
    programs = tuple(programs)
    rows: list[tuple[str, ...]] = []
    for host, logs in hosts.examine(lambda host: list(_list_last_line_rows(host, directory, programs, lines))).items():
        if isinstance(logs, Unknown):
            rows.append((host, "", "", str(logs)))
        else:
            rows += [(host, *log) for log in logs]
    frame = pd.DataFrame(rows, columns=["host", "log", "bytes", "last lines"])
    frame["bytes"] = whole_numbers(frame["bytes"])
    return Table(frame, f"the last lines of each log in {directory}", logs=("last lines",))


def _list_last_line_rows(
    host: HostFacts, directory: str, programs: tuple[str, ...], count: int
) -> Iterator[tuple[str, ...]]:
    """Yield name, size and last `count` lines of each program's log, then a row if journald dropped lines."""
    paths, drops = [f"{directory}/{program}.log" for program in programs], journal_drops("1 day ago")
    files = [file for file in host.existing(map(PathStatus, paths)) if file.kind == "file"]
    host.load([drops, *(LogEnd(file.path) for file in files)])
    if not files:
        yield "", "", _NO_LOG
    for file in files:
        match host[LogEnd(file.path)]:
            case Found(log):
                lines = [line for line in log.lines if "HTTP GET for" not in line]
                yield file.name, str(file.size), _mask_and_shorten(lines[max(0, len(lines) - count) :], 400)
            case Unknown() as unknown:
                yield file.name, str(file.size), f"unknown: {unknown}"
    match host[drops]:
        case Found(log) if dropped := drops_of(programs, log.lines):
            yield "⚠ journald", "", "\n".join([*dropped, f"no log has these lines: {RAISE_LIMIT}"])
        case Unknown() as unknown:
            yield "⚠ journald", "", f"unknown whether it dropped lines: {unknown}"


# milestones


Milestones = Mapping[str, re.Pattern[str]]
"""Patterns for the log lines of a healthy start, by name; the first group of a pattern is the detail to show."""


@dataclass(frozen=True)
class Reached:
    """The milestones in one log, each with its detail; or the `problem` that kept the log from being read.

    `is_logged`: False if the daemon's flags drop milestones, or its log has lost them: their absence shows nothing.
    """

    details: Mapping[str, str]
    problem: str = ""
    is_logged: bool = True


def find_milestones(lines: Iterable[str], milestones: Milestones) -> dict[str, str]:
    """Return the milestones found in log lines, each with the detail from its last matching line."""
    reached = {}
    for line in lines:
        for name, pattern in milestones.items():
            if match := pattern.search(line.rstrip()):
                reached[name] = match[1]
    return reached


def reached_milestones(
    hosts: Hosts, directory: LogDirectory, program: str, milestones: Milestones
) -> dict[str, Reached]:
    """Return the milestones found in each host's current log, by host name."""

    def read(host: HostFacts) -> Reached:
        """Return the milestones in one host's log, or why that log cannot show them."""
        if cause := why_not_logged(host, directory):
            return Reached({}, cause, is_logged=False)
        lines = logged_lines(host, directory, program, milestones.values())
        if not lines and _measure_uptime(host, directory) > _KEPT:
            return Reached({}, "its log no longer reaches back to its start", is_logged=False)
        if lines is None:
            return Reached({}, f"no {program}.INFO yet")
        return Reached(find_milestones(lines, milestones))

    logs = hosts.examine(read)
    return {host: Reached({}, str(log)) if isinstance(log, Unknown) else log for host, log in logs.items()}


def not_logged(logs: Mapping[str, Reached]) -> str:
    """Name the hosts whose logs cannot show milestones, with each cause once; an empty text if there are none."""
    hosts: dict[str, list[str]] = {}
    for host, log in logs.items():
        if not log.is_logged:
            hosts.setdefault(log.problem, []).append(host)
    return "; ".join(f"{', '.join(names)}: {cause}" for cause, names in hosts.items())


def milestones_table(hosts: Hosts, directory: LogDirectory, program: str, milestones: Milestones) -> Table:
    return draw_milestones(reached_milestones(hosts, directory, program, milestones), program, milestones)


def draw_milestones(logs: Mapping[str, Reached], program: str, milestones: Milestones) -> Table:
    """Return the result of `reached_milestones` as a table."""
    rows = []
    for host, log in logs.items():
        row = {name: f"✓ {log.details[name]}" if name in log.details else "–" for name in milestones}
        rows.append({"host": host} | ({"problem": log.problem} if log.problem else row))
    columns = ["host", *milestones, *(["problem"] if any("problem" in row for row in rows) else [])]
    frame = pd.DataFrame(rows, columns=columns, dtype=object).fillna("")
    return Table(frame, f"{program}.INFO: milestones of the start", states=tuple(milestones))


def logged_lines(
    host: HostFacts, directory: LogDirectory, program: str, patterns: Iterable[re.Pattern[str]]
) -> tuple[str, ...] | None:
    """Return the lines of a program's current log that match a pattern; None if it has no log. Raises StepFailed.

    For a daemon without `log_dir`, these are among the last lines of the journal since its start.
    """
    if not isinstance(directory, str) and _lacks_log_dir(host, directory):
        selection = ("-b", "-n", str(_JOURNAL_LINES), *output_of(directory.source.unit, program))
        journal = host.need(JournalLines(selection, _JOURNAL_LINES, "short-monotonic"))
        lines = journal.messages_since(host.need(Clock()).uptime - _measure_uptime(host, directory))
        sought = tuple(patterns)
        return tuple(line for line in lines if any(pattern.search(line) for pattern in sought))
    expressions = tuple(as_extended(pattern.pattern) for pattern in patterns)
    log = host.value(
        MatchingLines(f"{_resolve_log_directory(host, directory)}/{program}.{level_on(host, directory)}", expressions)
    )
    return None if log is None else log.lines


def as_extended(pattern: str) -> str:
    """Translate a Python pattern for `grep -E`; only constructs that this package uses are covered."""
    for short, long in ((r"\d", "[0-9]"), (r"\S", "[^ ]"), ("(?:", "("), ("+?", "+")):
        pattern = pattern.replace(short, long)
    return pattern


def output_of(unit: str, program: str) -> tuple[str, ...]:
    """Return the arguments of journalctl that match the output of a daemon.

    The output reaches the journal through `logger`, under the name of the program and not always under its unit.
    """
    return f"_SYSTEMD_UNIT={unit}.service", "+", f"SYSLOG_IDENTIFIER={program}"


def _mask_and_shorten(lines: Iterable[str], width: int) -> str:
    """Mask log lines, then cut each to `width`: a secret that was cut first would no longer be recognised."""
    return "\n".join(line[:width] for line in mask("\n".join(lines)).rstrip().splitlines())
