"""Build the `PlanLimit`, which confines an apply to the changes that its reviewed plan listed."""

from collections.abc import Iterable
from pathlib import Path

from runbook._util.decoding import from_builtins
from runbook.engine.gates.limit import EVENT, ChangeEffect, DiffLines, ListedChange, PlanLimit
from runbook.engine.modes import Status
from runbook.engine.typed_events import (
    StepEvent,
)
from runbook.records import journal, record
from runbook.records.journal import Entry
from runbook.run.approvals.last_plan import applies_of
from runbook.run.approvals.reviewed_plan import ReviewedPlan


def limit_of(plan: str, steps: Iterable[StepEvent], applied: Iterable[Entry]) -> PlanLimit:
    """Build a plan's limit from its `step` events, and add the changes in the journal entries of its applies."""
    limit = PlanLimit(plan)
    for step in steps:
        host = limit.on(step.host)
        for path, marks in step.files.items():
            host.files[path] = list(dict.fromkeys([*host.files.get(path, ()), *marks]))
        if step.status == Status.WOULD_CHANGE:
            lines = DiffLines.of(step.diff)
            host.listed.append(ListedChange(step.step, lines, step.uncertain))
    for entry in applied:
        if entry["event"] == EVENT and entry["plan"] == plan:
            limit.on(entry["host"]).add(from_builtins(entry, ChangeEffect))
    return limit


def current_limit(plan: ReviewedPlan, directory: Path) -> PlanLimit:
    """Read the journals of this plan's applies, up to the one in `directory`, and return the limit that is left."""
    earlier = [other for other in applies_of(plan.name, record.parent_of(directory)) if other.name != directory.name]
    applied = (entry for other in (*earlier, directory) for entry in journal.read(other / journal.NAME))
    return limit_of(plan.name, plan.steps, applied)
