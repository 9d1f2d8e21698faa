"""The crash drill kills exactly one task, and the tasks of lost hosts are found with their replacements."""

import os
import signal
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from runbook.errors import StepFailed
from runbook.services.marathon.apps.recovery import CrashDrill, HostLosses
from runbook.services.mesos.registrations import Registrations
from tests.support.hosts.local import PRESENT, SHELLS
from tests.support.samples.marathon_answers import in_11, task
from tests.support.samples.mesos_site import site

Json = dict[str, Any]

# the crash drill

COMMAND = "while true; do sleep 0.1; done"
NAMES = {"198.51.100.11": "node1"}
TASK = task(1, host="198.51.100.11", id=f"hello.{os.getpid()}")  # no other test on this machine has this id


def drill(command: str = COMMAND, task_id: str = TASK["id"]) -> CrashDrill:
    app = in_11({"id": "hello", "cmd": command}, tasks=[{**TASK, "id": task_id}])
    chosen = CrashDrill.of(app, NAMES)
    assert chosen is not None
    return chosen


@pytest.fixture(params=PRESENT)
def shell(request: pytest.FixtureRequest) -> list[str]:
    return SHELLS[request.param]


@pytest.fixture
def processes() -> Iterator[list[subprocess.Popen[bytes]]]:
    """Processes that a test starts; they are killed after it."""
    started: list[subprocess.Popen[bytes]] = []
    yield started
    for process in started:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def start(*argv: str, task_id: str = TASK["id"], **more: Any) -> subprocess.Popen[bytes]:
    """Start a process with the environment of a task in a session of its own, as mesos-executor does."""
    return subprocess.Popen(argv, env={**os.environ, "MESOS_TASK_ID": task_id}, start_new_session=True, **more)


def run(shell: list[str], script: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*shell, "-s"], input=script, capture_output=True, text=True, check=False)


def test_only_the_process_group_of_the_task_is_killed(
    shell: list[str], processes: list[subprocess.Popen[bytes]]
) -> None:
    own = start("sh", "-c", COMMAND)
    executor = start("sleep", "100")  # it has the task's id in its environment as well
    other_task = start("sh", "-c", COMMAND, task_id="hello.another")
    processes += [own, executor, other_task]
    done = run(shell, drill().script())
    assert (done.stdout, done.stderr, done.returncode) == (f"killed={own.pid}\n", "", 0)
    assert own.wait(5) == -signal.SIGKILL
    assert (executor.poll(), other_task.poll()) == (None, None)


def test_a_subshell_is_not_taken_for_the_task(shell: list[str], processes: list[subprocess.Popen[bytes]]) -> None:
    """It has the shell's command line and environment, but its end does not end the task."""
    command = f"(echo here; {COMMAND}) & wait"
    own = start("sh", "-c", command, stdout=subprocess.PIPE)
    processes.append(own)
    assert own.stdout is not None
    with own.stdout:
        assert own.stdout.readline() == b"here\n"
    script, candidates = drill(command).script(), "/proc/[0-9]*/environ 2>/dev/null"
    assert candidates in script
    done = run(shell, script.replace(candidates, f"{candidates} | sort -r"))
    assert (done.stdout, done.returncode) == (f"killed={own.pid}\n", 0)
    assert own.wait(5) == -signal.SIGKILL


def test_a_task_without_a_process_is_reported(shell: list[str]) -> None:
    done = run(shell, drill(task_id="hello.gone").script())
    assert (done.stdout, done.returncode) == ("", 1)
    assert "no process" in done.stderr


def test_the_drill_needs_a_running_command_on_a_host_of_the_site() -> None:
    lost = task(1, state="TASK_LOST")
    assert CrashDrill.of(in_11({"id": "web", "cmd": "x"}, tasks=[lost]), NAMES) is None
    docker = in_11({"id": "web", "cmd": "x", "container": {"docker": {"image": "a:1"}}}, tasks=[TASK])
    with pytest.raises(StepFailed, match="/web runs in a container"):
        CrashDrill.of(docker, NAMES)
    with pytest.raises(StepFailed, match="runs on elsewhere"):
        CrashDrill.of(in_11({"id": "web", "cmd": "x"}, tasks=[{**TASK, "host": "elsewhere"}]), NAMES)


KEPT, NEW = (task(number, host="198.51.100.11") for number in (2, 3))
LOST = task(4, host="node9", state="TASK_LOST")
"""As 1.1.2 to 1.3 list a task that was lost with its host; later ones omit its times, ports and version."""
FAILURE = {"taskId": TASK["id"], "state": "TASK_FAILED", "message": "Command terminated with signal Killed"}


@pytest.mark.parametrize(
    ("tasks", "failure", "holds", "text"),
    [
        ([TASK, KEPT], None, False, "Marathon still lists it as running; 2 of 2 running"),
        ([KEPT], FAILURE, False, "it ended (TASK_FAILED: Command terminated with signal Killed); 1 of 2"),
        ([KEPT, {**NEW, "startedAt": None}], None, False, "Marathon started hello.3 on node1:9003; 1 of 2 running"),
        ([KEPT, NEW], FAILURE, True, "Marathon started hello.3 on node1:9003; 2 of 2 running"),
        ([KEPT, NEW, LOST], None, True, "2 of 2 running"),
    ],
)
def test_a_killed_task_is_replaced_once_as_many_run_as_before(
    tasks: list[Json], failure: Json | None, holds: bool, text: str
) -> None:
    before = in_11({"id": "hello", "cmd": COMMAND}, tasks=[TASK, KEPT, LOST])
    now = in_11({"id": "hello", "cmd": COMMAND}, tasks=tasks, lastTaskFailure=failure)
    outcome = CrashDrill(before, TASK, NAMES).replaced(now, 4711)
    assert outcome.holds is holds
    assert outcome.text.startswith(f"process 4711 of {TASK['id']} on node1 was killed; ")
    assert text in outcome.text
    assert outcome.table is not None
    after = outcome.table.set_index("task")["after"]
    assert after[TASK["id"]] == ("running" if TASK in tasks else "✗ crashed")
    assert after["hello.2"] == "running"


# lost hosts

ADDRESSES = {f"node{number}": f"198.51.100.1{number}:5051" for number in (1, 2, 3)}
IPS = {name: address.partition(":")[0] for name, address in ADDRESSES.items()}
LOST_AT = 1464679950.0  # 2016-05-31T07:32:30Z
BEFORE, AFTER = "2016-05-31T07:32:17.000Z", "2016-05-31T07:32:32.000Z"


def name(number: int) -> str:
    return f"hello.{number:08}-e940-4ed9-aaab-798ecd9d94de"


def in_mesos(number: int, host: str, state: str, *, slave: str | None = None, ip: str | None = None) -> Json:
    """Return a task in Mesos' state that reported the address `ip`, by default that of its host."""
    network = {"network_infos": [{"ip_addresses": [{"ip_address": ip or IPS[host]}]}]}
    statuses = [{"state": "TASK_RUNNING", "timestamp": LOST_AT - 10, "container_status": network}]
    statuses += [] if state == "TASK_RUNNING" else [{"state": state, "timestamp": LOST_AT}]
    ids = {"id": name(number), "slave_id": slave or f"S-{host}", "framework_id": "F"}
    return {**ids, "name": "hello", "state": state, "statuses": statuses}


def registrations(hosts: tuple[str, ...], tasks: list[Json], inactive: tuple[str, ...] = ()) -> Registrations:
    slaves = [
        {
            "id": f"S-{host}",
            "hostname": IPS[host],
            "pid": f"slave(1)@{ADDRESSES[host]}",
            "active": host not in inactive,
            "resources": {},
        }
        for host in hosts
    ]
    live = [item for item in tasks if item["state"] == "TASK_RUNNING"]
    ended = [item for item in tasks if item["state"] != "TASK_RUNNING"]
    framework = {"id": "F", "name": "marathon", "tasks": live, "completed_tasks": ended}
    return Registrations.of(ADDRESSES, {"slaves": slaves, "frameworks": [framework], "orphan_tasks": []})


def running(number: int, host: str, staged: str = BEFORE) -> Json:
    return task(number, host=IPS[host], id=name(number), stagedAt=staged, startedAt=staged, ports=[8400 + number])


def losses(
    found: Registrations, tasks: list[Json], *, failure: Json | None = None, silent: tuple[str, ...] = ()
) -> HostLosses:
    app = in_11({"id": "hello", "cmd": "x"}, **({"lastTaskFailure": failure} if failure else {}))
    return HostLosses.of(site(), found, [app], tasks, silent)


def test_no_host_is_lost_while_every_slave_is_active() -> None:
    old = in_mesos(1, "node3", "TASK_LOST", slave="S-before")
    outcome = losses(registrations(("node1", "node2", "node3"), [old]), []).outcome()
    assert outcome.holds, "tasks that were lost before the host returned do not count"
    assert outcome.table is None


def test_a_lost_host_is_named_with_the_replacements_of_its_tasks() -> None:
    mesos = [in_mesos(1, "node3", "TASK_LOST"), in_mesos(2, "node3", "TASK_LOST"), in_mesos(3, "node1", "TASK_RUNNING")]
    mesos.append(in_mesos(4, "node2", "TASK_FAILED"))
    now = [running(3, "node1"), running(5, "node1", AFTER), running(6, "node2", AFTER)]
    outcome = losses(registrations(("node1", "node2"), mesos), now).outcome()
    assert not outcome.holds
    assert outcome.text == (
        "node3 is lost (its slave is not registered with Mesos' leader): 2 tasks ran there, 2 replaced elsewhere"
    )
    assert outcome.table is not None
    assert list(outcome.table.columns) == ["app", "task", "was on", "since (UTC)", "is on", "task there"]
    assert outcome.table.values.tolist() == [
        ["/hello", name(1), "node3", "2016-05-31 07:32:30", "node1:8405 (running)", name(5)],
        ["/hello", name(2), "node3", "2016-05-31 07:32:30", "node2:8406 (running)", name(6)],
    ]


def test_an_earlier_loss_does_not_claim_the_replacement_of_its_lost_successor() -> None:
    earlier = in_mesos(1, "node3", "TASK_LOST")
    for status in earlier["statuses"]:
        status["timestamp"] -= 60
    found = registrations(("node1", "node2"), [earlier, in_mesos(2, "node3", "TASK_LOST")])
    table = losses(found, [running(3, "node1", AFTER)]).table()
    assert table[["task", "task there"]].values.tolist() == [[name(2), name(3)]]


def test_an_earlier_loss_whose_replacement_has_ended_does_not_claim_that_of_a_later_loss() -> None:
    earlier, ended = in_mesos(1, "node2", "TASK_LOST"), in_mesos(3, "node1", "TASK_FINISHED")
    later = in_mesos(2, "node3", "TASK_LOST")
    for mesos_task, times in ((earlier, (-900, -600)), (ended, (-598, -300)), (later, (-900, 0))):
        for status, time in zip(mesos_task["statuses"], times, strict=True):
            status["timestamp"] = LOST_AT + time
    table = losses(registrations(("node1",), [earlier, ended, later]), [running(4, "node1", AFTER)]).table()
    assert table[["task", "task there"]].values.tolist() == [[name(1), ""], [name(2), name(4)]]


def test_a_task_that_only_marathon_still_lists_on_a_lost_host_is_no_replacement() -> None:
    found = registrations(("node1",), [in_mesos(1, "node3", "TASK_LOST")])
    table = losses(found, [running(2, "node2", AFTER)]).table()
    assert table[["task", "is on"]].values.tolist() == [[name(2), "– still listed there"]]


def test_a_task_that_is_lost_itself_is_no_replacement() -> None:
    """Marathon 1.1.2 to 1.3 still list it."""
    found = registrations(("node1", "node2"), [in_mesos(1, "node3", "TASK_LOST")])
    for tasks in ([], [{**running(5, "node2", AFTER), "state": "TASK_LOST"}]):
        assert losses(found, tasks).table().loc[0, "is on"] == "– not replaced yet"


def test_tasks_of_a_silent_slave_are_still_listed_as_running() -> None:
    found = registrations(("node1", "node2", "node3"), [in_mesos(1, "node3", "TASK_RUNNING")], inactive=("node3",))
    silent = losses(found, [running(1, "node3")])
    assert "S-node3 does not answer: Mesos removes it after 75 s" in silent.outcome().text
    assert "1 task ran there, 0 replaced elsewhere, 1 still listed as running" in silent.outcome().text
    assert silent.table().loc[0, "is on"] == "– still listed there"


def test_marathon_knows_tasks_that_a_new_leader_of_mesos_does_not() -> None:
    found = losses(registrations(("node1", "node2"), []), [running(1, "node3"), running(2, "node1")])
    assert found.table()[["task", "was on"]].values.tolist() == [[name(1), "node3"]]


def test_a_host_without_ssh_is_lost_before_mesos_notices() -> None:
    found = registrations(("node1", "node2", "node3"), [in_mesos(1, "node3", "TASK_RUNNING")])
    outcome = losses(found, [running(1, "node3")], silent=("node3",)).outcome()
    assert outcome.text.startswith("node3 is lost (it does not answer over SSH")


@pytest.mark.parametrize("source", ["the last failure", "the failure of another task", "elimination"])
def test_the_host_of_a_task_on_a_bridge_is_found_otherwise(source: str) -> None:
    bridged = in_mesos(1, "node3", "TASK_LOST", ip="172.17.0.2", slave="S-gone")
    own = source == "the last failure"
    failure = {
        "host": IPS["node3"],
        "slaveId": "S-gone",
        "taskId": name(1 if own else 9),
        "appId": "/hello",
        "state": "TASK_LOST" if own else "TASK_FAILED",
        "timestamp": "2016-05-31T07:32:30.000Z",
    }
    found = registrations(("node1", "node2"), [bridged])
    table = losses(found, [], failure=None if source == "elimination" else failure).table()
    assert table[["task", "was on"]].values.tolist() == [[name(1), "node3"]]


def test_tasks_of_other_frameworks_are_left_out() -> None:
    other = {**in_mesos(1, "node3", "TASK_LOST"), "id": "ct:1464679950:0:backup:"}
    assert losses(registrations(("node1", "node2"), [other]), []).table().empty
