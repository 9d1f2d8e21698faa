"""Steps for HTTP APIs, such as the desired state of a Marathon app or of a registry's tag.

`run` takes a step through the same stages as a step on a host: read, plan, gate, read again, preconditions, apply,
verify, one result.
"""

from __future__ import annotations  # public attributes without a value stay listed in the `__dict__` of their class

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from dataclasses import replace
from typing import Any, ClassVar

from runbook.engine.change import Change
from runbook.engine.changing import Announcement, begin_change
from runbook.engine.checks import NOT_ANSWERING, Precondition, require
from runbook.engine.diff import masked_diff
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.limit import VERSION, FileMarks, ProposedChange, is_part_of_a_change
from runbook.engine.gates.request import GateRequest, diff_hashes
from runbook.engine.gates.rounds import cleared
from runbook.engine.gates.values import ChangedValues
from runbook.engine.modes import NOT_SELECTED, Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.engine.targets import NamedHosts
from runbook.errors import (
    ApplyFailed,
    CheckFailed,
    ConnectionCut,
    GateRefused,
    RunbookError,
    ServiceError,
    StepFailed,
    TlsFailed,
    TunnelFailed,
)
from runbook.hosts.executions.recording import StepRequests

SILENT = (*NOT_ANSWERING, ConnectionCut)
"""Errors after which the result is `unreachable`: the service did not answer, or not completely."""
_OUT_OF_REACH = (TlsFailed, TunnelFailed)
"""Those of them that a service which is not installed yet does not explain."""


class ChangeDeclined(StepFailed):
    """The current state rules the change out, and nothing was changed. A step raises this in `plan`."""


class ApiStep[Client, State](ABC):
    """The desired state of one thing behind an API. Results show `service` in place of a host."""

    service: ClassVar[str]

    @property
    @abstractmethod
    def label(self) -> str:
        """The subject of the step, in a few words."""

    @property
    def subject(self) -> str:
        """The name under which records list its change, such as `app /web`. All steps about one thing share it."""
        return self.label

    @property
    def touches(self) -> frozenset[str]:
        """What a change of this step alters. Steps about the same thing have a name in common."""
        return frozenset({self.label})

    @property
    def machines(self) -> Sequence[str]:
        """The hosts in whose history the change belongs. A change of the cluster as a whole has none."""
        return ()

    def locate(self, client: Client) -> Sequence[str]:
        """Ask for further `machines`: those where the subject is now. Called before and after a change."""
        return ()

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

    def validate(self, state: State) -> None:  # noqa: B027
        """Raise an error if the service would refuse the change from `state`.

        Called in plan mode, so that a plan fails where `apply` would.
        """

    def require_accepted(self, client: Client, state: State) -> None:  # noqa: B027
        """Raise an error if the service would refuse the change, by rules for which it must be asked.

        Called in plan mode and in apply mode, before the gate.
        """

    def prepare(self, client: Client) -> None:  # noqa: B027
        """Wait, in apply mode, until the service can accept changes, such as after an election."""

    def verify(self, client: Client, change: Change | None, applied: Any) -> None:
        """Raise an error unless the service shows the desired state.

        Only called in apply mode. If nothing differed, `change` and `applied` are None.
        """
        if change is not None and (left := self.plan(self.read(client))) is not None:
            raise StepFailed(
                f"{self.label}: the service accepted the change, but this difference remains:\n{masked_diff(left.diff)}"
            )

    def unfinished(self, state: State) -> Change | None:
        """Return what `apply` would wait for although nothing differs. Plan and verify report it in place of `ok`."""
        return None

    def foreseen(self) -> Change | None:
        """Return the change that a plan shows if the service does not answer, because it is not installed yet.

        If this is None, the plan fails instead.
        """
        return None


def run[Client, State](
    step: ApiStep[Client, State],
    client: Client,
    mode: Mode,
    approval: Approval,
    exclusive: Callable[[], AbstractContextManager[object]] = nullcontext,
    *,
    may_decline: bool = False,
) -> ApplyResult:
    """Bring a resource of an API, such as an app or a tag, to its desired state, and record the result.

    In `plan` and `verify` mode only the difference is recorded. A change with a gate is planned again after the
    approval, and needs a new one if it differs. `exclusive` returns a context manager, such as a lock, that is held
    during that plan and the change. With `may_decline`, ChangeDeclined skips the step instead of failing it.

    Raises GateRefused, CheckFailed if a precondition does not hold, and, in apply and plan mode, the error that ended
    the step. The result is recorded first; GateRefused, CheckFailed and ApplyFailed carry it as `result`. In plan mode,
    a service that does not answer is not an error if `step.foreseen()` returns a change, unless TLS or the tunnel
    failed. In a rollout on selected hosts (`--hosts`) the step is skipped.
    """
    attempt = _Attempt(step, client, mode, approval)
    if NamedHosts.in_force():
        return attempt.record(Status.SKIPPED, f"{NOT_SELECTED}: it concerns the whole cluster")
    try:
        if mode is not Mode.APPLY:
            attempt.preview()
            return attempt.record_change(Status.WOULD_CHANGE)
        attempt.apply(exclusive)
    except _Refused as refused:
        refused.error.result = attempt.record(Status.SKIPPED, refused.summary)
        raise refused.error from None
    except RunbookError as error:
        if may_decline and isinstance(error, ChangeDeclined):
            return attempt.record(Status.SKIPPED, str(error), routine=True)  # examined, so it is no gap
        may_be_missing = isinstance(error, SILENT) and not isinstance(error, _OUT_OF_REACH)
        if may_be_missing and mode is Mode.PLAN and (expected := step.foreseen()):
            summary = f"{expected.summary}, once {step.service} answers"
            return attempt.record(Status.WOULD_CHANGE, summary, expected.diff, uncertain=True)
        result = attempt.record_failure(error)
        if mode is Mode.VERIFY:
            return result
        if isinstance(error, ApplyFailed | GateRefused):
            error.result = result
        raise
    return attempt.record_change(Status.CHANGED)


class _Attempt[Client, State]:
    """One run of a step. It keeps the last planned change, which the result shows however the run ends."""

    def __init__(self, step: ApiStep[Client, State], client: Client, mode: Mode, approval: Approval) -> None:
        self._step = step
        self._client = client
        self._mode = mode
        self._approval = approval
        self._began = time.monotonic()
        self._change: Change | None = None
        self._places: list[str] = []
        self._requests = StepRequests(step.service, step.label)

    def preview(self) -> None:
        """Store the planned change without making it. A plan also validates it and registers its gates."""
        state = self._step.read(self._client)
        self._change = self._step.plan(state)
        if not self._change:
            self._change = self._step.unfinished(state)
        elif self._mode is Mode.PLAN:
            self._step.require_accepted(self._client, state)
            self._step.validate(state)
            for request in _build_gate_requests(self._step, self._change):
                self._approval.expect(request)

    def apply(self, exclusive: Callable[[], AbstractContextManager[object]]) -> None:
        """Plan the change, pass its preconditions and gates, make it, and verify the result."""
        step = self._step
        step.prepare(self._client)
        state = step.read(self._client)
        self._change = step.plan(state)
        if self._change:
            step.require_accepted(self._client, state)
        with ExitStack() as until_verified:
            applied = None
            with _clear_change(step, self._client, self._change, self._approval, exclusive) as change:
                self._change = change
                if change:
                    self._note_places()
                    until_verified.callback(self._note_places)
                    begin_change(step.service, self._announce(change))
                    until_verified.enter_context(self._approval.making([_describe_change(step, change)]))
                    until_verified.enter_context(self._requests.collecting())
                    applied = step.apply(self._client, change)
            step.verify(self._client, change, applied)

    def _announce(self, change: Change) -> Announcement:
        step = self._step
        return Announcement.of(step.label, change, subject=step.subject, machines=self._machines)

    @property
    def _machines(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys([*self._step.machines, *self._places]))

    def _note_places(self) -> None:
        """Add the hosts where the subject is now. If the service is silent, the step itself reports that."""
        with suppress(ServiceError):
            self._places += self._step.locate(self._client)

    def record_change(self, status: Status) -> ApplyResult:
        """Record and return the result: the planned change with `status`, or `ok` if there is none."""
        if not self._change:
            return self.record(Status.OK)
        return self.record(status, self._change.summary, self._change.diff)

    def record_failure(self, error: RunbookError) -> ApplyResult:
        """Record the step as unreachable or failed, and return that result."""
        status = Status.UNREACHABLE if isinstance(error, SILENT) else Status.FAILED
        return self.record(status, str(error), self._change.diff if self._change else "", blamed=error.blamed)

    def record(
        self,
        status: Status,
        summary: str = "",
        diff: str = "",
        *,
        uncertain: bool = False,
        routine: bool = False,
        blamed: tuple[str, ...] = (),
    ) -> ApplyResult:
        seconds = time.monotonic() - self._began
        result = StepResult(self._step.service, self._step.label, status, summary, diff, seconds, uncertain=uncertain)
        executions = tuple(self._requests.executions)
        result = replace(result, machines=self._machines, executions=executions, blamed=blamed, routine=routine)
        if self._mode is Mode.PLAN and self._change:
            result = replace(
                result, files=_build_version_marks(self._step, self._change), lacks_room=self._change.review.lacks_room
            )
        return ApplyResult(self._step.label, self._mode, (result.record(),))


class _Refused(Exception):
    """A gate or a precondition stopped a step before it changed anything. `summary` is that of its result."""

    def __init__(self, error: GateRefused | CheckFailed, summary: str) -> None:
        self.error, self.summary = error, summary


def _build_gate_requests[Client, State](step: ApiStep[Client, State], change: Change) -> list[GateRequest]:
    """Return the gate requests of a change, each with its values, and the hashes of the lines that it would add."""
    values = (ChangedValues(step.service, step.label, change.diff),)
    requests = []
    for request in change.requests():
        diffs = diff_hashes((step.service, step.label, request.question), change.additions)
        requests.append(replace(request, diffs=diffs, values=values))
    return requests


def _describe_change[Client, State](step: ApiStep[Client, State], change: Change) -> ProposedChange:
    proposed = ProposedChange(step.service, step.label, change.summary, change.diff, step.touches)
    return replace(proposed, files=_build_version_marks(step, change), is_part=is_part_of_a_change())


def _build_version_marks[Client, State](step: ApiStep[Client, State], change: Change) -> FileMarks:
    return {f"{VERSION}{subject}": [change.review.version] for subject in step.touches if change.review.version}


def _clear_change[Client, State](
    step: ApiStep[Client, State],
    client: Client,
    change: Change | None,
    approval: Approval,
    exclusive: Callable[[], AbstractContextManager[object]],
) -> AbstractContextManager[Change | None]:
    """Return a context manager that waits for the gates and preconditions, and yields the change to make.

    It yields None if nothing differs any more, and holds `exclusive` meanwhile. Every wait is followed by a new plan.
    Raises _Refused and StepFailed.
    """
    if change is None:
        return nullcontext()
    rounds = _GateRounds(step, client, change, approval)
    delays = {"approval or wait": rounds.is_outdated}
    return cleared(rounds.plan, delays, lambda: step.label, before=rounds.ask, exclusive=exclusive)


class _GateRounds[Client, State]:
    """A change and its approvals so far. Each round of `cleared` calls `ask`, `plan` and `is_outdated`."""

    def __init__(self, step: ApiStep[Client, State], client: Client, change: Change, approval: Approval) -> None:
        self._step = step
        self._client = client
        self._change: Change | None = change
        self._approval = approval
        self._approved: dict[str, Change] = {}  # by the hash of the plan

    def ask(self) -> None:
        """Ask at each gate that has not approved the change, and store the approvals. Raises _Refused, StepFailed."""
        change = self._change
        assert change is not None  # nothing delays a plan without a change
        requests = self._list_unapproved_requests(change)
        if requests:  # do not ask for the approval of a change that would be refused
            self._require_preconditions(change)
        for request in requests:
            try:
                self._approval.require(request)
            except GateRefused as error:
                raise _Refused(error, f"gate '{request.name}' was not approved") from None
            self._approved[request.plan] = change

    def plan(self, delay: str) -> Change | None:
        """Return the change. After a wait or an approval, read the service and store a new plan first."""
        if delay or self._approved:
            self._change = self._step.plan(self._step.read(self._client))
        return self._change

    def is_outdated(self, change: Change | None) -> bool:
        """Return True if a change lacks an approval. Else await its preconditions; return True if it had to wait.

        Raises _Refused and StepFailed.
        """
        if change is None:
            return False
        if self._list_unapproved_requests(change):
            return True
        held_at_once = self._require_preconditions(change)
        return not held_at_once

    def _list_unapproved_requests(self, change: Change) -> list[GateRequest]:
        """Return the gate requests still to ask. Raises StepFailed if one was approved for a different change."""
        requests = [
            *self._approval.beyond_plan([_describe_change(self._step, change)]),
            *_build_gate_requests(self._step, change),
        ]
        approved = (self._approved.get(request.plan, change) for request in requests)
        # A summary also counts tasks, which come and go in a crash loop. No gate has asked about it.
        if any(replace(earlier, summary=change.summary) != change for earlier in approved):
            # Asking again would not show what differs.
            raise StepFailed(
                f"{self._step.label}: the state changed while waiting for approval; nothing was changed",
                "review the current state, then repeat this command",
            )
        return [request for request in requests if request.plan not in self._approved]

    def _require_preconditions(self, change: Change) -> bool:
        """Wait until the preconditions hold, and return whether they did at once. Raises _Refused."""
        try:
            return require(self._step.preconditions(self._client, change))
        except CheckFailed as error:
            raise _Refused(error, f"not changed: {error.message}") from None
