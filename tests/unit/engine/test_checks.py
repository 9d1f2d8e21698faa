"""Checks: how long a claim is evaluated, and how its result is reported."""

import io
import itertools
import time
from collections.abc import Callable

import pandas as pd
import pytest
from rich.console import Console

from runbook import events, secrets
from runbook.engine import outcomes
from runbook.engine.checks import CheckOutcome, check, known_broken
from runbook.engine.modes import Mode, Verdict
from runbook.engine.typed_events import CheckEvent
from runbook.errors import (
    CheckFailed,
    HostKeyChanged,
    HostUnreachable,
    NoLeader,
    NotReady,
    RunbookError,
    UnexpectedAnswer,
)


def after(attempts: int) -> Callable[[], CheckOutcome]:
    """Return a claim that holds after so many evaluations."""
    evaluations = itertools.count(1)

    def probe() -> CheckOutcome:
        evaluation = next(evaluations)
        return CheckOutcome(evaluation >= attempts, f"{evaluation} of {attempts}")

    return probe


def test_a_claim_is_evaluated_until_it_holds(emitted: list[events.Event]) -> None:
    result = check("three", after(3), deadline=10, interval=0.01)
    assert result.holds
    assert str(result) == "holds: three: 3 of 3"
    assert [event["event"] for event in emitted] == ["progress", "progress", "check"]
    assert "waiting up to 10 s for: three (1 of 3)" in emitted[0]["step"]
    assert {key: emitted[-1][key] for key in ("name", "holds", "evidence")} == {
        "name": "three",
        "holds": True,
        "evidence": "3 of 3",
    }


def test_a_claim_that_never_holds_fails_with_its_last_evidence(emitted: list[events.Event]) -> None:
    began = time.monotonic()
    with pytest.raises(CheckFailed, match=r"^the leader is gone; expected( within \d s)?: never") as failed:
        check("never", lambda: CheckOutcome(False, "the leader is gone", hint="start it"), deadline=0.2, interval=0.05)
    assert 0.2 <= time.monotonic() - began < 5
    assert failed.value.hint == "start it"
    assert (emitted[-1]["event"], emitted[-1]["holds"], emitted[-1]["hint"]) == ("check", False, "start it")


@pytest.mark.parametrize(("mode", "attempts"), [(Mode.VERIFY, range(2, 5)), (Mode.PLAN, range(1, 2))])
def test_verify_and_plan_report_instead_of_raising(mode: Mode, attempts: range) -> None:
    evaluations: list[int] = []

    def probe() -> CheckOutcome:
        evaluations.append(1)
        return CheckOutcome(False, "no")

    result = check("never", probe, mode=mode, deadline=3.0, interval=0.2)
    assert not result.holds
    assert len(evaluations) in attempts


def test_a_named_error_is_evidence_against_the_claim() -> None:
    def probe() -> CheckOutcome:
        raise NoLeader("no master leads", "look at zk")

    result = check("one leader", probe, mode=Mode.PLAN)
    assert (result.holds, result.outcome.text, result.outcome.hint) == (False, "no master leads", "look at zk")


@pytest.mark.parametrize(
    ("error", "verdict"),
    [
        (NotReady("no session", "start it"), Verdict.NOT_EVALUATED),
        (HostUnreachable("connection refused"), Verdict.FAILS),
        (HostKeyChanged("another key"), Verdict.FAILS),
        (UnexpectedAnswer("status 500"), Verdict.FAILS),
    ],
)
def test_a_plan_does_not_evaluate_claims_about_silent_services(
    emitted: list[events.Event], error: RunbookError, verdict: Verdict
) -> None:
    def probe() -> CheckOutcome:
        raise error

    result = check("one leader", probe, mode=Mode.PLAN)
    assert (result.holds, result.verdict, result.outcome.text) == (False, verdict, error.message)
    assert (emitted[-1]["holds"], emitted[-1]["evaluated"]) == (False, verdict is Verdict.FAILS)
    not_evaluated = verdict is Verdict.NOT_EVALUATED
    assert str(result).startswith("not evaluated: one leader: " if not_evaluated else "DOES NOT HOLD: one leader: ")
    output = io.StringIO()
    Console(file=output, width=100).print(result)
    assert ("– one leader (not evaluated)" in output.getvalue()) is not_evaluated
    assert ("– one leader</b> (not evaluated)" in result._repr_html_()) is not_evaluated


@pytest.mark.parametrize("mode", [Mode.APPLY, Mode.VERIFY])
def test_outside_a_plan_an_undecided_claim_does_not_hold(emitted: list[events.Event], mode: Mode) -> None:
    def evaluate() -> Verdict:
        return check(
            "one leader", lambda: CheckOutcome(False, "no answer", evaluated=False), mode=mode, deadline=0
        ).verdict

    if mode is Mode.APPLY:
        with pytest.raises(CheckFailed, match="no answer"):
            evaluate()
    else:
        assert evaluate() is Verdict.FAILS
    assert (emitted[-1]["holds"], emitted[-1]["evaluated"]) == (False, True)


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.VERIFY])
def test_a_claim_that_needs_an_active_check_is_not_awaited(emitted: list[events.Event], mode: Mode) -> None:
    result = check(
        "a line arrives", lambda: CheckOutcome.not_evaluated("--active-checks allows it"), mode=mode, deadline=600
    )
    assert (result.verdict, result.outcome.text) == (Verdict.NOT_EVALUATED, "--active-checks allows it")
    assert (emitted[-1]["holds"], emitted[-1]["evaluated"]) == (False, False)
    assert result.seconds < 10


def test_a_bug_in_a_check_is_raised() -> None:
    with pytest.raises(ZeroDivisionError):
        check("wrong", lambda: CheckOutcome(1 // 0 == 0, ""))


def test_a_final_outcome_is_not_awaited() -> None:
    began = time.monotonic()
    with pytest.raises(CheckFailed):
        check("final", lambda: CheckOutcome(False, "wrong version", final=True), deadline=60)
    assert time.monotonic() - began < 5


def test_html_and_text_are_escaped_and_secrets_masked() -> None:
    secrets.register("hunter22-in-the-checks")
    table = pd.DataFrame({"server": ["<a>"], "mode": ["leader"]})
    evidence = CheckOutcome(False, "a & b: hunter22-in-the-checks", table, hint="do <this>")
    result = check("one <leader>", lambda: evidence, mode=Mode.PLAN)
    page = result._repr_html_()
    for part in ("✗ one &lt;leader&gt;", "a &amp; b: ***", "hint: do &lt;this&gt;", "&lt;a&gt;"):
        assert part in page
    output = io.StringIO()
    Console(file=output, width=100).print(result)
    text = output.getvalue()
    assert "✗ one <leader>" in text
    assert "hunter22" not in text + page + str(result)


@pytest.mark.parametrize(
    ("outcome", "required", "expected"),
    [
        (CheckOutcome(False, "not installed"), False, "ok"),
        (CheckOutcome.of_error(NotReady("no session")), False, "not evaluated"),
        (CheckOutcome.of_error(HostUnreachable("no route")), False, "failed"),
        (CheckOutcome(False, "wrong", blocks=True), False, "failed"),
        (CheckOutcome(False, "wrong"), True, "failed"),
        (CheckOutcome.of_error(NotReady("no session")), True, "failed"),
        (CheckOutcome.not_evaluated("not selected"), True, "not evaluated"),
        (CheckOutcome(True, "right", blocks=True), True, "ok"),
    ],
)
def test_a_plan_fails_only_on_a_claim_that_no_apply_makes_hold(
    emitted: list[events.Event], outcome: CheckOutcome, required: bool, expected: str
) -> None:
    check("it", lambda: outcome, mode=Mode.PLAN, deadline=0, required=required)
    assert outcomes.of_section(list(map(CheckEvent.of, emitted)), Mode.PLAN) == expected


def test_a_plan_waits_for_a_required_claim_like_its_apply() -> None:
    assert check("three", after(3), mode=Mode.PLAN, interval=0.01, required=True).holds


def test_a_long_answer_is_shortened_in_the_progress_but_not_in_the_result(emitted: list[events.Event]) -> None:
    answer = "HTTP ERROR 503 " + "Problem accessing /v2/leader. " * 10
    outcomes = iter([CheckOutcome(False, answer), CheckOutcome(True, answer)])
    check("a leader", lambda: next(outcomes), deadline=10, interval=0.01)
    assert "HTTP ERROR 503" in emitted[0]["step"]
    assert len(emitted[0]["step"]) < 160
    assert emitted[-1]["evidence"] == answer


@pytest.mark.parametrize(("mode", "holds"), [(Mode.VERIFY, False), (Mode.APPLY, True)])
def test_only_a_verify_stops_waiting_once_a_cause_is_known(mode: Mode, holds: bool) -> None:
    with known_broken(True):
        assert check("three", after(3), mode=mode, interval=0.01).holds is holds
    assert check("three", after(3), mode=mode, interval=0.01).holds
