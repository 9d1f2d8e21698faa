"""What a run has not covered."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.records.briefing.shown import ShownRecord
from runbook.records.coverage import Coverage
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield what qualifies the outcome."""
    yield from map(Line, Coverage.of(record.history).lines())
