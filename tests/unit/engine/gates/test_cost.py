"""A gate names apps and their data, and its hashes stay those of the table."""

from dataclasses import replace

import pandas as pd
import pytest

from runbook.engine.applying.waves import _build_request, _split_by_gate
from runbook.engine.change import Change
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.cost import GateCost
from runbook.engine.gates.cost_text import CostText
from runbook.engine.gates.dialog import answer_html
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.engine.gates.tasks import app_of, without_listings
from runbook.engine.typed_events import ExpectedGate
from runbook.errors import GateRefused
from runbook.events import subscribe
from runbook.services.docker.workload import Workload
from runbook.services.mesos.model import TaskRecord
from runbook.services.mesos.slave.effect import Forecast
from runbook.services.mesos.slave.steps import add_task_gate
from runbook.steps import Service

UUID = "6d8339da-0193-48a8-ad63-b551401e0124"


def running(**apps: tuple[str, ...]) -> Workload:
    data = {f"mesos-{app} (image)": places for app, places in apps.items()}
    return Workload(tuple(data), data, apps={f"mesos-{app} (image)": f"/{app}" for app in apps})


def restart(*workloads: Workload) -> GateRequest:
    items = []
    for number, workload in enumerate(workloads, 1):
        change = Change("restart").with_gate("restart-docker", f"the restart ends {workload}")
        items += _split_by_gate(f"node{number}", [(Service("docker"), change.listing(workload.listing))])
    return _build_request("restart-docker", items)


def expected(approval: Approval, request: GateRequest) -> dict:
    events = []
    unsubscribe = subscribe(events.append)
    approval.expect(request)
    unsubscribe()
    return events[0]


def test_plan_and_refusal_sum_up_300_hosts() -> None:
    request = restart(*[running(web=())] * 299, running(web=(), db=("/srv/db",)))
    approval = Approval(count_tasks=lambda: {"/web": 400, "/db": 1})
    text = CostText().text(GateCost.recorded(expected(approval, request)))
    assert text.splitlines() == [
        "  node1, node2, node3 and 297 more: service docker: the restart ends the containers below",
        "    /db: its only task on node300; data in /srv/db; that stays on the host",
        "    /web: 300 of 400 tasks on node1, node2, node3 and 297 more",
    ]
    with pytest.raises(GateRefused, match=f"restart-docker on node1, node2, node3 and 297 more\n{text}\n"):
        approval.require(request)


def test_the_cost_is_part_of_no_hash() -> None:
    request = restart(running(web=()))
    entry = expected(Approval(), request)
    del entry["cost"]
    assert entry == expected(Approval(), replace(request, cost=None))


def test_only_apps_without_data_are_cut() -> None:
    request = restart(running(**{f"web{n}": () for n in range(50)}, **{f"db{n}": ("/srv",) for n in range(20)}))
    assert request.text.count("data in /srv") == 20
    assert "and 45 more tasks: /web" in request.text
    assert CostText(verbose=True).text(request.cost).count("/web") == 50


def test_what_is_unknown_is_stated() -> None:
    text = restart(Workload(silent=True), Workload(("mesos-1 (a)",), {"mesos-1 (a)": None}), running(web=())).text
    assert "Docker runs but does not answer, so they cannot be listed" in text
    assert "1 task (mesos-1 (a)) on node2; data in volumes that are unknown" in text
    assert "/web: 1 task (total unknown) on node3" in text


def test_the_dialog_has_the_same_text_and_the_ids_below_it() -> None:
    request = restart(running(web=()))
    before, _, after = answer_html(request, GateAnswer(False)).partition(request.text)
    assert ("mesos-web" in before, "mesos-web" in after) == (False, True)


def test_the_restart_of_a_slave_names_only_the_endangered_tasks() -> None:
    safe = TaskRecord(id=f"web.{UUID}", slave_id="S1", state="TASK_RUNNING")
    lost = TaskRecord(id=f"job.{UUID}", slave_id="S1", state="TASK_RUNNING", checkpointed=False)
    service = add_task_gate(
        Service("mesos-slave"), Forecast("node1", "S1", tasks=(str(safe), str(lost)), live=(safe, lost))
    )
    text, tasks = without_listings(service.consequence, service.listings)
    assert (UUID in text, [task.app for task in tasks]) == (False, ["/job"])


@pytest.mark.parametrize(
    ("task", "app"),
    [(f"shop_db.v2.{UUID}", "/shop/db.v2"), (f"web.instance-{UUID}._app.1", "/web"), ("ct:1:0:job:", ""), (UUID, "")],
)
def test_app_of_a_task(task: str, app: str) -> None:
    assert app_of(task) == app


def test_a_prompt_has_every_row_and_a_plan_points_to_the_rest() -> None:
    request = GateRequest("restore-database", "replace", pd.DataFrame({"item": [f"t{n}" for n in range(240)]}))
    assert len(request.text.splitlines()) == 241
    assert CostText(rest="there").text(request.shown_cost).endswith("t198\n    and 41 more: there")


@pytest.mark.parametrize(
    ("gate", "is_redundant", "shown"),
    [("change-setting", True, False), ("change-setting", False, True), ("interrupt-tasks", True, True)],
)
def test_a_restart_that_keeps_the_quorum_is_no_outage(gate: str, is_redundant: bool, shown: bool) -> None:
    entry = expected(Approval(is_redundant=is_redundant), GateRequest(gate, "restart"))
    assert (entry["outage"], ExpectedGate.of(entry).is_outage) == (True, shown)


def test_an_unplanned_change_needs_a_new_plan() -> None:
    with pytest.raises(GateRefused) as refused:
        Approval().ask("unplanned-change", "edit")
    assert refused.value.hint == "plan again, review the new plan, and apply that"
