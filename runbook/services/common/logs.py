"""The logs of mesos-master, mesos-slave and Marathon on their hosts (document 2.2.7, 3.2 and 4.2).

Mesos writes a new file at each start, `mesos-master.HOST.USER.log.INFO.DATE.PID`, and links `mesos-master.INFO` (and
WARNING, ERROR) to the newest. Everything also passes through `logger` to syslog, which keeps one file per program.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

import pandas as pd

from runbook.findings import Finding, Findings
from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import values
from runbook.remote.ssh.shell import quote
from runbook.secrets import mask
from runbook.services.common.daemon.directories import DaemonDirectories
from runbook.services.common.known_failures import KnownFailure, find_failures
from runbook.services.common.typed_table import whole_numbers
from runbook.views.tables import Table

RECENT = "3 min ago"
"""How far back to search the log (`journalctl --since`) when a program does not run."""

LogDirectory = str | DaemonDirectories
"""A path, or the flag of a daemon that names it."""


def _run(hosts: Hosts, directory: LogDirectory, script: Callable[[str], str]) -> dict[str, Output]:
    return hosts.run(script(directory)) if isinstance(directory, str) else directory.run(hosts, script)


def links(hosts: Hosts, directory: LogDirectory, program: str) -> Table:
    """Return a table of a program's log links on each host: the file that each points to, its size and last change."""
    rows: list[tuple[str, ...]] = []
    outputs = _run(hosts, directory, lambda path: links_probe(path, program))
    for host, output in outputs.items():
        files = [tuple(line.split(" ", 3)) for line in values(output.stdout, "link")]
        rows += [(host, *file) for file in files] or [(host, "", "", _reason(output), "")]
    frame = pd.DataFrame(rows, columns=["host", "link", "bytes", "last written (UTC)", "points to"])
    frame["bytes"] = whole_numbers(frame["bytes"])
    frame["last written (UTC)"] = frame["last written (UTC)"].str.replace("T", " ")
    return Table(frame, f"{program}: logs in {directory if isinstance(directory, str) else 'its log_dir'}")


def links_probe(directory: str, program: str) -> str:
    """Return the sh text whose output `links` shows."""
    return _LINKS.format(directory=quote(directory), program=quote(program))


_LINKS = """\
cd {directory} 2>/dev/null || exit 0
for level in INFO WARNING ERROR FATAL; do
  f={program}.$level
  [ -L "$f" ] && [ -e "$f" ] || continue
  echo "link=$f $(stat -L -c %s "$f") $(TZ=UTC date -r "$f" +%Y-%m-%dT%H:%M:%S) $(readlink "$f")"
done
"""


# systemd-journald writes this when it drops lines: sd-messages.h, SD_MESSAGE_JOURNAL_DROPPED ('Suppressed N messages
# from /system.slice/UNIT'). 219 drops lines of a unit beyond 1000 in 30 s (journald-server.c), 252 beyond 10000.
_SUPPRESSED = """\
journalctl -q -o cat --no-pager --since {since} MESSAGE_ID=a596d6fe7bfa4994828e72309e95d61e 2>/dev/null |
  grep -F {units} | tail -n 3 | sed 's/^/suppressed=/'
"""
RAISE_LIMIT = (
    "the files of Mesos in its log_dir are complete. Set RateLimitBurst=10000 in /etc/systemd/journald.conf, which "
    "takes effect at the next boot. Do not restart journald: before CentOS 7.5 that cuts off the output of every "
    "running service, and can crash Docker with its containers"
)
"""The hint if journald drops lines.

A restarted journald keeps the streams of services only from Red Hat's systemd 219-45 on (run: 219-19 and 219-78).
Source for Docker: moby/moby#19728.
"""


def suppressed(programs: Iterable[str], since: str) -> str:
    """Return the sh text that prints, as `suppressed=`, how many lines of these programs journald dropped."""
    units = " ".join(f"-e {quote(f'/{program}.service')}" for program in programs)
    return _SUPPRESSED.format(since=quote(since), units=units)


def last_lines(hosts: Hosts, directory: str, programs: Iterable[str], lines: int) -> Table:
    """Return the last lines of each program's syslog file on each host, without those about HTTP requests.

    If journald dropped lines of a program within the last day, a row shows how many.
    """
    rows = []
    for host, output in hosts.run(last_lines_probe(directory, programs, lines)).items():
        files = re.findall(r"^file=(\S+) (\d+)\n(.*?)(?=^file=|\Z)", output.stdout, re.MULTILINE | re.DOTALL)
        rows += [(host, name, size, _shortened(text, 400)) for name, size, text in files] or [
            (host, "", "", _reason(output))
        ]
        if dropped := values(output.stdout, "suppressed"):
            rows.append((host, "⚠ journald", "", "\n".join([*dropped, f"no log has these lines: {RAISE_LIMIT}"])))
    frame = pd.DataFrame(rows, columns=["host", "log", "bytes", "last lines"])
    frame["bytes"] = whole_numbers(frame["bytes"])
    return Table(frame, f"the last lines of each log in {directory}", logs=("last lines",))


def last_lines_probe(directory: str, programs: Iterable[str], lines: int) -> str:
    """Return the sh text whose output `last_lines` shows."""
    programs = tuple(programs)
    names = " ".join(quote(f"{program}.log") for program in programs)
    return suppressed(programs, "1 day ago") + _LAST.format(directory=quote(directory), names=names, lines=lines)


_LAST = """\
cd {directory} 2>/dev/null || exit 0
for f in {names}; do
  [ -f "$f" ] || continue
  echo "file=$f $(stat -c %s "$f")"; tail -c 65536 "$f" | grep -av 'HTTP GET for' | tail -n {lines}; echo
done
"""


# milestones


Milestones = Mapping[str, re.Pattern[str]]
"""Patterns for the log lines of a healthy start, by name; the first group of a pattern is the detail to show."""


@dataclass(frozen=True)
class Reached:
    """The milestones in one log, each with its detail; or the `problem` that kept the log from being read."""

    details: Mapping[str, str]
    problem: str = ""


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
    return {
        host: Reached(find_milestones(output.stdout.splitlines(), milestones), "" if output.ok else _reason(output))
        for host, output in _run(hosts, directory, lambda path: milestones_probe(path, program, milestones)).items()
    }


def milestones_table(hosts: Hosts, directory: LogDirectory, program: str, milestones: Milestones) -> Table:
    """Return a table of the milestones found in each host's current log."""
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


NO_LOG = 2
"""The exit status of `milestones_probe` if the program has no log."""


def milestones_probe(directory: str, program: str, milestones: Milestones) -> str:
    """Return the sh text that searches a program's current log for milestone lines."""
    expressions = " ".join(f"-e {quote(as_extended(pattern.pattern))}" for pattern in milestones.values())
    # grep exits with 1 if no line matches, and with 2 if there is no log
    log = quote(f"{directory}/{program}.INFO")
    missing = f'echo "no {program}.INFO yet" >&2; exit {NO_LOG}'
    return f"[ -e {log} ] || {{ {missing}; }}\ngrep -aE {expressions} {log} || [ $? -eq 1 ]\n"


def as_extended(pattern: str) -> str:
    """Translate a Python pattern for `grep -E`; only constructs that this package uses are covered."""
    for short, long in ((r"\d", "[0-9]"), (r"\S", "[^ ]"), ("(?:", "("), ("+?", "+")):
        pattern = pattern.replace(short, long)
    return pattern


# diagnosis


def explain(hosts: Hosts, program: str, failures: Iterable[KnownFailure], *, unit: str | None = None) -> Findings:
    """Return why a program does not run, or not correctly: the known `failures` in each host's recent log lines.

    If no known failure is found and the program does not run, its last log lines are the evidence. `unit` is the name
    of its unit, if that is not `program`.
    """
    failures, unit = tuple(failures), unit or program
    names = {"program": quote(program), "unit": quote(f"{unit}.service"), "since": quote(RECENT)}
    outputs = hosts.run(_JOURNAL.format(**names, suppressed=suppressed([unit], RECENT).rstrip()))
    findings = (finding for host, output in outputs.items() for finding in _explained(host, output, failures))
    return Findings(program, tuple(findings))


def _explained(host: str, output: Output, failures: Iterable[KnownFailure]) -> Iterator[Finding]:
    state, _, text = output.stdout.partition("\n")
    lines = [
        line
        for line in text.splitlines()
        # a program that refuses its flags prints its usage, indented
        if line[:1].strip() and "http.cpp" not in line and not line.startswith("suppressed=")
    ]
    logged = find_failures(lines, failures)
    yield from (failure.finding(host) for failure in logged)
    if not logged and state != "active":
        evidence = "\n".join(
            [f"state {state or 'unknown'}", _shortened("\n".join(lines[-8:]), 1000) or "no recent log lines"]
        )
        yield Finding(host, "it does not run, and its log shows no known cause", evidence, "read its log")
    if dropped := values(text, "suppressed"):
        yield Finding(host, "journald dropped log lines: the cause may be missing", dropped[-1], RAISE_LIMIT)


# The output reaches the journal through `logger`, under the name of the program and not always under its unit.
# `tail`, because before systemd 254 `-n` with `--since` shows the first lines, not the last (issues 1477 and 26657).
_JOURNAL = """\
systemctl is-active {unit}
journalctl -q -o cat --no-pager --since {since} _SYSTEMD_UNIT={unit} + SYSLOG_IDENTIFIER={program} |
  tail -n 300
{suppressed}
"""


def _shortened(text: str, width: int) -> str:
    """Mask log lines, then cut each to `width`: a secret that was cut first would no longer be recognised."""
    return "\n".join(line[:width] for line in mask(text).rstrip().splitlines())


def _reason(output: Output) -> str:
    """Return why a host shows no log."""
    return output.failure("nothing yet")
