"""Steps for HTTP APIs, such as the desired state of a Marathon app or of a registry's tag.

`run` takes a step through the same stages as a step on a host: read, plan, gate, read again, preconditions, apply,
verify, one result.
"""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import replace
from typing import Any, ClassVar, Generic, TypeVar

from runbook.errors import (
    ApplyFailed,
    CheckFailed,
    ConnectionCut,
    GateRefused,
    RunbookError,
    StepFailed,
    TlsFailed,
    TunnelFailed,
)
from runbook.remote.changing import begin_change
from runbook.remote.checks import NOT_ANSWERING, Precondition, require
from runbook.remote.diff import masked_diff
from runbook.remote.engine.change import Change
from runbook.remote.engine.targets import NOT_SELECTED
from runbook.remote.gates.approval import Approval
from runbook.remote.gates.limit import ProposedChange, is_part_of_a_change
from runbook.remote.gates.request import GateRequest, diff_hashes
from runbook.remote.gates.rounds import cleared
from runbook.remote.modes import Mode, Status
from runbook.remote.results import ApplyResult, StepResult
from runbook.rollout.resuming.scope import Scope

Client = TypeVar("Client")
State = TypeVar("State")

SILENT = (*NOT_ANSWERING, ConnectionCut)
"""Errors after which the result is `unreachable`: the service did not answer, or not completely."""
_OUT_OF_REACH = (TlsFailed, TunnelFailed)
"""Those of them that a service which is not installed yet does not explain."""


class ApiStep(ABC, Generic[Client, State]):
    """The desired state of one thing behind an API. Results show `service` in place of a host."""

    service: ClassVar[str]

    @property
    @abstractmethod
    def label(self) -> str:
        """The subject of the step, in a few words."""

    @property
    def touches(self) -> frozenset[str]:
        """What a change of this step alters. Steps about the same thing have a name in common."""
        return frozenset({self.label})

    @abstractmethod
    def read(self, client: Client) -> State:
        """Return the current state. Changes nothing."""

    @abstractmethod
    def plan(self, state: State) -> Change | None:
        """Return the change from `state` to the desired state, or None if nothing differs."""

    @abstractmethod
    def apply(self, client: Client, change: Change) -> Any:
        """Make the change. The return value is passed to `verify` as `applied`."""

    def preconditions(self, client: Client, change: Change) -> Sequence[Precondition]:
        """Return the claims that must hold just before `change` is made.

        They are also evaluated before its gate, so that no one is asked to approve what would be refused.
        """
        return ()

    def validate(self, state: State) -> None:
        """Raise an error if the service would refuse the change from `state`.

        Called in plan mode, so that a plan fails where `apply` would.
        """

    def require_accepted(self, client: Client, state: State) -> None:
        """Like `validate`, for rules that depend on the service. Also called in apply mode, before the gate."""

    def prepare(self, client: Client) -> None:
        """Wait, in apply mode, until the service can accept changes, such as after an election."""

    def verify(self, client: Client, change: Change | None, applied: Any) -> None:
        """Raise an error unless the service shows the desired state.

        Only called in apply mode. If nothing differed, `change` and `applied` are None.
        """
        if change is not None and (left := self.plan(self.read(client))) is not None:
            raise StepFailed(
                f"{self.label}: the service accepted the change but still shows:\n{masked_diff(left.diff)}"
            )

    def unfinished(self, state: State) -> Change | None:
        """Return what `apply` would wait for although nothing differs. Plan and verify report it in place of `ok`."""
        return None

    def foreseen(self) -> Change | None:
        """Return the change that a plan shows if the service does not answer, because it is not installed yet.

        If this is None, the plan fails instead.
        """
        return None


def run(
    step: ApiStep[Client, State],
    client: Client,
    mode: Mode,
    approval: Approval,
    exclusive: Callable[[], AbstractContextManager[object]] = nullcontext,
) -> ApplyResult:
    """Bring a resource of an API, such as an app or a tag, to its desired state, and record the result.

    In `plan` and `verify` mode only the difference is recorded. A change with a gate is planned again after the
    approval, and needs a new one if it differs. `exclusive` returns a context manager, such as a lock, that is held
    during that plan and the change.

    Raises GateRefused, CheckFailed if a precondition does not hold, and, in apply and plan mode, the error that ended
    the step. The result is recorded first; GateRefused, CheckFailed and ApplyFailed carry it as `result`. In plan mode,
    a service that does not answer is not an error if `step.foreseen()` returns a change, unless TLS or the tunnel
    failed. In a rollout on selected hosts (`--hosts`) the step is skipped.
    """
    began = time.monotonic()

    def end(status: Status, summary: str = "", diff: str = "", *, uncertain: bool = False) -> ApplyResult:
        seconds = time.monotonic() - began
        result = StepResult(step.service, step.label, status, summary, diff, seconds, uncertain=uncertain)
        return ApplyResult(step.label, mode, (result.record(),))

    if Scope.in_force().hosts:
        return end(Status.SKIPPED, f"{NOT_SELECTED}: it concerns the whole cluster")
    change: Change | None = None
    try:
        if mode is Mode.APPLY:
            step.prepare(client)
        state = step.read(client)
        change = step.plan(state)
        if change and mode is not Mode.VERIFY:
            step.require_accepted(client, state)
        if change and mode is Mode.PLAN:
            step.validate(state)
            for request in _requests(step, change):
                approval.expect(request)
        if mode is not Mode.APPLY:
            change = change or step.unfinished(state)
            return end(Status.WOULD_CHANGE, change.summary, change.diff) if change else end(Status.OK)
        with ExitStack() as until_verified:
            with _cleared(step, client, change, approval, exclusive) as change:
                if change:
                    begin_change(step.service, step.label)
                    until_verified.enter_context(approval.making([_proposed(step, change)]))
                applied = step.apply(client, change) if change else None
            step.verify(client, change, applied)
    except _Refused as refused:
        refused.error.result = end(Status.SKIPPED, refused.summary)
        raise refused.error from None
    except RunbookError as error:
        silent = isinstance(error, SILENT)
        may_be_missing = silent and not isinstance(error, _OUT_OF_REACH)
        if may_be_missing and mode is Mode.PLAN and (expected := step.foreseen()):
            summary = f"{expected.summary}, once {step.service} answers"
            return end(Status.WOULD_CHANGE, summary, expected.diff, uncertain=True)
        summary = f"{change.summary}: {error}" if change else str(error)
        result = end(Status.UNREACHABLE if silent else Status.FAILED, summary, change.diff if change else "")
        if mode is Mode.VERIFY:
            return result
        if isinstance(error, ApplyFailed | GateRefused):
            error.result = result
        raise
    return end(Status.CHANGED, change.summary, change.diff) if change else end(Status.OK)


class _Refused(Exception):
    """A gate or a precondition stopped a step before it changed anything. `summary` is that of its result."""

    def __init__(self, error: GateRefused | CheckFailed, summary: str) -> None:
        self.error, self.summary = error, summary


def _requests(step: ApiStep[Client, State], change: Change) -> list[GateRequest]:
    return [
        replace(request, diffs=diff_hashes((step.service, step.label, request.question), change.additions))
        for request in change.requests()
    ]


def _proposed(step: ApiStep[Client, State], change: Change) -> ProposedChange:
    is_part = is_part_of_a_change()
    return ProposedChange(step.service, step.label, change.summary, change.diff, step.touches, is_part=is_part)


def _cleared(
    step: ApiStep[Client, State],
    client: Client,
    change: Change | None,
    approval: Approval,
    exclusive: Callable[[], AbstractContextManager[object]],
) -> AbstractContextManager[Change | None]:
    """Give, inside `exclusive`, the change that is current, approved, and whose preconditions hold; or None.

    Every wait, at a gate or for a precondition, is followed by a new plan. Raises _Refused and StepFailed.
    """
    if change is None:
        return nullcontext()
    approved: dict[str, Change] = {}  # by the hash of the plan

    def unapproved(change: Change) -> list[GateRequest]:
        requests = [*approval.beyond_plan([_proposed(step, change)]), *_requests(step, change)]
        if any(approved.get(request.plan, change) != change for request in requests):
            # Asking again would not show what differs.
            raise StepFailed(
                f"{step.label}: the state changed while waiting for approval; nothing was changed",
                "review the current state and run it again",
            )
        return [request for request in requests if request.plan not in approved]

    def hold_at_once(change: Change) -> bool:
        try:
            return require(step.preconditions(client, change))
        except CheckFailed as error:
            raise _Refused(error, f"not changed: {error.message}") from None

    def ask() -> None:
        assert change is not None  # nothing delays a plan without a change
        if requests := unapproved(change):
            hold_at_once(change)
        for request in requests:
            try:
                approval.require(request)
            except GateRefused as error:
                raise _Refused(error, f"gate '{request.name}' was not approved") from None
            approved[request.plan] = change

    def plan(delay: str) -> Change | None:
        nonlocal change
        if delay or approved:
            change = step.plan(step.read(client))
        return change

    def is_outdated(change: Change | None) -> bool:
        return change is not None and (bool(unapproved(change)) or not hold_at_once(change))

    return cleared(plan, {"approval or wait": is_outdated}, lambda: step.label, before=ask, exclusive=exclusive)
