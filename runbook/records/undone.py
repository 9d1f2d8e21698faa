"""Pair the steps of a rollback with the changes that they took back."""

from __future__ import annotations

from collections.abc import Iterable

from runbook.records.journal import Entry
from runbook.records.section_history import SectionHistory
from runbook.remote.modes import Status

ROLLBACK = "rollback of "
"""The label of a step that takes back a file or a restart begins with this, and ends with the path or the label."""


def subject_of(step: Entry) -> str:
    """Return the file that a step changes, or else its label."""
    if step.get("diff", "").startswith("--- "):
        paths: list[str] = [line[4:] for line in step["diff"].split("\n", 2)[:2]]
        return next((path for path in paths if path != "/dev/null"), paths[0])
    label: str = step["step"]
    _, slash, path = label.partition(" /")
    return f"/{path}" if slash and not label.startswith("app ") else label.removeprefix(ROLLBACK)


def find_undone(sections: Iterable[SectionHistory]) -> list[tuple[Entry, Entry]]:
    """Return each changed or failed step that a rollback took back, with the step of that rollback.

    A file is rolled back write by write, the newest first, and a restart only by the section that made it. A step may
    have written further files than its label names. A rollback with a diff has undone the work of another record.
    """
    placed = [(section, step) for section in sections for step in section.steps]
    if not any(step["step"].startswith(ROLLBACK) for _, step in placed):
        return []
    pairs, further = [], []
    made: dict[tuple[str, str], list[tuple[SectionHistory, Entry]]] = {}
    for section, step in sorted(placed, key=lambda pair: pair[1].get("time", "")):
        subject = subject_of(step)
        earlier = made.setdefault((step["host"], subject), [])
        if not step["step"].startswith(ROLLBACK):
            if step["status"] in (Status.CHANGED, Status.FAILED, Status.UNREACHABLE):
                earlier.append((section, step))
        elif earlier and (subject.startswith("/") or earlier[-1][0] is section):
            if step["status"] == Status.CHANGED:
                pairs.append((earlier.pop()[1], step))
            elif step["status"] == Status.OK and earlier[-1][1]["status"] != Status.CHANGED:
                earlier.pop()  # it failed before it wrote
        elif step["status"] == Status.CHANGED and subject.startswith("/") and not step.get("diff"):
            further.append(step)
    last_undone = {_place(undoing): step for step, undoing in pairs}
    return pairs + [(last_undone[key], step) for step in further if (key := _place(step)) in last_undone]


def _place(step: Entry) -> tuple[str, str | None]:
    return step["host"], step.get("section")
