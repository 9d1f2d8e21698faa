"""The victims and the prediction of each drill, and how requests become a measurement."""

from dataclasses import replace

import pytest

from runbook.operations.drills.scenario import ELECTED, ClusterSnapshot, Scenario
from runbook.views.availability import Availability, Sample, ServiceLane
from tests.support.samples.mesos_site import site

BEFORE = ClusterSnapshot(
    leaders={"zookeeper": "node2", "mesos_master": "node1", "marathon": "node3"},
    detection={"zookeeper": 10, "mesos_master": 12, "marathon": 14, "mesos_slave": 90},
    tasks={"a.1": "node3", "a.2": "node3", "b.1": "node1"},
)


@pytest.mark.parametrize(
    ("drill", "victims", "outages"),
    [
        ("zookeeper-leader", ["node2"], [20, 42, 44]),
        ("master-leader", ["node1"], [0, 22, 32]),
        ("marathon-leader", ["node3"], [0, 0, 24]),
        ("quorum", ["node2", "node1"], [32, 54, 56]),
    ],
)
def test_outage_of_zookeeper_adds_to_that_of_its_clients(drill: str, victims: list[str], outages: list[int]) -> None:
    scenario = Scenario.of(site(), drill, None, BEFORE)
    assert (list(scenario.victims), list(map(scenario.outage, ELECTED)), scenario.tasks) == (victims, outages, 0)


@pytest.mark.parametrize(("members", "frozen"), [(3, 2), (5, 3), (7, 4)])
def test_quorum_drill_freezes_no_more_members_than_needed(members: int, frozen: int) -> None:
    assert len(Scenario.of(site(members), "quorum", None, BEFORE).victims) == frozen


def test_later_marathon_is_down_until_its_unit_restarts_it() -> None:
    measured = 102  # Marathon 1.8.222: all three instances exited with 101, and were started 60 s later
    later = replace(BEFORE, marathon_exits=True)
    scenario = Scenario.of(site(), "zookeeper-leader", None, later)
    assert scenario.outage("marathon") >= measured
    assert "instances of Marathon" in set(scenario.table()["subject"])
    assert Scenario.of(site(), "marathon-leader", None, later).outage("marathon") == 24  # a standby takes over


def test_lost_slave_costs_its_tasks_but_no_leader() -> None:
    scenario = Scenario.of(site(), "slave", site().hosts[2], BEFORE)
    assert (scenario.tasks, scenario.limit, any(map(scenario.outage, ELECTED))) == (2, 200, False)


def test_slave_beside_the_leading_master_is_removed_only_after_the_patience_of_the_next() -> None:
    scenario = Scenario.of(site(), "host", site().hosts[0], BEFORE)
    effects = dict(scenario.table()[["subject", "effect"]].values)
    assert (scenario.tasks, effects["tasks"]) == (0, "keep running")
    assert effects["removal of the slave"] == "not rehearsed; after a real loss up to 622 s (slave_reregister_timeout)"


def test_outage_lasts_from_a_failed_request_to_the_next_answer() -> None:
    samples = [Sample(0, "a"), Sample(1, None), Sample(3, None), Sample(5, "<b>"), Sample(8, None), Sample(9, "<b>")]
    lane = ServiceLane("Mesos", samples, predicted=20)
    assert (lane.outage, lane.failed) == (5, 3)
    picture = Availability([lane], (1, 5))._repr_html_()
    assert "no leader: 1 s to 5 s" in picture
    assert "&lt;b&gt;: 5 s to 8 s" in picture
