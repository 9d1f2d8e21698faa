"""All members of ZooKeeper are down, and only node3 has data."""

from collections import Counter
from collections.abc import Iterator

import pytest

from .model import SNAPSHOTS, ZOOKEEPER
from .moves import Command, Incident, Setup
from .parameters import Parameters
from .simulation import Simulation, simulated


@pytest.fixture
def simulation() -> Iterator[Simulation]:
    with simulated():
        simulation = Simulation(Setup("1", Parameters()), Counter())
        for name in ("node1", "node2", "node3"):
            simulation.play(Incident("kill", name, ZOOKEEPER))
        for name in ("node1", "node2"):
            simulation.cluster.hosts[name].data.remove(SNAPSHOTS)
        yield simulation


def test_the_member_with_data_starts_first(simulation: Simulation) -> None:
    assert simulation.run(Command(approval=""))
    members = simulation.cluster.running(ZOOKEEPER)
    assert sorted(members, key=lambda name: members[name].started) == ["node3", "node1", "node2"]


@pytest.mark.parametrize("mode", ["plan", "apply"])
def test_it_cannot_be_left_out(simulation: Simulation, mode: str) -> None:
    assert not simulation.run(Command(mode=mode, hosts="node1,node2"))
    assert not simulation.cluster.running(ZOOKEEPER)


def test_empty_members_form_no_quorum_while_its_host_does_not_answer(simulation: Simulation) -> None:
    simulation.cluster.hosts["node3"].firewalled = True
    assert not simulation.run(Command(hosts="node1,node2"))
    assert len(simulation.cluster.running(ZOOKEEPER)) < 2
