"""Gates without a person, and what is recorded of them. tests/browser has the dialog."""

import hashlib
import json
from datetime import date
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from runbook import events
from runbook._util.interactive import operator
from runbook.engine.gates import approval as gates
from runbook.engine.gates.approval import Approval, mismatch
from runbook.engine.gates.dialog import answer_html
from runbook.engine.gates.request import RECORDED, GateAnswer, GateRequest
from runbook.errors import GateRefused, ParameterError
from runbook.site import ApprovalParameters, Site

NAME, QUESTION = "restart-docker", "restart docker on node1"
EVIDENCE = pd.DataFrame({"host": ["node1"], "consequence": ["3 containers end"]})
REQUEST = GateRequest(NAME, QUESTION, EVIDENCE)
HOST = "name: demo\nhosts: [{name: node1, address: 192.0.2.1, roles: [docker]}]\n"


def approved(**fields: Any) -> Approval:
    """The rules of a site that approves the gate in advance."""
    other = ApprovalParameters(gate="kill-task")
    return Approval(approvals=(other, ApprovalParameters.model_validate({"gate": NAME, **fields})))


@pytest.mark.parametrize(
    ("approval", "how", "reason"),
    [
        (Approval(yes=True), "--yes", ""),
        (approved(reason="change 4711"), "approval in the parameters", "change 4711"),
        (approved(until="9999-12-31", hosts=["node1"], plan=REQUEST.plan), "approval in the parameters", ""),
    ],
)
def test_an_approval_given_in_advance_is_recorded(
    emitted: list[events.Event], approval: Approval, how: str, reason: str
) -> None:
    assert approval.ask(NAME, QUESTION, EVIDENCE) == GateAnswer(True, how, reason)
    (event,) = emitted
    assert event == {
        "event": "gate",
        "name": NAME,
        "question": QUESTION,
        "answer": "approved",
        "by": operator(),
        "how": how,
        "reason": reason,
        "hosts": ["node1"],
        "plan": REQUEST.plan,
        "table": [{"host": "node1", "consequence": "3 containers end"}],
    }
    content = json.dumps(
        {"question": event["question"], "table": event["table"]}, sort_keys=True, separators=(",", ":")
    )
    assert hashlib.sha256(content.encode()).hexdigest() == event["plan"]


@pytest.mark.parametrize("evidence", [None, EVIDENCE.iloc[:0], EVIDENCE])
def test_a_refusal_states_how_to_approve(emitted: list[events.Event], evidence: pd.DataFrame | None) -> None:
    with pytest.raises(GateRefused) as refused:
        Approval(approvals=(ApprovalParameters(gate="kill-task"),)).ask(NAME, QUESTION, evidence)
    assert refused.value.message.startswith(f"gate '{NAME}' was not approved: {QUESTION}")
    assert ("3 containers end" in refused.value.message) == (evidence is EVIDENCE)
    assert emitted[-1]["plan"] == GateRequest(NAME, QUESTION, evidence).plan
    assert f"--approve {NAME}" in str(refused.value.hint)
    assert [(event["answer"], event["by"], event["how"]) for event in emitted] == [("refused", "", "")]


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"until": "2026-12-30"}, "it expired after 2026-12-30"),
        ({"until": "2026-12-31", "hosts": ["node1", "node2"], "plan": REQUEST.plan}, None),
        ({"hosts": ["node2"]}, "it covers node2, not node1"),
        ({"plan": "0" * 64}, f"it is for the plan 000000000000…, and this is {REQUEST.plan[:12]}…"),
    ],
)
def test_an_approval_counts_within_its_limits(fields: dict[str, object], reason: str | None) -> None:
    approval = ApprovalParameters.model_validate({"gate": NAME, **fields})
    assert mismatch(approval, REQUEST, date(2026, 12, 31)) == reason


def test_an_approval_for_hosts_does_not_cover_a_change_without_hosts() -> None:
    approval = ApprovalParameters(gate=NAME, hosts=("node1",))
    assert mismatch(approval, GateRequest(NAME, QUESTION)) == "it covers node1, not a change without hosts"


def test_the_message_names_why_an_approval_does_not_count() -> None:
    with pytest.raises(
        GateRefused, match=r"the approval in the parameters does not count: it expired after 2016-06-30"
    ):
        approved(until="2016-06-30").ask(NAME, QUESTION, EVIDENCE)


def test_yes_is_no_reason(emitted: list[events.Event]) -> None:
    with pytest.raises(GateRefused, match="--yes does not count: the site requires a reason") as refused:
        Approval(yes=True, require_reason=True).ask(NAME, QUESTION)
    assert "--reason TEXT" in str(refused.value.hint)
    assert "run with --yes" not in str(refused.value.hint)


def test_a_long_table_is_recorded_in_part(emitted: list[events.Event]) -> None:
    blobs = pd.DataFrame({"blob": [f"sha256:{number}" for number in range(RECORDED + 1)]})
    Approval(yes=True).ask("collect-garbage", "remove blobs", blobs)
    assert (len(emitted[0]["table"]), emitted[0]["rows"]) == (RECORDED, RECORDED + 1)
    assert emitted[0]["plan"] != GateRequest("collect-garbage", "remove blobs", blobs[:-1]).plan


def test_wide_evidence_is_shown_without_loss() -> None:
    words = [f"container{number}" for number in range(60)]
    wide = pd.DataFrame({"host": ["node1"], "what ends": [" ".join(words)], "image": ["x" * 200]})
    with pytest.raises(GateRefused) as refused:
        Approval().ask(NAME, QUESTION, wide)
    lines = refused.value.message.splitlines()[1:]
    assert set(words) <= set(" ".join(lines).replace(";", " ").split())
    assert "".join(lines).count("x") == 200


# the parameters


def test_approvals_are_names_or_mappings() -> None:
    text = f"{HOST}approvals: [kill-task, {{gate: {NAME}, reason: window, until: 2026-12-31, hosts: [node1]}}]\n"
    name, mapping = Site.parse(text, Path("demo.yml")).approvals
    assert name == ApprovalParameters(gate="kill-task")
    assert (mapping.gate, mapping.reason, mapping.until, mapping.hosts) == (
        NAME,
        "window",
        date(2026, 12, 31),
        ("node1",),
    )


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("{gate: restart-dokcer}", "approvals[0].gate: unknown value 'restart-dokcer'"),
        ("{gate: kill-task, until: 20261231}", "approvals[0].until: 20261231 is not a date"),
        ("{gate: kill-task, hosts: [node2]}", "approvals[0].hosts[0]: no host is called node2"),
        ("{gate: kill-task, why: it}", "approvals[0].why: unknown parameter"),
        ("kill-task", "approvals[0]: the approval of kill-task has no reason, which `require_reason` demands"),
    ],
)
def test_an_invalid_approval_is_refused(entry: str, expected: str) -> None:
    with pytest.raises(ParameterError) as refused:
        Site.parse(f"{HOST}approvals: [{entry}]\nrequire_reason: {entry == 'kill-task'}\n".lower(), Path("demo.yml"))
    (problem,) = refused.value.problems
    assert f"{problem.field}: {problem.message}" == expected
    assert problem.line == 3
    assert problem.hint


# a person


@pytest.mark.parametrize(
    ("typed", "answer"),
    [
        ([NAME, "window"], GateAnswer(True, "typed", "window")),
        ([NAME, " "], GateAnswer(False, "typed")),
        (["no"], GateAnswer(False, "typed")),
    ],
)
def test_a_typed_approval_needs_the_required_reason(
    typed: list[str], answer: GateAnswer, monkeypatch: pytest.MonkeyPatch
) -> None:
    from runbook.engine.gates import dialog as gate_dialog

    answers = iter(typed)
    monkeypatch.setattr("builtins.input", lambda prompt: next(answers))
    assert gate_dialog._ask_for_typed_answer(REQUEST, require_reason=True) == answer


def test_the_answer_is_static_and_escaped() -> None:
    page = answer_html(GateRequest(NAME, "end <all>", EVIDENCE), GateAnswer(True, "button", "<b>window</b>"))
    summary, _, question = page.partition("</summary>")
    assert f"approved by {operator()} (button)" in summary
    assert "&lt;b&gt;window&lt;/b&gt;" in summary
    assert "end &lt;all&gt;" in question
    assert "3 containers end" in question
    assert "not answered" in answer_html(REQUEST, GateAnswer(False))


def test_a_person_is_asked_for_what_was_not_approved_in_advance(
    emitted: list[events.Event], monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = []

    def ask_person(request: GateRequest, require_reason: bool, deadline: float) -> GateAnswer:
        asked.append((request.name, require_reason))
        return GateAnswer(False, "button", "not today")

    monkeypatch.setattr(gates, "is_interactive", lambda: True)
    monkeypatch.setattr("runbook.engine.gates.dialog.ask_person", ask_person)
    with pytest.raises(GateRefused, match="was not approved") as refused:
        Approval(yes=True, require_reason=True).ask(NAME, QUESTION)
    assert asked == [(NAME, True)]
    assert "run the cell again" in str(refused.value.hint)
    waiting, event = emitted
    assert waiting["step"] == f"waiting for an answer at the gate {NAME}"
    assert (event["answer"], event["by"], event["reason"]) == ("refused", operator(), "not today")
