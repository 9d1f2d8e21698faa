"""The types of Mesos' state: every recorded answer, null fields, and Mesos' arithmetic."""

import json
from pathlib import Path
from typing import Any

import pytest

from runbook.errors import UnexpectedAnswer
from runbook.services.common.http.client import Answer
from runbook.services.mesos.model import ClusterState, MesosAmounts, SlaveRecord, decode_answer
from runbook.site.ports import PortRanges
from tests.support.recorded.mesos import payload

PAYLOADS = Path(__file__).parents[3] / "payloads"


def recorded_states() -> dict[str, Any]:
    files = {str(path.relative_to(PAYLOADS)): path for path in sorted(PAYLOADS.glob("mesos-*/**/*state*.json"))}
    contents = {name: json.loads(path.read_bytes()) for name, path in files.items()}
    bodies = {name: content.get("body", content) for name, content in contents.items()}
    return {name: body for name, body in bodies.items() if isinstance(body, dict) and {"pid", "slaves"} <= body.keys()}


STATES = recorded_states()


def decoded(state: object) -> ClusterState:
    return decode_answer(Answer("http://master/state", 200, {}, json.dumps(state).encode()), ClusterState)


def test_the_recordings_have_both_versions_and_standbys() -> None:
    assert {state["version"] for state in STATES.values()} >= {"0.28.0", "1.11.0"}
    assert any(state.get("leader") != state["pid"] for state in STATES.values())


@pytest.mark.parametrize("name", STATES)
def test_a_recorded_state_keeps_its_slaves_and_tasks(name: str) -> None:
    state = STATES[name]
    cluster = decoded(state)
    assert [(slave.id, slave.active, slave.resources.mem) for slave in cluster.slaves] == [
        (slave["id"], slave["active"], slave["resources"]["mem"]) for slave in state["slaves"]
    ]
    listed = [*(task for item in state["frameworks"] for task in item["tasks"]), *state["orphan_tasks"]]
    assert {task["id"] for task in listed} <= {task.id for task in cluster.tasks}
    assert [str(task) for task in ClusterState.of(state).all_tasks] == [str(task) for task in cluster.all_tasks]


def test_null_fields_have_their_defaults() -> None:
    slave = {"id": "S0", "hostname": "a", "attributes": None, "resources": {"cpus": 2, "ports": None}, "version": None}
    task = {"id": "t", "framework_id": "F", "slave_id": "S0", "state": "TASK_RUNNING", "statuses": None}
    framework = {"id": "F", "name": None, "tasks": [task | {"container": None}], "completed_tasks": None}
    cluster = decoded({"pid": "m", "leader": None, "orphan_tasks": None, "slaves": [slave], "frameworks": [framework]})
    assert cluster.slaves == [SlaveRecord("S0", "a", resources=MesosAmounts(cpus=2))]
    assert [(str(task), task.in_docker) for task in cluster.live_tasks] == [("t (TASK_RUNNING, F)", False)]


@pytest.mark.parametrize(
    "state",
    [
        [],
        {"pid": "m", "slaves": None, "frameworks": []},
        {"pid": "m", "slaves": [{"id": "S0", "resources": {"ports": "many"}}], "frameworks": []},
        {"pid": "m", "slaves": [{"id": "S0", "resources": {"ports": 80}}], "frameworks": []},
    ],
)
def test_another_answer_is_no_empty_cluster(state: object) -> None:
    with pytest.raises(UnexpectedAnswer, match="does not answer as Mesos does"):
        decoded(state)


def test_free_and_unreserved_resources_are_rounded_as_in_mesos() -> None:
    entry = {
        "id": "S0",
        "resources": {"cpus": 1.0, "ports": "[8401-8599, 8601-9100]"},
        "used_resources": {"cpus": 0.7, "ports": "[8401-8401]"},
        "reserved_resources": {"a": {"cpus": 0.1, "ports": "[8601-9100]"}, "b": {"cpus": 0.2}},
        "attributes": {"rack": "r1", "level": 3.0},
    }
    (slave,) = ClusterState.of({"slaves": [entry]}).slaves
    assert slave.free == MesosAmounts(cpus=0.3, ports=PortRanges([(8402, 8599), (8601, 9100)]))
    assert slave.by_role["*"] == MesosAmounts(cpus=0.7, ports=PortRanges([(8401, 8599)]))
    assert slave.attribute_texts == {"rack": "r1", "level": "3"}


def test_a_task_has_the_name_and_the_checkpointing_of_its_framework() -> None:
    state = payload("nine-chapters/leader_state.json")
    assert {(task.framework, task.checkpointed) for task in decoded(state).tasks} == {("marathon", True)}
    state["frameworks"][0]["checkpoint"] = False
    assert {task.checkpointed for task in decoded(state).tasks} == {False}


@pytest.mark.parametrize(
    "field",
    [
        '"failover_timeout": 1.79769313486232e+308, "pid": null',
        '"registered_time": 1.79769313486232e+308',
        '"used_resources": {"cpus": NaN}',
        r'"name": "cut in an emoji \ud83d"',
        r'"labels": [{"\ud83d": "\ud83d"}]',
    ],
)
def test_an_odd_value_of_one_framework_does_not_hide_the_cluster(field: str) -> None:
    framework = '{"id": "F", "tasks": [{"id": "t", "slave_id": "S0", "state": "TASK_RUNNING"}], ' + field + "}"
    body = '{"pid": "m", "slaves": [], "frameworks": [' + framework + "]}"
    answer = Answer("http://master/state", 200, {}, body.encode())
    for cluster in (decode_answer(answer, ClusterState), ClusterState.of(answer.json())):
        assert [task.id for task in cluster.live_tasks] == ["t"]
