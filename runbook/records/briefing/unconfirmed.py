"""The part of the briefing that lists changes which did not end as `changed`, and the gates that were refused."""

from collections.abc import Iterator

from runbook.engine.modes import Status
from runbook.records.briefing import diffs
from runbook.records.briefing.shown import ShownRecord
from runbook.records.changes import Result, merge_hosts
from runbook.views.lines import Line
from runbook.views.marks import MARKS

_HEADINGS = {
    Result.FAILED: "Sent before the failure, so possibly in effect:",
    Result.UNKNOWN: "Sent without a result, so possibly in effect:",
    Result.SENT: "Sent:",
    Result.ROLLED_BACK: "Rolled back:",
}


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield those changes with their values, by their result. Then yield the refusals."""
    # The failure itself names a failed step that was rolled back.
    failed = {id(item) for item in record.changes if item.step and item.step.status is not Status.CHANGED}
    listed = [item for item in record.changes if item.result is not Result.ROLLED_BACK or id(item) not in failed]
    if not record.verbose and any(chapter.way_on for chapter in record.history.chapters):  # its standing knows better
        listed = [item for item in listed if item.result is not Result.UNKNOWN]
    for result, heading in _HEADINGS.items():
        changes = merge_hosts(change for change in listed if change.result is result)
        if changes:
            yield Line(heading, style="bold")
        for change in changes:
            sent, mark = change.sent, MARKS[result]
            text = ": ".join(filter(None, [f"{sent.subject} on {record.hosts(change.hosts)}", sent.summary]))
            yield Line(f"{mark.symbol} {text}", 1, mark.tone.style)
            rows = [row for value in change.values for row in value.format_rows()]
            yield from diffs.lines(rows, 3, whole=record.verbose)
    yield from _list_refusals(record)


def _list_refusals(record: ShownRecord) -> Iterator[Line]:
    """Yield who has refused which gate, and the values. The refusal that ended a rollout is its failure instead."""
    fatal = {id(part) for run, part in record.sections if part.outcome.is_failure and not run.is_by_hand}
    for chapter in record.history.chapters:
        for section in (section for section in chapter.sections if id(section) not in fatal):
            place = f"{chapter.title} ({section.number})" if section.number else chapter.title
            for gate in section.refusals:
                answer = f"refused by {gate.by}" if gate.by else "refused, because no one could be asked"
                yield Line(": ".join(filter(None, [place, gate.name, answer, gate.reason])))
                yield from (Line(row, 1, literal=True) for row in gate.values.splitlines())
