"""A line that leaves `settings` brings back what the members had before it."""

import re
from collections import Counter
from collections.abc import Iterator

import pytest

from .model import EXITS, ZOO_CFG, ZOOKEEPER
from .moves import Command, Edit, Setup
from .parameters import Parameters
from .simulation import Simulation, simulated


@pytest.fixture(autouse=True)
def on_the_model() -> Iterator[None]:
    with simulated():
        yield


def _in_force(simulation: Simulation) -> list[str]:
    members = sorted(simulation.cluster.running(ZOOKEEPER).items())
    return ["".join(re.findall(r"maxClientCnxns=(\d+)", process.files[ZOO_CFG])) for _, process in members]


def _apply(simulation: Simulation, connections: int, **options: object) -> bool:
    simulation.play(Edit("connections", connections))
    return simulation.run(Command(**options))


def _set_by_hand(simulation: Simulation, name: str, value: int) -> None:
    cluster, host = simulation.cluster, simulation.cluster.hosts[name]
    others = re.sub(r"maxClientCnxns=.*\n", "", host.files[ZOO_CFG])
    cluster.write(host, ZOO_CFG, f"{others}maxClientCnxns={value}\n")
    cluster.wait(15.0)
    cluster.stop(host, ZOOKEEPER)
    cluster.start(host, ZOOKEEPER)
    cluster.wait(15.0)


def _begin() -> Simulation:
    return Simulation(Setup("1", Parameters()), Counter())


def test_each_member_gets_back_its_own_value() -> None:
    simulation = _begin()
    _set_by_hand(simulation, "node2", 70)
    before = _in_force(simulation)
    assert _apply(simulation, 200)
    assert _apply(simulation, 300)
    assert _apply(simulation, 0, mode="plan")
    note = "maxClientCnxns reverts to its former value, because its line was deleted from zookeeper.settings"
    assert note in str(simulation.runs[-1].record.entries)
    assert _in_force(simulation) == ["300"] * 3
    assert _apply(simulation, 0)
    assert _in_force(simulation) == before
    assert _apply(simulation, 0)
    assert not simulation.runs[-1].judge.changes


def test_a_later_edit_stays() -> None:
    simulation = _begin()
    first, _, last = _in_force(simulation)
    assert _apply(simulation, 200)
    _set_by_hand(simulation, "node2", 70)
    assert _apply(simulation, 0)
    assert _in_force(simulation) == [first, "70", last]


@pytest.mark.parametrize("changes", [1, 2])
@pytest.mark.parametrize("in_force", [0, 200])
def test_the_value_of_a_killed_apply_is_reverted(in_force: int, changes: int) -> None:
    simulation = _begin()
    before = _in_force(simulation)
    assert _apply(simulation, in_force)
    assert not _apply(simulation, 300, crash_after=changes)
    simulation.cluster.wait(15.0)
    assert _apply(simulation, 0)
    assert _in_force(simulation) == before
    assert not any("Cnxns=300" in host.files.get(ZOO_CFG, "") for host in simulation.cluster.hosts.values())


def test_a_value_that_was_rolled_back_is_not_ours_when_someone_sets_it() -> None:
    simulation = _begin()
    simulation.play(Edit("sync_limit", int(EXITS)))
    assert not _apply(simulation, 200)
    simulation.play(Edit("sync_limit", Parameters().sync_limit))
    _set_by_hand(simulation, "node1", 200)
    assert _apply(simulation, 0)
    assert _in_force(simulation) == ["200", "", ""]


@pytest.mark.parametrize("values", [(300, "200"), ("70", 0, "200"), ("70", 0, 300)], ids=str)
def test_the_entry_ends_when_the_host_has_another_value(values: tuple[int | str, ...]) -> None:
    """After 200, each number is declared, and each text is set by hand. The last text must come back."""
    simulation = _begin()
    for value in (200, *values, 0):
        if isinstance(value, str):
            _set_by_hand(simulation, "node1", int(value))
        else:
            assert _apply(simulation, value)
    assert _in_force(simulation)[0] == [value for value in values if isinstance(value, str)][-1]


@pytest.mark.parametrize("changes", [1, 2, 3])
def test_a_revert_that_was_killed_is_completed(changes: int) -> None:
    simulation = _begin()
    before = _in_force(simulation)
    assert _apply(simulation, 200)
    assert not _apply(simulation, 0, crash_after=changes)
    simulation.cluster.wait(15.0)
    assert _apply(simulation, 0)
    assert _in_force(simulation) == before


def test_a_drift_that_was_repaired_does_not_return() -> None:
    simulation = _begin()
    for name in simulation.parameters.hosts:
        _set_by_hand(simulation, name, 200)
    host = simulation.cluster.hosts["node2"]
    simulation.cluster.write(host, ZOO_CFG, host.files[ZOO_CFG].replace("Cnxns=200", "Cnxns=1"))
    assert _apply(simulation, 200)
    assert _apply(simulation, 0)
    assert _in_force(simulation) == ["200"] * 3


def test_a_host_forgets_a_value_that_has_returned() -> None:
    simulation = _begin()
    assert _apply(simulation, 200)
    assert _apply(simulation, 0)
    _set_by_hand(simulation, "node2", 70)
    _set_by_hand(simulation, "node3", 200)
    by_hand = _in_force(simulation)
    for connections in (0, 300, 0):
        assert _apply(simulation, connections)
    assert _in_force(simulation) == by_hand
