"""Recovery of the workload after a restart of Docker, and the containers of an app."""

from dataclasses import replace
from typing import Any

import pytest

from runbook.services.docker.checks import DockerSnapshot, MarathonTasks, in_containers, print_time
from runbook.services.docker.client import ContainerRecord, DaemonState
from runbook.services.docker.workload import RunningContainer
from runbook.services.marathon.model import MarathonTask
from tests.support.samples.registry_site import site

NODE2 = site().hosts[1]
REGISTRY = RunningContainer("registry", "always", "registry:2.3.0")
BEFORE = DaemonState(
    installed=True,
    pid=10,
    version="1.11.1",
    containers=(REGISTRY, RunningContainer("mesos-S1.1", "no", "centos:7")),
)
RESTARTED = replace(BEFORE, pid=20, containers=(REGISTRY,))
TASKS = MarathonTasks({NODE2.address: frozenset({"app.1"}), "198.51.100.13": frozenset({"app.2"})}, {"/app": 2})
REPLACED = MarathonTasks({"198.51.100.13": frozenset({"app.2", "app.3"})}, {"/app": 2})
SILENT = MarathonTasks(problem="no leader")


def compare(
    now: DaemonState, after: MarathonTasks, before: DaemonState = BEFORE, tasks: MarathonTasks = TASKS
) -> tuple[bool, str]:
    outcome = DockerSnapshot({"node2": before}, tasks).compare(NODE2, now, lambda: after)
    return outcome.holds, outcome.text


@pytest.mark.parametrize(
    ("now", "after", "holds", "text"),
    [
        (RESTARTED, REPLACED, True, "Marathon runs 2 tasks, no fewer than before"),
        (BEFORE, TASKS, True, "without a restart"),
        (replace(BEFORE, pid=None), REPLACED, False, "Docker on node2 does not answer"),
        (replace(RESTARTED, containers=()), REPLACED, False, "registry (registry:2.3.0) did not come back"),
        (RESTARTED, TASKS, False, "still lists 1 task that"),
        (RESTARTED, MarathonTasks({}, {"/app": 1}), False, "/app has 1 of 2"),
        (RESTARTED, SILENT, False, "no leader"),
    ],
)
def test_host_has_recovered_with_docker_its_containers_and_all_tasks(
    now: DaemonState, after: MarathonTasks, holds: bool, text: str
) -> None:
    recovered, message = compare(now, after)
    assert recovered is holds
    assert text in message


@pytest.mark.parametrize(
    ("before", "holds"),
    [
        (BEFORE, False),
        (replace(BEFORE, live_restore=True), False),
        (replace(BEFORE, containers=(REGISTRY,)), True),  # no container of a task
    ],
)
def test_unknown_number_of_tasks_stops_after_the_first_host(before: DaemonState, holds: bool) -> None:
    recovered, message = compare(RESTARTED, REPLACED, before, SILENT)
    assert recovered is holds
    assert holds or "mesos-S1.1 ended on node2, and it is unknown how many tasks should run" in message


def test_tasks_are_awaited_despite_live_restore() -> None:
    before = replace(BEFORE, live_restore=True)
    assert not compare(replace(before, pid=20), TASKS, before)[0]  # the slave has not destroyed the container yet
    assert compare(RESTARTED, REPLACED, before)[0]


def test_only_running_docker_tasks_count() -> None:
    apps: list[Any] = [
        {"id": "/app", "container": {"docker": {"image": "a:1"}}},
        {"id": "/hello", "container": None},
        {"id": "/x"},
    ]
    tasks: list[Any] = [
        {"id": "app.1", "appId": "/app", "host": "a", "startedAt": "2026", "version": "2026"},
        {"id": "app.2", "appId": "/app", "host": "b", "startedAt": None, "version": "2026"},
        {"id": "app.3", "appId": "/app", "host": "c", "startedAt": "2026", "version": "2026", "state": "TASK_LOST"},
        {"id": "hello.1", "appId": "/hello", "host": "a", "startedAt": "2026", "version": "2026"},
    ]
    assert MarathonTasks.read(apps, tasks) == MarathonTasks({"a": frozenset({"app.1"})}, {"/app": 1})


# the containers of an app

APP = [
    MarathonTask("app.1", "/app", "node1", "S1", state="running"),
    MarathonTask("app.2", "/app", "node2", "S2", state="healthy"),
]
CONTAINERS = [
    ContainerRecord("node1", "mesos-S1.1", "aaa", task="app.1"),
    ContainerRecord("node2", "mesos-S2.1", "bbb", task="app.2"),
]


def test_app_runs_if_every_task_has_its_container() -> None:
    outcome = in_containers(2, APP, CONTAINERS)
    assert (outcome.holds, outcome.text) == (True, "2 of 2 run in containers, on 2 hosts")
    outcome = in_containers(2, APP, CONTAINERS[:1])
    assert (outcome.holds, outcome.text) == (
        False,
        "1 of 2 run in containers, on 2 hosts; no container of app.2 on node2",
    )
    assert outcome.blamed == ("node2",)
    assert in_containers(3, APP, CONTAINERS[:1]).blamed == ()
    assert not in_containers(3, APP, CONTAINERS).holds
    assert not in_containers(2, [replace(task, state="staging") for task in APP], CONTAINERS).holds
    assert not in_containers(2, APP[:0], CONTAINERS).evaluated


def test_every_container_must_print_the_time() -> None:
    first = {CONTAINERS[0]: "07:32:16\n07:32:26"}
    logs = first | {CONTAINERS[1]: "x"}
    assert print_time(1, first).holds
    assert print_time(2, logs).text == "no time in the log of bbb on node2"
    assert print_time(2, first).text == "1 of 2 containers run and print the time"
    assert print_time(2, first, APP).text == "1 of 2 containers run and print the time; no log from node2"
    assert (print_time(2, first, APP).blamed, print_time(3, first, APP).blamed) == (("node2",), ())
    assert not print_time(2, first).holds
    assert not print_time(2, {}).evaluated
