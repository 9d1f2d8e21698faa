"""The short search: a state machine of Hypothesis, and the proof that the search finds known defects."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

import pytest
from hypothesis import HealthCheck, Phase, note, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule, run_state_machine_as_test

from . import drawing
from .defects import DEFECTS, hunt
from .invariants import Violation
from .model import MASTER, SLAVE, ZOOKEEPER
from .moves import Command, Edit, Incident, Move, Setup
from .parameters import Parameters
from .search import replay
from .simulation import Simulation, simulated

SCENARIOS = {
    "1": 40,
    "2": 40,
    "3": 25,
    "4": 15,
    "6": 25,
    "123": 8,
    "23": 20,
    "drain": 25,
    "members": 15,
    "backup": 15,
    "routes": 15,
    "bad": 20,
    "outage": 20,
    "ports": 10,
    "image": 10,
    "full": 6,
    "failing": 4,
}
"""How many scenarios are played about each subject."""
DEAR = ("2", "3", "23")
"""The subjects whose scenarios take longest. `123` has their chapters too."""
FOUND = {
    "the plan of a restore names a machine in maintenance by its address": (
        Setup("backup", Parameters(marathons="1")),
        Incident("schedule", "node1", number=2),
        Command("backup"),
        Incident("schedule", "node1"),
        Command("restore", mode="plan"),
        Command("restore", approval="--plan"),
    ),
    "a rollback may remove the address of the masters from a new member without Mesos": (
        Setup("members", Parameters(zookeepers="12345", masters="12345")),
        Edit("zookeepers", "13456"),
        Incident("cut", "node5", MASTER),
        Command("change_members"),
    ),
    "a member that came back late does not go before one that is stopped": (
        Setup("1", Parameters(), bare=True),
        Edit("sync_limit", 6),
        Incident("slow", "node1", number=100),
        Command(),
        Edit("sync_limit", 7),
    ),
    "the masters grow although one has the new quorum already, and needs another restart": (
        Setup("2", Parameters()),
        Edit("masters", "12345"),
        Incident("failover"),
        Command(hosts="2"),
        Edit("cluster", "c"),
        Incident("failover"),
        Command(approval="n", meanwhile=Incident("kill", "node1", MASTER)),
    ),
    "a rerun does not succeed while a slow master is missing": (
        Setup("2", Parameters()),
        Edit("masters", "12345"),
        Incident("slow", "node4", number=100),
        Command(meanwhile=Incident("cut", "node4", MASTER)),
        Command(),
    ),
    "a drain kills no task while another one is being replaced": (
        Setup("drain", Parameters(marathons="1"), web=2),
        Command("drain_slaves", slaves="2", meanwhile=Incident("replace", "node1"), when=4),
    ),
    "a drain does not kill the successor of a task that its plan named": (
        Setup("drain", Parameters(marathons="1"), web=1),
        Incident("scale", number=4),
        Command("drain_slaves", slaves="2", meanwhile=Incident("replace", "node2"), when=4),
    ),
    "the masters grow although the leader has the new quorum before the others": (
        Setup("2", Parameters(masters="12345")),
        Edit("masters", "123"),
        Incident("kill", "node3", MASTER),
        Command(meanwhile=Incident("kill", "node1", MASTER)),
        Incident("kill", "node2", MASTER),
        Command(),
        Edit("masters", "12345"),
    ),
    "a drain does not build on the surplus of another": (
        Setup("drain", Parameters(marathons="1"), web=3),
        Command("drain_slaves", slaves="1", meanwhile=Incident("scale", number=4)),
        Command("drain_slaves", slaves="2", meanwhile=Incident("firewall", "node1"), when=5),
    ),
    "an election of ZooKeeper is no outage": (
        Setup("1", Parameters()),
        Edit("sync_limit", 6),
        Command(meanwhile=Incident("kill", "node2", ZOOKEEPER)),
    ),
    "a rerun asks before it restarts masters with a smaller quorum": (
        Setup("2", Parameters(masters="12345")),
        Edit("masters", "123"),
        Command(),
    ),
    "the masters grow while one of them is stopped": (
        Setup("2", Parameters()),
        Edit("masters", "12345"),
        Incident("kill", "node3", MASTER),
    ),
    "a reset of a slave does not start a second database": (
        Setup("3", Parameters(marathons="1", mysql="1")),
        Edit("cpus", 3),
    ),
    "a new master does not stand in for a stopped one": (
        Setup("2", Parameters()),
        Edit("masters", "12345"),
        Incident("kill", "node2", MASTER),
        Command(hosts="5"),
    ),
    "a reset names the tasks of a slave that the leader does not list": (
        Setup("3", Parameters(marathons="1"), web=4),
        Edit("cpus", 3),
        Incident("kill", "node3", SLAVE),
        Incident("kill", "node1", MASTER),
    ),
    "a backup does not save the empty schedule of a master that has just restarted": (
        Setup("backup", Parameters(marathons="1")),
        Incident("schedule", "node1", number=1),
        Command("backup", parts="mesos", meanwhile=Incident("failover"), when=7),
    ),
    "a restore saves a quota that was set while it saved the earlier one": (
        Setup("backup", Parameters(marathons="1")),
        Incident("quota", number=1),
        Command("backup", parts="mesos"),
        Incident("quota", number=2),
        Command("restore", parts="mesos", meanwhile=Incident("quota", number=3), when=3),
    ),
    "a restore that cannot confirm its change records a result": (
        Setup("backup", Parameters(marathons="1")),
        Incident("quota", number=2),
        Command("backup"),
        Incident("quota", number=1),
        Command("restore", meanwhile=Incident("failover"), when=15),
    ),
    "a restore of znodes names a slave that the leader does not list": (
        Setup("backup", Parameters(marathons="1"), web=2),
        Command("backup", parts="znodes"),
        Incident("scale", number=4),
        Incident("kill", "node3", SLAVE),
        Incident("failover"),
        Incident("stop"),
        Command("restore", parts="znodes"),
    ),
    "an app that a restore only waits for is not recorded as changed": (
        Setup("backup", Parameters(marathons="1"), web=2),
        Command("backup", parts="apps"),
        Incident("slow", "node1", number=100),
        Incident("replace", "node1"),
        Command("restore", parts="apps"),
    ),
}
"""Scenarios in which the search found a defect."""


class Operator(RuleBasedStateMachine):
    """One scenario. The invariants are judged inside the rules, at each change and each entry of the journal."""

    def __init__(self, subject: str, counts: Counter[str]) -> None:
        super().__init__()
        self.subject, self.counts = subject, counts

    @initialize(dice=st.randoms())
    def begin(self, dice: Random) -> None:
        setup = drawing.setup(dice.choice, [self.subject])
        note(f"    {setup!r},")
        with simulated():
            self.simulation = Simulation(setup, self.counts)

    @rule(dice=st.randoms())
    def operate(self, dice: Random) -> None:
        """An edit, incidents, perhaps a plan, and an apply."""
        for move in drawing.turn(dice.choice, self.simulation):
            self._play(move)

    @precondition(lambda self: self.simulation.runs)
    @rule(dice=st.randoms())
    def disturb(self, dice: Random) -> None:
        self._play(drawing.incident(dice.choice, self.simulation))

    def _play(self, move: Move) -> None:
        note(f"    {move!r},")
        simulation, self.simulation = self.simulation, None  # one that has failed is not finished
        with _failing():
            simulation.play(move)
        self.simulation = simulation

    def teardown(self) -> None:
        super().teardown()
        if getattr(self, "simulation", None) is not None:
            with _failing():
                self.simulation.finish()


@contextmanager
def _failing() -> Iterator[None]:
    """Run the product on the model. Turn a violation into the kind of error that Hypothesis shrinks."""
    try:
        with simulated():
            yield
    except Violation as violation:
        raise AssertionError(str(violation)) from violation


@pytest.mark.parametrize(
    "subject",
    [
        pytest.param(subject, marks=pytest.mark.long(part="variants") if subject in DEAR else ())
        for subject in SCENARIOS
    ],
)
@pytest.mark.slow
def test_no_scenario_violates_an_invariant(subject: str) -> None:
    counts: Counter[str] = Counter()
    options = settings(
        max_examples=SCENARIOS[subject],
        stateful_step_count=3,
        derandomize=True,
        database=None,
        deadline=None,
        phases=[Phase.generate, Phase.shrink],
        suppress_health_check=list(HealthCheck),
    )
    run_state_machine_as_test(lambda: Operator(subject, counts), settings=options)
    assert counts["commands"] > SCENARIOS[subject]
    assert counts["changes"] > 0


@pytest.mark.parametrize("name", FOUND)
def test_scenario_that_revealed_a_defect_passes(name: str) -> None:
    with _failing():
        replay(*FOUND[name])


def test_slaves_restart_right_after_the_masters_without_an_unplanned_gate() -> None:
    with _failing():
        simulation = Simulation(Setup("23", Parameters(marathons="1"), web=3), Counter())
        for move in (Edit("cluster", "b"), Edit("timeout", "6mins"), Command(mode="plan", approval="")):
            simulation.play(move)
        assert simulation.run(Command(approval="--plan")), simulation.runs[-1].error


def test_mesos_moves_to_another_znode_once_all_its_daemons_are_stopped() -> None:
    with _failing():
        simulation = Simulation(Setup("123", Parameters()), Counter())
        simulation.play(Edit("zk_path", "/other"))
        for daemon in (MASTER, SLAVE):
            assert not simulation.run(Command(approval=""))
            assert not simulation.runs[-1].judge.changes
            for host in simulation.parameters.hosts:
                simulation.play(Incident("kill", host, daemon))
        assert simulation.run(Command(approval=""))
    assert simulation.cluster.znodes_in_use() == {"/other"}


@pytest.mark.long(part="variants")
@pytest.mark.slow
@pytest.mark.parametrize("name", DEFECTS)
def test_search_finds_a_defect_that_is_put_back(name: str) -> None:
    """One scenario is played. Only if a change has moved the scenarios does the search go on: then renew `found_by`."""
    defect = DEFECTS[name]
    _, example = hunt(defect, seed=1, first=defect.found_by, limit=defect.found_by + 299)
    assert example is not None
