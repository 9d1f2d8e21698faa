"""The order of a briefing. What matters most comes last, because that stays on the screen."""

from __future__ import annotations

from runbook.records import journal
from runbook.records.briefing import approvals, changes, failures, gaps, gates, next_command, notes, operations
from runbook.records.briefing.shown import ShownRecord
from runbook.views.lines import Line, paragraphs


def briefing(record: ShownRecord) -> list[Line]:
    """Return the briefing on a record. Scripts read its last two lines: the outcome with counts, and the directory."""
    history = record.history
    try:
        lines = _parts(record)
    except journal.MALFORMED as error:  # the outcome, and the exit status, must still reach the operator
        lines = [Line(f"✗ {reason}") for _, reason in history.failures]
        lines.append(Line(f"⚠ this record cannot be summed up ({error!r}): read its report.html", style="yellow"))
    counts = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in history.counts.items())
    return [*lines, Line(f"{history.outcome_text}: {counts}", literal=True), Line(str(record.directory), literal=True)]


def _parts(record: ShownRecord) -> list[Line]:
    subject = operations if record.history.operation else changes
    return paragraphs(
        list(notes.unfinished(record)),
        subject.lines(record),
        gates.lines(record),
        [*approvals.lines(record), *gaps.lines(record), *notes.lines(record)],
        failures.lines(record),
        [*operations.conclusion(record), *next_command.lines(record)],
    )
