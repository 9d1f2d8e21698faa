"""What approves a gate, what a plan records about it, and what a refusal explains."""

from dataclasses import replace
from datetime import date

import pandas as pd
import pytest

from runbook import events
from runbook.engine.gates.approval import Approval, mismatch
from runbook.engine.gates.consent import Consent
from runbook.engine.gates.limit import UNPLANNED, PlanLimit
from runbook.engine.gates.request import RECORDED, GateAnswer, GateRequest
from runbook.errors import GateRefused, SigningError
from runbook.site import GATES, ApprovalParameters
from tests.support.samples.mesos_site import site

REQUEST = GateRequest("restart-docker", "restart?", pd.DataFrame({"host": ["node1", "node2"]}))
WRITING = replace(REQUEST, diffs=frozenset({("step", "text")}))
REVIEWED = Consent(plan="p", consequences=REQUEST.consequences, diffs=WRITING.diffs)
NEEDS_REASON = "the site requires a reason for each approval"


def given(**fields: object) -> ApprovalParameters:
    return ApprovalParameters.model_construct(**{"gate": REQUEST.name, **fields})


@pytest.mark.parametrize(
    ("approval", "how"),
    [
        (Approval(yes=True), "--yes"),
        (Approval(consent=Consent(frozenset({REQUEST.name}))), "--approve"),
        (Approval(consent=Consent(frozenset({REQUEST.name}), reason="agreed"), require_reason=True), "--approve"),
        (Approval(consent=REVIEWED), "reviewed plan p"),
        (Approval(approvals=(given(gate="upgrade"), given())), "approval in the parameters"),
    ],
)
def test_an_approval_is_recorded_with_its_source(approval: Approval, how: str, emitted: list[events.Event]) -> None:
    assert approval.require(WRITING).how == how
    (event,) = emitted
    assert (event["answer"], event["how"], bool(event["by"])) == ("approved", how, True)
    assert not {"second", "rows", "covers"} & event.keys()


@pytest.mark.parametrize(
    ("approval", "explanation"),
    [
        (Approval(), None),
        (Approval(require_reason=True), None),
        (Approval(consent=Consent(frozenset({"upgrade"}))), None),
        (Approval(consent=replace(REVIEWED, plan="")), None),
        (Approval(consent=Consent(limit=PlanLimit("p"))), None),
        (Approval(approvals=(given(gate="upgrade"), given(gate="upgrade", until=date(2000, 1, 1)))), None),
        (Approval(yes=True, require_reason=True), f"--yes does not count: {NEEDS_REASON}"),
        (Approval(consent=REVIEWED, require_reason=True), "reviewed plan p does not count without --reason"),
        (Approval(consent=Consent(plan="p")), "the reviewed plan p did not show these consequences"),
        (Approval(consent=replace(REVIEWED, diffs=frozenset({("step", "other")}))), "p showed another diff"),
        (Approval(approvals=(given(hosts=("node1",)),)), "does not count: it covers node1, not node2"),
    ],
)
def test_a_refusal_explains_only_the_approval_that_was_meant_for_it(
    approval: Approval, explanation: str | None, emitted: list[events.Event]
) -> None:
    with pytest.raises(GateRefused) as refusal:
        approval.require(WRITING)
    explanations = refusal.value.message.removeprefix(refusal.value.parts.recorded[0]).strip().splitlines()
    assert [explanation in line for line in explanations] == [True] * bool(explanation)
    assert ("--reason TEXT" in refusal.value.hint) is approval.require_reason
    assert [(event["answer"], event["by"]) for event in emitted] == [("refused", "")]


def test_a_refusal_after_a_plan_says_that_the_tasks_may_differ() -> None:
    planned, now = (replace(REQUEST, evidence=pd.DataFrame({"task": [task]})) for task in ("web.1", "web.2"))
    with pytest.raises(GateRefused, match="or showed them for other tasks: make a new plan"):
        Approval(consent=Consent(plan="p", consequences=planned.consequences)).require(now)


@pytest.mark.parametrize("limit", [PlanLimit("p"), None])
def test_a_change_beyond_the_plan_asks_for_a_new_plan(limit: PlanLimit | None) -> None:
    with pytest.raises(GateRefused) as refusal:
        Approval(consent=Consent(limit=limit)).ask(UNPLANNED, "go on?")
    assert ("this goes beyond the reviewed plan p" in refusal.value.message) is bool(limit)
    assert refusal.value.hint == "plan again, review the new plan, and apply that"


def test_an_approval_counts_on_its_last_day_and_for_its_plan_alone() -> None:
    last = date(2030, 1, 1)
    assert mismatch(given(until=last, plan=REQUEST.plan, hosts=("node1", "node2")), REQUEST, last) is None
    assert mismatch(given(until=last), REQUEST, date(2030, 1, 2)) == "it expired after 2030-01-01"
    assert (
        mismatch(given(plan="a" * 64), REQUEST) == f"it is for the plan {'a' * 12}…, and this is {REQUEST.plan[:12]}…"
    )
    assert mismatch(given(hosts=("a",)), GateRequest("g", "")) == "it covers a, not a change without hosts"


@pytest.mark.parametrize(("rows", "count"), [(RECORDED, None), (RECORDED + 1, RECORDED + 1)])
def test_the_number_of_rows_is_recorded_if_some_are_left_out(
    rows: int, count: int | None, emitted: list[events.Event]
) -> None:
    Approval(yes=True).ask("delete-tag", "delete?", pd.DataFrame({"tag": range(rows)}))
    assert emitted[0].get("rows") == count


# two persons

TWO = Approval(yes=True, two_persons=frozenset({"change-app"}))


@pytest.mark.parametrize(
    ("approval", "gate", "needs_two"),
    [
        (TWO, "change-app", True),
        (TWO, "delete-app", True),
        (TWO, "replace-deployment", True),
        (TWO, "upgrade", False),
        (Approval(two_persons=frozenset(GATES)), "own", True),
        (Approval(two_persons=frozenset(GATES), one_person=frozenset({"own"})), "own", False),
    ],
)
def test_a_gate_needs_two_persons_if_any_rule_that_covers_it_does(
    approval: Approval, gate: str, needs_two: bool
) -> None:
    assert approval.needs_two(gate) is needs_two


def test_the_second_person_is_asked_only_after_the_first_has_approved(emitted: list[events.Event]) -> None:
    asked = []
    approval = replace(TWO, second=lambda request, answer: asked.append(answer.how) or "bob")
    with pytest.raises(GateRefused, match="--approve change-app"):
        replace(approval, yes=False).ask("change-app", "change?")
    assert approval.ask("upgrade", "upgrade?", covers=("change-app",)).approved
    assert (asked, emitted[-1]["second"], emitted[-1]["covers"]) == (["--yes"], "bob", ["change-app"])


def unsigned(request: GateRequest, answer: GateAnswer) -> str:
    raise SigningError("the key is missing", "name a key")


@pytest.mark.parametrize(
    ("gate", "second", "lines"),
    [
        ("change-app", None, ["this gate needs two persons: no second person signed the plan"]),
        (
            "delete-app",
            unsigned,
            ["the change also falls under change-app", "this gate needs two persons: the key is missing"],
        ),
    ],
)
def test_one_person_is_told_why_that_is_not_enough(gate: str, second, lines: list[str]) -> None:
    with pytest.raises(GateRefused) as refusal:
        replace(TWO, second=second).ask(gate, "change?")
    assert refusal.value.message.splitlines()[1:] == lines


# a plan


@pytest.mark.parametrize(
    ("approval", "gates", "fields"),
    [
        (Approval(), ["delete-tag"], {"outage": False}),
        (Approval(), ["upgrade"], {"outage": True}),
        (Approval(is_redundant=True), ["upgrade"], {"outage": True, "rolling": True}),
        (Approval(is_redundant=True), ["upgrade", "restart-docker"], {"outage": True}),
        (TWO, ["delete-tag", "change-app"], {"outage": True, "approvers": 2}),
    ],
)
def test_a_plan_records_what_a_gate_costs_and_needs(
    approval: Approval, gates: list[str], fields: dict[str, object], emitted: list[events.Event]
) -> None:
    approval.foresee(gates[0], "go on?", covers=tuple(gates[1:]))
    assert {
        name: emitted[0][name] for name in ("outage", "rolling", "approvers", "diffs") if name in emitted[0]
    } == fields


@pytest.mark.parametrize(("masters", "is_redundant"), [(1, False), (2, False), (3, True)])
def test_a_rolling_restart_is_without_outage_from_three_members_on(masters: int, is_redundant: bool) -> None:
    assert Approval.of(site(masters, more="mesos: {master: {allow_even: true}}")).is_redundant is is_redundant
