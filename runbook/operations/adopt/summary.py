"""Format the one-screen summary of `adopt`, and the full findings for the end of its file."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from runbook._util.wording import first, plural
from runbook.hosts.facts.system import SupportLevel
from runbook.operations.adopt.inventory import FoundService, ServiceInventory
from runbook.secrets import redact
from runbook.site import ROLES
from runbook.views.findings import Finding, Severity
from runbook.views.lines import Line, paragraphs, plain
from runbook.views.marks import MARKS

ROWS, COLUMNS = 30, 100
"""The screen that a summary fits."""
_WORST_FIRST = (Severity.PROBLEM, Severity.UNKNOWN, Severity.WARNING, Severity.OK)
_TITLES: dict[str, str] = {"mysql": "MySQL", **{role: facts.title for role, facts in ROLES.items()}}


def summary(services: ServiceInventory, findings: Iterable[Finding], ending: Sequence[Line]) -> list[Line]:
    """Return the lines of the summary: the services, as many findings as fit on the screen, and `ending`."""
    found = [Line("Found", style="bold"), *_format_services(services), *_format_limits(services)]
    room = ROWS - _count_screen_rows(paragraphs(found, ending)) - 1
    return _redact_lines(paragraphs(found, _format_findings_to_fit(findings, room), ending))


def details(findings: Iterable[Finding]) -> list[Line]:
    """Return the lines of all findings, worst first. Findings that differ only in their host are merged."""
    subjects: dict[Finding, list[str]] = {}
    for finding in _sort_worst_first(findings):
        subjects.setdefault(replace(finding, subject=""), []).append(finding.subject)
    lines = []
    for finding, names in subjects.items():
        lines.append(_format_title(replace(finding, subject=", ".join(filter(None, names)))))
        lines += [Line(row, 2, literal=True) for row in redact(finding.evidence).splitlines()]
        lines += _format_hint(finding)
    return _redact_lines(lines)


def comment(findings: Iterable[Finding], width: int) -> str:
    """Return the `details` as a comment in YAML; empty if there is no finding."""
    if not (rows := plain(details(findings), width - 2)):
        return ""
    printable = ("".join(character if character.isprintable() else " " for character in row) for row in rows)
    return "\n# What needed attention when this file was written:\n" + "".join(f"# {row}\n" for row in printable)


def _format_services(services: ServiceInventory) -> Iterator[Line]:
    """Yield one line per service, with its two most common versions and its hosts."""
    groups: dict[str, list[FoundService]] = {name: [] for name in ("system", *ROLES)}
    for row in services:
        groups.setdefault(row.service, []).append(row)
    for service, rows in groups.items():
        if not rows:
            continue
        text = first([version for version, _ in Counter(map(_shorten_version, rows)).most_common()], 2)
        if hosts := _abbreviate_hosts(row.host for row in rows):
            text += f" on {hosts}"
        yield Line(f"{_TITLES.get(service, service):<15} {text}", 1)


def _shorten_version(row: FoundService) -> str:
    """Return a row's `found` without a package's release, or without a system's package manager and init."""
    if row.service == "system":
        return row.found.partition(", ")[0]
    version = row.found.partition("-")[0]
    is_package = row.found[:1].isdigit() and not {" ", "/"} & set(row.found)
    return version if is_package else row.found


def _format_limits(services: ServiceInventory) -> Iterator[Line]:
    """Yield lines on the services that the runbook cannot change or install, and on what it could not ask."""
    for level, verb in ((SupportLevel.READ, "change"), (SupportLevel.CHANGE, "install")):
        rows = [row for row in services if row.support and row.support.level is level]
        if rows:
            causes = list(dict.fromkeys(row.support.cause for row in rows if row.support))
            count = plural(len({row.service for row in rows}), "service")
            yield Line(
                f"Cannot {verb} {count} on {_abbreviate_hosts(row.host for row in rows)}: {first(causes, 1)}",
                1,
                "yellow",
            )
    if unasked := [f"{row.host or row.service}: {row.unasked}" for row in services if row.unasked]:
        yield Line(f"Could not ask {first(unasked, 1)}", 1, "yellow")


def _format_findings_to_fit(findings: Iterable[Finding], room: int) -> list[Line]:
    """Return the findings grouped by cause. To fit `room` rows, the last groups lose their details, then their line."""
    causes: dict[tuple[Severity, str], list[Finding]] = {}
    for finding in _sort_worst_first(findings):
        causes.setdefault((finding.severity, finding.cause), []).append(finding)
    if not causes:
        return []
    entries = [_format_finding_group(group) for group in causes.values()][:ROWS]
    while True:
        lines = [Line("Needs attention", style="bold"), *(line for entry in entries for line in entry)]
        if left_out := Counter(severity.value for severity, _ in list(causes)[len(entries) :]):
            lines.append(Line("and " + ", ".join(plural(count, f"more {kind}") for kind, count in left_out.items()), 1))
        if _count_screen_rows(lines) <= room or len(entries) == 1:
            return lines
        if detailed := [entry for entry in entries[1:] if len(entry) > 1]:
            del detailed[-1][1:]
        else:
            entries.pop()


def _format_finding_group(group: Sequence[Finding]) -> list[Line]:
    """Return the cause with its hosts, the beginning of its evidence, and the hint of its first finding."""
    hosts = _abbreviate_hosts(name for finding in group for name in finding.subject.split(", "))
    evidence = list(dict.fromkeys(redact(finding.evidence).partition("\n")[0] for finding in group))
    if len(evidence) > 3:
        evidence[2:] = [f"and {len(evidence) - 2:,} more"]
    lines = [
        _format_title(replace(group[0], subject=hosts)),
        *(Line(text, 2) for text in evidence),
        *_format_hint(group[0]),
    ]
    return [line for line in lines if line.text]


def _format_title(finding: Finding) -> Line:
    return Line(f"{finding.severity.symbol} {finding.title}", 1, MARKS[finding.severity].tone.style)


def _format_hint(finding: Finding) -> Iterator[Line]:
    if finding.way_out:
        yield Line(f"hint: {finding.way_out}", 2, literal=True)  # many end with a command


def _abbreviate_hosts(names: Iterable[str]) -> str:
    return first(list(dict.fromkeys(filter(None, names))), 3)


def _sort_worst_first(findings: Iterable[Finding]) -> list[Finding]:
    return sorted(findings, key=lambda finding: _WORST_FIRST.index(finding.severity))


def _count_screen_rows(lines: Iterable[Line]) -> int:
    return sum(1 + max(len(row) - 1, 0) // COLUMNS for row in plain(lines, COLUMNS))


def _redact_lines(lines: Iterable[Line]) -> list[Line]:
    return [replace(line, text=redact(line.text)) for line in lines]
