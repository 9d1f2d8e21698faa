"""Ask the guard of a chapter's step whether a daemon may start, before a finding prints that start."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import copy_context
from typing import Protocol

from runbook.causes import ClusterReading, question
from runbook.errors import StepFailed
from runbook.facts import HostFacts
from runbook.remote.checks import CheckOutcome
from runbook.remote.engine.change import Change
from runbook.steps.services import Guard

_READS = 3
"""A guard reads several things in turn, so it gets this many times the patience for one."""


class HasGuard(Protocol):
    """A daemon on a host."""

    def guard(self) -> Guard | None:
        """Return the guard of the step that starts it."""


@question
def refused_start(
    cluster: ClusterReading, kind: Callable[[ClusterReading, HostFacts], HasGuard], host: str, written: tuple[str, ...]
) -> CheckOutcome | None:
    """Return the first precondition of a start that does not hold; None if all hold. Raises RunbookError.

    `written`: the files that a repair writes before the start.
    """

    def evaluate() -> CheckOutcome | None:
        guard = kind(cluster, cluster.host(host)).guard()
        if guard is None:
            return None
        start = Change("start", observed="\n".join(written), actions=("start",))
        outcomes = (precondition.probe() for precondition in guard(host, start))
        return next((outcome for outcome in outcomes if not outcome.holds), None)

    if cluster.patience is None:
        return evaluate()
    return _within(_READS * cluster.patience, evaluate)


def _within(seconds: float, evaluate: Callable[[], CheckOutcome | None]) -> CheckOutcome | None:
    """Give up on a guard that waits for an election or for a silent host. It only reads, so it may be left behind."""
    result: Future[CheckOutcome | None] = Future()

    def run() -> None:
        try:
            result.set_result(evaluate())
        except Exception as error:  # noqa: BLE001 - `result` raises it for the caller
            result.set_exception(error)

    threading.Thread(target=copy_context().run, args=[run], name="guard", daemon=True).start()
    try:
        return result.result(seconds)
    except TimeoutError:
        raise StepFailed(f"the check took more than {seconds:g} s") from None
