"""Daemons start together only where none of their kind has ever run."""

from collections import Counter
from collections.abc import Iterator

import pytest

from runbook.engine.applying.waves import Waves
from runbook.services.common.daemon.steps import AllowUnitStart

from .model import MASTER, SLAVE, ZOOKEEPER
from .moves import Command, Incident, Setup
from .parameters import Parameters
from .simulation import Simulation, simulated


@pytest.fixture
def together(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """The labels of the daemons that were started together."""
    labels: list[str] = []
    make_together = Waves.make_together

    def note(waves, runs, conditions) -> None:
        make_together(waves, runs, conditions)
        if all(run.finished for run in runs):
            labels.extend(runs[0].daemons)

    monkeypatch.setattr(Waves, "make_together", note)
    with simulated():
        yield labels


def just_installed() -> Simulation:
    """Return bare hosts with the drop-ins that come with the installation of Mesos, which the model leaves out."""
    simulation = Simulation(Setup("123", Parameters(), bare=True), Counter())
    for host in simulation.cluster.hosts.values():
        for daemon in (MASTER, SLAVE):
            path = AllowUnitStart(daemon).path
            host.files[path], host.modified[path] = "", 0.0
    return simulation


def test_the_first_rollout_starts_each_kind_together(together: list[str]) -> None:
    simulation = just_installed()
    assert simulation.run(Command(approval=""))
    assert together == [f"service {name}" for name in (ZOOKEEPER, MASTER, SLAVE)]


def test_a_cluster_that_is_down_is_no_first_rollout(together: list[str]) -> None:
    simulation = Simulation(Setup("123", Parameters()), Counter())
    together.clear()
    for daemon in (SLAVE, MASTER, ZOOKEEPER):
        for name in list(simulation.cluster.running(daemon)):
            simulation.play(Incident("kill", name, daemon))
    assert simulation.run(Command())
    assert together == []


@pytest.mark.parametrize("third", ["is unused", "has run", "does not answer"])
@pytest.mark.parametrize(("chapter", "daemon"), [("1", ZOOKEEPER), ("2", MASTER), ("3", SLAVE)])
def test_a_host_that_is_left_out_counts(together: list[str], chapter: str, daemon: str, third: str) -> None:
    simulation = just_installed()
    if chapter != "1":
        assert simulation.run(Command(last=str(int(chapter) - 1)))
    if third == "has run":
        simulation.run(Command(first=chapter, last=chapter, hosts="node3"))
        assert "node3" in simulation.cluster.running(daemon)
    simulation.cluster.hosts["node3"].firewalled = third == "does not answer"
    simulation.run(Command(first=chapter, last=chapter, hosts="node1,node2"))
    assert (f"service {daemon}" in together) is (third == "is unused")
