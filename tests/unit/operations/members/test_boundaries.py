"""The smallest clusters whose members can be drained or changed, and the order of such a change."""

from pathlib import Path

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.errors import ParameterError, StepFailed
from runbook.operations.drain import quorums
from runbook.operations.members import transition
from runbook.operations.members.masters import fencing_order, voters
from runbook.operations.members.transition import EnsembleStage, Transition
from runbook.services.marathon.daemon import MarathonDaemon
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.master.checks import catching_up, find_voting
from runbook.services.mesos.master.daemon import MasterDaemon
from runbook.services.mesos.questions import master_ensemble
from runbook.services.zookeeper.daemon import ZooKeeperDaemon
from runbook.services.zookeeper.ensemble import Ensemble
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from tests.support.models.ensembles import OBSERVER, led
from tests.support.models.host import on_models
from tests.support.models.masters import REFUSED, SILENT, masters
from tests.support.models.mesos import MesosHost


def site(members: str, mesos: str = "", marathons: str = "", observers: str = "", **myids: int) -> Site:
    """Each digit is the number of a host that has the role, and its myid unless that is given."""
    text = "name: test\nzookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}\nhosts:\n"
    having = {"zookeeper": members, "mesos_master": mesos, "marathon": marathons}
    for number in sorted({*members, *mesos, *marathons}):
        roles = ", ".join(role for role, numbers in having.items() if number in numbers)
        own = f", myid: {myids.get(f'node{number}', number)}" if number in members else ""
        own += ", observer: true" if number in observers else ""
        text += f"  - {{name: node{number}, address: 198.51.100.1{number}, roles: [{roles}]{own}}}\n"
    return Site.parse(text, Path("test.yml"))


@pytest.mark.parametrize(
    ("parameters", "members", "host", "holds", "text"),
    [
        (site("123"), led(3, 3), "node3", True, "ZooKeeper has 2 members in sync"),
        (site("123"), led(3, 2), "node2", False, "ZooKeeper has 1 member in sync"),
        (site("123", observers="3"), led(2, 2, OBSERVER), "node3", True, "ZooKeeper has 2 members in sync"),
        (site("1234", "124", observers="4"), led(3, 3, OBSERVER), "node1", True, "ZooKeeper has 2 members"),
    ],
)
def test_a_drain_needs_the_consent_of_each_quorum_of_its_host(
    parameters: Site, members: Ensemble, host: str, holds: bool, text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer(monkeypatch, members)
    outcome = quorums.can_do_without(Hosts(parameters, parameters.hosts), parameters.host(host))
    assert (outcome.holds, text in outcome.text) == (holds, True)


def answer(
    monkeypatch: pytest.MonkeyPatch, members: Ensemble, is_complete: bool = True, can_rejoin: bool = True
) -> None:
    monkeypatch.setattr(quorums, "completeness", lambda *_: CheckOutcome(is_complete, "complete"))
    monkeypatch.setattr("runbook.services.mesos.master.guards.with_votes", lambda site, ensemble, hosts: ensemble)
    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda _: members)
    monkeypatch.setattr(master_ensemble, "ask", lambda _: masters(2, 2, 2))
    rejoins = CheckOutcome(can_rejoin, "a new process may not rejoin")
    for kind in (ZooKeeperDaemon, MasterDaemon, MarathonDaemon):
        monkeypatch.setattr(kind, "can_rejoin", lambda *_: rejoins)


@pytest.mark.parametrize("parameters", [site("12"), site("123", observers="3"), site("123", "12")])
def test_no_wait_helps_a_drain_of_one_of_two_voters(parameters: Site) -> None:
    outcome = quorums.can_do_without(Hosts(parameters, parameters.hosts), parameters.hosts[0])
    assert (outcome.holds, outcome.final) == (False, True)
    assert outcome.text.endswith("only node1 and node2 can vote")


def test_a_drain_waits_until_the_services_of_its_host_are_complete(monkeypatch: pytest.MonkeyPatch) -> None:
    answer(monkeypatch, led(3, 3), is_complete=False)
    assert not quorums.can_do_without(Hosts(site("123"), site("123").hosts), site("123").hosts[0]).holds


def test_no_host_is_drained_whose_member_could_not_rejoin(monkeypatch: pytest.MonkeyPatch) -> None:
    answer(monkeypatch, led(3, 3), can_rejoin=False)
    outcome = quorums.can_do_without(Hosts(site("123"), site("123").hosts), site("123").hosts[0])
    assert (outcome.holds, outcome.text) == (False, "ZooKeeper: a new process may not rejoin")


@pytest.mark.parametrize(("marathons", "warns"), [("1", True), ("12", False), ("2", False)])
def test_a_drain_warns_of_taking_the_only_marathon(
    marathons: str, warns: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer(monkeypatch, led(3, 3))
    parameters = site("123", "123", marathons)
    assert (
        "the only Marathon" in quorums.can_do_without(Hosts(parameters, parameters.hosts), parameters.hosts[0]).text
    ) is warns


FEWER = "an ensemble of fewer than 3 voters cannot change"


@pytest.mark.parametrize(
    ("before", "after", "lost", "refusals"),
    [
        (site("123"), site("1234"), "", []),
        (site("1234"), site("123"), "", []),
        (site("123"), site("12"), "", [FEWER]),
        (site("12"), site("123"), "", [FEWER]),
        (site("123", observers="3"), site("1234", observers="3"), "", [FEWER]),
        (site("1234", observers="3"), site("123", observers="3"), "", [FEWER]),
        (site("123"), site("456"), "", ["no member of ZooKeeper stays"]),
        (site("123"), site("124", node4=3), "", ["node4 would take myid 3 while node3 still has it"]),
        (site("123"), site("124", node4=3), "node3", []),
        (site("123"), site("1234", node3=9), "", ["the myid or the vote of node3 would change"]),
        (site("1", "123"), site("1", "124"), "", []),
        (site("1", "123"), site("1", "12345"), "", []),
        (site("1", "12345"), site("1", "123"), "", []),
        (site("1", "123"), site("1", "12456"), "", ["masters are replaced and their number changes"]),
        (site("1", "1"), site("1", "2"), "", []),
        (site("1", "123"), site("1", "1234567"), "", ["quorum"]),
    ],
)
def test_a_change_that_could_lose_a_quorum_is_refused_with_a_hint(
    before: Site, after: Site, lost: str, refusals: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transition, "previous_site", lambda *_: before)
    problems = []
    try:
        Transition.of(after, "previous.yml", lost.split())
    except ParameterError as error:
        problems = list(error.problems)
    assert len(problems) == len(refusals)
    assert all(text in problem.message and problem.hint for text, problem in zip(refusals, problems, strict=True))


@pytest.mark.parametrize(
    ("before", "after", "lost", "stages"),
    [
        (site("123"), site("12345"), "", "+4 +5"),
        (site("12345"), site("123"), "", "-5 -4"),
        (site("12345"), site("123"), "node4", "-4 -5"),
        (site("123"), site("124"), "", "+4 -3"),
        (site("123"), site("124"), "node3", "+4-3"),
        (site("123"), site("124", observers="4"), "node3", "+4 -3"),
        (site("12345"), site("12367"), "node4 node5", "+6-4 +7-5"),
        (site("129"), site("1245", node5=9), "node9", "+5-9 +4"),
        (site("12345"), site("12367", node6=5), "node4 node5", "+6-5 +7-4"),
    ],
)
def test_one_member_changes_at_a_time_and_lost_ones_first(before: Site, after: Site, lost: str, stages: str) -> None:
    def shown(stage: EnsembleStage) -> str:
        return "".join(f"{sign}{host.name[-1]}" for sign, host in (("+", stage.joining), ("-", stage.leaving)) if host)

    assert " ".join(map(shown, Transition(before, after, frozenset(lost.split())).stages)) == stages


def test_a_member_of_3_4_joins_only_with_an_id_above_those_that_stay() -> None:
    before = site("135").hosts
    assert EnsembleStage(before, site("6").hosts[0]).check_id("3.4.6") is None
    for myid in (4, 5):
        with pytest.raises(StepFailed) as refusal:
            EnsembleStage(before, site("6", node6=myid).hosts[0]).check_id("3.4.6")
        assert refusal.value.hint == "give it a myid above 5 in the parameters"


@pytest.mark.parametrize(
    ("ensemble", "order"),
    [
        (masters(2, 2, REFUSED), "321"),
        (masters(SILENT, 2, 2, REFUSED), "4312"),
        (masters(2, SILENT, 2, REFUSED), "4312"),
    ],
)
def test_masters_that_may_lead_leave_last(ensemble: MasterEnsemble, order: str) -> None:
    assert "".join(host.name[-1] for host in fencing_order(ensemble, site(order).hosts)) == order


def test_masters_without_a_vote_leave_before_those_that_keep_the_quorum() -> None:
    order = fencing_order(masters(2, 2, 2), site("123").hosts, voting={"node1", "node2"})
    assert [host.name for host in order] == ["node3", "node2", "node1"]


@pytest.mark.parametrize(("needed", "holds"), [(2, True), (3, False)])
def test_a_master_votes_if_its_log_or_its_metric_shows_it(
    needed: int, holds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    parameters = site("123", "123")
    on_models(monkeypatch, lambda name: MesosHost(log="Replica is in VOTING status" * (name == "node1")))
    monkeypatch.setattr(master_ensemble, "ask", lambda _: masters(2, 2, 2))
    monkeypatch.setattr(MesosMaster, "metrics", lambda master: {"registrar/log/recovered": master.name == "node2"})
    outcome = voters(parameters, Hosts.of(parameters), needed)
    assert (outcome.holds, outcome.text) == (holds, f"2 of 3 log replicas vote (node1, node2), {needed} needed")


def test_the_last_state_in_its_log_decides_whether_a_master_votes(monkeypatch: pytest.MonkeyPatch) -> None:
    parameters, votes, copies = site("123", "123"), "Replica is in VOTING status\n", "Replica is in EMPTY status\n"
    logs = {"node1": copies + votes, "node2": votes + copies, "node3": ""}
    on_models(monkeypatch, lambda name: MesosHost(log=logs[name]))
    monkeypatch.setattr(MesosMaster, "metrics", lambda master: {})
    assert find_voting(parameters, Hosts.of(parameters), masters(2, 2, 2)) == ["node1"]
    assert catching_up(parameters, Hosts.of(parameters)) == {"node2"}


def test_no_master_counts_as_a_voter_without_a_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    parameters = site("123", "123")
    monkeypatch.setattr(master_ensemble, "ask", lambda _: masters(REFUSED, 2, 2, replicas=[1, 2, 3]))
    outcome = voters(parameters, Hosts.of(parameters), 1)
    assert (outcome.holds, outcome.text) == (False, "no master leads")
