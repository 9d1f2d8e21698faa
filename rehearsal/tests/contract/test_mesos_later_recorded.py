"""The answers of the later Mesos, compared with the recordings in tests/payloads/mesos-1.11.0/http (see replay.py)."""

import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from rehearsal_support.daemons import Mesos
from rehearsal_support.framework import Framework, task
from rehearsal_support.programs import is_real, later_releases
from rehearsal_support.recorded_programs import LATER_MESOS
from rehearsal_support.replay import Replay, replaying
from rehearsal_support.znodes import layout

Json = dict[str, Any]
STATE, SCHEDULE, STATUS = "/master/state", "/master/maintenance/schedule", "/master/maintenance/status"
MACHINE = {"hostname": "127.0.0.1", "ip": "127.0.0.1"}
WINDOW = {"machine_ids": [MACHINE], "unavailability": {"start": {"nanoseconds": 1}}}


@pytest.fixture
def started(zookeeper_for_doubles: str, tmp_path: Path) -> Iterator[Mesos]:
    """Three masters, with one flag by its old name and one by its new name, and a slave."""
    with later_releases(), Mesos(zookeeper_for_doubles, tmp_path) as mesos:
        for _ in range(3):
            mesos.master("--hostname=127.0.0.1", "--max_slave_ping_timeouts=6", "--agent_ping_timeout=20secs", quorum=2)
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
    with replaying(LATER_MESOS, real=is_real("master") and is_real("slave"), private=private) as replay:
        yield replay


def call(kind: str, agent: str) -> Json:
    return {"type": kind, kind.lower(): {"agent_id": {"value": agent}}}


def is_drained(state: Json) -> bool:
    return bool(state["slaves"][0]["drain_info"]["state"] == "DRAINED" and state["frameworks"][0]["completed_tasks"])


def test_an_idle_cluster_and_a_maintenance_window(replay: Replay, started: Mesos) -> None:
    leader, agent = started.leader().url, started.registered(1)[0]["id"]
    standby = next(master for master in started.masters if master.url != leader).answers().url
    replay.send("version", leader, "GET", "/version")
    replay.send("state-idle", leader, "GET", STATE)
    replay.send("standby-flags", standby, "GET", "/master/flags", to="standby")
    replay.send("standby-state", standby, "GET", STATE, to="standby")
    replay.send("standby-redirect", standby, "GET", "/master/redirect", to="standby")
    replay.send("standby-status", standby, "GET", STATUS, to="standby")
    replay.send("standby-call", standby, "POST", "/api/v1", call("DEACTIVATE_AGENT", agent), to="standby")
    replay.check("znodes", layout(started.zookeeper, started.path))

    replay.send("schedule-empty", leader, "GET", SCHEDULE)
    replay.send("status-empty", leader, "GET", STATUS)
    replay.send("schedule-post", leader, "POST", SCHEDULE, {"windows": [WINDOW]})
    replay.send("schedule", leader, "GET", SCHEDULE)
    replay.send("status-draining", leader, "GET", STATUS)
    replay.send("drain-scheduled-400", leader, "POST", "/api/v1", call("DRAIN_AGENT", agent))
    replay.send("machine-down", leader, "POST", "/master/machine/down", [MACHINE])
    replay.send("status-down", leader, "GET", STATUS)
    replay.send("state-down", leader, "GET", STATE, until=lambda state: not state["slaves"])
    replay.send("machine-up", leader, "POST", "/master/machine/up", [MACHINE])


def test_a_slave_with_a_task_is_drained_and_returned(replay: Replay, started: Mesos) -> None:
    leader, slave, agent = started.leader().url, started.slaves[0], started.registered(1)[0]["id"]
    replay.send("drain-unknown-400", leader, "POST", "/api/v1", call("DRAIN_AGENT", "nothing"))
    replay.send("reactivate-active-400", leader, "POST", "/api/v1", call("REACTIVATE_AGENT", agent))
    with Framework(leader) as framework:
        offer = framework.offer()
        framework.call("SUPPRESS")
        framework.launch(offer, task("sleeper", "exec sleep 1000", ports=(8401,)))
        framework.status("sleeper", "TASK_RUNNING")
        replay.send("state-running", leader, "GET", STATE)
        replay.send("slave-state", slave.url, "GET", "/slave(1)/state", to="slave")
        replay.send("deactivate", leader, "POST", "/api/v1", call("DEACTIVATE_AGENT", agent))
        replay.send("state-deactivated", leader, "GET", STATE)
        slave.signal(signal.SIGSTOP)  # so that the drain lasts
        replay.send("drain", leader, "POST", "/api/v1", call("DRAIN_AGENT", agent))
        replay.send("state-draining", leader, "GET", STATE)
        replay.send("reactivate-draining-400", leader, "POST", "/api/v1", call("REACTIVATE_AGENT", agent))
        slave.signal(signal.SIGCONT)
        framework.status("sleeper", "TASK_KILLED")
        replay.send("state-drained", leader, "GET", STATE, until=is_drained)
        replay.send("reactivate", leader, "POST", "/api/v1", call("REACTIVATE_AGENT", agent))
        replay.send("state-reactivated", leader, "GET", STATE)
