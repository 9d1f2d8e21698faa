"""What the doubles of Marathon do when something ends. Each test has a cluster of its own."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import requests
from daemons import eventually, free_port, start_double
from kazoo.client import KazooClient
from marathons import SERVE, SLEEP, Double, Marathons, address, over_mesos

from rehearsal.doubles.marathon.mesos import IDLE

Json = dict[str, Any]


@contextmanager
def zookeeper(marathons: Marathons) -> Iterator[tuple[KazooClient, str]]:
    """Yield a client, and the path of this Marathon."""
    client = KazooClient(marathons.mesos.zookeeper)
    client.start()
    try:
        yield client, marathons.zk.partition(marathons.mesos.zookeeper)[2]
    finally:
        client.stop()
        client.close()


def znodes(marathons: Marathons, directory: str) -> dict[str, str]:
    """Return the data of the znodes in a directory of this Marathon, by name."""
    with zookeeper(marathons) as (client, path):
        names = client.get_children(f"{path}/{directory}")
        return {name: client.get(f"{path}/{directory}/{name}")[0].decode() for name in names}


# Leaders


@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 0), (signal.SIGKILL, -signal.SIGKILL)])
def test_a_standby_takes_over_tasks_and_deployments(marathons: Marathons, number: int, status: int) -> None:
    for _ in range(2):
        marathons.instance()
    leader = marathons.leader()
    leader.deploy({"id": "/stays", **SLEEP, "instances": 2})
    leader.ask("POST", "/v2/apps", {"id": "/waits", "cmd": "sleep 1000", "cpus": 100})
    framework, before = leader.get("/v2/info")["frameworkId"], leader.tasks("/stays")
    (deployment,) = leader.get("/v2/deployments")
    assert leader.stop(number) == status
    standby = next(instance for instance in marathons.instances if instance is not leader)
    eventually(lambda: standby.ask("GET", "/v2/leader").ok, "the standby leads")
    assert marathons.leader() is standby
    assert standby.get("/v2/info")["frameworkId"] == framework
    assert standby.tasks("/stays") == before
    assert standby.get("/v2/deployments") == [deployment]
    standby.ask("PUT", "/v2/apps/waits", SLEEP, force="true")
    standby.settle()
    assert standby.ids("/stays") == {task["id"] for task in before}
    (known,) = marathons.mesos.leader().get("/frameworks")["frameworks"]
    assert (known["id"], known["name"]) == (framework, "marathon")


def test_election_state_and_abdication_in_zookeeper(marathons: Marathons) -> None:
    for _ in range(2):
        marathons.instance()
    leader = marathons.leader()
    leader.deploy({"id": "/group/kept", **SLEEP})
    eventually(lambda: len(znodes(marathons, "leader")) == 2, "both stand for election")
    members = znodes(marathons, "leader")
    assert sorted(members.values()) == sorted(instance.address for instance in marathons.instances)
    assert members[min(members)] == leader.address
    assert all(name.startswith("member_") and len(name) == len("member_") + 10 for name in members)
    (task,) = leader.tasks("/group/kept")
    version = leader.app("/group/kept")["version"]
    state = {"framework:id", "group:root", f"task:{task['id']}", f"app:_group_kept:{version}"}
    assert znodes(marathons, "state").keys() == state

    assert leader.ask("DELETE", "/v2/leader").json() == {"message": "Leadership abdicated"}
    eventually(lambda: marathons.leader() is not leader, "the other one leads")
    assert marathons.leader().ids("/group/kept") == {task["id"]}
    assert leader.ids("/group/kept") == {task["id"]}, "the former leader passes requests on"


def test_apps_outlive_all_instances(marathons: Marathons) -> None:
    marathon = marathons.instance()
    marathons.leader()
    app = marathon.deploy({"id": "/kept", **SLEEP, "labels": {"a": "b"}})
    marathon.stop()
    marathon.start()
    marathons.leader()
    assert marathon.app("/kept") == app
    assert marathon.get("/v2/apps/kept/versions") == {"versions": [app["version"]]}


# Requests that a standby cannot pass on


@contextmanager
def elected(marathons: Marathons, data: str) -> Iterator[None]:
    """Stand for election with this address, before all instances."""
    with zookeeper(marathons) as (client, path):
        client.create(f"{path}/leader/member_", data.encode(), ephemeral=True, sequence=True, makepath=True)
        yield


def answer_of(instance: Double, path: str = "/v2/apps") -> requests.Response:
    """Return the answer of an instance once it knows a leader."""

    def ask() -> list[requests.Response]:
        answer = instance.ask("GET", path)
        return [answer] if answer.status_code != 503 else []  # an error is a false value

    return eventually(ask, "it knows a leader")[0]


def test_without_a_leader_the_answer_is_503_in_html(without_mesos: Marathons) -> None:
    instance = without_mesos.instance(zk=f"zk://127.0.0.1:{free_port()}/marathon")
    (answer,) = eventually(lambda: [instance.ask("GET", "/v2/apps")], "it answers")
    assert answer.status_code == 503
    assert answer.headers["Content-Type"].startswith("text/html")
    assert "<h2>HTTP ERROR: 503</h2>" in answer.text
    assert "Problem accessing /v2/apps. Reason:" in answer.text
    assert "Could not determine the current leader" in answer.text
    assert "X-Marathon-Leader" not in answer.headers


def test_a_leader_that_refuses_connections_is_502(without_mesos: Marathons) -> None:
    with elected(without_mesos, f"127.0.0.1:{free_port()}"):
        answer = answer_of(without_mesos.instance(), "/ping")
    assert answer.status_code == 502
    assert "Connection to leader refused." in answer.text
    assert answer.headers["Content-Type"].startswith("text/html")


def test_a_leader_that_does_not_answer_is_500(without_mesos: Marathons) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        elected(without_mesos, f"127.0.0.1:{silent.getsockname()[1]}"),
    ):
        answer = answer_of(without_mesos.instance("--leader_proxy_read_timeout", "500"))
    assert answer.status_code == 500, "504 comes with 1.3.13"
    assert "while proxying" in answer.text
    assert answer.headers["Content-Type"].startswith("text/html")


def test_a_proxying_loop_is_502(without_mesos: Marathons) -> None:
    port = free_port()
    with elected(without_mesos, f"localhost:{port}"):  # itself, by a name that it does not know
        answer = answer_of(without_mesos.instance("--http_port", str(port)))
    assert answer.status_code == 502
    assert "Detected proxying loop." in answer.text


# Tasks, slaves and masters


def test_a_killed_process_is_replaced(marathons: Marathons) -> None:
    marathon = marathons.instance()
    marathons.leader()
    (task,) = marathon.deploy({"id": "/crashes", **SERVE})["tasks"]
    environment = eventually(lambda: requests.get(address(task), timeout=5).json(), "the task answers")
    os.kill(int(environment["pid"]), signal.SIGKILL)
    eventually(lambda: task["id"] not in marathon.ids("/crashes"), "the task is removed")
    marathon.running("/crashes", 1)
    failure = marathon.app("/crashes")["lastTaskFailure"]
    assert (failure["taskId"], failure["state"]) == (task["id"], "TASK_FAILED")
    assert failure["message"] == "Command terminated with signal Killed"


def test_the_tasks_of_a_lost_slave_move(marathons: Marathons) -> None:
    marathon = marathons.instance()
    marathons.leader()
    tasks = marathon.deploy({"id": "/moves", **SLEEP, "instances": 2})["tasks"]
    lost = {task["id"] for task in tasks if task["host"] == "127.0.0.2"}
    assert len(lost) == 1, "tasks are spread over the slaves"
    slave = marathons.mesos.slaves[1]
    slave.signal(signal.SIGUSR1)  # it unregisters, and its tasks end with it
    slave.ends()
    eventually(lambda: not lost & marathon.ids("/moves"), "its tasks are lost")
    assert {task["host"] for task in marathon.running("/moves", 2)} == {"127.0.0.1"}
    assert marathon.app("/moves")["lastTaskFailure"]["state"] == "TASK_LOST"


def test_marathon_follows_the_leading_master(zookeeper_for_doubles: str, tmp_path: Path) -> None:
    with over_mesos(zookeeper_for_doubles, tmp_path, slaves=1, masters=3) as marathons:
        marathon = marathons.instance()
        marathons.leader()
        marathon.deploy({"id": "/stays", **SLEEP})
        before = marathon.ids("/stays")
        master = marathons.mesos.leader()
        master.signal(signal.SIGTERM)
        master.ends()
        marathons.mesos.registered(1, seconds=60)
        marathon.ask("PUT", "/v2/apps/stays", {"instances": 2})
        marathon.settle(60)
        assert before < marathon.ids("/stays")


def test_marathon_leaves_a_silent_master_for_its_successor(zookeeper_for_doubles: str, tmp_path: Path) -> None:
    """A frozen master keeps its connections open, like one whose host has died."""
    with over_mesos(zookeeper_for_doubles, tmp_path, slaves=1, masters=3) as marathons:
        marathon = marathons.instance()
        marathons.leader()
        marathon.deploy({"id": "/stays", **SLEEP})
        frozen = marathons.mesos.leader()
        frozen.signal(signal.SIGSTOP)
        others = [master for master in marathons.mesos.masters if master is not frozen]

        def is_subscribed() -> bool:
            return any(entry["active"] for master in others for entry in master.get("/state")["frameworks"])

        try:
            eventually(is_subscribed, "Marathon subscribes before three heartbeats are missing", IDLE - 15)
        finally:
            frozen.signal(signal.SIGKILL)


def test_a_task_without_an_app_is_killed(marathons: Marathons) -> None:
    marathon = marathons.instance()
    marathons.leader()
    (task,) = marathon.deploy({"id": "/forgotten", **SLEEP})["tasks"]
    marathon.stop()
    with zookeeper(marathons) as (client, path):
        for name in client.get_children(f"{path}/state"):
            if name != "framework:id":
                client.delete(f"{path}/state/{name}")
    marathon.start()
    marathons.leader()

    def states() -> set[str]:
        (framework,) = marathons.mesos.leader().get("/frameworks")["frameworks"]
        return {known["state"] for known in framework["completed_tasks"] if known["id"] == task["id"]}

    assert eventually(states, "the task ends") == {"TASK_KILLED"}
    assert marathon.get("/v2/tasks") == {"tasks": []}


def test_a_removed_framework_registers_with_a_new_id(marathons: Marathons) -> None:
    marathon = marathons.instance()
    marathons.leader()
    marathon.deploy({"id": "/again", **SLEEP})
    framework, tasks = marathon.get("/v2/info")["frameworkId"], marathon.ids("/again")
    answer = requests.post(f"{marathons.mesos.leader().url}/teardown", f"frameworkId={framework}", timeout=5)
    assert answer.status_code == 200
    eventually(lambda: marathon.get("/v2/info")["frameworkId"] not in (None, framework), "it has a new id")
    eventually(lambda: not tasks & marathon.ids("/again"), "the old tasks are lost")
    marathon.running("/again", 1)


@pytest.mark.parametrize(
    ("flags", "status", "message"),
    [
        (["--version"], 0, "1.1.1 (rehearsal double)"),
        (["--master", "zk://h:2181/mesos", "--cheer", "up"], 1, "Unknown option 'cheer'"),
        (["--master", "zk://h:2181/mesos", "--http_port"], 1, "Bad arguments for option 'http_port'"),
        (["--http_port", "1"], 1, "Required option 'master' not found"),
        (["--master", "zk://h:2181/mesos", "--zk", "zk://h/marathon"], 1, "h has no port"),
    ],
)
def test_the_command_line_is_checked(tmp_path: Path, flags: list[str], status: int, message: str) -> None:
    log = tmp_path / "output"
    assert start_double("marathon.daemon", flags, log).wait(30) == status
    assert message in log.read_text()
