"""What a run has changed, or found to differ."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby

from runbook import outcomes
from runbook._util.wording import plural
from runbook.records.briefing import diffs
from runbook.records.briefing.shared_changes import SharedChange, shared_changes
from runbook.records.briefing.shown import ShownRecord
from runbook.remote.engine.prediction import is_idle
from runbook.remote.modes import Status
from runbook.views.lines import Line
from runbook.views.marks import MARKS

ROOM = 16
"""Maximum number of lines for the changes that were made. What is still to be decided on is never summed up."""
ROOM_BESIDE_FAILURE = 6
TEXTS = 5
"""Maximum number of different texts that are shown for one step."""


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield each change once, with the hosts that share it, and then each difference."""
    changes = shared_changes(record)
    yield from _made(record, [change for change in changes if change.word == Status.CHANGED])
    yield from _listed(record, [change for change in changes if change.word != Status.CHANGED], with_diffs=True)
    yield from _drift_without_steps(record)


def _made(record: ShownRecord, changes: Sequence[SharedChange]) -> list[Line]:
    """Return the changes that were made, in the most detailed form that fits."""
    room = ROOM_BESIDE_FAILURE if record.history.outcome.is_failure else ROOM
    for with_diffs in (True, False):
        listed = list(_listed(record, changes, with_diffs=with_diffs))
        if record.verbose or len(listed) <= room:
            return listed
    return list(_counted(record, changes))


def _counted(record: ShownRecord, changes: Sequence[SharedChange]) -> Iterator[Line]:
    for title, group in groupby(changes, lambda change: change.chapter.title):
        hosts = [step["host"] for change in group for step in change.steps]
        yield Line(f"{MARKS[Status.CHANGED].symbol} {title}: {plural(len(hosts), 'change')} on {record.hosts(hosts)}")
    yield Line(f"To list them: runbook record show {record.argument} --changed", literal=True)


def _listed(record: ShownRecord, changes: Sequence[SharedChange], *, with_diffs: bool) -> Iterator[Line]:
    """Yield the changes. Neighbours in one chapter and on the same hosts share a heading."""
    neighbours = groupby(changes, lambda change: (change.chapter.title, change.word, change.hosts))
    for (title, word, hosts), group in neighbours:
        members = list(group)
        numbers = ", ".join(dict.fromkeys(filter(None, (change.section.number for change in members))))
        place = f"{title} ({numbers})" if numbers else title
        yield Line(f"{place}: {word} on {record.hosts(hosts)}", style="bold")
        waiting = []
        for change in members:
            if _only_awaits(change) and not record.verbose:
                waiting.append(change.label)
            else:
                yield from _change(record, change, with_diffs)
        if waiting:
            yield Line(f"{MARKS[word].symbol} may change after an earlier step: {', '.join(waiting)}", 1)


def _only_awaits(change: SharedChange) -> bool:
    return all(is_idle(step.get("summary", "")) for step in change.steps)


def _change(record: ShownRecord, change: SharedChange, with_diffs: bool) -> Iterator[Line]:
    mark = MARKS[change.word]
    subject = f"{mark.symbol} {_place(change)}"
    texts = change.texts(record, with_diffs=with_diffs)
    if len(texts) == 1:
        (text,) = texts
        yield Line(_joined(subject, text.summary), 1, mark.tone.style)
        yield from diffs.lines(text.rows, 3, whole=record.verbose)
        return
    yield Line(subject, 1, mark.tone.style)
    commonest = sorted(texts, key=lambda text: (-len(texts[text]), min(texts[text])))
    shown = commonest if record.verbose else commonest[:TEXTS]
    for text in shown:
        yield Line(_joined(record.hosts(texts[text]), text.summary), 2)
        yield from diffs.lines(text.rows, 3, whole=record.verbose)
    if others := [host for text in commonest[len(shown) :] for host in texts[text]]:
        yield Line(f"⚠ {record.hosts(others)}: other diffs, which --verbose shows", 2, "yellow")


def _place(change: SharedChange) -> str:
    """Return the label, with the line of the first difference if that is the same on all hosts."""
    number, *others = {outcomes.first_line(step.get("diff", "")) for step in change.steps}
    is_new_file = change.steps[0].get("diff", "").startswith("--- /dev/null")
    if number is None or others or is_new_file:
        return change.label
    return f"{change.label}:{number}"


def _joined(subject: str, summary: str) -> str:
    return f"{subject}: {summary}" if summary else subject


def _drift_without_steps(record: ShownRecord) -> Iterator[Line]:
    """Yield the drift that sections have raised. That of an operation may only repeat the findings of its result."""
    history = record.history
    results = history.results if history.operation else []
    repeating = {result["section"] for result in results if result["kind"] == "findings" and result["rows"]}
    for chapter, section in record.sections:
        if section.drift and section.number not in repeating:
            yield Line(f"{chapter.title} ({section.number}): drift", style="bold")
            yield Line(section.drift, 1)
