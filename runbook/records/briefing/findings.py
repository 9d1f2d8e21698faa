"""The part of the briefing that lists an operation's findings: the worst first, and each cause once."""

from collections.abc import Iterator, Sequence

from runbook.records.briefing.shown import ShownRecord
from runbook.views.failure import drop_ids, format_actions, label_lines
from runbook.views.findings import Finding, Severity, by_cause
from runbook.views.lines import Line, plain
from runbook.views.marks import MARKS
from runbook.views.tables import WIDEST

ROWS = 22
"""Warnings get their evidence and hints as long as all findings fit into this many rows of `WIDEST` columns."""
SHOWN = {Severity.PROBLEM: 3, Severity.WARNING: 1, Severity.UNKNOWN: 3, Severity.NOTE: 3, Severity.OK: 0}
"""Maximum number of findings of one cause that are shown with their evidence."""


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield each cause with its evidence and hint. Beyond `ROWS`, the last warnings and notes get only a heading."""
    results = [result for result in record.history.results if result["kind"] == "findings"]
    groups = by_cause(Finding.from_row(row) for result in results for row in result["rows"])
    if not groups and not record.history.conclusion:
        yield from (Line(f"{result['section']} {result['title']}: {result['caption']}") for result in results)
    entries = [_format_cause(record, group) for group in groups]
    is_cut = any(len(group) > SHOWN[group[0].severity] > 0 for group in groups)
    rows = sum(len(plain(entry, WIDEST)) for entry in entries)
    for group, entry in reversed(list(zip(groups, entries, strict=True))[1:]):
        if rows > ROWS and group[0].severity in (Severity.WARNING, Severity.NOTE) and not record.verbose:
            rows -= len(plain(entry[1:], WIDEST))
            del entry[1:]
            is_cut = True
        if group[0].severity == Severity.NOTE:  # it takes no room from a warning
            rows -= len(plain(entry, WIDEST))
    for entry in entries:
        yield from entry
    if more := sum(result.get("more", 0) for result in results):
        yield Line(f"and {more:,} more: see the report of the record")
    if is_cut and not record.verbose:
        yield point_to_verbose(record)


def point_to_verbose(record: ShownRecord) -> Line:
    """Return the line with the command that shows all evidence and hints."""
    return Line(f"All evidence and hints: `runbook record show {record.argument} --verbose`", style="dim")


def _format_cause(record: ShownRecord, group: Sequence[Finding]) -> list[Line]:
    """Return the heading for findings of one cause, and details of as many as `SHOWN` or `--verbose` allows."""
    entry = [heading(record, group)]
    most = len(group) if record.verbose else SHOWN[group[0].severity]
    if most:
        entry += details(record, group, most)
    return entry


def name_subjects(record: ShownRecord, group: Sequence[Finding]) -> str:
    """Return the subjects of some findings, abridged unless the record is shown in full."""
    return record.hosts(dict.fromkeys(item.subject for item in group if item.subject))


def heading(record: ShownRecord, group: Sequence[Finding], label: str = "") -> Line:
    """Return the line that names the findings of one cause, after a `label` such as `new`."""
    finding = group[0]
    text = ": ".join(filter(None, [label, name_subjects(record, group), finding.cause]))
    if finding.id:
        text += f" [{finding.id}]"
    if finding.severity == Severity.OK and not record.verbose and len({item.evidence for item in group}) == 1:
        text = ": ".join(filter(None, [text, finding.evidence]))
    if finding.severity == Severity.UNKNOWN:
        return Line(f"? {text}", style="yellow")
    mark = MARKS[finding.severity]
    return Line(f"{mark.symbol} {text}", style=mark.tone.style)


def details(record: ShownRecord, group: Sequence[Finding], most: int) -> Iterator[Line]:
    """Yield the distinct evidence, hints and commands of the first `most` findings; differing evidence by subject."""
    shown = group[:most]
    is_shared = len({finding.evidence for finding in group}) == 1
    subjects = {finding: "" if is_shared else finding.subject for finding in shown}
    texts = [": ".join(filter(None, [subjects[finding], drop_ids(finding.evidence)])) for finding in shown]
    if others := {finding.evidence for finding in group} - {finding.evidence for finding in shown}:
        texts[-1] += f" (and {len(others):,} more)"
    yield from label_lines("Evidence", (Line(text) for text in dict.fromkeys(texts) if text))
    yield from format_actions(dict.fromkeys(finding.next_action.on_site(record.site_argument) for finding in shown))
