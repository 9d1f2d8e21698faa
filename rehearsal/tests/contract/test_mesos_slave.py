"""The HTTP endpoints of a mesos-slave 0.28: fields and types as recorded, and what they mean."""

import pytest
import requests
from rehearsal_support.clusters import Cluster, Workload
from rehearsal_support.recordings import recorded
from rehearsal_support.shapes import Shape

IDLE = ("three-masters/slave1_state.json", "three-masters/slave2_state.json", "one-node/slave_state.json")
BUSY = "nine-chapters/slave_state.json"


def ask(cluster: Cluster, path: str) -> requests.Response:
    return requests.get(cluster.slave + path, timeout=10)


def test_recordings_with_and_without_docker_tasks_agree() -> None:
    assert list(Shape.of(recorded(*IDLE)).differences(recorded(BUSY)[0])) == []


@pytest.mark.parametrize("path", ["/state", "/slave(1)/state", "/slave(1)/state.json"])
def test_the_state_has_the_recorded_fields_and_types(cluster: Cluster, workload: Workload, path: str) -> None:
    state = ask(cluster, path).json()
    assert list(Shape.of(recorded(*IDLE, BUSY)).differences(state)) == []
    assert (state["id"], state["pid"]) == (workload.agent, cluster.agent_pid)
    assert state["master_hostname"]


def test_a_command_task_has_an_executor(cluster: Cluster, workload: Workload) -> None:
    state = ask(cluster, "/state").json()
    framework = next(known for known in state["frameworks"] if known["id"] == workload.framework.id)
    (executor,) = framework["executors"]
    assert executor["id"] == executor["source"] == workload.running
    assert executor["name"] == f"Command Executor (Task: {workload.running}) (Command: sh -c 'exec sleep 1...')"
    assert executor["resources"]["cpus"] == pytest.approx(0.2)
    assert executor["resources"]["mem"] == 64
    assert [task["id"] for task in executor["tasks"]] == [workload.running]
    assert executor["directory"].endswith(
        f"/slaves/{workload.agent}/frameworks/{workload.framework.id}/executors/{workload.running}/runs/"
        + executor["container"]
    )


def test_the_flags_are_strings_by_name(cluster: Cluster) -> None:
    flags = ask(cluster, "/slave(1)/flags").json()
    assert list(Shape.of(recorded("three-masters/slave1_flags.json")).differences(flags)) == []


def test_health_is_an_empty_answer(cluster: Cluster) -> None:
    answer = ask(cluster, "/slave(1)/health")
    assert (answer.status_code, answer.content) == (200, b"")


def test_the_statistics_have_the_recorded_fields_and_types(cluster: Cluster, workload: Workload) -> None:
    entries = ask(cluster, "/monitor/statistics").json()
    assert list(Shape.of(recorded("nine-chapters/slave_statistics.json")).differences(entries)) == []
    (statistics,) = (entry["statistics"] for entry in entries if entry["executor_id"] == workload.running)
    assert (statistics["cpus_limit"], statistics["mem_limit_bytes"]) == (pytest.approx(0.2), 64 * 2**20)
    assert statistics["mem_rss_bytes"] > 0
