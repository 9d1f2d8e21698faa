"""Whether Marathon works after a restart of ZooKeeper, with a fake one on the loopback."""

from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode, Status, Verdict
from runbook.engine.results import ApplyResult, StepResult
from runbook.errors import EndpointUnreachable, GateRefused, NoLeader
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.questions import marathon_framework
from runbook.services.zookeeper import marathon as zookeeper_marathon
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.services.zookeeper.marathon import (
    CANARY,
    REGISTERED,
    MarathonProbe,
    before_restart,
    canary,
    without_restart,
)
from runbook.site import Site
from tests.support.doubles.marathon import FakeMarathon, marathon_site, parameters
from tests.support.models.host import ModelHost, on_models
from tests.support.recorded.mesos import payload
from tests.support.recorded.zookeeper import site as zookeeper_site
from tests.support.running.opening import opener
from tests.support.samples.capacity import capacity_of
from tests.support.samples.marathon_answers import VERSION


def without_free_memory() -> ClusterCapacity:
    state = payload("nine-chapters/leader_state.json")
    return capacity_of(
        {"slaves": [slave | {"used_resources": {"mem": slave["resources"]["mem"]}} for slave in state["slaves"]]}
    )


class Mesos:
    """The state of the framework in Mesos."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.outcome = CheckOutcome(True, "F is active at m:5050, with 1 task")
        monkeypatch.setattr(marathon_framework, "ask", lambda site, with_flags: self)
        self.slaves = capacity_of(payload("nine-chapters/leader_state.json"))
        monkeypatch.setattr(zookeeper_marathon, "slaves_of", lambda site: self.slaves)
        monkeypatch.setattr(zookeeper_marathon, "PATIENCE", 0.0)

    def registered(self) -> CheckOutcome:
        return self.outcome


@pytest.fixture
def mesos(monkeypatch: pytest.MonkeyPatch) -> Mesos:
    return Mesos(monkeypatch)


@contextmanager
def running() -> Iterator[tuple[Site, FakeMarathon]]:
    with marathon_site() as (site, fake):
        fake.put({"id": "hello", "cmd": "true"})
        yield site, fake


def changes(fake: FakeMarathon) -> list[str]:
    return [line for line in fake.asked if not line.startswith("GET")]


def test_without_a_deployment_marathon_is_only_read(mesos: Mesos) -> None:
    with running() as (site, fake):
        assert before_restart(site).holds
        outcome = MarathonProbe(site).check()
        assert outcome.holds, outcome.text
        assert outcome.text == "m:8080 leads; F is active at m:5050, with 1 task"
        assert {line.split()[0] for line in fake.asked} == {"GET"}


def test_a_deployment_must_end_and_touches_no_other_app(mesos: Mesos, monkeypatch: pytest.MonkeyPatch) -> None:
    with running() as (site, fake):
        probe = MarathonProbe(site, deploy=True)
        outcome = probe.check()
        assert (outcome.holds, outcome.text.endswith(f"deployment of {CANARY} completed")) == (True, True)
        assert (fake.apps[CANARY]["instances"], changes(fake)) == (0, ["POST /v2/apps?force=true"])
        probe.clean_up()
        assert list(fake.apps) == ["/hello"]
        # a deployment that does not end is not repeated
        under_way = [{"id": "d1", "version": VERSION, "affectedApps": [CANARY], "steps": [], "currentActions": []}]
        monkeypatch.setattr(zookeeper_marathon.Marathon, "deployments", lambda self: under_way)
        fake.asked.clear()
        probe = MarathonProbe(site, deploy=True)
        first, second = probe.check(), probe.check()
        assert f"a test deployment of {CANARY} is stuck" in first.text
        assert (first.holds, second.holds, second.final) == (False, False, False)
        assert second.hint is not None
        assert "curl -X DELETE http://m:8080/v2/leader" in second.hint
        assert changes(fake) == ["POST /v2/apps?force=true"]


def test_an_inactive_framework_needs_an_abdication(mesos: Mesos) -> None:
    mesos.outcome = CheckOutcome(False, "the framework is not connected: F at scheduler@1", hint="see LIBPROCESS_IP")
    with running() as (site, fake):
        outcome = MarathonProbe(site, deploy=True).check()
        assert not outcome.holds
        assert "the framework is not connected" in outcome.text
        assert outcome.hint is not None
        assert outcome.hint.startswith("make the leader abdicate: curl -X DELETE http://m:8080/v2/leader")
        assert {line.split()[0] for line in fake.asked} == {"GET"}


def test_the_canary_of_a_killed_run_is_replaced(mesos: Mesos) -> None:
    with running() as (site, fake):
        fake.put({"id": CANARY, "cmd": "sleep 3600"})
        assert canary(site, Mode.APPLY, Approval(), active=True).holds
        assert [line.split()[0] for line in changes(fake)] == ["DELETE", "POST", "DELETE"]
        assert list(fake.apps) == ["/hello"]


@pytest.mark.parametrize(
    ("mode", "start", "listed"),
    [
        ("plan", Status.WOULD_CHANGE, ["planned"]),
        ("apply", Status.CHANGED, ["begun", "done"]),
        ("plan", Status.OK, []),
        ("apply", Status.OK, []),
        ("verify", Status.WOULD_CHANGE, []),
    ],
)
def test_the_canary_is_listed_only_with_a_restart(
    mesos: Mesos, working_directory, monkeypatch, emitted, mode: str, start: Status, listed: list[str]
) -> None:
    on_models(monkeypatch, lambda name: ModelHost())
    monkeypatch.setattr(ZooKeeper, "examine_site", lambda self: None)
    started = ApplyResult("start", Mode(mode), (StepResult("node1", "service zookeeper", start),))
    with running() as (site, fake):
        chapter = opener(ZooKeeper, working_directory)(parameters(site.marathon.http_port), mode)
        chapter._start_in_turn(SimpleNamespace(start=lambda: started))
        assert chapter.check_marathon().holds
        chapter.close()
    tests = [event for event in emitted if event["event"] == "active_check"]
    assert [test["state"] for test in tests if test["subject"] == CANARY] == listed
    assert bool(changes(fake)) == ("done" in listed)
    assert not [line for line in changes(fake) if "hello" in line]


def test_marathon_without_a_leader_does_not_work(mesos: Mesos) -> None:
    with running() as (site, fake):
        fake.elections = 1
        with pytest.raises(NoLeader):
            MarathonProbe(site).check()
        fake.elections = 1
        assert not before_restart(site).holds


def test_check_does_not_apply_without_marathon(mesos: Mesos) -> None:
    assert str(without_restart(zookeeper_site())) == f"does not apply: {REGISTERED}: no host has the role marathon"
    with marathon_site() as (site, _):
        pass  # it is stopped afterwards
    assert MarathonProbe(site).check() == CheckOutcome.not_applicable(
        "no Marathon runs; chapter 4 starts and checks it"
    )
    with pytest.raises(EndpointUnreachable):
        MarathonProbe(site, ran=True).check()


def test_leader_without_offers_abdicates_only_after_an_approval(mesos: Mesos) -> None:
    with running() as (site, fake):
        fake.runs = False
        with pytest.raises(GateRefused, match=f"'abdicate-marathon'.*{CANARY} receives no offer"):
            canary(site, Mode.APPLY, Approval(), active=True)
        assert not canary(site, Mode.VERIFY, Approval(yes=True), active=True).holds
        assert "DELETE /v2/leader" not in fake.asked
        assert list(fake.apps) == ["/hello"]
        for _ in range(2):
            assert "received an offer" in canary(site, Mode.APPLY, Approval(yes=True), active=True).outcome.text
        assert fake.asked.count("DELETE /v2/leader") == 1
        assert list(fake.apps) == ["/hello"]


def test_full_cluster_is_no_reason_to_abdicate(mesos: Mesos) -> None:
    mesos.slaves = without_free_memory()
    with running() as (site, _):
        assert "offers were not tested" in canary(site, Mode.APPLY, Approval(), active=True).outcome.text


def test_what_was_not_tried_does_not_hold(mesos: Mesos) -> None:
    with running() as (site, _):
        assert (without_restart(site).name, without_restart(site).holds) == (REGISTERED, True)
        assert canary(site, Mode.VERIFY, Approval(), active=False).name == REGISTERED
        mesos.slaves = without_free_memory()
        assert canary(site, Mode.APPLY, Approval(), active=True).verdict is Verdict.NOT_EVALUATED
        mesos.outcome = CheckOutcome(False, "the framework is not connected")
        assert without_restart(site).verdict is Verdict.NOT_EVALUATED
    assert canary(site, Mode.APPLY, Approval(), active=True, ran=False).verdict is Verdict.NOT_EVALUATED
