"""The plan of an upgrade of Mesos names the restarts that follow the package, and the tasks that they may end."""

from collections import Counter
from collections.abc import Iterator

import pytest

from runbook.services.mesos.slave.forecast import ENDED_TASKS

from .moves import Command, Edit, Setup
from .parameters import Parameters
from .simulation import Simulation, simulated


@pytest.fixture
def simulation() -> Iterator[Simulation]:
    """A cluster before an upgrade. node3 is a master and a slave; node4 is only a slave."""
    with simulated():
        simulation = Simulation(Setup("23", Parameters(slaves="34", marathons="1"), web=4), Counter())
        simulation.play(Edit("mesos", "1.0.4-2.0.1"))
        yield simulation


def entries(simulation: Simulation, event: str) -> list[dict]:
    return [entry for entry in simulation.runs[-1].record.entries if entry["event"] == event]


def test_the_plan_shows_each_restart(simulation: Simulation) -> None:
    simulation.play(Command(mode="plan"))
    restarted = {(step["host"], step["step"]) for step in entries(simulation, "step") if "restart" in step["summary"]}
    masters = {(f"node{number}", "service mesos-master") for number in "123"}
    assert restarted == masters | {(f"node{number}", "service mesos-slave") for number in "34"}


def test_the_plan_has_the_gate_of_a_restart_that_ends_tasks(simulation: Simulation) -> None:
    for host in simulation.cluster.hosts.values():
        simulation.cluster.write(host, ENDED_TASKS, "")
    simulation.play(Command(mode="plan"))
    assert {entry["name"] for entry in entries(simulation, "gate_expected")} == {"upgrade", "interrupt-tasks"}
    # Chapter 3 may begin before the slaves have found the new leader. It then stops: their tasks are unknown.
    simulation.play(Command(approval="--plan"))
    assert simulation.run(Command(approval="--plan")), simulation.runs[-1].error
