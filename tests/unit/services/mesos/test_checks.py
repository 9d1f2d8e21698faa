"""Which master may be restarted, in which order, and which slaves are registered, by recorded answers of Mesos."""

import copy
from dataclasses import replace
from typing import Any

import pytest

from runbook.errors import EndpointUnreachable, NoLeader, RunbookError
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.mesos.election import Election, MasterView
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.registrations import Registrations
from tests.support.recorded.mesos import election, payload
from tests.support.samples.mesos_site import site

DOWN = EndpointUnreachable("mesos-master on node1: Connection refused", "check that the service runs")
ADDRESSES = {f"node{number}": f"127.0.0.1:1505{number - 1}" for number in (1, 2, 3)}
THIRD = ("127.0.0.1:15052",)
NOT_RECOVERED = "three-masters/leader_state_elected-but-not-recovered.json"


def view(role: str, address: str) -> MasterView:
    state = payload(f"three-masters/{role}_state.json")
    return replace(MasterView.of(state, payload(f"three-masters/{role}_metrics_snapshot.json")), address=address)


LEADER, STANDBY = view("leader", "127.0.0.1:15050"), view("nonleader1", "127.0.0.1:15051")
HEALTHY = {"node1": LEADER, "node2": STANDBY, "node3": replace(STANDBY, address="127.0.0.1:15052")}


def ensemble(
    views: dict[str, MasterView | RunbookError] | None = None, gone: tuple[str, ...] = (), quorum: int = 2
) -> MasterEnsemble:
    """The three recorded masters with other `views` of some, and without the znodes of the addresses in `gone`."""
    znodes = Election(
        tuple(record for record in election().masters if record.address not in gone),
        tuple(address for address in election().replicas if address not in gone),
    )
    return MasterEnsemble({**HEALTHY, **(views or {})}, znodes, ADDRESSES, quorum)


# who leads


def test_the_recorded_leader_leads() -> None:
    recorded = ensemble()
    assert recorded.leader == "node1"
    led, complete = recorded.led(), recorded.complete()
    assert led.holds
    assert complete.holds
    assert led.text == (
        "node1 (127.0.0.1:15050) leads (znode json.info_0000000001), named by 3 of 3 masters, "
        "with 3 log replicas for a quorum of 2"
    )


def test_a_lost_quorum_blames_no_host() -> None:
    one_down = ensemble({"node3": DOWN}, gone=THIRD)
    assert replace(one_down, quorum=3).complete().blamed == ()


def test_a_master_that_is_down_is_named_while_the_leader_works() -> None:
    one_down = ensemble({"node3": DOWN}, gone=THIRD)
    assert one_down.led().holds
    complete = one_down.complete()
    assert (complete.holds, complete.blamed) == (False, ("node3",))
    assert "node1 (127.0.0.1:15050) leads" in complete.text
    assert "node3: the master does not answer: mesos-master on node1: Connection refused" in complete.text
    assert complete.table is not None
    assert complete.table["role"].tolist() == ["leader", "standby", "does not answer"]
    assert complete.table["znode"].tolist() == ["json.info_0000000001", "json.info_0000000002", ""]
    assert complete.table["log replica"].tolist() == ["yes", "yes", "no"]
    assert complete.table["problem"].tolist() == ["", "", DOWN.message]
    assert complete.table.loc[0, ["elected (UTC)", "uptime"]].tolist() == ["2026-11-24 19:45:56", "3 minutes"]


def test_a_master_that_has_not_recovered_the_registry_does_not_lead() -> None:
    fresh = replace(MasterView.of(payload(NOT_RECOVERED), {"master/elected": 1.0}), address="127.0.0.1:15050")
    alone = ensemble({"node1": fresh})
    assert alone.leader is None
    assert not alone.led().holds


# which master may be restarted


@pytest.mark.parametrize(
    ("masters", "host", "holds", "text"),
    [
        (ensemble(), "node2", True, "2 log replicas remain without node2, quorum needs 2"),
        (ensemble({"node3": DOWN}, THIRD), "node2", False, "1 log replicas remain without node2, quorum needs 2"),
        (ensemble({"node3": DOWN}, THIRD), "node3", True, "3 masters would run (3 at most)"),
        # the leader works with the quorum of its start, 2, until it is restarted
        (ensemble(quorum=3), "node2", True, "quorum needs 2"),
    ],
)
def test_a_master_may_be_restarted_if_the_others_keep_the_quorum(
    masters: MasterEnsemble, host: str, holds: bool, text: str
) -> None:
    outcome = masters.can_spare(host)
    assert outcome.holds is holds
    assert text in outcome.text


def test_an_extra_master_is_not_started() -> None:
    usual = ensemble({"node3": DOWN}, gone=THIRD)
    replicas = (*usual.election.replicas, "198.51.100.200:8150")
    outcome = replace(usual, election=replace(usual.election, replicas=replicas)).can_spare("node3")
    assert not outcome.holds
    assert "4 masters would run (3 at most)" in outcome.text
    assert outcome.hint == f"stop the other masters at 198.51.100.200:8150: {KEEP_QUORUM}"


@pytest.mark.parametrize("down", [{}, {"node3": DOWN}], ids=["all run", "one is down"])
def test_a_master_that_is_elected_on_another_znode_rules_out_every_start_and_stop(down: dict) -> None:
    masters = replace(ensemble(down), election=Election())
    assert not masters.leaderless
    for host in ("node2", "node3"):
        for outcome in (masters.can_spare(host, leaderless=True), masters.can_stop(host)):
            assert (outcome.holds, "node1 reports itself elected" in outcome.text) == (False, True)


def test_during_an_election_no_master_is_stopped_unless_none_led_before() -> None:
    electing = ensemble({name: replace(master, elected=None) for name, master in HEALTHY.items()})
    assert not electing.can_spare("node2").holds
    assert electing.can_spare("node2", leaderless=True).holds


@pytest.mark.parametrize(
    ("changes", "gone", "text"),
    [
        ({"node2": DOWN}, (), "Connection refused"),
        ({}, ("127.0.0.1:15051",), "2 of 3 log replicas online, the one on node2 (127.0.0.1:15051) is missing"),
        ({"node2": replace(STANDBY, leader=None)}, (), "node2 knows no leader"),
    ],
)
def test_a_master_is_back_when_it_answers_and_holds_its_replica(
    changes: dict[str, Any], gone: tuple[str, ...], text: str
) -> None:
    assert ensemble().is_back("node2").holds
    outcome = ensemble(changes, gone).is_back("node2")
    assert not outcome.holds
    assert text in outcome.text


def test_the_first_of_three_is_back_before_there_is_a_quorum() -> None:
    """All three must initialise the log: to wait for a working leader would take forever."""
    lone = replace(MasterView.of(payload(NOT_RECOVERED), {}), address="127.0.0.1:15050")
    first = ensemble({"node1": lone, "node2": DOWN, "node3": DOWN}, gone=("127.0.0.1:15051", *THIRD))
    assert first.is_back("node1").holds
    assert first.can_spare("node2").holds


@pytest.mark.parametrize(
    ("masters", "order"),
    [
        (ensemble(), ["node2", "node3", "node1"]),
        (ensemble({"node3": DOWN}, THIRD), ["node3", "node2", "node1"]),
        (ensemble({"node3": DOWN}), ["node2", "node1", "node3"]),  # its replica is online: it may run
        (ensemble({"node2": DOWN}, quorum=3), ["node3", "node1", "node2"]),  # the quorum grows before others join
    ],
)
def test_stopped_masters_come_first_and_the_leader_last(masters: MasterEnsemble, order: list[str]) -> None:
    assert [host.name for host in masters.order(site().hosts)] == order


# slaves


STATE = payload("three-masters/leader_state.json")
SLAVES = {"node1": "127.0.0.1:15061"}


def test_slaves_are_identified_by_their_ip() -> None:
    state = copy.deepcopy(STATE)
    for number, slave in enumerate(state["slaves"], start=11):
        slave["pid"] = f"slave(1)@198.51.100.{number}:5051"
    addresses = {f"node{number}": f"198.51.100.{10 + number}:5051" for number in (1, 2, 3)}
    registrations = Registrations.of(addresses, state)
    outcome = registrations.registered(["node1", "node2"])
    assert outcome.holds
    assert outcome.text == "2 slaves are registered with 127.0.0.1:15050"
    missing = registrations.registered(["node1", "node3"])
    assert (missing.holds, missing.text) == (False, "node3: not registered")


def test_of_several_registrations_of_an_ip_the_active_one_counts() -> None:
    state = copy.deepcopy(STATE)
    old, new = state["slaves"][:2]
    old["pid"], new["pid"] = "slave(1)@127.0.0.1:5051", "slave(1)@127.0.0.1:5051"
    old["active"] = False
    assert Registrations.of(SLAVES, state).slaves["node1"].id == new["id"]
    new["active"] = False
    outcome = Registrations.of(SLAVES, state).registered(["node1"])
    assert (outcome.holds, outcome.text) == (False, "node1: does not answer the leader")


def test_without_a_leader_no_slave_is_registered() -> None:
    outcome = Registrations(SLAVES, problem=NoLeader("no master leads", "wait")).registered(["node1"])
    assert (outcome.holds, outcome.text, outcome.hint) == (False, "no master leads", "wait")


def test_the_table_of_slaves_shows_total_used_and_free() -> None:
    slave = STATE["slaves"][0]
    row = Registrations.of(SLAVES, {**STATE, "slaves": [slave]}).table().frame.iloc[0]
    assert row["slave id"] == slave["id"]
    total, used, free = (float(part) for part in row["CPUs"].split(" / "))
    assert (total, used) == (slave["resources"]["cpus"], slave["used_resources"]["cpus"])
    assert free == pytest.approx(total - used)
    assert row["port ranges"] == slave["resources"]["ports"]


def test_the_table_of_slaves_shows_one_number_per_column() -> None:
    slave = STATE["slaves"][0]
    table = Registrations.of(SLAVES, {**STATE, "slaves": [slave]}).table()
    assert table.shown["memory used (MB)"].iloc[0] == slave["used_resources"]["mem"]
    assert table.shown["CPUs total"].sum() == slave["resources"]["cpus"]  # the other slaves are not registered
    assert " / " not in table._repr_html_()
