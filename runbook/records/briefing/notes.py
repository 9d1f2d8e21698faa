"""The warnings and notes of a run."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.records.briefing.shown import ShownRecord
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield the warnings, then the notes."""
    yield from (Line(f"note: {text}") for text in record.history.notes)
