"""Group step results for pages and terminals: a result that is the same on many hosts is shown once."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from runbook.engine import outcomes
from runbook.engine.modes import Mode, Status
from runbook.engine.outcomes import Outcome
from runbook.records.journal import Entry


def is_notable(step: Entry) -> bool:
    """Return whether a step made or found a difference, or failed."""
    return bool(step.get("diff")) or step["status"] not in (Status.OK, Status.SKIPPED)


def kind_of(event: Entry, mode: Mode) -> str | None:
    """Return the filter that selects a step, check or gate: `changed`, `failed`, or None if neither does."""
    if event["event"] == "gate":
        return "changed" if event["answer"] == "approved" else "failed"
    outcome = outcomes.of_event(event, mode)
    if outcome is Outcome.OK:
        return None
    return "failed" if outcome.is_failure else "changed"


def result_of(step: Entry) -> tuple[str, ...]:
    """Return a step's label, status, summary and diff. Hosts on which these are equal are shown together."""
    return step["step"], step["status"], step.get("summary", ""), step.get("diff", "")


def alike(steps: Iterable[Entry], order: Sequence[str]) -> Iterator[tuple[Entry, list[str]]]:
    """Yield each distinct result once, with the hosts on which it occurred, in the given order."""
    groups: dict[tuple[str, ...], tuple[Entry, list[str]]] = {}
    for step in steps:
        groups.setdefault(result_of(step), (step, []))[1].append(step["host"])
    return ((step, outcomes.in_order(hosts, order)) for step, hosts in groups.values())
