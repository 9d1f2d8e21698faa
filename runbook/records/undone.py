"""Pair the steps of a record's rollbacks with the changes that they took back."""

from collections.abc import Iterable

from runbook.engine.typed_events import StepEvent
from runbook.engine.undone import ROLLBACK, pair_with_rollbacks
from runbook.records.section_history import SectionHistory


def find_undone(sections: Iterable[SectionHistory]) -> list[tuple[StepEvent, StepEvent]]:
    """Return each changed or failed step of these sections that a rollback took back, with that rollback's step."""
    placed = [(id(section), step) for section in sections for step in section.steps]
    if not any(step.step.startswith(ROLLBACK) for _, step in placed):
        return []
    return pair_with_rollbacks(sorted(placed, key=lambda pair: pair[1].time))
