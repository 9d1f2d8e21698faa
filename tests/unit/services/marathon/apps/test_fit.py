"""Room for a task on slaves with reservations or numeric attributes (`ResourceMatcher.scala`, `Constraints.scala`)."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from runbook.pages.board.readers import reason_to_wait
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.diagnose import explain
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonTask
from runbook.services.mesos.model import ClusterState
from tests.support.samples.capacity import capacity_of

Json = dict[str, Any]
ALL = {"cpus": 4.0, "mem": 4096.0, "disk": 1000.0, "ports": "[8401-8599]"}
HALF = {"cpus": 2.0, "mem": 2048.0, "ports": "[8401-8500]"}
APP = {"id": "/web", "cpus": 1, "mem": 16}


def slaves(*fields: Json, role: str | None = None, version: str = "1.8.222") -> ClusterCapacity:
    """Return slaves with these fields as a Marathon of `role` sees them. With an empty role, Marathon is not asked."""
    entries = [
        {"id": f"S{number}", "hostname": f"node{number}", "active": True, "resources": ALL} | own
        for number, own in enumerate(fields)
    ]
    table = capacity_of({"slaves": entries, "frameworks": []})
    marathon = SimpleNamespace(info=lambda: {"version": version, "marathon_config": {"mesos_role": role}})
    return table if role == "" else table.seen_by(cast(Marathon, marathon))


def fits(app: Json, table: ClusterCapacity, *tasks: Json) -> list[bool | None]:
    return [fit.fits for fit in table.place(APP | app, map(MarathonTask.of, tasks)).slaves]


@pytest.mark.parametrize(
    ("app", "reserved", "used", "role", "expected"),
    [
        ({}, ALL, 0, None, False),
        ({}, ALL, 0, "public", True),
        ({}, ALL, 0, "", None),
        ({"role": "public"}, ALL, 0, None, True),
        ({"acceptedResourceRoles": ["*"]}, ALL, 0, "public", False),
        ({"acceptedResourceRoles": ["*"]}, ALL, 0, "", False),
        ({"acceptedResourceRoles": ["public"]}, ALL, 0, None, False),
        ({"acceptedResourceRoles": ["public"]}, None, 0, "public", False),
        ({"acceptedResourceRoles": ["*"]}, None, 3, None, True),
        ({}, HALF, 1, None, True),
        ({}, HALF, 2, None, None),
        ({"cpus": 3}, HALF, 0, None, False),
        ({"ports": [8450], "requirePorts": True}, HALF, 0, None, False),
        ({"ports": [8550], "requirePorts": True}, HALF, 0, None, True),
    ],
)
def test_only_resources_of_the_apps_roles_count(
    app: Json, reserved: Json | None, used: float, role: str | None, expected: bool | None
) -> None:
    slave = {"reserved_resources": {"public": reserved} if reserved else {}, "used_resources": {"cpus": used}}
    assert fits(app, slaves(slave, role=role)) == [expected]


def test_a_waiting_app_names_the_reservation() -> None:
    queue = [{"app": APP, "count": 1, "delay": {"timeLeftSeconds": 0}}]
    (finding,) = explain(APP, queue, slaves({"reserved_resources": {"public": ALL}}))
    assert finding.evidence.endswith("cannot use the resources that are reserved for public")
    assert "acceptedResourceRoles" in finding.hint


@pytest.mark.parametrize(("version", "expected"), [("1.1.1", False), ("1.3.0", True)])
def test_marathon_1_1_reads_numeric_attributes_as_empty(version: str, expected: bool) -> None:
    racks = slaves({"attributes": {"rack": 1.0}}, {"attributes": {"rack": 2.0}}, version=version)
    on_first = {"slaveId": "S0", "host": "node0"}
    assert fits({"constraints": [["rack", "UNIQUE"]]}, racks, on_first) == [False, expected]
    assert fits({"constraints": [["rack", "CLUSTER", "1"]]}, racks) == [expected, False]


def test_the_board_keeps_the_reservations_of_a_slave() -> None:
    entry = {"id": "S0", "hostname": "node0", "resources": ALL, "reserved_resources": {"public": ALL}}
    cluster = ClusterState.of({"slaves": [entry]})
    assert list(cluster.slaves[0].reserved_resources) == ["public"]
    table = ClusterCapacity(cluster.slaves)
    assert reason_to_wait(APP | {"acceptedResourceRoles": ["*"]}, (), table) == "none of 1 slave has room: roles on 1"


@pytest.mark.parametrize(("state", "is_free"), [("TASK_FAILED", True), ("TASK_RUNNING", False)])
def test_an_ended_task_that_is_still_listed_occupies_no_host(state: str, is_free: bool) -> None:
    listed = {"slaveId": "S0", "host": "node0", "state": state}
    assert fits({"constraints": [["hostname", "UNIQUE"]]}, slaves({}), listed) == [is_free]
