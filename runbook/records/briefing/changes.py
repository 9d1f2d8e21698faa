"""What a run has changed, or found to differ."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.records.briefing.shown import ShownRecord
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield each change once, with the hosts that share it."""
    yield from map(Line, record.history.differences)
