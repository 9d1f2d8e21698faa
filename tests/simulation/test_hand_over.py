"""A member that leaves while it leads is stopped and started first. It runs afterwards, however that stop ends."""

from collections import Counter
from collections.abc import Iterator

import pytest

from . import shell
from .model import ZOOKEEPER, Refused
from .moves import Command, Edit, Incident, Setup
from .parameters import Parameters
from .simulation import Simulation, simulated

LEADER = "node5"


@pytest.fixture
def simulation() -> Iterator[Simulation]:
    with simulated():
        simulation = Simulation(Setup("members", Parameters(zookeepers="12345")), Counter())
        cluster = simulation.cluster
        cluster.zookeeper_leader = LEADER
        cluster.settle()
        simulation.play(Edit("zookeepers", "123"))
        yield simulation


def test_a_leader_whose_stop_is_refused_is_left_alone(simulation: Simulation) -> None:
    process = simulation.cluster.running(ZOOKEEPER)[LEADER]
    for name in ("node1", "node2"):
        simulation.play(Incident("kill", name, ZOOKEEPER))
    assert not simulation.run(Command("change_members"))
    assert f"can do without {LEADER}" in str(simulation.runs[-1].error)
    assert simulation.cluster.running(ZOOKEEPER)[LEADER] is process


def test_a_leader_whose_stop_ends_with_an_error_is_started_again(
    simulation: Simulation, monkeypatch: pytest.MonkeyPatch
) -> None:
    perform = shell.perform

    def fail_after_a_stop(cluster, host, step, change) -> None:
        perform(cluster, host, step, change)
        if "stop" in change.actions:
            raise Refused("the stop timed out")

    monkeypatch.setattr(shell, "perform", fail_after_a_stop)
    assert not simulation.run(Command("change_members"))
    assert "the stop timed out" in str(simulation.runs[-1].error)
    assert LEADER in simulation.cluster.running(ZOOKEEPER)
