"""The boundaries of the masters' quorum: what is allowed with just enough replicas, and refused with one less."""

from __future__ import annotations

from dataclasses import replace

import pytest

from runbook.errors import EndpointUnreachable, TunnelFailed
from runbook.remote.engine.change import Change
from runbook.services.mesos.election import Election
from runbook.services.mesos.master.checks import MasterEnsemble, is_one_step
from runbook.services.mesos.master.guards import MasterGuard
from tests.support.models.host import on_models
from tests.support.models.mesos import MesosHost
from tests.support.samples.mesos_site import site
from tests.unit.services.mesos.test_mesos_guards import REFUSED, SILENT, address, masters

SIZES = [(count, quorum, up) for count, quorum in ((3, 2), (5, 3), (7, 4)) for up in range(2, count + 1)]


def altered(ensemble: MasterEnsemble, *hosts: str, **fields: object) -> MasterEnsemble:
    """Return the ensemble in which these masters report something else."""
    return replace(ensemble, views={**ensemble.views, **{h: replace(ensemble.views[h], **fields) for h in hosts}})


def copying(ensemble: MasterEnsemble, *hosts: str) -> MasterEnsemble:
    return replace(ensemble, catching_up=frozenset(hosts))


def without_leader(ensemble: MasterEnsemble) -> MasterEnsemble:
    return altered(ensemble, *ensemble.answering, elected=None, recovered=False)


def test_the_quorum_of_a_site_is_the_majority_of_its_masters() -> None:
    sites = (site(count, more="mesos: {master: {allow_even: true}}") for count in range(1, 8))
    assert [parameters.quorum for parameters in sites] == [1, 2, 2, 3, 3, 4, 4]


def test_a_restart_changes_the_quorum_by_one_and_never_from_or_to_one() -> None:
    steps = {(before, after) for before in range(1, 5) for after in range(1, 5) if is_one_step(before, after)}
    assert steps == {(2, 3), (3, 2), (3, 4), (4, 3)}


@pytest.mark.parametrize(("count", "quorum", "up"), SIZES)
def test_a_master_is_taken_away_only_if_a_quorum_votes_without_it(count: int, quorum: int, up: int) -> None:
    ensemble = masters(*[quorum] * up, *[REFUSED] * (count - up), quorum=quorum)
    for check in (ensemble.can_spare, ensemble.can_stop, ensemble.can_spare_silent):
        for host in ("node1", "node2"):
            assert check(host).text == f"{up - 1} log replicas remain without {host}, quorum needs {quorum}"
            assert check(host).holds is (up > quorum)


@pytest.mark.parametrize(("up", "holds"), [(3, False), (4, True)])
def test_the_parameters_stand_in_for_a_quorum_that_no_master_reports(up: int, holds: bool) -> None:
    ensemble = masters(*[3] * up, *[REFUSED] * (5 - up), quorum=3)
    ensemble = altered(ensemble, *ensemble.answering, quorum=None)
    checks = ensemble.can_spare, ensemble.can_stop, ensemble.can_spare_silent
    assert [check("node2").holds for check in checks] == [holds] * 3


@pytest.mark.parametrize(
    ("ensemble", "holds"),
    [
        (masters(2, 2, SILENT, replicas=[1, 2, 3]), True),
        (masters(2, REFUSED, SILENT, replicas=[1, 3]), False),
        (masters(3, 3, SILENT, replicas=[1, 2, 3]), False),
        (masters(3, 3, SILENT, 3, REFUSED, quorum=3), True),
        (masters(3, 3, SILENT, REFUSED, REFUSED, quorum=3), False),
        (masters(2, 2, SILENT, replicas=[3, 1, 2]), False),
        (masters(2, REFUSED, 2), False),
        (masters(2, REFUSED, REFUSED), True),
    ],
)
def test_a_rollback_ends_a_master_only_if_the_others_are_a_quorum(
    ensemble: MasterEnsemble, holds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_models(monkeypatch, lambda name: MesosHost())
    monkeypatch.setattr(MasterEnsemble, "ask", lambda *_: ensemble)
    guard = MasterGuard(site(len(ensemble.views)), lambda _: ())
    (precondition,) = guard("node3", Change("", actions=("restart",), is_rollback=True))
    assert precondition.probe().holds is holds


def test_a_rollback_does_not_count_a_master_that_still_copies_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: MesosHost(log="Replica is in EMPTY status"))
    monkeypatch.setattr(MasterEnsemble, "ask", lambda *_: masters(2, 2, SILENT))
    (precondition,) = MasterGuard(site(), lambda _: ())("node3", Change("", actions=("restart",), is_rollback=True))
    assert precondition.probe().text == "1 log replicas remain without node3, quorum needs 2"


@pytest.mark.parametrize(("replicas", "holds"), [([1], True), ([1, 9], False)])
def test_the_only_master_restarts_unless_a_stranger_has_a_replica(replicas: list[int], holds: bool) -> None:
    assert masters(1, quorum=1, replicas=replicas).can_spare("node1").holds is holds
    assert masters(SILENT, quorum=1, replicas=replicas).can_spare_silent("node1").holds is holds


@pytest.mark.parametrize(
    ("ensemble", "verdict"),
    [
        (masters(3, 3, 3), "the quorum decreases"),
        (copying(masters(3, 3, 3), "node2"), ""),
        (masters(3, 2, 2, replicas=[1, 2, 3, 9]), ""),
        (masters(2, 2), ""),
        (masters(3, 3, 3, 3, 3), ""),
        (masters(3, 3, 2, REFUSED, REFUSED, quorum=3), "the quorum increases"),
        (masters(4, 4, 3, 4, 4, REFUSED, REFUSED, quorum=4), "4 log replicas remain"),
        (masters(4, 4, 3, 4, REFUSED, REFUSED, REFUSED, quorum=4), ""),
        (masters(4, 3, 2, REFUSED, REFUSED, quorum=3), ""),
        (masters(3, 3, 2, SILENT, REFUSED, quorum=3), ""),
        (masters(3, 3, 2, REFUSED, REFUSED, quorum=3, replicas=[1, 2, 3, 9]), ""),
        (copying(masters(3, 3, 2, 3, REFUSED, quorum=3), "node4"), ""),
        (masters(2, 2, 2, REFUSED, REFUSED, quorum=3), "2 log replicas remain"),
        (masters(2, 2, 2, 2, 2, quorum=3), "4 log replicas remain"),
        (masters(2, 2, 2, 2), "3 log replicas remain"),
    ],
)
def test_writes_pause_only_for_a_change_of_the_quorum_that_has_no_other_way(
    ensemble: MasterEnsemble, verdict: str
) -> None:
    outcome = ensemble.can_spare(list(ensemble.views)[:3][-1])
    assert (outcome.holds, outcome.text.startswith(verdict)) == (bool(verdict), True)


def test_a_quorum_of_one_is_no_reason_to_restart_the_last_master() -> None:
    assert not masters(1, REFUSED, quorum=1).can_spare("node1").holds


@pytest.mark.parametrize(("quorum", "most"), [(1, 1), (2, 3), (3, 5), (4, 7)])
def test_fewer_masters_run_than_twice_their_quorum(quorum: int, most: int) -> None:
    for others in (most - 1, most):
        outcome = masters(*[quorum] * others, REFUSED, quorum=quorum).can_spare(f"node{others + 1}")
        assert f"{others + 1} masters would run ({most} at most)" in outcome.text
        assert outcome.holds is (others < most)


@pytest.mark.parametrize(
    ("ensemble", "text"),
    [
        (masters(REFUSED, 3, 3, SILENT, quorum=3), "4 masters would run (5 at most)"),
        (masters(REFUSED, 3, 3, SILENT, quorum=3, replicas=[2, 3, 4]), "4 masters would run (3 at most)"),
        (masters(REFUSED, 4, 4, SILENT, quorum=4, replicas=[2, 3, 4]), "4 masters would run (5 at most)"),
        (masters(REFUSED, 2, SILENT, replicas=[2, 3]), "3 masters would run (3 at most)"),
        (masters(REFUSED, 3, quorum=3, replicas=[2, 8, 9]), "4 masters would run (5 at most)"),
        (masters(REFUSED, quorum=3, replicas=[7, 8, 9]), "4 masters would run (3 at most)"),
        (masters(REFUSED, REFUSED, quorum=3), "1 masters would run (5 at most)"),
    ],
)
def test_a_master_that_cannot_be_asked_counts_and_may_have_the_earlier_quorum(
    ensemble: MasterEnsemble, text: str
) -> None:
    assert text in ensemble.can_spare("node1").text


def test_a_master_without_a_log_joins_masters_that_have_its_quorum() -> None:
    assert replace(masters(2, 2, REFUSED), processes={"node3": False}).can_spare("node3").holds


def test_a_master_too_many_is_told_what_to_do_first() -> None:
    growing = replace(masters(2, 2, 2, REFUSED, REFUSED, quorum=3), processes={"node4": False}).can_spare("node4")
    assert "4 masters would run (3 at most)" in growing.text
    assert growing.hint.startswith("first restart the running masters")
    beside_a_stranger = masters(2, 2, REFUSED, replicas=[1, 2, 9]).can_spare("node3")
    assert beside_a_stranger.hint.startswith(f"stop the other masters at {address(9)}")


def with_election(ensemble: MasterEnsemble, *, records: slice) -> MasterEnsemble:
    return replace(ensemble, election=Election(ensemble.election.masters[records], ensemble.election.replicas))


@pytest.mark.parametrize(
    ("ensemble", "holds"),
    [
        (masters(2, 2, 3), True),
        (masters(2, 3, 2), False),
        (masters(2, 2, 2, SILENT, replicas=[4, 1, 2, 3]), False),
        (with_election(masters(2, 2, 2), records=slice(0)), False),
        (with_election(masters(2, 2, 2), records=slice(1, None)), True),
        (with_election(without_leader(masters(2, 2, 2)), records=slice(0)), True),
        (with_election(masters(2, REFUSED, 2, replicas=[1]), records=slice(0)), False),
        (replace(masters(REFUSED, REFUSED, 1), election=Election((), ())), True),
        (masters(REFUSED, REFUSED, 2), False),
    ],
)
def test_a_master_stops_for_good_only_beside_the_largest_quorum_of_the_others(
    ensemble: MasterEnsemble, holds: bool
) -> None:
    assert ensemble.can_stop("node3").holds is holds


@pytest.mark.parametrize("was_leaderless", [True, False])
def test_a_master_restarts_without_a_leader_only_if_none_led_before_the_rollout(was_leaderless: bool) -> None:
    assert without_leader(masters(2, 2, 2)).can_spare("node2", leaderless=was_leaderless).holds is was_leaderless


def test_a_rollout_needs_a_leader_unless_it_says_otherwise() -> None:
    assert not without_leader(masters(2, 2, 2)).can_spare("node2").holds


@pytest.mark.parametrize(
    "ensemble",
    [
        masters(2, 2, 2),
        without_leader(masters(2, 2, SILENT)),
        without_leader(masters(2, 2, 2, replicas=[1, 2, 3, 9])),
        with_election(masters(2, 2, 2), records=slice(1, None)),
    ],
)
def test_a_cluster_is_not_leaderless_while_any_master_may_lead(ensemble: MasterEnsemble) -> None:
    assert not ensemble.leaderless


@pytest.mark.parametrize("lacks", [{"elected": None}, {"recovered": False}])
def test_the_leader_is_elected_and_has_recovered(lacks: dict[str, object]) -> None:
    assert altered(masters(2, 2, 2), "node1", **lacks).leader is None


@pytest.mark.parametrize(("kind", "holds"), [(EndpointUnreachable, True), (TunnelFailed, False)])
def test_a_broken_tunnel_does_not_show_that_a_master_is_stopped(kind: type[EndpointUnreachable], holds: bool) -> None:
    assert masters(2, 2, kind("no connection")).can_spare("node3").holds is holds


@pytest.mark.parametrize(
    ("ensemble", "order"),
    [
        (masters(SILENT, 2, 2, REFUSED), "4321"),
        (masters(2, 2, 3, REFUSED, REFUSED, quorum=3), "21453"),
        (masters(3, 3, 2, REFUSED, REFUSED, quorum=3), "34521"),
        (masters(3, 3, 2, 3, REFUSED, quorum=3), "23415"),
        (replace(masters(2, 2, *[REFUSED] * 3, quorum=3), with_log=frozenset({"node4", "node5"})), "42135"),
        (replace(masters(2, 2, SILENT, REFUSED, quorum=3), with_log=frozenset({"node4"})), "2143"),
        (replace(masters(2, SILENT, REFUSED, quorum=3), with_log=frozenset({"node2", "node3"})), "312"),
        (replace(masters(2, 2, 2, 2, REFUSED, REFUSED, quorum=3), with_log=frozenset({"node5", "node6"})), "234156"),
    ],
)
def test_masters_join_only_when_the_running_ones_have_room_for_them(ensemble: MasterEnsemble, order: str) -> None:
    assert "".join(host.name[-1] for host in ensemble.order(site(7).hosts[: len(order)])) == order
