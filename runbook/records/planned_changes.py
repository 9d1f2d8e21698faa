"""Count the changes of a plan, each once, although several sections may list the same one."""

from collections.abc import Iterable

from runbook.engine.modes import Status
from runbook.engine.typed_events import (
    StepEvent,
)


def count_changes(steps: Iterable[StepEvent]) -> dict[str, int]:
    """Divide the `step` events with the status `would change`, given in the order of the apply, into three numbers.

    A plan changes nothing, so a section that needs the change of an earlier one finds the same difference again. The
    first listing decides, because the apply makes the change there.

    would_change: the changes that are known now.
    may_change: the steps whose difference is known only once an earlier change is made, or a service answers.
    repeated: the further listings of either.
    """
    counts = {"would_change": 0, "may_change": 0, "repeated": 0}
    listed: set[tuple[str, str, str]] = set()
    for step in steps:
        if step.status != Status.WOULD_CHANGE:
            continue
        change = step.host, step.step, step.diff
        if change in listed:
            counts["repeated"] += 1
        elif step.uncertain:
            counts["may_change"] += 1
        else:
            counts["would_change"] += 1
        listed.add(change)
    return counts
