"""The boundaries of ZooKeeper's quorum: what is allowed with just enough members, and refused with one less."""

from dataclasses import replace
from itertools import combinations

import pytest

from runbook._util.wording import plural
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.errors import StepFailed
from runbook.hosts.presence import Presence
from runbook.services.zookeeper import guard
from runbook.services.zookeeper.config import VotingRule, ZooCfg, myid_path, zoo_cfg_path
from runbook.services.zookeeper.data_first import keeps_data, waits_for_none
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember, MemberData
from runbook.services.zookeeper.lost_data import DataFileNames
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.running import RunningMember, ensemble_of, refuse_split
from tests.support.models.ensembles import (
    FOLLOWER,
    OBSERVER,
    REFUSING,
    SILENT,
    STOPPED,
    WAITING,
    ensemble,
    led,
    serving,
)
from tests.support.recorded.zookeeper import HADOOP, site

MAJORITY = {2: 2, 3: 2, 4: 3, 5: 3, 6: 4, 7: 4}
SIZES = [(voters, up) for voters in MAJORITY for up in range(2, voters + 1)]
HANGING = replace(SILENT, has_process=True)
STANDALONE = serving("standalone")
GROUPS = ZooCfg("group.1=1:2:3\nweight.1=3\n")
"""node1 outweighs the other two."""


@pytest.mark.parametrize(("voters", "up"), SIZES)
def test_a_member_is_spared_only_if_a_majority_serves_without_it(voters: int, up: int) -> None:
    members, needed = led(voters, up), MAJORITY[voters]
    for host in ("node1", "node2"):
        outcome = members.can_spare(host)
        assert (
            outcome.text
            == f"without {host}, ZooKeeper has {plural(up - 1, 'member')} in sync, and its quorum needs {needed}"
        )
        assert outcome.holds is members.does_without(host) is (up - 1 >= needed)


@pytest.mark.parametrize(("voters", "up"), SIZES)
def test_an_observer_or_a_former_member_takes_no_vote_away(voters: int, up: int) -> None:
    members, observer = led(voters, up, OBSERVER), f"node{voters + 1}"
    holds = up >= MAJORITY[voters]
    assert members.can_spare(observer).holds is members.does_without(observer) is holds
    assert members.can_spare_former("old").holds is holds


@pytest.mark.parametrize(("listed", "holds"), [(3, True), (4, True), (5, True), (6, False), (7, False)])
def test_a_former_member_leaves_by_the_list_with_which_the_leader_runs(listed: int, holds: bool) -> None:
    assert ensemble(serving("leader", 2, listed=listed), FOLLOWER, FOLLOWER).can_spare_former("old").holds is holds


LOST = replace(FOLLOWER, lost_data=True)


@pytest.mark.parametrize(
    ("members", "spared"),
    [
        (ensemble(serving("leader", 2), FOLLOWER, LOST), ["node3"]),
        (ensemble(serving("leader", 2), LOST, LOST), ["node2", "node3"]),
        (ensemble(replace(serving("leader", 2), lost_data=True), FOLLOWER, FOLLOWER), ["node1"]),
        (ensemble(replace(serving("leader", 2), lost_data=True), FOLLOWER, LOST), ["node3"]),
        (replace(ensemble(serving("leader", 2), FOLLOWER, LOST), config=ZooCfg("group.1=1:2:3\n")), ["node3"]),
        (ensemble(replace(STANDALONE, lost_data=True)), []),
    ],
)
def test_no_stop_counts_on_a_member_without_data(members: Ensemble, spared: list[str]) -> None:
    assert [member.host for member in members.members if members.can_spare(member.host).holds] == spared
    if spared:
        assert members.order(site(3).hosts)[0].name == spared[0]


DISK_FAILED = replace(FOLLOWER, unread="Input/output error")


@pytest.mark.parametrize("unreliable", [LOST, DISK_FAILED])
def test_no_host_leaves_a_quorum_that_needs_a_member_without_readable_data(unreliable: EnsembleMember) -> None:
    assert not ensemble(serving("leader", 2), FOLLOWER, unreliable).does_without("node2")
    assert not ensemble(serving("leader", 1), unreliable, STOPPED).can_spare_former("old").holds


def test_a_refusal_counts_no_fewer_than_no_members_and_names_the_first_unreadable_one() -> None:
    outcome = ensemble(serving("leader", 0), DISK_FAILED, replace(DISK_FAILED, unread="it hangs")).can_spare("node1")
    assert "has 0 members in sync" in outcome.text
    assert outcome.text.endswith("cannot be read: node2 (Input/output error)")
    assert outcome.hint.endswith("on node2")


def test_a_leader_without_followers_in_sync_counts_itself() -> None:
    outcome = ensemble(serving("leader", 0), OBSERVER).can_spare("node2")
    assert (outcome.holds, outcome.text) == (
        True,
        "without node2, ZooKeeper has 1 member in sync, and its quorum needs 1",
    )


def test_no_stop_counts_on_a_member_whose_files_cannot_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda _: ensemble(serving("leader", 2), FOLLOWER, FOLLOWER))
    members = ensemble_of(site(3), {"node3": RunningMember("", "", ZooCfg(""), problem="Input/output error")})
    assert [member.host for member in members.members if members.can_spare(member.host).holds] == ["node3"]
    assert "node3 (Input/output error)" in members.can_spare("node1").text


@pytest.mark.parametrize(
    ("mode", "znodes", "names", "is_lost"),
    [
        ("follower", 100, "", True),
        ("follower", 100, "log.5", True),
        ("leader", 100, "currentEpoch", True),
        ("standalone", 100, "", True),
        ("follower", 100, "currentEpoch snapshot.5 log.6", False),
        ("leader", 4, "currentEpoch", False),
        ("leader", 100, "currentEpoch log.1", False),
        ("standalone", 4, "", False),
        ("standalone", 100, "log.1", False),
    ],
)
def test_a_fresh_member_needs_no_snapshot(mode: str, znodes: int, names: str, is_lost: bool) -> None:
    member = serving(mode)
    member = replace(member, stats=replace(member.stats, znodes=znodes))
    assert DataFileNames(frozenset(names.split())).are_lost(member) is is_lost


@pytest.mark.parametrize(
    ("zxid", "names", "is_lost"),
    [
        (0x125, "snapshot.0 snapshot.bc", True),
        (0x125, "snapshot.bc snapshot.125", False),
        (0x125, "snapshot.bc log.be", False),
        (0x300000000, "snapshot.200000007", False),
        (0x300000001, "snapshot.200000007.gz", True),
    ],
)
def test_transactions_after_the_last_snapshot_need_a_log(zxid: int, names: str, is_lost: bool) -> None:
    member = serving("standalone")
    member = replace(member, stats=replace(member.stats, zxid=zxid))
    assert DataFileNames(frozenset(names.split())).are_lost(member) is is_lost


def test_a_former_member_stays_while_a_follower_is_not_in_sync() -> None:
    assert not ensemble(serving("leader", 1), FOLLOWER, FOLLOWER).can_spare_former("old").holds


@pytest.mark.parametrize(("synced", "needed"), [(2, 2), (3, 3), (4, 3), (5, 4)])
def test_followers_that_the_parameters_lack_raise_the_majority(synced: int, needed: int) -> None:
    assert ensemble(serving("leader", synced), FOLLOWER, FOLLOWER).can_spare("node2").text.endswith(f"needs {needed}")


def test_the_longest_list_of_a_successor_decides_whether_the_leader_restarts() -> None:
    members = ensemble(serving("leader", 2, listed=3), serving("follower", listed=3), serving("follower", listed=4))
    assert [members.can_spare(host).holds for host in ("node1", "node2")] == [False, True]


@pytest.mark.parametrize(
    ("members", "text"),
    [
        (
            ensemble(serving("leader", 0), STOPPED),
            "without node1, ZooKeeper has 0 members in sync, and its quorum needs 2",
        ),
        (
            ensemble(serving("leader"), STOPPED),
            "without node1, ZooKeeper has 0 members in sync, and its quorum needs 2",
        ),
        (replace(ensemble(serving("leader"), FOLLOWER), config=GROUPS), "0 of 1 followers are in sync"),
        (ensemble(serving("leader", 0)), "without node1, ZooKeeper has 0 members in sync, and its quorum needs 1"),
        (ensemble(FOLLOWER, serving("leader", 2), serving("leader", 2), FOLLOWER), "node2, node3 leads"),
        (ensemble(FOLLOWER, replace(serving("leader", 2), problem="mntr"), FOLLOWER), "node2 leads: mntr"),
        (ensemble(FOLLOWER, WAITING, FOLLOWER), "the members are electing a leader"),
        (ensemble(HANGING), "cannot tell whether node1 votes: its process runs, but it did not answer"),
    ],
)
def test_no_member_is_spared_without_one_leader_that_counts_its_followers(members: Ensemble, text: str) -> None:
    outcome = members.can_spare("node1")
    assert (outcome.holds, outcome.text) == (False, text)


@pytest.mark.parametrize("member", [STANDALONE, WAITING])
def test_the_only_member_restarts_with_a_notice_of_the_outage(member: EnsembleMember) -> None:
    outcome = ensemble(member).can_spare("node1")
    assert (outcome.holds, outcome.text) == (True, "node1 is the only member: ZooKeeper is down while it restarts")


@pytest.mark.parametrize(
    ("members", "holds"),
    [
        (ensemble(HANGING), True),
        (ensemble(HANGING, serving("leader", 1), FOLLOWER), True),
        (ensemble(HANGING, serving("leader", 1), STOPPED), False),
        (ensemble(HANGING, serving("leader", 2), FOLLOWER, FOLLOWER, STOPPED), True),
        (ensemble(HANGING, serving("leader", 2), FOLLOWER, STOPPED, STOPPED), False),
        (ensemble(HANGING, FOLLOWER, FOLLOWER), False),
        (ensemble(HANGING, serving("leader", 1), serving("leader", 1)), False),
        (ensemble(FOLLOWER, serving("leader", 1), STOPPED), False),
        (ensemble(*[replace(STOPPED, data=MemberData.IN_USE)] * 3), True),
        (ensemble(STOPPED, replace(STOPPED, data=MemberData.IN_USE), STOPPED), False),
        (ensemble(HANGING, serving("leader", 1)), False),
        (replace(ensemble(HANGING, serving("leader", 1), FOLLOWER), config=GROUPS), False),
        (replace(ensemble(HANGING, serving("leader", 1), FOLLOWER), config=ZooCfg("")), True),
    ],
)
def test_a_rollback_ends_a_member_only_if_the_others_are_a_quorum(
    members: Ensemble, holds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guard, "running_members", lambda *_: {})
    monkeypatch.setattr(guard, "ensemble_of", lambda *_: members)
    change = Change("", actions=("stop", "start")).as_rollback()
    (precondition,) = guard.MemberGuard(site(len(members.members)))("node1", change)
    assert precondition.probe().holds is holds


def test_with_groups_it_matters_which_members_remain() -> None:
    members = replace(led(3, 3), config=GROUPS)
    assert [(outcome.holds, outcome.text) for outcome in map(members.can_spare, ("node1", "node2"))] == [
        (False, "node2, node3 remain without node1: no quorum of the groups in zoo.cfg"),
        (True, "node1, node3 remain without node2: a quorum of the groups in zoo.cfg"),
    ]
    alone = replace(led(3, 1), config=GROUPS).can_spare("node1")
    assert (alone.holds, alone.text) == (False, "no member remain without node1: no quorum of the groups in zoo.cfg")


def test_with_groups_each_follower_must_be_in_sync() -> None:
    outcome = replace(ensemble(serving("leader", 0), FOLLOWER, STOPPED), config=GROUPS).can_spare("node2")
    assert (outcome.holds, outcome.text) == (False, "0 of 1 followers are in sync")


def test_a_configuration_without_groups_counts_the_followers_in_sync() -> None:
    members = ensemble(serving("leader", 3), *[FOLLOWER] * 4)
    assert replace(members, config=ZooCfg("")).can_spare("node2").holds


def smallest_quorums(voters: int, config: str) -> set[str]:
    rule, ids = VotingRule.of(range(1, voters + 1), ZooCfg(config)), range(1, voters + 2)
    quorums = [set(some) for size in ids for some in combinations(ids, size) if rule.is_quorum(some)]
    return {"".join(map(str, sorted(some))) for some in quorums if not any(other < some for other in quorums)}


@pytest.mark.parametrize(
    ("voters", "config", "quorums"),
    [
        (3, "", "12 13 23"),
        (4, "", "123 124 134 234"),
        (4, "group.1=1:2:3:4", "123 124 134 234"),
        (3, "group.1=1:2:3\nweight.1=2", "12 13"),
        (3, "group.1=1\ngroup.2=2\ngroup.3=3", "12 13 23"),
        (4, "group.1=1\ngroup.2=2\ngroup.3=3\ngroup.4=4", "123 124 134 234"),
        (2, "group.1=1\ngroup.2=2\nweight.2=0", "1"),
    ],
)
def test_a_quorum_has_more_than_half_of_the_weight_in_more_than_half_of_the_groups(
    voters: int, config: str, quorums: str
) -> None:
    assert smallest_quorums(voters, config) == set(quorums.split())


# members with data start first

NEW, EMPTY, FULL = (
    replace(STOPPED, data=MemberData.NONE),
    replace(WAITING, data=MemberData.NONE),
    replace(WAITING, data=MemberData.IN_USE),
)


@pytest.mark.parametrize(
    ("members", "holds"),
    [
        (ensemble(NEW, EMPTY, NEW, FULL, FULL), True),
        (ensemble(NEW, EMPTY, EMPTY, FULL, FULL), False),
        (ensemble(NEW, replace(HANGING, data=MemberData.NONE), FULL), False),
        (ensemble(NEW, replace(STANDALONE, data=MemberData.NONE), FULL), True),
        (ensemble(replace(NEW, votes=False), EMPTY, EMPTY, FULL), True),
        (ensemble(replace(NEW, data=MemberData.IN_USE), EMPTY, SILENT), True),
        (ensemble(NEW, EMPTY, EMPTY, FOLLOWER, FULL), True),
        (ensemble(NEW, EMPTY, EMPTY, serving("leader", 2), FULL), True),
        (replace(ensemble(NEW, FULL, FULL), config=GROUPS), False),
        (replace(ensemble(NEW, FULL, EMPTY), config=ZooCfg("group.1=1:2:3\nweight.2=3\n")), True),
    ],
)
def test_an_empty_member_starts_only_if_the_empty_ones_are_no_quorum(members: Ensemble, holds: bool) -> None:
    outcome = keeps_data(members, "node1")
    assert (outcome.holds, outcome.final) == (holds, not holds)


def test_an_empty_member_waits_for_a_stopped_voter_with_data_that_no_plan_starts() -> None:
    stopped = replace(STOPPED, data=MemberData.IN_USE)
    outcome = waits_for_none(ensemble(NEW, NEW, stopped), "node1")
    assert (outcome.holds, outcome.final) == (False, True)
    assert waits_for_none(ensemble(NEW, NEW, stopped), "node1", starting=["node3"]).holds
    assert waits_for_none(ensemble(NEW, NEW, replace(stopped, votes=False)), "node1").holds


# a member is back


@pytest.mark.parametrize(
    ("members", "holds"),
    [
        (ensemble(WAITING, STOPPED, STOPPED), True),
        (ensemble(WAITING, STANDALONE, STOPPED), True),
        (ensemble(WAITING, WAITING, STOPPED), False),
        (ensemble(STOPPED, STOPPED, STOPPED), False),
        (ensemble(WAITING, replace(FOLLOWER, outdated=True), STOPPED), False),
        (ensemble(WAITING, replace(serving("leader", 0), outdated=True), STOPPED), False),
        (ensemble(STANDALONE), True),
        (ensemble(STANDALONE, serving("leader", 0)), False),
        (ensemble(FOLLOWER, serving("leader", 0), STOPPED), False),
        (ensemble(FOLLOWER, serving("leader", 1), STOPPED), True),
    ],
)
def test_a_member_is_back_if_it_is_in_sync_or_no_quorum_can_serve_yet(members: Ensemble, holds: bool) -> None:
    assert members.is_back("node1").holds is holds


@pytest.mark.parametrize(
    ("members", "is_electing"),
    [
        (ensemble(WAITING, WAITING, STOPPED), True),
        (ensemble(WAITING, STANDALONE, STOPPED), False),
        (led(3, 2), False),
    ],
)
def test_a_majority_that_runs_without_a_leader_may_be_electing(members: Ensemble, is_electing: bool) -> None:
    assert members.may_be_electing is is_electing


@pytest.mark.parametrize(
    ("members", "order"),
    [
        (ensemble(serving("leader", 1), FOLLOWER, WAITING, STOPPED), "4321"),
        (ensemble(serving("leader", 0), OBSERVER, WAITING, STANDALONE), "4321"),
        (ensemble(HANGING, serving("leader", 0), STOPPED, serving("standalone", znodes=6)), "4321"),
        (ensemble(NEW, EMPTY, FULL, replace(STOPPED, data=MemberData.FILES)), "3412"),
        (ensemble(replace(FOLLOWER, data=MemberData.IN_USE), NEW), "21"),
        (ensemble(replace(serving("leader", 0), data=MemberData.IN_USE), NEW), "21"),
        (ensemble(STANDALONE, STOPPED, STANDALONE), "123"),
        (ensemble(STOPPED, NEW, STOPPED), "123"),
        (ensemble(replace(STOPPED, data=MemberData.IN_USE), serving("standalone", znodes=6)), "21"),
        (ensemble(serving("leader", 1, znodes=6), serving("follower", znodes=6), STOPPED), "321"),
    ],
)
def test_members_restart_from_the_least_needed_to_the_leader(members: Ensemble, order: str) -> None:
    assert "".join(host.name[-1] for host in members.order(site(len(order)).hosts)) == order


# lists that could split the ensemble

SAME = RunningMember("7", "", ZooCfg(HADOOP), has_served=True)
OTHER = replace(SAME, config=ZooCfg(HADOOP.replace("server.3", "server.9")))
UNREAD = RunningMember("", "", ZooCfg(""), problem="Permission denied")
RENAMED = replace(SAME, config=ZooCfg("".join(f"server.{n}=198.51.100.{n}:2888:3888\n" for n in (1, 2, 3))))
SPLIT, UNDECIDED = "could then elect two leaders", "could not determine the members"


def listing(*ids: int) -> RunningMember:
    return replace(SAME, config=ZooCfg("".join(f"server.{n}=198.51.100.{10 + n}:2888:3888\n" for n in ids)))


@pytest.mark.parametrize(
    ("members", "refusal"),
    [
        ((SAME, OTHER), ""),
        ((SAME, SAME, OTHER), ""),
        ((SAME, SAME, OTHER, OTHER), ""),
        ((SAME, OTHER, OTHER), rf"(?s){SPLIT}.*members on node2"),
        ((SAME, SAME, OTHER, OTHER, OTHER), SPLIT),
        ((listing(7, 8), listing(8, 9)), "members on node1: server.7="),
        ((RENAMED, RENAMED, RENAMED), ""),
        ((RENAMED, RENAMED, replace(UNREAD, problem="")), SPLIT),
        ((OTHER, replace(SAME, pid=""), replace(SAME, pid="")), SPLIT),
        ((replace(OTHER, pid=""),), SPLIT),
        ((replace(OTHER, pid="", has_served=False),), ""),
        ((listing(9),), ""),
        ((listing(8, 9),), SPLIT),
        ((UNREAD,), UNDECIDED),
        ((SAME, UNREAD), ""),
        ((SAME, OTHER, UNREAD), UNDECIDED),
        ((SAME, SAME, OTHER, UNREAD), ""),
        ((SAME, SAME, OTHER, UNREAD, UNREAD), UNDECIDED),
    ],
)
def test_the_list_of_members_changes_only_if_at_most_half_could_conflict(
    members: tuple[RunningMember, ...], refusal: str
) -> None:
    by_host = {f"node{number}": member for number, member in enumerate(members, start=1)}
    if refusal:
        with pytest.raises(StepFailed, match=refusal):
            refuse_split(site(), by_host)
    else:
        assert refuse_split(site(), by_host) is None


def test_a_member_that_answers_is_present_whatever_else_the_leader_counts() -> None:
    assert ensemble(serving("leader", 2), FOLLOWER, REFUSING).can_spare("node2").text.count("2 members in sync")


def test_a_stopped_member_may_join_a_quorum_that_serves_beside_a_standalone_one() -> None:
    assert ensemble(STOPPED, serving("standalone", znodes=6), serving("leader", 0)).can_spare("node1").holds


def test_a_member_whose_host_was_not_read_counts_as_empty() -> None:
    assert not keeps_data(ensemble(STOPPED, EMPTY, FULL), "node1").holds


@pytest.mark.parametrize(
    ("members", "presence"),
    [
        (ensemble(STOPPED, serving("leader", 2), FOLLOWER), Presence.ABSENT),
        (ensemble(REFUSING, serving("leader"), FOLLOWER), Presence.ABSENT),
        (ensemble(REFUSING, serving("leader"), FOLLOWER, STOPPED), Presence.UNKNOWN),
    ],
)
def test_a_closed_port_is_believed_if_the_probe_or_the_others_confirm_it(members: Ensemble, presence: Presence) -> None:
    assert members.presence("node1") is presence


def test_the_verdicts_on_an_ensemble_state_their_evidence() -> None:
    assert (ensemble(WAITING).led().text, led(3, 3).complete().text) == ("no member leads", "all 3 serve")


# the guard of a start


@pytest.mark.parametrize(
    ("members", "holds"),
    [
        (ensemble(WAITING, STOPPED), True),
        (ensemble(serving("leader", 0), STOPPED), False),
        (ensemble(FOLLOWER, STOPPED), False),
        (ensemble(WAITING, HANGING), False),
    ],
)
def test_a_silent_marathon_delays_a_restart_unless_no_member_serves(
    members: Ensemble, holds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guard, "running_members", lambda *_: {})
    monkeypatch.setattr(guard, "ensemble_of", lambda *_: members)
    monkeypatch.setattr(guard, "none_runs", lambda _: CheckOutcome.not_evaluated("no answer"))
    hosts = [host.model_copy(update={"roles": ("zookeeper", "marathon")}) for host in site(2).hosts]
    idle, _ = guard.MemberGuard(site(2).model_copy(update={"hosts": hosts}))("node1", Change("", actions=("stop",)))
    assert idle.probe().holds is holds


MYID, ZOO_CFG = myid_path(site()), zoo_cfg_path(site())
STOPPED_ONE = replace(listing(1, 2, 3), pid="", myid="1")
ALONE = RunningMember("", "", ZooCfg("clientPort=2181\n"))
FOUND_ALONE, FOUND_WITHOUT_ID = "zoo.cfg: server.1", f"file {MYID}"


@pytest.mark.parametrize(
    ("members", "shown", "pending", "found", "refusal"),
    [
        (3, STOPPED_ONE, (), "", ""),
        (3, replace(STOPPED_ONE, myid="2"), (), "", f"{MYID} is 2, expected 1"),
        (3, replace(STOPPED_ONE, myid="2"), (MYID,), "", ""),
        (2, replace(listing(1, 2), pid=""), (), FOUND_WITHOUT_ID, f"{MYID} is missing, expected 1"),
        (1, replace(listing(1), pid=""), (), FOUND_WITHOUT_ID, ""),
        (1, replace(listing(1), pid=""), (), "", f"{MYID} is missing, expected 1"),
        (1, ALONE, (), FOUND_ALONE, ""),
        (1, ALONE, (MYID,), "", f"{ZOO_CFG} differs from the parameters in server.1"),
        (2, ALONE, (MYID,), FOUND_ALONE, f"{ZOO_CFG} differs"),
        (1, replace(ALONE, config=ZooCfg("")), (MYID,), FOUND_ALONE, f"{ZOO_CFG} differs"),
        (1, replace(listing(9), pid=""), (MYID,), FOUND_ALONE, f"{ZOO_CFG} differs"),
        (3, replace(ALONE, myid="1"), (ZOO_CFG,), "", ""),
        (3, replace(listing(7, 8, 9), pid="", myid="1"), (ZOO_CFG,), "", "the parameters change the members"),
    ],
)
def test_a_member_starts_only_with_its_id_and_the_list_of_the_site(
    members: int,
    shown: RunningMember,
    pending: tuple[str, ...],
    found: str,
    refusal: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(guard, "running_members", lambda *_: {"node1": shown})
    monkeypatch.setattr(guard, "found_on", lambda *_: {found: None})
    outcome = guard.MemberGuard(site(members)).may_run("node1", frozenset(pending))
    assert (outcome.holds, outcome.final) == (not refusal, bool(refusal))
    assert outcome.text.startswith(refusal)


@pytest.mark.parametrize(("host", "is_final"), [("stranger", True), ("node1", False), ("node2", False)])
def test_no_member_starts_without_the_role_or_unread(
    host: str, is_final: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guard, "running_members", lambda *_: {"node2": UNREAD})
    outcome = guard.MemberGuard(site()).may_run(host, frozenset())
    assert (outcome.holds, outcome.final) == (False, is_final)


def test_the_data_of_others_matter_only_for_a_member_that_may_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(guard, "running_members", lambda *_: {})
    monkeypatch.setattr(guard, "ensemble_of", lambda *_: ensemble(EMPTY, EMPTY, FULL))
    assert guard.MemberGuard(site()).can_spare("node1").holds
    assert not guard.MemberGuard(site()).can_spare("node1", starts=True).holds
    monkeypatch.setattr(guard, "ensemble_of", lambda *_: ensemble(HANGING, EMPTY, FULL))
    assert guard.MemberGuard(site()).can_spare("node1", starts=True).text.startswith("cannot tell whether node1 votes")


@pytest.mark.parametrize(("pid", "has_served", "waits"), [("", True, False), ("", False, True), ("7", True, True)])
def test_only_the_start_of_a_member_that_has_served_awaits_no_election(
    pid: str, has_served: bool, waits: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = iter([ensemble(WAITING, WAITING, REFUSING), led(3, 2)])
    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda _: next(answers))
    members = ensemble_of(site(3), {"node3": RunningMember(pid, "", ZooCfg(""), has_served)}, starting="node3")
    assert bool(members.leaders) is waits
