"""The findings of all sections of an operation: the worst first, and each cause once."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from runbook.findings import Finding, Severity, by_cause
from runbook.records.briefing.shown import ShownRecord
from runbook.views.lines import Line, plain
from runbook.views.marks import MARKS
from runbook.views.tables import WIDEST

ROWS = 22
"""Warnings get their evidence and hints as long as all findings fit into this many rows of `WIDEST` columns."""
PROBLEMS = 3
"""Maximum number of problems of one cause that are shown with their evidence."""


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield a line for each cause, with evidence and hint for all problems and for as many others as fit."""
    results = [result for result in record.history.results if result["kind"] == "findings"]
    groups = by_cause(Finding(**{**row, "involves": ()}) for result in results for row in result["rows"])
    if not groups and not record.history.conclusion:
        yield from (Line(f"{result['section']} {result['title']}: {result['caption']}") for result in results)
    room = ROWS - len(plain((_heading(record, group) for group in groups), WIDEST))
    is_cut = False
    for group in groups:
        yield _heading(record, group)
        severity = Severity(group[0].severity)
        if record.verbose:
            yield from _details(group, len(group))
        elif severity is not Severity.OK:
            most = PROBLEMS if severity is Severity.PROBLEM else 1
            details = list(_details(group, most))
            room -= len(plain(details, WIDEST))
            if room >= 0 or severity is Severity.PROBLEM:
                yield from details
            is_cut |= room < 0 or len(group) > most
    if more := sum(result.get("more", 0) for result in results):
        yield Line(f"and {more:,} more: see the report of the record")
    if is_cut:
        yield Line(f"All evidence and hints: `runbook record show {record.argument} --verbose`", style="dim")


def _heading(record: ShownRecord, group: Sequence[Finding]) -> Line:
    finding = group[0]
    subjects = record.hosts(dict.fromkeys(item.subject for item in group if item.subject))
    text = ": ".join(filter(None, [subjects, finding.cause]))
    if finding.id:
        text += f" [{finding.id}]"
    if finding.severity == Severity.OK and not record.verbose and len({item.evidence for item in group}) == 1:
        text = ": ".join(filter(None, [text, finding.evidence]))
    if finding.severity == Severity.UNKNOWN:
        return Line(f"? {text}", style="yellow")
    mark = MARKS[finding.severity]
    return Line(f"{mark.symbol} {text}", style=mark.tone.style)


def _details(group: Sequence[Finding], most: int) -> Iterator[Line]:
    """Yield what the first `most` findings have, each text once. Evidence that not all share names its subject."""
    shown = group[:most]
    is_shared = len({finding.evidence for finding in group}) == 1
    details = []
    for finding in shown:
        subject = "" if is_shared else finding.subject
        details.append(Line(": ".join(filter(None, [subject, finding.evidence])), 1))
    if others := {finding.evidence for finding in group} - {finding.evidence for finding in shown}:
        details[-1] = Line(f"{details[-1].text} (and {len(others):,} more)", 1)
    details += (Line(f"hint: {finding.hint}", 1) for finding in shown if finding.hint)
    details += (Line(finding.next_step, 1, literal=True) for finding in shown)
    yield from (line for line in dict.fromkeys(details) if line.text)
