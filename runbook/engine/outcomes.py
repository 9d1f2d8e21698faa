"""Outcomes of sections, chapters and rollouts, and how they follow from the events of steps and checks."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import Any

from runbook._util.wording import plural
from runbook.engine.modes import DIFFERING, DOES_NOT_APPLY, NOT_SELECTED, Mode, Status, Verdict


class Outcome(StrEnum):
    """How a section, a chapter or a rollout ended, from best to worst.

    `incomplete`: a chapter could not examine something that it was asked to (`is_gap`).
    `drift`: `verify` found a difference. `died`: it ended without reporting an outcome, as after a killed kernel, a
    cell that timed out, or `sys.exit`.

    Three outcomes mean that nothing was found or changed, but something was left out. `skipped`: no step ran and no
    check was evaluated. `not evaluated`: the same for a section that has only checks. `partial`: a section of which
    only a part ran.
    """

    SKIPPED = "skipped"
    NOT_EVALUATED = "not evaluated"
    PARTIAL = "partial"
    OK = "ok"
    CHANGED = "changed"
    WOULD_CHANGE = "would change"
    INCOMPLETE = "incomplete"
    DRIFT = "drift"
    FAILED = "failed"
    DIED = "died"

    @property
    def is_failure(self) -> bool:
        """Whether this is `failed` or `died`."""
        return self in (Outcome.FAILED, Outcome.DIED)

    @property
    def is_omission(self) -> bool:
        """Whether this is `skipped`, `not evaluated` or `partial`."""
        return self in (Outcome.SKIPPED, Outcome.NOT_EVALUATED, Outcome.PARTIAL)


INTERRUPTED = "interrupted"
"""How the outcome `died` is shown for a run that was asked to stop, and did so at a safe point."""

EXIT_STATUSES = {Outcome.INCOMPLETE: 1, Outcome.FAILED: 1, Outcome.DRIFT: 3, Outcome.DIED: 4}
"""Exit statuses of the command by outcome; 0 for other outcomes."""

_OF_STEP = {
    Status.OK: Outcome.OK,
    Status.SKIPPED: Outcome.OK,
    Status.KEPT: Outcome.OK,
    Status.CHANGED: Outcome.CHANGED,
    Status.WOULD_CHANGE: Outcome.WOULD_CHANGE,
    Status.FAILED: Outcome.FAILED,
    Status.UNREACHABLE: Outcome.FAILED,
}


def worst(outcomes: Iterable[Outcome]) -> Outcome:
    """Return the worst outcome; `ok` if there is none."""
    return max(outcomes, key=list(Outcome).index, default=Outcome.OK)


def of_section(events: Sequence[Mapping[str, Any]], mode: Mode) -> Outcome:
    """Return the outcome of a section from its steps, checks and refused gates: `ok` only if none was left out."""
    outcome = worst(of_event(event, mode) for event in events)
    omitted = [event for event in events if is_omitted(event)]
    if outcome is not Outcome.OK or not omitted:
        return outcome
    if len(omitted) < len(events):
        return Outcome.PARTIAL
    return Outcome.NOT_EVALUATED if all(event["event"] == "check" for event in omitted) else Outcome.SKIPPED


def of_chapter(sections: Iterable[Outcome]) -> Outcome:
    """Return the outcome of a chapter: the worst of the sections that ran; `skipped` if none did.

    What was left out beside them is part of every verdict (`runbook.records.coverage`).
    """
    outcome = worst((Outcome.SKIPPED, *sections))
    return Outcome.OK if outcome is Outcome.PARTIAL else Outcome.SKIPPED if outcome.is_omission else outcome


def is_omitted(event: Mapping[str, Any]) -> bool:
    """Return whether an event is a skipped step, a check that was not evaluated, or a gate that was not approved."""
    if event["event"] == "check":
        return verdict(event) is Verdict.NOT_EVALUATED
    if event["event"] == "gate":
        return bool(event["answer"] != "approved")
    return bool(event["event"] == "step" and event["status"] == Status.SKIPPED)


def is_gap(event: Mapping[str, Any], mode: Mode) -> bool:
    """Return whether a step or check was left out, although the run was asked for it. Such a run is never `ok`.

    A plan has no gaps, because what it cannot know yet is examined by its apply.
    """
    return mode is not Mode.PLAN and is_omitted(event) and not is_routine(event) and not is_unselected(event)


def is_routine(event: Mapping[str, Any]) -> bool:
    """Return whether a step or check is left out in every such run, as a test is, or has nothing to check."""
    return bool(event.get("routine")) or not event.get("applies", True)


def is_unselected(event: Mapping[str, Any]) -> bool:
    """Return whether a step or check was left out because `--hosts` does not name its host."""
    reason: str = event.get("summary") or event.get("evidence") or ""
    return reason.startswith(NOT_SELECTED)


def list_blamed(event: Mapping[str, Any]) -> list[str]:
    """Return the hosts that a failed step or check blames. A step that names none blames its own host or service."""
    if "blamed" not in event and event["event"] == "step":
        return [event["host"]]
    return list(event.get("blamed", ()))


def of_event(event: Mapping[str, Any], mode: Mode) -> Outcome:
    """Return what a `step` or `check` event found or changed; `ok` if nothing, and for other events.

    A check that does not hold fails its section; in a plan, only if it `blocks` the apply. What was left out is
    weighed by `of_section`.
    """
    match event["event"]:
        case "step":
            status = Status(event["status"])
            return Outcome.DRIFT if status in DIFFERING and mode is Mode.VERIFY else _OF_STEP[status]
        case "check" if mode is not Mode.PLAN or event.get("blocks"):
            return Outcome.FAILED if verdict(event) is Verdict.FAILS else Outcome.OK
    return Outcome.OK


def verdict(event: Mapping[str, Any]) -> Verdict:
    """Return the verdict of a `check` event."""
    if event["holds"]:
        return Verdict.HOLDS
    return Verdict.FAILS if event.get("evaluated", True) else Verdict.NOT_EVALUATED


def verdict_text(event: Mapping[str, Any]) -> str:
    """Return the verdict of a `check` event as it is shown: `does not apply` if there was nothing to check."""
    return verdict(event).value if event.get("applies", True) else DOES_NOT_APPLY


def describe_checks(verdicts: Iterable[str]) -> str:
    """Count checks by their `verdict_text`: `2 of 3 hold, 1 not evaluated, 1 does not apply`."""
    counts = Counter(verdicts)
    parts = []
    if evaluated := counts[Verdict.HOLDS] + counts[Verdict.FAILS]:
        parts.append(f"{counts[Verdict.HOLDS]} of {evaluated} hold")
    if counts[Verdict.NOT_EVALUATED]:
        parts.append(f"{counts[Verdict.NOT_EVALUATED]} {Verdict.NOT_EVALUATED}")
    if counts[DOES_NOT_APPLY]:
        parts.append(plural(counts[DOES_NOT_APPLY], DOES_NOT_APPLY, "do not apply"))
    return ", ".join(parts)


def describe(event: Mapping[str, Any]) -> str:
    """Return a `step` event as `host: step:line: summary`, a `check` event as `name: evidence`.

    The line is that of the first difference in the step's file.
    """
    return (
        f"{event['host']}: {_describe_without_host(event)}"
        if event["event"] == "step"
        else _describe_without_host(event)
    )


def describe_all(events: Iterable[Mapping[str, Any]], hosts: Sequence[str] = ()) -> list[str]:
    """Describe many events in as few lines as possible.

    Hosts with the same description share a line, in the order of `hosts`. An unreachable host has one line for all its
    steps.
    """
    groups: dict[str, list[str]] = {}
    for event in events:
        unreachable = event.get("status") == Status.UNREACHABLE and event.get("summary")
        group = groups.setdefault(unreachable or _describe_without_host(event), [])
        if event["event"] == "step":
            group.append(event["host"])
    return [f"{', '.join(in_order(names, hosts))}: {text}" if names else text for text, names in groups.items()]


def in_order(names: Iterable[str], order: Sequence[str]) -> list[str]:
    """Return each name once, in the given order; names that are not in it come last."""
    positions = {name: position for position, name in enumerate(order)}
    return sorted(dict.fromkeys(names), key=lambda name: positions.get(name, len(positions)))


def _describe_without_host(event: Mapping[str, Any]) -> str:
    """Return a `check` event as `name: evidence`, and a `step` event as `step:line: summary`."""
    if event["event"] == "check":
        return f"{event['name']}: {event['evidence']}"
    line = first_line(event.get("diff", ""))
    place = f"{event['step']}:{line}" if line else event["step"]
    return f"{place}: {event['summary']}" if event.get("summary") else place


def first_line(diff: str) -> int | None:
    """Return the line number (from 1, in the current file) of the first change in a unified diff."""
    number = None
    for text in diff.splitlines():
        if hunk := re.match(r"@@ -(\d+)(?:,(\d+))? ", text):
            # a hunk that has no line of the current file names the line before it (POSIX, diff -u)
            number = int(hunk[1]) + (hunk[2] == "0")
        elif number is not None:
            if text.startswith(("-", "+")):
                return number
            number += not text.startswith("\\")  # "\ No newline at end of file" is not a line of it
    return None
