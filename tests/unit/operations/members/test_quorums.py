"""Members of ZooKeeper and masters leave and join in an order, and with data, that cannot harm the others."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from runbook.engine import checks
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.engine.hosts import Hosts, Output
from runbook.engine.modes import Mode
from runbook.errors import (
    CheckFailed,
    DriftFound,
    EndpointTimeout,
    EndpointUnreachable,
    GateRefused,
    HostKeyUnknown,
    HostUnreachable,
    RunbookError,
    StepFailed,
)
from runbook.operations.lost import LostHosts
from runbook.operations.members import ChangeMembers, chapter, ensemble, masters, steps
from runbook.operations.members.transition import Transition
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.client import Masters
from runbook.services.mesos.election import Election, MasterView
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.model import ClusterState
from runbook.services.zookeeper.client import parse_srvr
from runbook.services.zookeeper.config import ZooCfg, server_lines
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember
from runbook.services.zookeeper.member_service import MemberService
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.running import RunningMember
from runbook.site import Site
from tests.support.hosts.local import LocalHost
from tests.support.models.host import ModelHost, on_models
from tests.support.samples.mesos_site import site

THREE, FIVE = site(3, 0), site(5, 0)


@pytest.fixture(autouse=True)
def at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checks, "poll", lambda ask, **options: ask())


def operation(previous: Site, current: Site, lost: str = "", approval: Approval | None = None) -> ChangeMembers:
    change = Transition(previous, current, frozenset(filter(None, [lost])))
    hosts = Hosts.of(change.overlap("zookeeper"), mode=Mode.APPLY)
    members = ChangeMembers.included(replace(hosts, site=current, approval=approval or Approval()))
    members._transition = change
    return members


def with_roles(base: Site, **roles: tuple[str, ...]) -> Site:
    hosts = [host.model_copy(update={"roles": (*host.roles, *roles.get(host.name, ()))}) for host in base.hosts]
    return base.model_copy(update={"hosts": tuple(hosts)})


def config_of(members: Site, more: str = "") -> ZooCfg:
    return ZooCfg("".join(f"{key}={value}\n" for key, value in server_lines(members).items()) + more)


# the gates


@pytest.fixture
def ssh(monkeypatch: pytest.MonkeyPatch) -> dict[str, RunbookError]:
    """The error of each host that does not run commands."""
    errors: dict[str, RunbookError] = {}
    monkeypatch.setattr(
        Hosts, "run", lambda hosts, *_, **__: {host.name: Output(error=errors.get(host.name)) for host in hosts}
    )
    return errors


@pytest.mark.parametrize(("kind", "offered"), [(HostUnreachable, True), (HostKeyUnknown, False)])
def test_lost_is_offered_only_for_a_silent_host(
    ssh: dict[str, RunbookError], kind: type[RunbookError], offered: bool
) -> None:
    ssh["node5"] = kind("no login")
    with pytest.raises(CheckFailed, match="node5: no login") as error:
        operation(FIVE, THREE)._prepare_once()
    assert ("lost=node5" in str(error.value)) == offered


@pytest.mark.usefixtures("ssh")
def test_lost_host_that_returns_during_the_question_refuses(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[GateRequest] = []
    monkeypatch.setattr(LostHosts, "do_not_run", lambda _: CheckOutcome(not asked, "node5 answers"))
    approval = Approval(terminal=lambda request, _: GateAnswer(asked.append(request) is None, "terminal"))
    with pytest.raises(CheckFailed, match="node5 answers"):
        operation(FIVE, THREE, "node5", approval)._prepare_once()
    assert [request.name for request in asked] == ["change-members", "change-quorum"]
    assert all("no master leads for 10 to 12 s" in row["change"] for row in asked[1].rows if row["host"] != "node5")


@pytest.mark.usefixtures("ssh")
def test_registry_of_a_lost_host_has_its_own_gate(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LostHosts, "do_not_run", lambda _: CheckOutcome(True, "it is silent"))
    approval = Approval(terminal=lambda request, _: GateAnswer(request.name != "abandon-registry", "terminal"))
    before, after = with_roles(FIVE, node5=("registry",)), with_roles(THREE, node1=("registry",))
    with pytest.raises(GateRefused, match=r"'abandon-registry'.*its images are gone"):
        operation(before, after, "node5", approval)._prepare_once()


# ZooKeeper


@pytest.mark.parametrize(
    ("member", "spared"),
    [
        (EnsembleMember("node1", runs=False), True),
        (EnsembleMember("node1", runs=False, silent=True), False),
        (EnsembleMember("node1", runs=False, has_process=True), False),
        (EnsembleMember("node1"), False),
    ],
)
def test_without_a_leader_only_a_stopped_member_is_spared(member: EnsembleMember, spared: bool) -> None:
    members = Ensemble((member, EnsembleMember("node2"), EnsembleMember("node3")))
    assert ensemble._check_can_spare(members, THREE.hosts[0]).holds == spared


@pytest.mark.parametrize(
    ("size", "listed", "lost", "started", "may_restart"),
    [(4, 4, "", True, True), (4, 3, "", False, False), (4, 4, "node4", False, False), (5, 5, "", False, True)],
    ids=["needed", "no longer listed", "lost", "not needed"],
)
def test_leaving_member_that_was_left_stopped_is_started(
    monkeypatch: pytest.MonkeyPatch, size: int, listed: int, lost: str, started: bool, may_restart: bool
) -> None:
    before, after, known = (FIVE.model_copy(update={"hosts": FIVE.hosts[:n]}) for n in (size, size - 1, listed))
    stats = parse_srvr((Path(__file__).parents[3] / "payloads" / "zookeeper-3.8" / "leader.srvr.txt").read_text())
    running = {host.name for host in after.hosts}
    spared: dict[str, bool] = {}

    def member(name: str) -> EnsembleMember:
        if name not in running:
            return EnsembleMember(name, runs=False, has_process=False)
        if name == "node1":
            return EnsembleMember(name, stats, followers=len(running) - 1, synced=len(running) - 1)
        return EnsembleMember(name, replace(stats, mode="follower"))

    def start(hosts: Hosts, steps: list[MemberService]) -> None:
        running.update(host.name for host in hosts if steps[0].running)

    def restart(hosts: Hosts, steps: object, before: Callable[..., CheckOutcome], **_: object) -> None:
        spared.update({host.name: before(host).holds for host in hosts})

    monkeypatch.setattr(
        zookeeper_ensemble, "ask", lambda site: Ensemble(tuple(member(host.name) for host in before.hosts))
    )
    on_models(monkeypatch, ModelHost)
    monkeypatch.setattr(
        RunningMember, "read", lambda _, host: RunningMember("1" if host.name in running else "", "", config_of(known))
    )
    monkeypatch.setattr(Hosts, "apply", start)
    monkeypatch.setattr(Hosts, "rolling", restart)
    members = operation(before, after, lost)
    members._restart_with_new_list(members._transition.stages[0])
    assert (f"node{size}" in running) == started
    assert spared == {host.name: may_restart for host in after.hosts}


@pytest.fixture
def unchanged(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """An ensemble with a leader, on which the test must apply nothing."""
    applied: list[object] = []
    monkeypatch.setattr(Hosts, "apply", lambda *arguments, **_: applied.append(arguments))
    monkeypatch.setattr(Hosts, "rolling", lambda *arguments, **_: applied.append(arguments))
    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda site: Ensemble(()))
    monkeypatch.setattr(Ensemble, "led", lambda _: CheckOutcome(True, "node1 leads"))
    yield
    assert applied == []


@pytest.mark.usefixtures("unchanged")
def test_member_does_not_leave_before_its_successor_has_joined(monkeypatch: pytest.MonkeyPatch) -> None:
    member = RunningMember("1", "", config_of(THREE))
    monkeypatch.setattr(ChangeMembers, "_read_members", lambda _, hosts: {host.name: member for host in hosts})
    replaced = THREE.model_copy(update={"hosts": (*THREE.hosts[:2], FIVE.hosts[3])})
    with pytest.raises(CheckFailed, match="node1, node2: an earlier list of members"):
        operation(THREE, replaced)._change_ensemble(lambda stage: not stage.joining)


@pytest.mark.usefixtures("unchanged")
def test_member_does_not_return_with_old_transaction_logs(monkeypatch: pytest.MonkeyPatch) -> None:
    """It still has the list of members with which it left."""
    four = FIVE.model_copy(update={"hosts": FIVE.hosts[:4]})
    member = RunningMember("", "", config_of(four, "dataLogDir=/txns\n"))
    monkeypatch.setattr(ChangeMembers, "_read_members", lambda _, hosts: {host.name: member for host in hosts})
    on_models(monkeypatch, lambda name: ModelHost().write("/txns/version-2/log.1", ""))
    members = operation(THREE, FIVE)
    with pytest.raises(StepFailed, match="node4: /txns/version-2 has data"):
        members._start_new_member(members._transition.stages[0], FIVE.hosts[3], dynamic=False)


@pytest.mark.parametrize("logs", ["txns", "data/", "link"])
def test_snapshots_and_transaction_logs_are_set_aside(tmp_path: Path, logs: str) -> None:
    own = THREE.model_copy(update={"zookeeper": THREE.zookeeper.model_copy(update={"data_dir": f"{tmp_path}/data"})})
    (tmp_path / "data").mkdir()
    (tmp_path / "link").symlink_to("data")
    for file in (tmp_path / "data/version-2/snapshot.1", tmp_path / logs / "version-2/log.1"):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    directories = steps.data_directories(own, "node1", ZooCfg(f"dataLogDir = {tmp_path}/{logs}\n"))
    for step in steps.retired_member(own, "record", directories)[2:]:
        LocalHost("dash", tmp_path / "state").apply(step)
    assert not list(tmp_path.glob("*/version-2"))
    assert {file.name for file in tmp_path.glob("*/version-2.record/*")} == {"snapshot.1", "log.1"}


def test_relative_directory_of_the_logs_is_refused() -> None:
    with pytest.raises(StepFailed, match=r"node1: zoo\.cfg has dataLogDir=txns"):
        steps.data_directories(THREE, "node1", ZooCfg("dataLogDir=txns\n"))


# masters

VIEWS: dict[str, MasterView | RunbookError] = {
    "leader": MasterView("", "0.28.0", None, datetime(2016, 5, 31, tzinfo=UTC), 3, True, None),
    "standby": MasterView("", "0.28.0", None, None, 3, False, None),
    "stopped": EndpointUnreachable("connection refused"),
    "silent": EndpointTimeout("no answer"),
}


@pytest.mark.parametrize(("first", "second"), [("leader", "standby"), ("silent", "standby"), ("standby", "stopped")])
def test_stopped_masters_leave_first_and_the_leader_last(first: str, second: str) -> None:
    addresses = {host.name: f"{host.address}:8150" for host in FIVE.hosts[3:]}
    running = MasterEnsemble({"node4": VIEWS[first], "node5": VIEWS[second]}, Election(), addresses, 3)
    assert [host.name for host in masters.fencing_order(running, FIVE.hosts[3:])] == ["node5", "node4"]


def test_tasks_of_a_lost_host_are_reported_at_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    task = {"appId": "/hello", "host": FIVE.hosts[4].address, "slaveId": "S5", "version": "2016-05-31T00:00:00.000Z"}
    monkeypatch.setattr(chapter, "completeness", lambda _: CheckOutcome(True, "all daemons are part of the cluster"))
    monkeypatch.setattr(Masters, "cluster", lambda _: ClusterState.of({}))
    monkeypatch.setattr(Marathon, "tasks", lambda _: [task])
    members = operation(FIVE, with_roles(THREE, node1=("marathon",)), "node5")
    members._chapter_run.reachable = FIVE
    with pytest.raises(DriftFound, match=r"node5: .* lists 1 task \(/hello\) .* gives up on it at \d\d:\d\d UTC"):
        members.complete()
