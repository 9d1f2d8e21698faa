"""The gates that the apply of a plan will meet, and what each one costs."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.records.briefing.shown import ShownRecord
from runbook.records.section_history import describe_gate, expected_gates
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield the gates that a plan foresees."""
    for gate in expected_gates(record.history.sections):
        yield Line(describe_gate(gate))
        yield from (Line(" | ".join(filter(None, row.values())), 1) for row in gate["table"])
