"""Run the guard of a chapter's step before a finding offers a start of the daemon, or an apply of that chapter."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import copy_context
from dataclasses import replace
from typing import Protocol

from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.cluster import question
from runbook.engine.change import Change, ChangePayload
from runbook.engine.checks import CheckOutcome
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.secrets import mask
from runbook.steps.services import Guard
from runbook.views.findings import Finding

_READS = 3
"""A guard reads several things in turn, so it gets this many times the patience for one."""


class HasGuard(Protocol):
    """A daemon on a host."""

    def guard(self) -> Guard | None:
        """Return the guard of the step that starts it."""

    def change_by_chapter(self) -> Change:
        """Return the start or the restart with which its chapter would repair it."""


@question
def refused_start(
    cluster: ExaminedCluster,
    kind: Callable[[ExaminedCluster, HostFacts], HasGuard],
    host: str,
    written: tuple[str, ...],
) -> CheckOutcome | None:
    """Return the first precondition of a start that does not hold; None if all hold. Raises RunbookError.

    `written`: the files that a repair writes before the start.
    """

    def evaluate() -> CheckOutcome | None:
        """Return the first failed precondition of a start; None if all hold, or the daemon has no guard."""
        guard = kind(cluster, cluster.host(host)).guard()
        if guard is None:
            return None
        start = Change("start", actions=("start",), payload=ChangePayload(pending=frozenset(written)))
        outcomes = (precondition.probe() for precondition in guard(host, start))
        return next((outcome for outcome in outcomes if not outcome.holds), None)

    return _evaluate_with_timeout(cluster, evaluate)


@question
def refused_apply(
    cluster: ExaminedCluster, kind: Callable[[ExaminedCluster, HostFacts], HasGuard], host: str, is_alone: bool
) -> CheckOutcome | None:
    """Return the first precondition at which an apply would end; None if there is none. Raises RunbookError.

    `is_alone`: the apply selects only this host. Otherwise it may repair the others first, so only a final outcome
    counts.
    """

    def evaluate() -> CheckOutcome | None:
        daemon = kind(cluster, cluster.host(host))
        guard = daemon.guard()
        if guard is None:
            return None
        outcomes = (precondition.probe() for precondition in guard(host, daemon.change_by_chapter()))
        refusals = (outcome for outcome in outcomes if not (outcome.holds or outcome.left_to_chapter))
        return next((outcome for outcome in refusals if is_alone or outcome.final), None)

    return _evaluate_with_timeout(cluster, evaluate)


def without_apply(finding: Finding, refusal: CheckOutcome) -> Finding:
    """Return a copy of `finding` without its apply command, whose hint says why that would be refused."""
    reason = mask(" ".join("; ".join(filter(None, [refusal.text, refusal.hint])).split()))
    return replace(finding, hint=f"{finding.hint}. For now, `{finding.command}` would be refused: {reason}", command="")


def _evaluate_with_timeout(
    cluster: ExaminedCluster, evaluate: Callable[[], CheckOutcome | None]
) -> CheckOutcome | None:
    """Return the result of `evaluate`, run in a thread if the reading has a timeout. Raises StepFailed after it.

    A guard may wait for an election or a silent host. It only reads, so its thread may be left running.
    """
    if cluster.patience is None:
        return evaluate()
    seconds = _READS * cluster.patience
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
