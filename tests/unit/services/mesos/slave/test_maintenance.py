"""The requests that take a slave out of service.

Those for 0.28 are compared with the recording (nine-chapters/maintenance.json); those for 1.9 with Mesos' 'Operator
HTTP API', and its fields of a slave with `SlaveWriter` in src/master/readonly_handler.cpp.
"""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from runbook.services.mesos.client import Masters, MesosMaster
from runbook.services.mesos.slave.maintenance import SCHEDULE, MachineMode, MaintenanceMode
from tests.support.doubles.http_server import Loopback, Request, answer
from tests.support.recorded.mesos import payload
from tests.support.samples.mesos_site import site

RECORDED = {entry["case"]: entry for entry in payload("nine-chapters/maintenance.json")}
SCHEDULED, DOWN = (json.loads(RECORDED[case]["body"]) for case in ("schedule read back", "status when down"))
BY_NAME = RECORDED["schedule with a machine by host name only"]["request"]["body"]
CAPABLE = {"id": "S3", "capabilities": ["AGENT_DRAINING"], "deactivated": False}


def sent(desired: MachineMode, schedule: Any = None, status: Any = None, **slave: Any) -> list[tuple[str, Any]]:
    """Return path and body of what the step posts for node3."""
    state = payload("nine-chapters/leader_state.json")
    state["slaves"] = [] if status else [entry | slave for entry in state["slaves"]]
    answers = {"snapshot": {"master/elected": 1}, "state": state, "schedule": schedule, "status": status}

    def reply(request: Request) -> Iterator[bytes]:
        yield answer(200, answers.get(request.target.rpartition("/")[2]) or {})

    step = MaintenanceMode(site().hosts[2], desired)
    with Loopback(reply) as server, Masters([MesosMaster(server.url)]) as masters:
        if change := step.plan(step.read(masters)):
            step.apply(masters, change)
    return [(request.target, json.loads(request.body)) for request in server.requests if request.method == "POST"]


def test_window_by_hostname_alone_does_not_count_and_is_kept() -> None:
    ((path, body),) = sent("draining", BY_NAME)
    foreign, own = body["windows"]
    assert (path, [foreign]) == (SCHEDULE, BY_NAME["windows"])
    assert own["machine_ids"] == SCHEDULED["windows"][0]["machine_ids"]
    assert sent("up", body) == [(SCHEDULE, BY_NAME)]


def test_window_has_the_hostname_that_the_slave_announces() -> None:
    ((_, body),) = sent("draining", SCHEDULED, hostname="slave3.example.org")
    assert body["windows"][1]["machine_ids"] == [{"hostname": "slave3.example.org", "ip": "198.51.100.13"}]


def test_down_and_up_are_the_recorded_requests() -> None:
    recorded = [(RECORDED[case]["request"]["path"], RECORDED[case]["request"]["body"]) for case in ("down", "up")]
    assert [*sent("down", SCHEDULED), *sent("up", SCHEDULED, DOWN)] == recorded
    assert sent("draining", SCHEDULED, DOWN) == sent("down", SCHEDULED, DOWN) == sent("up") == []


@pytest.mark.parametrize(
    ("desired", "fields", "call"),
    [
        ("draining", {}, "DEACTIVATE_AGENT"),
        ("down", {"deactivated": True}, "DRAIN_AGENT"),
        ("up", {"deactivated": True, "drain_info": {"state": "DRAINED"}}, "REACTIVATE_AGENT"),
    ],
)
def test_mesos_1_9_gets_agent_calls(desired: MachineMode, fields: dict[str, Any], call: str) -> None:
    assert sent(desired, **CAPABLE | fields) == [
        ("/api/v1", {"type": call, call.lower(): {"agent_id": {"value": "S3"}}})
    ]


def test_scheduled_slave_of_1_9_is_brought_down_by_its_machine() -> None:
    assert [path for path, _ in sent("down", SCHEDULED, **CAPABLE)] == ["/master/machine/down"]
