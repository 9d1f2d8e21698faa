"""What chapter 1 sends to test ZooKeeper and Marathon, as the servers see it, against its plan and its summary."""

from collections import Counter
from collections.abc import Iterator

import pytest

from runbook.engine.active_checks import ActiveCheck
from runbook.records.section_history import describe_active_checks

from .histories import History
from .invariants import Violation
from .moves import Command, Edit, Move, Setup
from .parameters import Parameters
from .simulation import simulated

PLAN, APPLY = Command(mode="plan", approval=""), Command(approval="--plan")
RESUME = Command(again="resume", approval="--plan")
SETTING = Edit("sync_limit", 6)
ZNODES, CANARY = "temporary znodes in /runbook", "temporary app /runbook-canary"


@pytest.fixture(autouse=True)
def on_the_model() -> Iterator[None]:
    with simulated():
        yield


def _play(*moves: Move) -> History:
    history = History(Setup("1", Parameters(marathons="1"), web=1, is_history=True), Counter())
    for move in moves:
        history.play(move)
    return history


def _describe(history: History, run: int) -> list[str]:
    return describe_active_checks(history.runs[run].record.history.sections)


def _list_apps_written(history: History) -> set[str]:
    return {write.subject for write in history.runs[-1].judge.writes if write.service == "marathon"}


def test_plan_and_summary_list_the_tests_after_a_restart() -> None:
    history = _play(SETTING, PLAN, APPLY)
    assert history.runs[-1].error is None
    assert _list_apps_written(history) == {"/runbook-canary"}
    assert _describe(history, 0) == [f"Tests that the apply may run (not counted as changes): {ZNODES}; {CANARY}"]
    assert _describe(history, 1) == [f"Tests that ran (not counted as changes): {ZNODES}; {CANARY}"]


def test_a_plan_with_tests_alone_has_no_changes() -> None:
    history = _play(PLAN, APPLY)
    for position, run in enumerate(history.runs):
        counts = run.record.history.counts
        assert (run.record.history.outcome, counts["changed"], counts["would_change"]) == ("ok", 0, 0)
        assert _describe(history, position)[0].endswith(f": {ZNODES}")


def test_a_resumed_apply_without_a_restart_sends_no_canary() -> None:
    history = _play(PLAN, Command(approval="--plan", crash=5), RESUME)
    assert (history.runs[-2].crashed, history.runs[-1].error) == (True, None)
    assert not _list_apps_written(history)


def test_a_resumed_apply_sends_the_canary_for_the_restart_of_an_earlier_attempt() -> None:
    entries = _play(SETTING, PLAN, APPLY).runs[-1].judge.entries
    begun = next(number for number, entry in enumerate(entries, 1) if entry.get("state") == "begun")
    history = _play(SETTING, PLAN, Command(approval="--plan", crash=begun + 1))
    assert _describe(history, 1) == [f"Tests that were begun, and may have written: {ZNODES}"]
    assert history.run(RESUME)
    assert (history.runs[-1].judge.changes, _list_apps_written(history)) == ([], {"/runbook-canary"})


@pytest.mark.parametrize("service", ["marathon", "zookeeper"])
def test_the_invariant_finds_a_test_that_the_plan_hides(service: str, monkeypatch: pytest.MonkeyPatch) -> None:
    foresee = ActiveCheck.foresee
    monkeypatch.setattr(ActiveCheck, "foresee", lambda test, mode: test.service == service or foresee(test, mode))
    with pytest.raises(Violation, match=f"planned: the plan does not show .* which {service} received"):
        _play(SETTING, PLAN, APPLY)
