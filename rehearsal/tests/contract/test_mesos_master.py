"""The HTTP endpoints of a mesos-master 0.28: fields and types as recorded, and what they mean."""

import time

import pytest
import requests
from rehearsal_support.clusters import Cluster, Workload, unique
from rehearsal_support.framework import Framework
from rehearsal_support.recordings import recorded
from rehearsal_support.shapes import Shape

IDLE = {
    "/state": (
        "three-masters/leader_state.json",
        "three-masters/leader_state_after-failover_orphan-task.json",
        "three-masters/leader_state_elected-but-not-recovered.json",
        "one-node/master_state.json",
    ),
    "/slaves": ("three-masters/leader_slaves.json", "one-node/master_slaves.json"),
    "/frameworks": ("three-masters/leader_frameworks.json", "one-node/master_frameworks.json"),
    "/flags": ("three-masters/leader_flags.json",),
    "/version": ("three-masters/leader_version.json",),
}
BUSY = {path: (f"nine-chapters/leader_{path[1:]}.json",) for path in ("/state", "/slaves", "/frameworks", "/version")}
"""Recorded with other frameworks and Docker tasks."""


@pytest.mark.parametrize("path", BUSY)
def test_recordings_of_an_idle_and_a_busy_cluster_agree(path: str) -> None:
    (busy,) = recorded(*BUSY[path])
    assert list(Shape.of(recorded(*IDLE[path])).differences(busy)) == []


@pytest.mark.parametrize("path", IDLE)
def test_the_leader_answers_with_the_recorded_fields_and_types(cluster: Cluster, workload: Workload, path: str) -> None:
    shape = Shape.of(recorded(*IDLE[path], *BUSY.get(path, ())))
    assert list(shape.differences(cluster.leader_json(path))) == []


def test_the_leader_shows_the_tasks_of_a_framework(cluster: Cluster, workload: Workload) -> None:
    state = cluster.leader_json("/state")
    framework = next(known for known in state["frameworks"] if known["id"] == workload.framework.id)
    assert (framework["name"], framework["active"], framework["checkpoint"]) == (workload.name, True, True)
    (task,) = framework["tasks"]
    assert (task["id"], task["state"], task["slave_id"]) == (workload.running, "TASK_RUNNING", workload.agent)
    assert task["resources"] == {"cpus": 0.1, "mem": 32.0, "disk": 0.0, "ports": f"[{workload.port}-{workload.port}]"}
    assert [status["state"] for status in task["statuses"]] == ["TASK_RUNNING"]
    assert {task["id"]: task["state"] for task in framework["completed_tasks"]}[workload.failed] == "TASK_FAILED"
    assert framework["used_resources"] == task["resources"]
    slave = next(known for known in state["slaves"] if known["id"] == workload.agent)
    assert (slave["pid"], slave["active"]) == (cluster.agent_pid, True)
    assert slave["used_resources"]["cpus"] >= 0.1


def test_the_state_has_several_paths(cluster: Cluster) -> None:
    state = cluster.leader_json("/state")
    for path in ("/master/state", "/master/state.json", "/state.json"):
        alias = cluster.leader_json(path)
        assert (alias["pid"], alias["id"], alias.keys()) == (state["pid"], state["id"], state.keys())


def test_the_state_identifies_the_leader(cluster: Cluster) -> None:
    state = cluster.leader_json("/master/state")
    assert state["pid"] == state["leader"]
    assert 0 < state["start_time"] <= state["elected_time"] <= time.time() + 60
    assert state["version"] == "0.28.0"
    assert all(isinstance(value, str) for value in state["flags"].values())


def test_a_standby_answers_with_empty_lists(cluster: Cluster, workload: Workload) -> None:
    standby = _standby(cluster)
    state = requests.get(f"{standby}/state", timeout=10).json()
    shape = Shape.of(recorded("three-masters/nonleader1_state.json", "nine-chapters/standby_state.json"))
    assert list(shape.differences(state)) == []
    assert state["leader"] == cluster.leader_json("/state")["pid"] != state["pid"]
    assert "elected_time" not in state
    empty = ("slaves", "frameworks", "completed_frameworks", "orphan_tasks", "unregistered_frameworks")
    assert all(state[name] == [] for name in empty)
    for path in ("slaves", "frameworks"):
        shape = Shape.of(recorded(f"three-masters/nonleader1_{path}.json"))
        assert list(shape.differences(requests.get(f"{standby}/{path}", timeout=10).json())) == []


def test_the_leader_has_the_metrics_that_chapter_2_shows(cluster: Cluster, workload: Workload) -> None:
    metrics = cluster.leader_json("/metrics/snapshot")
    assert all(isinstance(value, int | float) for value in metrics.values())
    assert metrics["master/elected"] == 1
    assert metrics["master/tasks_running"] >= 1
    assert metrics["master/slaves_active"] >= 1
    assert metrics["registrar/registry_size_bytes"] > 0
    assert metrics["registrar/state_store_ms/p99"] > 0


def test_a_standby_has_no_metrics_of_the_registry(cluster: Cluster) -> None:
    metrics = requests.get(f"{_standby(cluster)}/metrics/snapshot", timeout=10).json()
    (known,) = recorded("three-masters/nonleader1_metrics_snapshot.json")
    assert metrics["master/elected"] == known["master/elected"] == 0
    assert [name for name in metrics if name.startswith("registrar/")] == ["registrar/queued_operations"]


def test_teardown_removes_a_framework(cluster: Cluster) -> None:
    with Framework(cluster.leader, name=unique("torn-down"), stays=True) as framework:
        body = f"frameworkId={framework.id}"
        answer = requests.post(f"{cluster.leader}/master/teardown", data=body, timeout=10)
        assert answer.status_code == 200
        # Mesos 0.28.0 leaves the stream open (`removeFramework` in src/master/master.cpp).
        known = cluster.leader_json("/frameworks")
    assert framework.id not in [framework["id"] for framework in known["frameworks"]]
    assert framework.id in [framework["id"] for framework in known["completed_frameworks"]]


def _standby(cluster: Cluster) -> str:
    if cluster.standby is None:
        pytest.skip("the cluster under test has a single master")
    return cluster.standby
