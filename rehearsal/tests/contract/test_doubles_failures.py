"""How masters and slaves of Mesos 0.28.0 fail (tests/payloads/README.md), with shorter timeouts."""

import os
import re
import signal
from collections.abc import Callable
from typing import Any

import pytest
from rehearsal_support.daemons import Daemon, Mesos, eventually, free_port
from rehearsal_support.framework import Framework, task
from rehearsal_support.recordings import MESOS
from rehearsal_support.relay import relay

pytestmark = pytest.mark.flaky(reason="the daemons have timeouts of one to four seconds, which a busy machine can miss")

Json = dict[str, Any]
PINGS = ("--slave_ping_timeout=1secs", "--max_slave_ping_timeouts=2")


def launch(framework: Framework, name: str, command: str = "sleep 1000") -> Json:
    framework.launch(framework.offer(), task(name, command))
    return framework.status(name, "TASK_RUNNING")


def await_registration(mesos: Mesos, slave: Daemon) -> Json:
    """Return the only slave once both sides have its registration: the master lists it before the slave stores it."""
    (registered,) = mesos.registered(1)
    eventually((slave.directory / "meta/slaves/latest/slave.info").exists, "the slave stores its registration")
    return registered


def await_removal(master: Daemon) -> None:
    """Wait until the master has no slave. It lists one until the removal is in its registry."""
    eventually(lambda: not master.get("/slaves")["slaves"], "the master removes the slave")


# Slaves


@pytest.mark.long(part="variants")
def test_a_silent_slave_is_removed_and_cannot_register_again(mesos: Mesos) -> None:
    master = mesos.master(*PINGS)
    slave = mesos.slave()
    mesos.registered(1)
    with Framework(master.url) as framework:
        status = launch(framework, "sleeper")
        offer = framework.offer()
        slave.signal(signal.SIGKILL)
        slave.ends()
        assert framework.wait("RESCIND")["offer_id"] == offer["id"]
        (silent,) = master.get("/slaves")["slaves"]
        assert (silent["id"], silent["active"]) == (status["agent_id"]["value"], False)
        assert [t["state"] for t in master.get("/frameworks")["frameworks"][0]["tasks"]] == ["TASK_RUNNING"]
        lost = framework.status("sleeper", "TASK_LOST")
        assert lost["message"] == "Slave localhost removed: health check timed out"
        assert lost["reason"] == "REASON_AGENT_REMOVED"
        assert framework.wait("FAILURE") == {"agent_id": status["agent_id"]}
    await_removal(master)
    metrics = master.get("/metrics/snapshot")
    assert (metrics["master/slave_removals/reason_unhealthy"], metrics["master/tasks_lost"]) == (1, 1)
    assert slave.start().ends() == 0
    assert "because 'Slave attempted to re-register after removal'" in slave.text()
    eventually(lambda: not mesos.executors(), "the refused slave ends its tasks")
    slave.start()
    (registered,) = mesos.registered(1)
    assert registered["id"] != status["agent_id"]["value"]


@pytest.mark.long(part="variants")
def test_tasks_survive_a_restart_of_their_slave(mesos: Mesos) -> None:
    master = mesos.master()
    slave = mesos.slave()
    mesos.registered(1)
    with Framework(master.url) as framework:
        status = launch(framework, "sleeper")
        framework.launch(framework.offer(), task("brief", "sleep 1; exit 7"))
        framework.status("brief", "TASK_RUNNING")
        slave.signal(signal.SIGTERM)
        assert slave.ends() == -signal.SIGTERM
        eventually(lambda: len(mesos.executors()) == 2, "one of the tasks ends while the slave is down")
        slave.start()
        (registered,) = mesos.registered(1)
        assert registered["id"] == status["agent_id"]["value"]
        assert framework.status("brief", "TASK_FAILED")["message"] == "Executor terminated"
        framework.call("KILL", kill={"task_id": {"value": "sleeper"}})
        framework.status("sleeper", "TASK_KILLED")
    assert f"Re-registered with master master@127.0.0.1:{master.port}" in slave.text()


@pytest.mark.long(part="variants")
def test_tasks_without_checkpoints_end_with_their_slave(mesos: Mesos) -> None:
    master = mesos.master()
    slave = mesos.slave()
    mesos.registered(1)
    with Framework(master.url, checkpoint=False) as framework:
        launch(framework, "sleeper")
        slave.signal(signal.SIGKILL)
        assert framework.status("sleeper", "TASK_LOST")["message"] == "Slave localhost disconnected"
    eventually(lambda: not mesos.executors(), "the executors end")


@pytest.mark.long(part="variants")
def test_a_slave_that_is_away_during_a_failover_is_awaited(mesos: Mesos) -> None:
    master = mesos.master()
    slave = mesos.slave()
    registered = await_registration(mesos, slave)
    slave.stop()
    master.stop()
    master.start()
    eventually(lambda: "Recovered 1 slaves from the Registry" in master.text(), "the master recovers")
    assert "allowing 10mins for slaves to re-register" in master.text()
    assert master.get("/slaves")["slaves"] == []
    slave.start()
    assert [known["id"] for known in mesos.registered(1)] == [registered["id"]]


@pytest.mark.long(part="variants")
@pytest.mark.parametrize(
    ("flag", "message"),
    [
        ("--slave_ping_timeout=500ms", "Expected `--slave_ping_timeout` to be between 1secs and 15mins"),
        ("--slave_reregister_timeout=1secs", "'1secs' for --slave_reregister_timeout: Must be at least 10mins"),
    ],
)
def test_a_master_refuses_timeouts_that_are_too_short(mesos: Mesos, flag: str, message: str) -> None:
    master = mesos.master(flag)
    assert master.ends() == 1
    assert message in master.text()


@pytest.mark.long(part="variants")
def test_sigusr1_unregisters_a_slave(mesos: Mesos) -> None:
    master = mesos.master()
    slave = mesos.slave()
    await_registration(mesos, slave)
    slave.signal(signal.SIGUSR1)
    assert slave.ends() == 0
    await_removal(master)
    eventually(lambda: "the slave unregistered" in master.text(), "the master logs the cause")
    assert not (slave.directory / "meta/slaves/latest").exists()


# Changed settings of a slave

CHANGES: dict[str, Callable[[Daemon], None]] = {
    "fewer ports": lambda slave: _replace(slave, "ports:[8401-8599,8601-9100]", "ports:[8401-8599]"),
    "more ports": lambda slave: _replace(slave, "ports:[8401-8599,8601-9100]", "ports:[8401-9100]"),
    "attributes": lambda slave: slave.flags.append("--attributes=rack:r1"),
    "hostname": lambda slave: slave.flags.append("--hostname=other"),
    "port": lambda slave: _replace(slave, f"--port={slave.port}", f"--port={free_port()}"),
}


def _replace(slave: Daemon, old: str, new: str) -> None:
    slave.flags = [flag.replace(old, new) for flag in slave.flags]


@pytest.mark.long(part="variants")
def test_a_slave_with_changed_settings_does_not_start(mesos: Mesos) -> None:
    mesos.master()
    slave = mesos.slave()
    registered = await_registration(mesos, slave)
    slave.stop()
    flags = slave.flags
    for name, change in CHANGES.items():
        slave.flags = list(flags)
        slave.log.unlink()
        change(slave)
        assert slave.start().ends() == 1, name
        assert "Failed to perform recovery: Incompatible slave info detected." in slave.text(), name
        assert f"Step 1: rm -f {slave.directory}/meta/slaves/latest\n" in slave.text()
    slave.flags = flags
    _replace(slave, "cpus:2;mem:1024;ports:[8401-8599,8601-9100]", "ports:[8601-9100,8401-8599];mem:1024;cpus:2")
    slave.start()
    (again,) = mesos.registered(1)
    assert again["id"] == registered["id"], "the order of resources has no effect"


def test_the_message_about_changed_settings_is_the_recorded_one(mesos: Mesos) -> None:
    recording = (MESOS / "three-masters/slave-incompatible-attributes.log").read_text(encoding="utf-8")
    slave = mesos.slave(resources="ports:[8400-9100];cpus:2;mem:23081;disk:252899")
    mesos.master()
    await_registration(mesos, slave)
    slave.stop()
    slave_id = os.readlink(slave.directory / "meta/slaves/latest").rpartition("/")[2]
    CHANGES["attributes"](slave)
    assert slave.start().ends() == 1
    expected = recording[recording.index("Failed to perform recovery") :]
    for recorded, actual in (
        ("03027f2a-2478-484b-971f-9994934aaeb6-S1", slave_id),
        ("port: 15062", f"port: {slave.port}"),
        ("/var/lib/mesos/slave2", str(slave.directory)),
    ):
        expected = expected.replace(recorded, actual)
    output = slave.text()
    assert output[output.index("Failed to perform recovery") :] == expected


@pytest.mark.long(part="variants")
def test_tasks_of_a_slave_survive_the_reset_that_replaces_its_id(mesos: Mesos) -> None:
    master = mesos.master()
    slave = mesos.slave()
    mesos.registered(1)
    with Framework(master.url) as framework:
        status = launch(framework, "sleeper")
        slave.stop()
        CHANGES["fewer ports"](slave)
        (slave.directory / "meta/slaves/latest").unlink()
        slave.start()
        lost = framework.status("sleeper", "TASK_LOST")
        assert lost["message"] == "Slave localhost removed: a new slave registered at the same address"
    (registered,) = mesos.registered(1)
    assert registered["id"] != status["agent_id"]["value"]
    assert registered["resources"]["ports"] == "[8401-8599]"
    assert len(mesos.executors()) == 2, "the executor and its task run on, as with real Mesos"


def test_a_slave_without_systemd_ends_as_recorded(mesos: Mesos, monkeypatch: pytest.MonkeyPatch) -> None:
    recording = (MESOS / "three-masters/slave-systemd-support-exit1.log").read_text(encoding="utf-8")
    programs = mesos.directory / "bin"
    programs.mkdir()
    (programs / "systemctl").write_text("#!/bin/sh\n")
    (programs / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    slave = mesos.slave("--systemd_runtime_directory=/no/systemd")
    slave.stop()
    slave.flags.remove("--no-systemd_enable_support")
    assert slave.start().ends() == 1
    message = next(line for line in recording.splitlines() if line.startswith("Failed to initialize systemd"))
    assert message.replace("/run/systemd/system", "/no/systemd") in slave.text()


# Masters


@pytest.mark.long(part="variants")
def test_after_a_failover_slaves_and_tasks_are_known_again(mesos: Mesos) -> None:
    for _ in range(3):
        mesos.master(quorum=2)
    slave = mesos.slave()
    mesos.registered(1)
    old = mesos.leader()
    with Framework(old.url, stays=True) as framework:
        launch(framework, "sleeper")
        old.signal(signal.SIGTERM)
        assert old.ends() == -signal.SIGTERM
        framework.wait_for_end()
    (known,) = mesos.registered(1)
    new = mesos.leader()
    assert new is not old
    state = new.get("/state")
    assert [task["id"] for task in state["orphan_tasks"]] == ["sleeper"]
    assert state["unregistered_frameworks"] == [framework.id]
    assert known["reregistered_time"] >= state["elected_time"]
    assert known["used_resources"]["cpus"] == pytest.approx(0.1)
    for line in ("Recovered 1 slaves from the Registry", "Possibly orphaned task sleeper", "Re-registered slave"):
        assert line in new.text()
    assert "Master disconnected! Waiting for a new master to be elected" in slave.text()
    with Framework(new.url, framework_id=framework.id) as framework:
        framework.call("RECONCILE", reconcile={"tasks": []})
        assert framework.wait("UPDATE")["status"]["state"] == "TASK_RUNNING"
        assert new.get("/state")["orphan_tasks"] == []
        framework.call("KILL", kill={"task_id": {"value": "sleeper"}})
        framework.status("sleeper", "TASK_KILLED")


@pytest.mark.long(part="variants")
def test_a_framework_that_does_not_return_is_removed(mesos: Mesos) -> None:
    master = mesos.master()
    mesos.slave()
    mesos.registered(1)
    with Framework(master.url, failover_timeout=5, stays=True) as framework:
        launch(framework, "sleeper")
    eventually(lambda: not master.get("/frameworks")["frameworks"][0]["active"], "the framework is inactive")
    eventually(lambda: not master.get("/frameworks")["frameworks"], "the framework is removed")
    (over,) = master.get("/frameworks")["completed_frameworks"]
    assert [t["state"] for t in over["completed_tasks"]] == ["TASK_KILLED"]
    eventually(lambda: not mesos.executors(), "its tasks are killed")


@pytest.mark.long(part="variants")
def test_a_lone_master_of_three_is_elected_and_aborts(mesos: Mesos) -> None:
    master = mesos.master("--registry_fetch_timeout=2secs", quorum=2).answers()
    state = eventually(lambda: (s := master.get("/state")).get("elected_time") and s, "the lone master is elected")
    assert state["slaves"] == []
    metrics = master.get("/metrics/snapshot")
    assert (metrics["master/elected"], "registrar/registry_size_bytes" in metrics) == (1, False)
    assert master.ends() == -signal.SIGABRT
    assert "Recovery failed: Failed to recover registrar: Failed to perform fetch within 2secs" in master.text()


@pytest.mark.long(part="variants")
def test_all_masters_initialise_the_log_and_a_quorum_recovers_it(mesos: Mesos) -> None:
    first, second = mesos.master(quorum=2), mesos.master(quorum=2)
    eventually(lambda: "Recovering registrar" in first.text() + second.text(), "one of two masters is elected")
    assert "Successfully recovered registrar" not in first.text() + second.text()
    third = mesos.master(quorum=2)
    mesos.leader()
    third.stop()
    mesos.leader().stop()
    for master in (first, second):
        if master.process and master.process.poll() is not None:
            master.start()
    eventually(lambda: mesos.leader(), "two of three masters recover the log")


@pytest.mark.long(part="variants")
def test_a_leader_without_a_quorum_aborts_at_the_next_write(mesos: Mesos) -> None:
    for _ in range(3):
        mesos.master("--registry_store_timeout=1secs", quorum=2)
    leader = mesos.leader()
    for master in mesos.masters:
        if master is not leader:
            master.stop()
    assert leader.get("/state")["elected_time"]
    mesos.slave()
    assert leader.ends() == -signal.SIGABRT
    assert "Failed to update 'registry': Failed to perform store within 1secs" in leader.text()
    assert re.search(r"^F.*Failed to admit slave .* at slave\(1\)@127\.0\.0\.1:", leader.text(), re.MULTILINE)


@pytest.mark.long(part="variants")
def test_without_zookeeper_the_leader_ends_and_standbys_stay(mesos: Mesos) -> None:
    with relay(mesos.zookeeper) as (address, cut):
        mesos.zookeeper = address
        for _ in range(3):
            mesos.master(quorum=2)
        leader = mesos.leader()
        cut()
        assert leader.ends(20) == 1
        assert "Lost leadership... committing suicide!" in leader.text()
        standby = next(master for master in mesos.masters if master is not leader)
        eventually(lambda: "leader" not in standby.get("/state"), "the standby knows no leader")
        assert {m.process and m.process.poll() for m in mesos.masters if m is not leader} == {None}


@pytest.mark.long(part="variants")
def test_a_daemon_ends_if_its_port_is_taken(mesos: Mesos) -> None:
    master = mesos.master().answers()
    slave = mesos.slave()
    slave.stop()
    _replace(slave, f"--port={slave.port}", f"--port={master.port}")
    assert slave.start().ends() == -signal.SIGABRT
    assert f"Failed to bind on 127.0.0.1:{master.port}: Address already in use" in slave.text()
