"""Outcomes of steps, checks and sections, and the lines that describe them."""

import difflib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from runbook.engine import outcomes
from runbook.engine.modes import Mode, Verdict
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import CheckEvent, GateEvent, StepEvent


def step(status: str, host: str = "node1", **more: str) -> StepEvent:
    return StepEvent.of({"host": host, "step": "file /etc/conf", "status": status, **more})


@pytest.mark.parametrize(
    ("status", "mode", "outcome"),
    [
        ("ok", Mode.APPLY, Outcome.OK),
        ("skipped", Mode.APPLY, Outcome.OK),
        ("changed", Mode.APPLY, Outcome.CHANGED),
        ("would change", Mode.PLAN, Outcome.WOULD_CHANGE),
        ("would change", Mode.VERIFY, Outcome.DRIFT),
        ("failed", Mode.PLAN, Outcome.FAILED),
        ("unreachable", Mode.VERIFY, Outcome.FAILED),
    ],
)
def test_outcome_of_a_step(status: str, mode: Mode, outcome: Outcome) -> None:
    assert outcomes.of_event(step(status), mode) is outcome


@pytest.mark.parametrize(
    ("holds", "evaluated", "failing"),
    [(True, True, set()), (False, True, {Mode.APPLY, Mode.VERIFY}), (False, False, set())],
)
def test_outcome_of_a_check(holds: bool, evaluated: bool, failing: set[Mode]) -> None:
    event = CheckEvent(name="a", holds=holds, evaluated=evaluated)
    assert {mode for mode in Mode if outcomes.of_event(event, mode) is Outcome.FAILED} == failing


@pytest.mark.parametrize(
    ("event", "verdict"),
    [
        ({"holds": True, "evaluated": True}, Verdict.HOLDS),
        ({"holds": False, "evaluated": True}, Verdict.FAILS),
        ({"holds": False, "evaluated": False}, Verdict.NOT_EVALUATED),
        ({"holds": False}, Verdict.FAILS),
    ],
)
def test_verdict_of_a_check(event: dict[str, bool], verdict: Verdict) -> None:
    assert CheckEvent(name="a", **event).verdict is verdict


def test_other_events_have_no_outcome() -> None:
    assert outcomes.of_event(GateEvent(name="a", answer="refused"), Mode.APPLY) is Outcome.OK


UNEVALUATED = CheckEvent(name="a", holds=False, evaluated=False)


@pytest.mark.parametrize("mode", Mode)
@pytest.mark.parametrize(
    ("events", "outcome"),
    [
        ([], Outcome.OK),
        ([step("skipped")], Outcome.SKIPPED),
        ([step("skipped"), UNEVALUATED], Outcome.SKIPPED),
        ([UNEVALUATED], Outcome.NOT_EVALUATED),
        ([step("ok"), step("skipped")], Outcome.PARTIAL),
        ([step("ok"), UNEVALUATED], Outcome.PARTIAL),
        ([step("failed"), step("skipped")], Outcome.FAILED),
    ],
)
def test_section_is_ok_only_if_nothing_was_left_out(events: list, outcome: Outcome, mode: Mode) -> None:
    assert outcomes.of_section(events, mode) is outcome


def test_chapter_in_which_nothing_ran_is_skipped() -> None:
    assert outcomes.of_chapter([]) is Outcome.SKIPPED
    assert outcomes.of_chapter([Outcome.SKIPPED, Outcome.NOT_EVALUATED]) is Outcome.SKIPPED
    assert outcomes.of_chapter([Outcome.SKIPPED, Outcome.PARTIAL]) is Outcome.OK
    assert outcomes.of_chapter([Outcome.SKIPPED, Outcome.DRIFT]) is Outcome.DRIFT


def test_worst_outcome() -> None:
    assert outcomes.worst([]) is Outcome.OK
    assert outcomes.worst([Outcome.CHANGED, Outcome.OK]) is Outcome.CHANGED
    assert outcomes.worst([Outcome.DRIFT, Outcome.DIED, Outcome.FAILED]) is Outcome.DIED
    assert outcomes.worst([Outcome.WOULD_CHANGE, Outcome.DRIFT, Outcome.CHANGED]) is Outcome.DRIFT


def test_difference_is_described_with_host_file_and_line() -> None:
    diff = "--- /etc/conf\n+++ /etc/conf\n@@ -3,3 +3,3 @@\n a\n-b\n+c\n d\n"
    event = step("would change", summary="content differs", diff=diff)
    assert outcomes.describe(event) == "node1: file /etc/conf:4: content differs"


def test_hosts_with_the_same_description_share_a_line() -> None:
    check = CheckEvent(name="one leader", holds=False, evidence="none")
    failed = [step("failed", "node2", summary="no"), step("failed", "node3"), step("failed", "node1", summary="no")]
    assert outcomes.describe_all([*failed, check], ["node1", "node2"]) == [
        "node1, node2: file /etc/conf: no",
        "node3: file /etc/conf",
        "one leader: none",
    ]


def test_unreachable_host_is_described_once() -> None:
    summary = "root@node1:22 cannot be reached"
    events = [step("unreachable", summary=summary, step=name) for name in ("file /a", "file /b")]
    assert outcomes.describe_all(events) == [f"node1: {summary}"]


@pytest.mark.parametrize(
    ("diff", "line"),
    [
        ("", None),
        ("-mode: 644\n+mode: 600\n", None),  # a diff of named values
        ("--- /dev/null\n+++ /etc/conf\n@@ -0,0 +1,2 @@\n+a\n+b\n", 1),
        ("--- f\n+++ f\n@@ -1 +1,2 @@\n a\n\\ No newline at end of file\n+b\n", 2),
    ],
)
def test_first_line_of_a_diff(diff: str, line: int | None) -> None:
    assert outcomes.first_line(diff) == line


@given(before=st.lists(st.sampled_from("abc"), max_size=12), after=st.lists(st.sampled_from("abc"), max_size=12))
def test_first_line_is_where_the_files_differ(before: list[str], after: list[str]) -> None:
    diff = "\n".join(difflib.unified_diff(before, after, "f", "f", n=1, lineterm=""))
    line = outcomes.first_line(diff)
    if before == after:
        assert line is None
    else:
        assert line is not None
        assert before[: line - 1] == after[: line - 1]
        assert before[line - 1 :] != after[line - 1 :]
