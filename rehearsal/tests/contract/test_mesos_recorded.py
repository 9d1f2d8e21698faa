"""The answers of Mesos, compared with the recordings in tests/payloads/mesos-0.28.0/http (see replay.py)."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from rehearsal_support.daemons import Mesos, eventually
from rehearsal_support.framework import HEADERS, PATH, Framework, task
from rehearsal_support.programs import is_real
from rehearsal_support.recorded_programs import MESOS
from rehearsal_support.replay import Replay, replaying


@pytest.fixture
def started(zookeeper_for_doubles: str, tmp_path: Path) -> Iterator[Mesos]:
    """Three masters and a slave that no framework has used."""
    with Mesos(zookeeper_for_doubles, tmp_path) as mesos:
        for _ in range(3):
            mesos.master("--hostname=127.0.0.1", quorum=2)
        mesos.slave(
            "--hostname=127.0.0.1", "--attributes=rack:r1", resources="cpus:2;mem:1024;disk:4096;ports:[8401-8599]"
        )
        mesos.registered(1)
        yield mesos


@pytest.fixture
def replay(started: Mesos) -> Iterator[Replay]:
    leader, slave = started.leader(), started.slaves[0]
    private = {
        leader.get("/flags")["flags"]["webui_dir"]: "/usr/share/mesos/webui",
        slave.get("/slave(1)/flags")["flags"]["launcher_dir"]: "/usr/libexec/mesos",
        **{str(daemon.directory): "/var/lib/mesos" for daemon in (*started.masters, slave)},
        started.path: "/mesos",
    }
    with replaying(MESOS, real=is_real("master") and is_real("slave"), private=private) as replay:
        yield replay


def test_a_cluster_before_during_and_after_a_framework(replay: Replay, started: Mesos) -> None:
    leader, slave = started.leader(), started.slaves[0]
    standby = next(master for master in started.masters if master is not leader)
    replay.send("version", leader.url, "GET", "/version")
    replay.send("health", leader.url, "GET", "/master/health")
    replay.send("state-idle", leader.url, "GET", "/master/state")
    replay.send("standby-state", standby.url, "GET", "/master/state", to="standby", until=lambda body: "leader" in body)
    replay.send("standby-redirect", standby.url, "GET", "/master/redirect", to="standby")
    with Framework(leader.url, stays=True) as framework:
        offer = framework.offer()
        framework.call("SUPPRESS")
        framework.launch(offer, task("sleeper", "exec sleep 1000", ports=(8401,)))
        framework.status("sleeper", "TASK_RUNNING")
        replay.send("frameworks", leader.url, "GET", "/master/frameworks")
        replay.send("slaves", leader.url, "GET", "/master/slaves")
        replay.send("slave-state", slave.url, "GET", "/slave(1)/state", to="slave")
        framework.call("KILL", kill={"task_id": {"value": "sleeper"}})
        framework.status("sleeper", "TASK_KILLED")
        eventually(lambda: leader.get("/frameworks")["frameworks"][0]["completed_tasks"], "the task is completed")
        call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": framework.info}}
        request = {"to": "leader", "method": "POST", "path": PATH, "headers": HEADERS, "body": call}
        events = [event for event in framework.events if event["type"] != "HEARTBEAT"]
        replay.check(
            "events", {"request": request, "status": 200, "headers": [*framework.headers.items()], "body": events}
        )
        replay.send("teardown", leader.url, "POST", "/master/teardown", f"frameworkId={framework.id}", headers={})
        replay.send("frameworks-completed", leader.url, "GET", "/master/frameworks")
        replay.send("teardown-400", leader.url, "POST", "/master/teardown", f"frameworkId={framework.id}", headers={})
