"""The prediction of a drain, on the slaves that were recorded from Mesos 0.28.0 (nine-chapters/leader_state.json)."""

from copy import deepcopy
from typing import Any

import pytest

from runbook.operations.drain.placement import DrainForecast, Effect
from runbook.services.mesos.registrations import Registrations
from tests.support.recorded.mesos import payload
from tests.support.samples.marathon_answers import in_11, task

ADDRESSES = {f"node{number}": f"198.51.100.1{number}:5051" for number in (1, 2, 3)}
MOVES, RESTARTS, STOPS = Effect


def placement(hosts: str, offered: dict[str, float] | None = None, **fields: Any) -> DrainForecast:
    """Return idle slaves with 768 MB in one rack, and an app with a task on each node whose number is in `hosts`."""
    state = payload("nine-chapters/leader_state.json") | {"frameworks": []}
    for slave in state["slaves"]:
        slave |= {"used_resources": {}, "attributes": {"rack": "r1"}, "resources": slave["resources"] | {"mem": 768}}
        slave["resources"] |= offered or {}
    registrations = Registrations.of(ADDRESSES, state)
    tasks = [task(number, slaveId=registrations.slaves[f"node{host}"].id) for number, host in enumerate(hosts)]
    app = in_11({"id": "hello", "cpus": 0.1, "mem": 16, "instances": len(hosts)}) | fields
    return DrainForecast(registrations, [app], tasks)


@pytest.mark.parametrize(
    ("hosts", "fields", "effects", "reason"),
    [
        ("33", {}, [MOVES, MOVES], ""),
        ("333", {"mem": 500}, [MOVES, MOVES, STOPS], "mem: 500 needed, 268 of 768 free"),
        ("333", {"portDefinitions": [{"port": 8500}], "requirePorts": True}, [MOVES, MOVES, STOPS], "8500"),
        ("13", {"constraints": [["hostname", "UNIQUE"]]}, [MOVES], ""),
        ("123", {"constraints": [["hostname", "UNIQUE"]]}, [STOPS], "constraint hostname UNIQUE"),
        ("3", {"constraints": [["rack", "UNIQUE"]]}, [RESTARTS], "a task is on r1 already"),
        ("3", {"upgradeStrategy": {"maximumOverCapacity": 0}}, [RESTARTS], "no additional task"),
        ("3", {"container": {"volumes": [{"hostPath": "/data", "mode": "RW"}]}}, [RESTARTS], "writes to /data"),
        ("3", {"container": {"volumes": [{"hostPath": "/data", "mode": "RO"}]}}, [MOVES], ""),
        ("3", {"container": {"volumes": [{"persistent": {"size": 1}}]}}, [STOPS], "persistent volume"),
    ],
)
def test_effect_and_reason_of_each_task(hosts: str, fields: dict[str, Any], effects: list[Effect], reason: str) -> None:
    moves = placement(hosts, **fields).drain("node3")
    assert [move.effect for move in moves] == effects
    assert reason in moves[-1].reason
    assert "node3" not in [move.to for move in moves]


@pytest.mark.parametrize(("resource", "amount", "total"), [("cpus", 0.1, 0.3), ("mem", 32.1, 96.3), ("disk", 0.1, 0.3)])
def test_resources_are_rounded_as_by_mesos(resource: str, amount: float, total: float) -> None:
    moves = placement("3" * 7, offered={resource: total}, **{resource: amount}).drain("node3")
    assert [move.effect for move in moves] == [MOVES] * 6 + [STOPS]


def test_later_slaves_have_the_tasks_of_earlier_ones() -> None:
    model = placement("13")
    assert [[move.to for move in model.drain(f"node{n}")] for n in (3, 2, 1)] == [["node2"], ["node1"], ["", ""]]


def test_surplus_of_an_interrupted_drain_needs_no_room() -> None:
    (move,) = placement("123", constraints=[["hostname", "UNIQUE"]]).drain("node3", {"/hello": 2})
    assert move.effect is MOVES


def test_tasks_of_other_frameworks_stop() -> None:
    registrations = Registrations.of(ADDRESSES, payload("nine-chapters/leader_state.json"))
    model = DrainForecast(registrations, (), ())
    assert [move.effect for host in ADDRESSES for move in model.drain(host)] == [STOPS] * 8


@pytest.mark.parametrize(
    ("volume", "fields", "fate"),
    [
        ({"hostPath": "/data"}, {}, "/data: it restarts on another host WITHOUT this data"),
        ({"hostPath": "/data"}, {"mem": 1000}, "/data: it may restart on another host WITHOUT this data"),
        ({"hostPath": "/data"}, {"constraints": [["hostname", "CLUSTER", "198.51.100.13"]]}, "/data"),
        ({"containerPath": "db", "persistent": {"size": 1}}, {}, "persistent volume db"),
        ({"containerPath": "/db", "external": {"name": "db"}}, {}, "external volume db"),
    ],
)
def test_task_with_data_is_interrupted_even_as_a_surplus(volume: Any, fields: dict[str, Any], fate: str) -> None:
    model = placement("13", container={"volumes": [volume | {"mode": "RW"}]}, **fields)
    (move,) = model.drain("node3", {"/hello": 1})
    assert (move.effect is MOVES, move.fate_of_data) == (False, fate)


def test_a_copy_of_the_forecast_has_an_account_of_its_own() -> None:
    model = placement("33", mem=500)
    assert deepcopy(model).drain("node3") == model.drain("node3")
    foreign = DrainForecast(Registrations.of(ADDRESSES, payload("nine-chapters/leader_state.json")), (), ())
    assert deepcopy(foreign).drain("node3") == foreign.drain("node3") != []


def test_tasks_of_a_lost_slave_end_before_they_are_replaced() -> None:
    assert [move.effect for move in placement("133").lose("node3")] == [RESTARTS, RESTARTS]
