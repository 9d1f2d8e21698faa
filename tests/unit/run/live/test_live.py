"""The live view: what events add up to, its HTML, and the outputs of a cell."""

import threading
from collections.abc import Iterator
from typing import Any

import pytest

from rehearsal.waiting import until
from runbook import events
from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.errors import ApplyFailed
from runbook.run.live import markup, view
from runbook.run.live.state import Call, LiveState
from runbook.run.live.view import LiveView
from tests.support.visible import visible_text

DIFF = "--- a\n+++ b\n@@ -1 +1 @@\n-<old>\n+new\n"


def progress(host: str, step: str, **more: Any) -> events.Event:
    return {"event": "progress", "host": host, "step": step, "done": 0, "total": 0, **more}


def planned(*hosts: str, steps: tuple[str, ...] = ("conf", "service"), name: str = "settings") -> events.Event:
    call = {"name": name, "mode": "apply", "steps": {host: list(steps) for host in hosts}}
    return progress("", f"{name} on {len(hosts)} hosts", call=call)


def step(host: str, name: str, status: str = "ok", diff: str = "") -> events.Event:
    return {"event": "step", "host": host, "step": name, "status": status, "summary": "", "diff": diff, "seconds": 0.1}


def check(name: str, holds: bool = True) -> events.Event:
    table = [{"member": "node1"}]
    return {"event": "check", "name": name, "holds": holds, "evidence": "3 of 3", "seconds": 0.1, "table": table}


def state(*emitted: events.Event) -> LiveState:
    state = LiveState()
    for event in emitted:
        state.add(event)
    return state


def test_an_api_step_is_shown_with_the_mode_of_its_section() -> None:
    plan = LiveState(mode=Mode.PLAN)
    plan.add(step("marathon", "app /web", "would change"))
    assert "app /web (plan)" in markup.final(plan.parts)


def test_steps_belong_to_the_call_that_planned_them() -> None:
    added = state(
        planned("node1", "node2"),
        step("node1", "conf", "changed"),
        check("the cluster can do without node2"),
        step("node2", "conf"),
        step("marathon", "app hello", "changed"),  # behind an API: without a plan
    )
    call, _, other = added.parts
    assert isinstance(call, Call)
    assert isinstance(other, Call)
    assert list(call.results) == [("node1", "conf"), ("node2", "conf")]
    assert (call.is_done("node1"), call.awaits("node1", "service")) == (False, True)
    assert other.name == "app hello"


def test_the_table_shows_the_results_so_far() -> None:
    added = state(planned("node1", "node2"), step("node1", "conf", "changed", DIFF), progress("node1", "service"))
    page = markup.parts(added)
    assert visible_text(page).split() == [
        "settings",
        "(apply),",
        "so",
        "far:",
        "●",
        "conf",
        "node1",
        "<old>",
        "→",
        "new",
    ]
    assert "◐ service: node1" in markup.status(added, 1)


def test_the_final_table_keeps_the_order_of_the_hosts() -> None:
    added = state(planned("node2", "node10"), step("node10", "conf"), step("node2", "conf"))
    page = markup.final(added.parts)
    assert page.index("node2") < page.index("node10")


def test_the_status_shows_current_host_uploads_and_waiting_checks() -> None:
    order = ["node1", "node2", "node3"]
    page = markup.status(
        state(
            planned(*order, steps=("conf",)),
            progress("node1", "host 1 of 3", order=order),
            step("node1", "conf"),
            check("the cluster can do without node2"),
            progress("node2", "host 2 of 3", order=order),
            progress("node2", "upload <x>.rpm", unit="bytes") | {"done": 500_000, "total": 2_000_000},
            progress("", "waiting up to 60 s for: node2 is back (2 of 3)"),
        ),
        75,
    )
    assert "01:15 · settings: 1 of 3 hosts done" in page
    assert "✓ node1 → <b>◐ node2</b> → · node3" in page
    assert "the cluster can do without node2: 3 of 3" in page
    assert '<progress value="500000" max="2000000"></progress> node2: upload &lt;x&gt;.rpm, 500.0 kB of 2.0 MB' in page
    assert "waiting up to 60 s for: node2 is back" in page


def test_the_order_of_many_hosts_begins_with_the_current_one() -> None:
    hosts = [f"node{number:03}" for number in range(500)]
    page = markup.status(state(planned(*hosts), progress("node100", "host 101 of 500", order=hosts)), 1)
    assert "one host at a time: <b>◐ node100</b> → · node101" in page
    assert "node129 and 370 more" in page


def test_what_the_result_shows_is_not_shown_twice() -> None:
    added = state(planned("node1", steps=("conf",)), step("node1", "conf"), check("one leader"), check("all serve"))
    result = ApplyResult("settings", Mode.APPLY, (StepResult("node1", "conf", Status.OK),))
    leader = CheckResult("one leader", CheckOutcome(True, "node1"), 0.1)
    assert [getattr(part, "name", "") for part in added.not_in([result])] == ["one leader", "all serve"]
    assert [getattr(part, "name", "") for part in added.not_in([leader])] == ["settings", "all serve"]
    page = markup.final(added.not_in([result]))
    assert "<details><summary>" in page
    assert "<script" not in page


# the cell


@pytest.fixture
def outputs(monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, list[str]]]:
    """The versions of each output of the cell, by its id."""
    shown: dict[str, list[str]] = {}

    def display(content: dict[str, str], raw: bool, display_id: str, update: bool) -> None:
        assert raw
        assert update == (display_id in shown)
        shown.setdefault(display_id, []).append(content["text/html"])

    monkeypatch.setattr(view, "display", display)
    monkeypatch.setattr(view, "is_interactive", lambda: True)
    monkeypatch.setattr(view, "INTERVAL", 0.01)
    yield shown
    assert "live" not in {thread.name for thread in threading.enumerate()}


def test_a_running_section_is_shown_and_then_its_rest(outputs: dict[str, list[str]]) -> None:
    with LiveView() as live:
        events.emit(**planned("node1", steps=("conf",)))
        events.emit(**step("node1", "conf"))
        until(lambda: "conf" in str(list(outputs.values())[1:]), seconds=60)
        events.emit(**check("one leader"))
        result = live.returns(ApplyResult("settings", Mode.APPLY, (StepResult("node1", "conf", Status.OK),)))
    assert [result.status for result in result] == [Status.OK]
    status, parts = outputs.values()
    assert "running" in status[0]
    assert "finished in" in status[-1]
    assert "one leader" in parts[-1]
    assert "conf" in parts[-2]
    assert "conf" not in parts[-1]


def test_a_short_section_shows_only_its_result(outputs: dict[str, list[str]], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(view, "INTERVAL", 60.0)
    with LiveView() as live:
        events.emit(**check("one leader"))
        live.returns(CheckResult("one leader", CheckOutcome(True, "node1"), 0.1))
    assert outputs == {}


def test_a_failed_result_is_shown_once_as_a_table(outputs: dict[str, list[str]]) -> None:
    failed = ApplyResult("settings", Mode.APPLY, (StepResult("node1", "conf", Status.FAILED, "disk full"),))
    error = ApplyFailed("1 of 1 hosts failed", "free some space", result=failed)

    def fail() -> None:
        with LiveView():
            events.emit(**planned("node1", steps=("conf",)))
            events.emit(**step("node1", "conf", "failed"))
            raise error

    with pytest.raises(ApplyFailed):
        fail()
    assert "1 step failed" in next(reversed(outputs.values()))[-1]
    assert error._render_traceback_() == ["ApplyFailed: 1 of 1 hosts failed\n  hint: free some space"]


def test_in_batch_a_change_that_the_result_does_not_show_is_added(
    outputs: dict[str, list[str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(view, "is_interactive", lambda: False)
    monkeypatch.setattr(view, "is_kernel", lambda: True)
    with LiveView() as live:
        events.emit(**step("marathon", "instances of /hello", "changed", "-instances: 1\n+instances: 4\n"))
        live.returns(CheckResult("it runs", CheckOutcome(True, "4 tasks"), 0.1))
    ((page,),) = outputs.values()
    assert "instances: 1 → 4" in visible_text(page)


def test_nothing_is_shown_without_a_person(
    outputs: dict[str, list[str]], monkeypatch: pytest.MonkeyPatch, emitted: list[events.Event]
) -> None:
    monkeypatch.setattr(view, "is_interactive", lambda: False)
    with LiveView():
        events.emit(**check("one leader"))
    assert outputs == {}
