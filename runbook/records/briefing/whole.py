"""The order of a briefing. What matters most comes last, because that stays on the screen."""

from __future__ import annotations

from runbook.records.briefing import approvals, changes, failures, gaps, gates, next_command, notes, operations
from runbook.records.briefing.shown import ShownRecord
from runbook.views.lines import Line, paragraphs


def briefing(record: ShownRecord) -> list[Line]:
    """Return the briefing on a record. Scripts read its last two lines: the outcome with counts, and the directory."""
    history = record.history
    subject = operations if history.operation else changes
    counts = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in history.counts.items())
    lines = paragraphs(
        subject.lines(record),
        gates.lines(record),
        [*approvals.lines(record), *gaps.lines(record), *notes.lines(record)],
        failures.lines(record),
        [*operations.conclusion(record), *next_command.lines(record)],
    )
    return [*lines, Line(f"{history.outcome}: {counts}", literal=True), Line(str(record.directory), literal=True)]
