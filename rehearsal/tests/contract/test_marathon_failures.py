"""What Marathon does when something ends. Each test has a cluster of its own."""

import os
import signal
from pathlib import Path
from typing import Any

import pytest
import requests
from rehearsal_support import programs
from rehearsal_support.daemons import TIMEOUT, eventually, free_port
from rehearsal_support.marathons import SERVE, SLEEP, Marathons, Process, address, elected, over_mesos, zookeeper
from rehearsal_support.relay import relay

from rehearsal.doubles.marathon.mesos import IDLE

pytestmark = pytest.mark.long(part="variants")

Json = dict[str, Any]


def exit_status(instance: Process) -> int:
    assert instance.process
    return instance.process.wait(TIMEOUT)


def znodes(marathons: Marathons, directory: str) -> dict[str, bytes]:
    """Return the data of the znodes in a directory of this Marathon, by name."""
    with zookeeper(marathons) as (client, path):
        names = client.get_children(f"{path}/{directory}")
        return {name: client.get(f"{path}/{directory}/{name}")[0] for name in names}


# Leaders


@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 143), (signal.SIGKILL, -signal.SIGKILL)])
def test_a_standby_takes_over_tasks_and_deployments(marathons: Marathons, number: int, status: int) -> None:
    for _ in range(2):
        marathons.instance()
    leader, standby = marathons.leader(), marathons.standby()
    leader.deploy({"id": "/stays", **SLEEP, "instances": 2})
    leader.ask("POST", "/v2/apps", {"id": "/waits", "cmd": "sleep 1000", "cpus": 100})
    framework, before = leader.get("/v2/info")["frameworkId"], leader.tasks("/stays")
    eventually(lambda: leader.get("/v2/queue")["queue"], "the deployment is at its last step")
    (deployment,) = leader.get("/v2/deployments")
    assert leader.stop(number) == status
    eventually(lambda: standby.address in standby.ask("GET", "/v2/leader").text, "the standby leads")
    assert marathons.leader() is standby
    assert standby.get("/v2/info")["frameworkId"] == framework
    # Marathon 1.1.1 lists tasks in no fixed order.
    assert {task["id"]: task for task in standby.tasks("/stays")} == {task["id"]: task for task in before}
    eventually(lambda: standby.get("/v2/deployments") == [deployment], "the deployment continues")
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
    assert sorted(members.values()) == sorted(instance.address.encode() for instance in marathons.instances)
    assert members[min(members)] == leader.address.encode()
    assert all(name.startswith("member_") and len(name) == len("member_") + 10 for name in members)
    (task,) = leader.tasks("/group/kept")
    version = leader.app("/group/kept")["version"]
    state = {"framework:id", "group:root", f"task:{task['id']}", f"app:group_kept:{version}"}
    assert znodes(marathons, "state").keys() >= state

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


def test_a_new_leader_has_no_results_of_health_checks(marathons: Marathons) -> None:
    marathon = marathons.instance()
    marathons.leader()
    app = marathon.deploy({"id": "/checked", **SERVE, "healthChecks": [{"intervalSeconds": 5}]})
    assert app["tasksHealthy"] == 1
    marathon.stop(signal.SIGTERM)
    marathon.start()
    marathons.leader()
    app = marathon.app("/checked")
    assert (app["tasksRunning"], app["tasksHealthy"], app["tasksUnhealthy"]) == (1, 0, 0)
    eventually(lambda: marathon.app("/checked")["tasksHealthy"], "the next check succeeds")


# ZooKeeper


def test_without_zookeeper_no_port_is_opened(without_mesos: Marathons) -> None:
    instance = without_mesos.instance(zk=f"zk://127.0.0.1:{free_port()}/marathon")
    eventually(lambda: instance.log.read_text().count("Session 0x0 for server null") > 1, "it tries to connect")
    with pytest.raises(requests.ConnectionError):
        instance.ask("GET", "/ping")


def test_a_leader_that_loses_zookeeper_abdicates_and_ends(marathons: Marathons) -> None:
    with relay(marathons.mesos.zookeeper) as (relayed, cut):
        leader = marathons.instance(zk=marathons.zk.replace(marathons.mesos.zookeeper, relayed))
        marathons.leader()
        standby = marathons.instance().knows_a_leader()
        cut()
        assert exit_status(leader) == 9
    for line in ("Abdicating", "Committing suicide to avoid invalidating ZooKeeper state"):
        assert line in leader.log.read_text()
    assert marathons.leader() is standby


def test_a_proxying_loop_is_502(without_mesos: Marathons) -> None:
    port = free_port()
    with elected(without_mesos, f"localhost:{port}"):  # itself, by a name that it does not know
        answer = without_mesos.instance("--http_port", str(port)).knows_a_leader().ask("GET", "/v2/apps")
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


def test_marathon_abdicates_and_follows_the_leading_master(zookeeper_for_doubles: str, tmp_path: Path) -> None:
    with over_mesos(zookeeper_for_doubles, tmp_path, slaves=1, masters=3) as marathons:
        marathon = marathons.instance()
        marathons.leader()
        marathon.deploy({"id": "/stays", **SLEEP})
        before = marathon.ids("/stays")
        master = marathons.mesos.leader()
        master.signal(signal.SIGTERM)
        master.ends()
        marathons.mesos.registered(1, seconds=60)
        eventually(lambda: "Abdicating" in marathon.log.read_text(), "it abdicates")
        eventually(lambda: marathon.ask("PUT", "/v2/apps/stays", {"instances": 2}).ok, "it leads again")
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


def test_a_removed_framework_ends_and_registers_with_a_new_id_at_its_next_start(marathons: Marathons) -> None:
    """Mesos 0.28.0 tells a framework of its removal only when it registers again."""
    marathon = marathons.instance()
    marathons.leader()
    marathon.deploy({"id": "/again", **SLEEP})
    framework, tasks = marathon.get("/v2/info")["frameworkId"], marathon.ids("/again")
    answer = requests.post(f"{marathons.mesos.leader().url}/teardown", f"frameworkId={framework}", timeout=5)
    assert answer.status_code == 200
    assert marathon.ids("/again") == tasks
    marathon.ask("DELETE", "/v2/leader")
    assert exit_status(marathon) == 9
    assert "Error: Framework has been removed" in marathon.log.read_text()
    marathon.start()
    assert marathons.leader().get("/v2/info")["frameworkId"] != framework
    eventually(lambda: not tasks & marathon.ids("/again"), "the old tasks are lost")
    marathon.running("/again", 1)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--version"], "Unknown option 'version'"),
        (["--master", "zk://localhost:2181/mesos", "--cheer", "up"], "Unknown option 'cheer'"),
        (["--master", "zk://localhost:2181/mesos", "--http_port"], "Bad arguments for option 'http_port'"),
        (["--http_port", "1"], "Required option 'master' not found"),
        (
            ["--master", "zk://localhost:2181/mesos", "--zk", "zk://localhost/marathon"],
            "expected host:port for zk servers",
        ),
        (
            ["--master", "zk://localhost:2181/mesos", "--zk", "zk://localhost:2181"],
            "Validation failure for 'zk' option",
        ),
    ],
)
def test_the_command_line_is_checked(tmp_path: Path, flags: list[str], message: str) -> None:
    log = tmp_path / "output"
    assert programs.start("marathon", ["--http_address", "127.0.0.1", *flags], log).wait(TIMEOUT) == 1
    assert message in log.read_text()
