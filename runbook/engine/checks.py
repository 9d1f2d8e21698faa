"""Checks: named claims about the cluster with evidence, polled until they hold or a timeout passes.

A *probe* is a function that evaluates a claim once, and returns a `CheckOutcome`. `check` polls it and records the
result, `wait_for` only polls, and `require` checks the preconditions of a change.

    check("a master leads", lambda: CheckOutcome(find_leader() is not None, "asked 3 masters"), deadline=30)

A host is *silent* once it was found not to answer over SSH. `require_fresh_facts` empties the cache of facts, because
a change or a wait must not rest on it. A section that has used the cache then begins again.
"""

import textwrap
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import compress
from typing import Any

from markupsafe import Markup
lazy import pandas as pd
lazy from rich.console import Console, ConsoleOptions, RenderResult
lazy from rich.text import Text

from runbook._util.concurrency import poll, run_concurrently
from runbook._util.html_text import html
from runbook.engine.first_pass import require_fresh_facts
from runbook.engine.modes import DOES_NOT_APPLY, Mode, Verdict
from runbook.errors import (
    BecomeFailed,
    CheckFailed,
    EndpointTimeout,
    EndpointUnreachable,
    ErrorParts,
    HostUnreachable,
    LeaderUnreachable,
    NoLeader,
    NotReady,
    RunbookError,
)
from runbook.events import emit, emit_progress
from runbook.hosts.facts.cache import cache
from runbook.hosts.ssh.silence import are_all_silent
from runbook.secrets import mask_output, redact
from runbook.views.cells import to_typed
from runbook.views.marks import LITERAL, MARKS
from runbook.views.tables import Table, folded, text_rows
lazy from runbook.hosts.ssh.session import SshSession

NOT_ANSWERING = (EndpointUnreachable, EndpointTimeout, NotReady, NoLeader, LeaderUnreachable, HostUnreachable)
"""Errors that leave a claim undecided: the service or host that could decide it does not answer."""
_IS_BROKEN = ContextVar("is_broken", default=False)

type _Frame = pd.DataFrame  # a dataclass looks up a dotted name, which would import pandas


@dataclass(frozen=True)
class CheckOutcome:
    """The outcome of evaluating a claim about the cluster once, with its evidence: a short text and maybe a table.

    hint: what to do if the claim does not hold.
    final: True if waiting cannot change the outcome.
    evaluated: False if the claim could not be decided, for example because a service does not answer. The check is then
        reported as not evaluated in plan mode, and as not holding in the other modes.
    allowed: False if the claim was not tried, for example because it needs an active check and active checks are not
        allowed. The check is then reported as not evaluated in every mode.
    applies: False if the claim was not tried because there is nothing to check (`not_applicable`).
    blocks: True if no apply can make the claim hold, so that it fails a plan too.
    left_to_chapter: True if an apply of the chapter removes this obstacle itself, by earlier steps or at a gate.
    routine: True if the run is not expected to try the claim, as with a test that runs on request. The terminal then
        omits the reason.
    blamed: the names of the hosts whose trouble is the whole cause of the failure. If all of them are dead, a verify
        does not wait, and the summary lists the check under them. Leave it empty if any part of the failure lies
        elsewhere, as with a lost quorum.
    keeps_hint: True if `hint` is written for a dead host, so that the summary shows it there too.
    parts: what the failure shows besides, such as a program's log.
    """

    holds: bool
    text: str
    table: _Frame | None = None
    hint: str | None = None
    final: bool = False
    evaluated: bool = True
    allowed: bool = True
    applies: bool = True
    blocks: bool = field(default=False, kw_only=True)
    left_to_chapter: bool = field(default=False, kw_only=True, compare=False)
    routine: bool = field(default=False, kw_only=True, compare=False)
    blamed: tuple[str, ...] = field(default=(), kw_only=True, compare=False)
    keeps_hint: bool = field(default=False, kw_only=True, compare=False)
    parts: ErrorParts = field(default=ErrorParts(), kw_only=True, compare=False, repr=False)

    @classmethod
    def not_evaluated(cls, text: str, *, routine: bool = False) -> CheckOutcome:
        """Return the outcome of a claim that was not tried. That makes the run `incomplete`, unless it is `routine`."""
        return cls(False, text, final=True, evaluated=False, allowed=False, routine=routine)

    @classmethod
    def not_applicable(cls, text: str) -> CheckOutcome:
        """Return the outcome of a claim about something that is known to be absent. `text` is the reason.

        It is shown as `does not apply`. Like every claim that was not evaluated, it neither holds nor is attested.
        """
        return replace(cls.not_evaluated(text), applies=False)

    @classmethod
    def of_error(cls, error: RunbookError) -> CheckOutcome:
        """Return the outcome of a claim whose evaluation raised `error`."""
        evaluated = not isinstance(error, NOT_ANSWERING)
        blocks = isinstance(error, HostUnreachable | BecomeFailed)
        outcome = cls(False, error.message, hint=error.hint, evaluated=evaluated, blocks=blocks)
        return replace(outcome, blamed=error.blamed, keeps_hint=error.keeps_hint)

    def blaming(self, *hosts: str) -> CheckOutcome:
        """Return this outcome with these hosts as `blamed`, each once."""
        return replace(self, blamed=tuple(dict.fromkeys(hosts)))


@dataclass(frozen=True)
class Precondition:
    """A claim that must hold just before a change. `probe` evaluates it; it may take `patience` seconds to hold."""

    claim: str
    probe: Callable[[], CheckOutcome]
    patience: float = 60.0


@dataclass(frozen=True)
class CheckResult:
    """The result of a check: its name, its last outcome, and its duration in seconds."""

    name: str
    outcome: CheckOutcome
    seconds: float

    @property
    def holds(self) -> bool:
        """Whether the claim held in the end."""
        return self.outcome.holds

    @property
    def verdict(self) -> Verdict:
        """Whether the claim held, did not, or was not evaluated."""
        if self.holds:
            return Verdict.HOLDS
        return Verdict.FAILS if self.outcome.evaluated else Verdict.NOT_EVALUATED

    @property
    def verdict_text(self) -> str:
        """The verdict as it is shown: `does not apply` if there was nothing to check."""
        if self.verdict is Verdict.NOT_EVALUATED and not self.outcome.applies:
            return DOES_NOT_APPLY
        return self.verdict.value

    @property
    def frame(self) -> pd.DataFrame:
        """The values in the table of the evidence; an empty frame if the evidence is only a text."""
        if self.outcome.table is None:
            return pd.DataFrame()
        return to_typed(self.outcome.table)

    def __str__(self) -> str:
        verdict = "DOES NOT HOLD" if self.verdict is Verdict.FAILS else self.verdict_text
        return f"{verdict}: {self.name}: {self.outcome.text}"

    def _repr_mimebundle_(self, **_: object) -> dict[str, str]:
        """Return the text that a notebook stores beside the HTML."""
        return {"text/plain": str(self)}

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        mark = MARKS[self.verdict]
        yield Text(f"{mark.symbol} {self.name}{self._verdict_suffix}", style=mark.tone.style)
        yield Text(f"  {self.outcome.text} ({self.seconds:.1f} s)")
        if self.outcome.table is not None:
            yield Text(folded(self.outcome.table, options.max_width))

    def _repr_html_(self) -> Markup:
        mark = MARKS[self.verdict]
        table = Table(self.outcome.table)._repr_html_() if self.outcome.table is not None else ""
        hint = html(t"<br>hint: {self.outcome.hint}") if self.outcome.hint and not self.holds else ""
        return html(
            t'<div class="runbook-check {LITERAL}"><p><b style="background:{mark.tone.tint}">'
            t"{mark.symbol} {self.name}</b>{self._verdict_suffix}<br>"
            t"{self.outcome.text} <small>({self.seconds:.1f} s)</small>{hint}</p>{table}</div>"
        )

    @property
    def _verdict_suffix(self) -> str:
        return f" ({self.verdict_text})" if self.verdict is Verdict.NOT_EVALUATED else ""


@contextmanager
def known_broken(is_broken: bool) -> Iterator[None]:
    """Set the answer of `is_known_broken` for the block."""
    token = _IS_BROKEN.set(is_broken)
    try:
        yield
    finally:
        _IS_BROKEN.reset(token)


def is_known_broken() -> bool:
    """Return whether the running verify has found the cause of a failure, so that no wait will end it."""
    return _IS_BROKEN.get()


def check(
    name: str,
    probe: Callable[[], CheckOutcome],
    *,
    mode: Mode = Mode.APPLY,
    deadline: float = 60.0,
    interval: float = 0.5,
    required: bool = False,
) -> CheckResult:
    """Call `probe` until the claim that it evaluates holds; record and return the result. `name` states the claim.

    In apply mode `probe` is called every `interval` seconds for up to `deadline` seconds, in verify mode for a tenth of
    that time, and in plan mode once. A `final` outcome ends the polling. A RunbookError from `probe` counts as an
    outcome (`CheckOutcome.of_error`). A plan and a verify do not wait for a host that has been found silent, and a
    verify not at all while the cluster `is_known_broken`.

    A plan tolerates a claim that does not hold yet, unless its outcome `blocks`. `required` is for a claim that an
    apply needs and does not establish: a plan waits for it as long as an apply, and every failure blocks.

    Raises CheckFailed in apply mode if the claim does not hold in the end, unless it is `CheckOutcome.not_evaluated`.
    """
    started = time.monotonic()
    timeout = {Mode.APPLY: deadline, Mode.VERIFY: 0.0 if is_known_broken() else deadline / 10, Mode.PLAN: 0.0}[mode]
    if required and mode is Mode.PLAN:
        timeout = deadline
    if mode is not Mode.APPLY:  # an apply may be waiting for just that host
        probe = partial(_evaluate_final_if_silent, probe)
    last = wait_for(name, probe, timeout, interval)
    blocks = (required or last.blocks) and last.allowed and not last.holds
    outcome = replace(
        last,
        text=mask_output(last.text),
        hint=redact(last.hint) if last.hint else None,
        evaluated=last.holds or last.evaluated or blocks or (last.allowed and mode is not Mode.PLAN),
        blocks=blocks,
    )
    result = CheckResult(name, outcome, time.monotonic() - started)
    _record_check(result, mode)
    if mode is Mode.APPLY and result.verdict is Verdict.FAILS:
        error = unmet(name, outcome, result.seconds)
        raise error.with_parts(error.message)
    return result


def _record_check(result: CheckResult, mode: Mode) -> None:
    """Emit the event `check`, for the journal and the display. Its rare keys are left out unless they apply."""
    outcome = result.outcome
    rare: dict[str, Any] = {}
    if result.verdict_text == DOES_NOT_APPLY:
        rare["applies"] = False
    if outcome.blocks and mode is Mode.PLAN:
        rare["blocks"] = True
    if outcome.routine:
        rare["routine"] = True
    if outcome.blamed and not outcome.holds:
        rare["blamed"] = list(outcome.blamed)
    if outcome.keeps_hint and not outcome.holds:
        rare["keeps_hint"] = True
    emit(
        event="check",
        name=result.name,
        holds=outcome.holds,
        evaluated=outcome.evaluated,
        **rare,
        evidence=outcome.text,
        hint=outcome.hint,
        seconds=round(result.seconds, 3),
        table=None if outcome.table is None else text_rows(outcome.table),
    )


def _evaluate_final_if_silent(probe: Callable[[], CheckOutcome]) -> CheckOutcome:
    """Evaluate a claim once. If it fails and blames silent hosts alone, mark the outcome as final."""
    outcome = _evaluate_catching(probe)
    if not outcome.holds and are_all_silent(outcome.blamed):
        return replace(outcome, final=True)
    return outcome


def unmet(claim: str, outcome: CheckOutcome, seconds: float = 0.0) -> CheckFailed:
    """Return the error for a claim that does not hold. It begins with the fact, not with the claim."""
    waited = f" within {seconds:.0f} s" if seconds >= 1 and not outcome.final else ""
    error = CheckFailed(f"{outcome.text}; expected{waited}: {claim}", outcome.hint)
    error.parts = outcome.parts
    return error.blaming(*outcome.blamed)


def require(preconditions: Iterable[Precondition]) -> bool:
    """Check each claim as in apply mode, and return whether all held at once, without a wait.

    After a wait, whatever was read before it is outdated. Raises CheckFailed for the first claim that does not hold;
    one that cannot be evaluated does not hold.
    """
    require_fresh_facts()
    at_once = True

    def evaluate(precondition: Precondition) -> CheckOutcome:
        nonlocal at_once
        outcome = _evaluate_catching(precondition.probe)
        at_once &= outcome.holds
        return replace(outcome, allowed=True)

    for precondition in preconditions:
        check(precondition.claim, partial(evaluate, precondition), deadline=precondition.patience)
    return at_once


def unless_host_died(sessions: Iterable[SshSession], probe: Callable[[], CheckOutcome]) -> CheckOutcome:
    """Evaluate a claim once, and return the outcome. If it fails, test the `sessions` that have lost their connection.

    If a host no longer answers, the outcome names it and is final, so the caller stops polling.
    """
    outcome = _evaluate_catching(probe)
    if outcome.holds or outcome.final:
        return outcome
    lost = [session for session in sessions if session.has_lost_connection]
    silent = run_concurrently(lambda session: session.has_fallen_silent(), lost)
    if dead := [session.name for session in compress(lost, silent)]:
        return replace(outcome, text=f"{', '.join(dead)} stopped answering: {outcome.text}", final=True)
    return outcome


def _evaluate_catching(probe: Callable[[], CheckOutcome]) -> CheckOutcome:
    """Call `probe` once, and return its outcome. A RunbookError becomes an outcome that does not hold."""
    try:
        return probe()
    except RunbookError as error:
        return CheckOutcome.of_error(error)


def wait_for(name: str, probe: Callable[[], CheckOutcome], patience: float, interval: float = 0.5) -> CheckOutcome:
    """Call `probe` for up to `patience` seconds, until its claim holds or is final. Return the last outcome.

    Nothing is recorded, but each wait is shown as progress. A RunbookError counts as a failed outcome. A failure that
    rests on cached facts is evaluated again with fresh ones.
    """
    started = time.monotonic()

    def needs_no_fresh_facts(outcome: CheckOutcome) -> bool:
        return outcome.holds or not outcome.allowed or are_all_silent(outcome.blamed)

    def evaluate() -> CheckOutcome:
        return cache.confirmed(partial(_evaluate_catching, probe), needs_no_fresh_facts)

    def report_wait(outcome: CheckOutcome) -> None:
        require_fresh_facts()  # now, or a claim that never holds would be awaited in both passes
        left = patience - (time.monotonic() - started)
        emit_progress(
            f"waiting up to {left:.0f} s for: {name} ({textwrap.shorten(outcome.text, 120, placeholder='…')})"
        )

    return poll(
        evaluate,
        until=lambda outcome: outcome.holds or outcome.final,
        seconds=patience,
        interval=interval,
        waiting=report_wait,
    )
