"""The apply of a plan needs no further approval unless another operator has changed the cluster since."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

import pytest

from . import bad_values
from .model import MASTER, SLAVE, ZOO_CFG, ZOOKEEPER
from .moves import Command, Edit, Incident, Move, Setup
from .parameters import Parameters
from .simulation import Simulation, simulated

pytestmark = pytest.mark.slow

APPS = Parameters(marathons="1", mysql="1")
FIVE = Parameters(zookeepers="12345", masters="12345")
MEMBERS = Command("change_members")
UNDISTURBED = {
    "the first rollout": (Setup("1236", APPS, bare=True), Command()),
    "a new slave": (Setup("123", Parameters()), Edit("slaves", "1234"), Command()),
    "restarts after files": (Setup("123", Parameters()), Edit("sync_limit", 6), Edit("cluster", "b"), Command()),
    "a reset of the slaves": (Setup("3", Parameters()), Edit("cpus", 3), Command()),
    "an app": (Setup("6", APPS), Edit("mem", 2048), Command()),
    "a reboot": (Setup("drain", Parameters(marathons="1"), web=3), Command("drain_slaves", slaves="2", reboots=True)),
    "a return": (
        Setup("drain", Parameters(marathons="1"), web=3),
        Command("drain_slaves", slaves="1"),
        Command("return_slaves", slaves="1"),
    ),
    "more members": (Setup("members", Parameters()), Edit("zookeepers", "12345"), MEMBERS),
    "fewer members": (Setup("members", FIVE), Edit("zookeepers", "345"), MEMBERS),
    "fewer slaves": (Setup("members", Parameters()), Edit("slaves", "12"), MEMBERS),
    "more masters": (Setup("members", Parameters()), Edit("masters", "12345"), MEMBERS),
    "another host": (
        Setup("members", Parameters()),
        *(Edit(role, "126") for role in ("zookeepers", "masters", "slaves")),
        MEMBERS,
    ),
    "a restore": (
        Setup("backup", Parameters(marathons="1"), web=2, files=True),
        Command("backup"),
        *(Incident("edit", "node1"), Incident("scale", number=4)),
        Command("restore"),
    ),
}
DEAR = ("more members", "fewer members", "more masters", "another host")
"""The cases that take longest."""


@pytest.fixture(autouse=True)
def model() -> Iterator[None]:
    with simulated():
        yield


def planned(setup: Setup, *moves: Move) -> tuple[Simulation, Command]:
    """Play the moves, the last one as a plan. Return the command that applies it."""
    simulation = Simulation(setup, Counter())
    *earlier, command = moves
    for move in earlier:
        simulation.play(move)
    assert simulation.run(replace(command, mode="plan", approval="")), simulation.runs[-1].error
    return simulation, replace(command, approval="--plan")


def unplanned(simulation: Simulation) -> list[dict[str, str]]:
    gates = [entry for entry in simulation.runs[-1].judge.entries if entry["event"] == "gate"]
    return [row for gate in gates if gate["name"] == "unplanned-change" for row in gate["table"]]


@pytest.mark.parametrize("has_marks", [True, False], ids=["today", "0.4.0"])
@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=pytest.mark.long(part="variants") if name in DEAR else ()) for name in UNDISTURBED],
)
def test_a_plan_applies_in_one_go(name: str, has_marks: bool) -> None:
    simulation, apply = planned(*UNDISTURBED[name])
    if not has_marks:
        for entry in simulation.runs[-1].record.entries:
            entry.pop("files", None)
    assert simulation.run(apply), unplanned(simulation) or simulation.runs[-1].error
    assert simulation.runs[-1].judge.changes


def test_tasks_that_the_apply_has_moved_ask_only_at_their_own_gate() -> None:
    simulation, apply = planned(Setup("3", Parameters(marathons="1"), web=1), Edit("cpus", 3), Command())
    assert not simulation.run(apply)
    assert simulation.run(Command(again="resume", approval="--approve reset-slave-metadata")), unplanned(simulation)


@pytest.mark.parametrize("changes", [1, 4, 7, 10])
def test_an_apply_that_was_killed_is_resumed_within_its_plan(changes: int) -> None:
    simulation, apply = planned(*UNDISTURBED["restarts after files"])
    simulation.play(replace(apply, crash_after=changes))
    assert simulation.run(Command(again="resume", approval="")), unplanned(simulation) or simulation.runs[-1].error


@pytest.mark.parametrize(
    ("name", "incident", "step"),
    [
        ("restarts after files", Incident("edit", "node2"), f"lines in {ZOO_CFG}"),
        ("restarts after files", Incident("tune", "node2", SLAVE), "executor_registration_timeout"),
        ("restarts after files", Incident("kill", "node2", MASTER), "service mesos-master"),
        ("more members", Incident("tune", "node2", ZOOKEEPER), f"lines in {ZOO_CFG}"),
        ("a restore", Incident("edit", "node1"), ZOO_CFG),
        ("a restore", Incident("delete", number=1), "app /files"),
    ],
)
def test_a_later_change_by_somebody_else_asks(name: str, incident: Incident, step: str) -> None:
    simulation, apply = planned(*UNDISTURBED[name])
    simulation.play(incident)
    for command in (apply, Command(again="resume", approval="")):
        assert not simulation.run(replace(command, approval="--plan") if apply.operation else command)
        assert unplanned(simulation)[0]["step"].endswith(step)
    assert simulation.run(Command(again="resume")), simulation.runs[-1].error


def test_an_edit_after_a_kill_in_the_middle_of_its_file_asks() -> None:
    simulation, apply = planned(Setup("2", Parameters()), Edit("cluster", "b"), Command())
    simulation.run(replace(apply, crash_after=1))
    simulation.cluster.write(simulation.cluster.hosts["node1"], "/etc/mesos-master/cluster", "by-hand\n")
    assert not simulation.run(Command(again="resume", approval="--plan"))
    assert [row["host"] for row in unplanned(simulation)] == ["node1"]


def test_a_rollback_is_within_the_plan() -> None:
    simulation, apply = planned(Setup("2", Parameters(), bad_values=True), bad_values.EDITS["2"][0], Command())
    simulation.play(apply)
    assert "runs again, and is healthy" in str(simulation.runs[-1].error)
    assert not unplanned(simulation)
