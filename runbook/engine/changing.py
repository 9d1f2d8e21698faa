"""Announce a change just before it is made, so that the lock is checked and the journal records it."""

from runbook.engine.first_pass import require_fresh_facts
from runbook.events import emit

EVENT = "change_started"


def begin_change(host: str, what: str, *more: str) -> None:
    """Announce that `what`, such as the label of a step, is about to be changed on `host` or by a service.

    The open chapter checks that it still has the lock of the cluster, and writes the entry to its journal. So the
    record shows the change even if the process dies before it has a result. Raises LockHeld, LockUnavailable and
    RecordError; the change must not be made then.
    """
    require_fresh_facts()
    emit(event=EVENT, host=host, steps=[what, *more])


def record_standing(*lines: str) -> None:
    """Record what the operator must know if the chapter dies from now on: what is changed, and what to do next.

    The lines replace those of the last call. Call it before a change too: a kernel that is killed records nothing.
    """
    emit(event="standing", lines=list(lines))
