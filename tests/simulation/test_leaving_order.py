"""Members that do not work leave first, because the change needs the votes of the others."""

from collections import Counter
from collections.abc import Iterator

import pytest

from .commands import Run
from .model import MASTER, ZOO_CFG, ZOOKEEPER
from .moves import Command, Edit, Incident, Setup
from .parameters import Parameters
from .simulation import Simulation, simulated

CHANGE = Command("change_members")
FIVE = Parameters(zookeepers="12345")


@pytest.fixture(autouse=True)
def on_the_model() -> Iterator[None]:
    with simulated():
        yield


def _break_daemon(simulation: Simulation, name: str, daemon: str) -> None:
    for kind in ("spoil", "kill", "revive"):
        simulation.play(Incident(kind, name, daemon))


def _begin_shrinking(broken: str) -> Simulation:
    simulation = Simulation(Setup("members", FIVE), Counter())
    _break_daemon(simulation, broken, ZOOKEEPER)
    simulation.play(Edit("zookeepers", "123"))
    return simulation


def _assert_complete(simulation: Simulation, daemon: str, names: set[str]) -> None:
    assert simulation.run(CHANGE), simulation.runs[-1].error
    assert simulation.cluster.running(daemon).keys() == names
    assert not list(simulation.parameters.differences(simulation.cluster, "12"))


def test_a_member_that_does_not_serve_leaves_first() -> None:
    _assert_complete(_begin_shrinking("node4"), ZOOKEEPER, {"node1", "node2", "node3"})


def test_a_removal_that_has_begun_continues_after_its_member_has_recovered(monkeypatch: pytest.MonkeyPatch) -> None:
    def kill_after_a_new_list(run: Run, crash_after: int = 0, **_: object) -> None:
        run.crashed |= bool(crash_after) and ZOO_CFG in run.judge.changes[-1][1]

    simulation = _begin_shrinking("node4")
    with monkeypatch.context() as patch:
        patch.setattr(Run, "may_stop", kill_after_a_new_list)
        simulation.play(CHANGE)
    assert sum("server.4" in host.files[ZOO_CFG] for host in simulation.cluster.hosts.values()) == 4
    simulation.play(Incident("repair"))
    _assert_complete(simulation, ZOOKEEPER, {"node1", "node2", "node3"})


def test_a_master_that_does_not_vote_is_replaced_first() -> None:
    simulation = Simulation(Setup("members", Parameters(slaves="12345")), Counter())
    assert simulation.cluster.elected[1] == "node1"
    _break_daemon(simulation, "node3", MASTER)
    simulation.play(Edit("masters", "145"))
    _assert_complete(simulation, MASTER, {"node1", "node4", "node5"})
