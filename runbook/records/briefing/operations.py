"""The result of an operation."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.records.briefing import changes
from runbook.records.briefing.shown import ShownRecord
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield what an operation has found, changed, or would change."""
    from runbook.records import results

    for result in record.history.results:
        yield from (Line(text, literal=True) for text in results.lines(result, record.width))
    yield from changes.lines(record)


def conclusion(record: ShownRecord) -> Iterator[Line]:
    """Yield the verdict of an operation."""
    yield from ()
