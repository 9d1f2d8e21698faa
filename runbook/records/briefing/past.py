"""The part of the briefing that lists what has left no effect: changes that were rolled back, and refused gates."""

from collections.abc import Iterator, Sequence

from runbook.records.briefing.changes import format_past_changes
from runbook.records.briefing.shared_changes import list_past_changes
from runbook.records.briefing.shown import ShownRecord
from runbook.records.effect import RefusedGate
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield the changes that no longer stand, then the refusals. The one that ended a rollout is its failure."""
    counted = {id(section) for chapter, section in record.sections if section.outcome.is_failure and not chapter.run}
    refusals = [refusal for refusal in record.effect.refusals if id(refusal.section) not in counted]
    changes = list_past_changes(record)
    idle = _list_reasons_without_effect(record, refusals)
    if changes or refusals or idle:
        yield Line("History, not in effect:", style="dim")
    yield from format_past_changes(record, changes)
    for refusal in refusals:
        yield Line(describe_refusal(refusal, with_reason=record.has_several_motives), link="gates")
        yield from (Line(row, 1, literal=True) for row in refusal.gate.values.splitlines())
    yield from (Line(f"no change is on record for the reason: {reason}") for reason in idle)


def _list_reasons_without_effect(record: ShownRecord, refusals: Sequence[RefusedGate]) -> list[str]:
    """Return the reasons that neither the heading, a change nor one of these refusals shows."""
    if not record.has_several_motives:
        return []
    motives = [*(edit.motives[-1] for edit in record.effect.edits), *(refusal.motive for refusal in refusals)]
    shown = {motive.reason for motive in motives}
    return [reason for reason in record.history.reasons if reason not in shown]


def describe_refusal(refusal: RefusedGate, *, with_reason: bool) -> str:
    """Return where a gate was refused and by whom, and if asked for, why the run was begun."""
    gate = refusal.gate
    place = f"{refusal.chapter.title} ({refusal.section.number})" if refusal.section.number else refusal.chapter.title
    answer = f"refused by {gate.by}" if gate.by else "refused, because no one could be asked"
    text = f"{place}: {gate.name}: {answer}"
    if gate.reason:
        text += f": {gate.reason}"
    if with_reason and refusal.motive.reason:
        text += f"; it was asked for: {refusal.motive.reason}"
    return text
