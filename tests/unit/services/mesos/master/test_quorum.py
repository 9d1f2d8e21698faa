"""The boundaries of the masters' quorum: what is allowed with just enough replicas, and refused with one less."""

from dataclasses import replace

import pytest

from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.errors import EndpointUnreachable, StepFailed, TunnelFailed
from runbook.hosts.facts.system import Clock
from runbook.services.common import logs
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.election import Election
from runbook.services.mesos.ensemble import MasterEnsemble, is_one_step
from runbook.services.mesos.master.checks import catching_up
from runbook.services.mesos.master.guards import MasterGuard, before_stop_of_master, require_quorum_of_read_only
from runbook.services.mesos.questions import master_ensemble
from tests.support.models.host import on_models
from tests.support.models.masters import REFUSED, SILENT, address, masters
from tests.support.models.mesos import MesosHost
from tests.support.samples.mesos_site import site

RECOVERED = "registrar/log/recovered"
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
    monkeypatch.setattr(master_ensemble, "ask", lambda *_, **__: ensemble)
    guard = MasterGuard(site(len(ensemble.views)), lambda _: ())
    (precondition,) = guard("node3", Change("", actions=("restart",)).as_rollback())
    assert precondition.probe().holds is holds


def test_a_rollback_does_not_count_a_master_that_still_copies_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: MesosHost(log="Replica is in EMPTY status"))
    monkeypatch.setattr(master_ensemble, "ask", lambda *_, **__: masters(2, 2, SILENT))
    (precondition,) = MasterGuard(site(), lambda _: ())("node3", Change("", actions=("restart",)).as_rollback())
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
        (masters(4, 4, 4, 4, REFUSED, quorum=3), ""),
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
        (replace(masters(3, 3, 3, 3, REFUSED, quorum=4), with_log=frozenset({"node5"})), "52341"),
        (replace(masters(2, 2, SILENT, REFUSED, quorum=3), with_log=frozenset({"node4"})), "2143"),
        (replace(masters(2, SILENT, REFUSED, quorum=3), with_log=frozenset({"node2", "node3"})), "312"),
        (replace(masters(2, 2, 2, 2, REFUSED, REFUSED, quorum=3), with_log=frozenset({"node5", "node6"})), "234156"),
    ],
)
def test_masters_join_only_when_the_running_ones_have_room_for_them(ensemble: MasterEnsemble, order: str) -> None:
    assert "".join(host.name[-1] for host in ensemble.order(site(7).hosts[: len(order)])) == order


@pytest.mark.parametrize(
    ("host", "more", "text"),
    [
        ("node4", "", "node4 does not have the role mesos_master"),
        ("node1", "as_found: {mesos_master.quorum: {node1: '1'}}", "as_found keeps its quorum at 1, but"),
    ],
)
def test_no_master_starts_without_the_role_or_with_another_quorum(host: str, more: str, text: str) -> None:
    configured, *_ = MasterGuard(site(slaves=4, more=more), lambda _: ())(host, Change("", actions=("start",)))
    outcome = configured.probe()
    assert (outcome.holds, outcome.final, outcome.text[: len(text)]) == (False, True, text)


def test_no_master_stops_without_a_site_that_names_the_others() -> None:
    (precondition,) = before_stop_of_master(None, "node1", Change("", actions=("stop",)))
    assert (precondition.probe().holds, precondition.probe().final) == (False, True)


def test_a_stop_waits_for_deployments_and_then_counts_the_others() -> None:
    stop = Change("", actions=("stop",))
    with_marathon = site().hosts[0].model_copy(update={"roles": ("zookeeper", "mesos_master", "marathon")})
    parameters = site().model_copy(update={"hosts": (with_marathon, *site().hosts[1:])})
    deployments, counted = (condition.claim for condition in before_stop_of_master(parameters, "node1", stop))
    assert "deployment" in deployments
    assert counted == "the other masters keep their quorum without node1"


def test_masters_that_report_no_quorum_are_taken_to_have_that_of_the_parameters() -> None:
    ensemble = altered(masters(2, 2, REFUSED), "node1", "node2", quorum=None)
    assert [host.name for host in ensemble.order(site().hosts)] == ["node3", "node2", "node1"]
    assert without_leader(ensemble).may_be_electing


@pytest.mark.parametrize(("up", "is_electing"), [((2, 3), True), ((3, 3), False), ((2,), False)])
def test_masters_may_be_electing_if_the_smallest_of_their_quorums_runs(up: tuple[int, ...], is_electing: bool) -> None:
    assert without_leader(masters(*up, REFUSED, REFUSED, quorum=3)).may_be_electing is is_electing


@pytest.mark.parametrize(
    ("ensemble", "holds", "text"),
    [
        (masters(2, 2, REFUSED), True, f"2 of 3 log replicas online, node2 names {address(1)}"),
        (masters(2, REFUSED, 2), False, "refused"),
        (masters(2, 2, 2, replicas=[1, 3]), False, "2 of 3 log replicas online, the one on node2"),
        (altered(masters(2, 2, 2), "node2", leader=None), False, "node2 knows no leader"),
        (masters(2, 2, 2, replicas=[9, 1, 2]), True, f"3 of 3 log replicas online, node2 names {address(9)}"),
    ],
)
def test_a_master_is_back_with_its_replica_and_a_leader(ensemble: MasterEnsemble, holds: bool, text: str) -> None:
    outcome = ensemble.is_back("node2")
    assert (outcome.holds, outcome.text[: len(text)]) == (holds, text)


@pytest.mark.parametrize(
    ("ensemble", "signs"),
    [
        (masters(2, 2, SILENT), ""),
        (replace(masters(2, 2, SILENT), processes={"node3": True}), ", but its process runs"),
        (masters(2, 2, SILENT, replicas=[1, 2, 3]), ", but ZooKeeper lists its replica"),
    ],
)
def test_a_refusal_names_the_signs_that_a_silent_master_runs(ensemble: MasterEnsemble, signs: str) -> None:
    assert ensemble.can_spare("node3").text == f"cannot tell whether the master on node3 votes: timed out{signs}"


def test_no_master_restarts_beside_one_that_was_elected_elsewhere() -> None:
    outcome = with_election(masters(2, 2, 2), records=slice(1, None)).can_spare("node2")
    assert not outcome.holds
    assert outcome.text.startswith("the master on node1 reports itself elected")


@pytest.mark.parametrize(
    ("metrics", "age", "is_copying"),
    [({RECOVERED: 1}, 0, False), ({RECOVERED: 0}, 99, True), ({}, 29, True), ({}, 30, False), ({}, None, True)],
)
def test_a_replica_without_a_log_is_judged_by_its_metric_or_else_by_its_age(
    metrics: dict[str, int], age: int | None, is_copying: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = MesosHost()
    if age is not None:
        lock = f"{site().mesos.master.work_dir}/replicated_log/LOCK"
        host.write(lock, "", host.facts().need(Clock()).now - age)
    on_models(monkeypatch, lambda name: host)
    monkeypatch.setattr(logs, "why_not_logged", lambda *_: "logging_level is ERROR")
    monkeypatch.setattr(MesosMaster, "metrics", lambda _: metrics)
    assert bool(catching_up(site(), Hosts.of(site()).only("node1"))) is is_copying


def test_a_master_that_zookeeper_does_not_name_first_is_not_the_leader() -> None:
    ensemble = with_election(masters(2, 2, 2), records=slice(None, None, -1))
    outcome = ensemble.can_spare("node2")
    assert (ensemble.leader, outcome.holds) == (None, False)
    assert (outcome.text, outcome.hint) == (ensemble.led().text, ensemble.led().hint)
    assert outcome.hint
    assert outcome.table is not None


def test_a_stop_also_asks_the_master_that_it_stops(monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []
    on_models(monkeypatch, lambda name: MesosHost())
    monkeypatch.setattr(master_ensemble, "ask", lambda _, also: asked.append(also) or masters(2, 2, 2, 2))
    (precondition,) = before_stop_of_master(site(slaves=4), "node4", Change("", actions=("stop",)))
    assert (precondition.probe().holds, asked) == (True, ["node4"])


def test_a_read_only_master_must_have_the_quorum_of_the_site(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = [host.model_copy(update={"read_only": host.name == "node2"}) for host in site().hosts]
    parameters, flags = site().model_copy(update={"hosts": hosts}), {"quorum": "2"}
    monkeypatch.setattr(MesosMaster, "flags", lambda _: flags)
    require_quorum_of_read_only(parameters)
    flags["quorum"] = "1"
    with pytest.raises(StepFailed, match="all masters need the quorum 2, but that of the read-only node2 is 1"):
        require_quorum_of_read_only(parameters)
