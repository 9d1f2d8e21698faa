"""Why a run failed, the state that it left, and the next command."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.records.briefing.shown import ShownRecord
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield an entry for each cause."""
    history = record.history
    if history.stopped:
        yield Line(f"stopped: {history.stopped}")
    yield from (Line(reason) for _, reason in history.failures)
    yield from map(Line, (*history.unknown, *history.unfinished))
