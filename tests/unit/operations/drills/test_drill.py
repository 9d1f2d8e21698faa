"""A drill names the tasks and the data that it puts at stake, claims only what it saw, and always ends its fault."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, cast

import pytest

from runbook import events
from runbook.engine import outcomes
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.request import GateAnswer
from runbook.engine.hosts import Hosts, Output
from runbook.engine.modes import Mode
from runbook.engine.typed_events import decode
from runbook.errors import ApplyFailed, CheckFailed, GateRefused, HostUnreachable, LockHeld
from runbook.hosts.facts import Unknown
from runbook.operations.drills import FailoverDrill, chapter
from runbook.operations.drills.observer import Observer
from runbook.operations.drills.removal import Removals, removal
from runbook.operations.drills.scenario import ClusterSnapshot
from runbook.services.marathon.instances import stalls
from runbook.services.mesos.client import MesosMaster
from tests.support.doubles.slaves import SITE, FakeSlaves

BEFORE = ClusterSnapshot(
    leaders={"zookeeper": "node1", "mesos_master": "node1", "marathon": "node1"},
    detection={"zookeeper": 10, "mesos_master": 12, "marathon": 14, "mesos_slave": 90},
    tasks={"db.2": "node3"},
)
Journal = list[dict[str, Any]]


@pytest.fixture(autouse=True)
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeSlaves:
    """A healthy cluster, in which `/db` writes to a directory of node3. Checks are evaluated once."""
    monkeypatch.setattr("runbook.engine.checks.poll", lambda ask, **options: ask())
    monkeypatch.setattr(ClusterSnapshot, "ask", lambda site: BEFORE)
    monkeypatch.setattr(chapter, "_check_health", lambda site: CheckOutcome(True, "healthy"))
    monkeypatch.setattr(stalls, "is_stalled", lambda host: False)
    cluster = FakeSlaves(monkeypatch)
    cluster.deploy("/db", "node3", container={"volumes": [{"hostPath": "/srv/db", "mode": "RW"}]})
    return cluster


@pytest.fixture
def journal() -> Iterator[Journal]:
    journal: Journal = []
    unsubscribe = events.subscribe(journal.append)
    yield journal
    unsubscribe()


def drill(mode: Mode = Mode.APPLY, *, yes: bool = False) -> FailoverDrill:
    operation = FailoverDrill.included(replace(Hosts.of(SITE, mode=mode), approval=Approval(yes)))
    operation.configure(drill="slave", host="node3")
    return operation


def test_refused_drill_is_skipped_and_its_gate_is_the_one_of_the_plan(journal: Journal) -> None:
    drill(Mode.PLAN).run()
    with pytest.raises(GateRefused, match="/db keeps data in /srv/db: it restarts on another host WITHOUT this data"):
        drill().run()
    last = {event["event"]: event for event in journal}
    expected = {event["name"]: event["plan"] for event in journal if event["event"] == "gate_expected"}
    assert last["gate"]["plan"] == expected["drill-slave"]
    assert last["gate"]["table"][-1]["subject"] == "/db: db.2"
    assert (last["step"]["host"], last["step"]["status"]) == ("node3", "skipped")


def test_the_plan_of_a_drill_fails_on_a_cluster_that_is_not_healthy(journal: Journal, monkeypatch) -> None:
    monkeypatch.setattr(chapter, "_check_health", lambda site: CheckOutcome(False, "no master leads"))
    drill(Mode.PLAN).run()
    checks = [decode(event) for event in journal if event["event"] == "check"]
    assert outcomes.of_section(checks, Mode.PLAN) == "failed"


@pytest.mark.parametrize(
    ("state", "text"), [(True, "on node2 has stalled"), (Unknown("it hangs"), "could not read .* on node2")]
)
def test_no_drill_begins_unless_the_standbys_can_take_over(journal, monkeypatch, state, text) -> None:
    monkeypatch.setattr(stalls, "is_stalled", lambda host: host.name == "node2" and state)
    with pytest.raises(CheckFailed, match=text):
        drill(yes=True).run()
    assert not [event for event in journal if event["event"] in ("gate", "step")]


def test_approval_of_a_drill_does_not_let_an_app_leave_its_data() -> None:
    approval = Approval(terminal=lambda request, _: GateAnswer(request.name == "drill-slave", "terminal"))
    operation = FailoverDrill.included(replace(Hosts.of(SITE, mode=Mode.APPLY), approval=approval))
    operation.configure(drill="slave", host="node3")
    with pytest.raises(GateRefused, match=r"'move-app-data' was not approved.*/srv/db"):
        operation.run()


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.VERIFY])
def test_reaction_is_not_evaluated_without_a_fault(journal: Journal, mode: Mode) -> None:
    drill(mode).run()
    assert (journal[-1]["name"], journal[-1]["evaluated"]) == ("the cluster reacts", False)


def test_cluster_must_still_be_healthy_after_the_approval(monkeypatch: pytest.MonkeyPatch) -> None:
    health = iter([CheckOutcome(True, "healthy"), CheckOutcome(False, "node2 is down")])
    monkeypatch.setattr(chapter, "_check_health", lambda site: next(health))
    with pytest.raises(CheckFailed, match="node2 is down"):
        drill(yes=True).run()


def test_cluster_is_not_as_before_if_an_app_has_left_its_data(cluster: FakeSlaves) -> None:
    scenario = drill()._build_scenario()
    assert chapter._compare_with_prediction(Hosts(SITE, SITE.hosts), scenario, []).holds
    cluster.running.clear()
    cluster.start("/db", "node2")
    outcome = chapter._compare_with_prediction(Hosts(SITE, SITE.hosts), scenario, [])
    assert (outcome.holds, outcome.text) == (False, "/db runs elsewhere, without /srv/db of node3")


@pytest.mark.parametrize(
    ("output", "status", "error"),
    [
        (Output("removed\n", status=0), "changed", LockHeld),
        (Output(error=HostUnreachable("")), "unreachable", ApplyFailed),
    ],
)
def test_fault_is_undone_without_the_lock(
    journal: Journal, monkeypatch: pytest.MonkeyPatch, output: Output, status: str, error: type[Exception]
) -> None:
    def refuse(*_: object) -> None:
        raise LockHeld("someone else has the lock")

    operation = drill()
    scenario = operation._build_scenario()
    monkeypatch.setattr(Hosts, "apply", refuse)
    monkeypatch.setattr(Hosts, "run", lambda hosts, script, deadline: {"node3": output})
    with pytest.raises(error):
        operation._inject_fault(scenario, Observer(SITE))
    assert [event["event"] for event in journal] == ["sent", "returned", "step"]
    assert (journal[-1]["step"], journal[-1]["status"]) == ("undo: freeze Mesos slave", status)


@pytest.mark.parametrize(
    ("is_listed", "is_new", "metrics", "verdict"),
    [
        (True, False, {"master/slave_removals": 4}, (False, True)),
        (False, False, {"master/slave_removals": 3}, (False, True)),
        (False, False, {"master/slave_removals": 4}, (True, True)),
        (False, True, {"master/slave_removals": 0}, (False, False)),
        (False, True, {"master/recovery_slave_removals": 1}, (True, True)),
    ],
)
def test_absent_slave_counts_as_removed_only_if_a_counter_rose(
    cluster: FakeSlaves, is_listed: bool, is_new: bool, metrics: dict[str, float], verdict: tuple[bool, bool]
) -> None:
    cluster.metrics = lambda: metrics  # type: ignore[attr-defined]
    if not is_listed:
        del cluster.slaves["node3"]
    before = Removals("another" if is_new else cluster.state()["id"], 3)
    outcome = removal(cast(MesosMaster, cluster), SITE.hosts[2], before, 600)
    assert (outcome.holds, outcome.evaluated) == verdict
