"""A member is present, absent or unknown, and the step that starts or stops it refuses what could cost the quorum."""

import inspect
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from runbook.engine import checks
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.step import FactStep
from runbook.errors import ApplyFailed, CheckFailed, StepFailed
from runbook.hosts.facts import FactUnknown, HostFacts, Unknown
from runbook.hosts.facts.files import FileText
from runbook.hosts.facts.processes import Process
from runbook.hosts.presence import Presence
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.zookeeper import questions
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.services.zookeeper.client import four_letter_word
from runbook.services.zookeeper.config import PROCESS, ZooCfg, myid_path, pid_file, server_lines, zoo_cfg_path
from runbook.services.zookeeper.data_first import keeps_data
from runbook.services.zookeeper.ensemble import EnsembleMember, MemberData
from runbook.services.zookeeper.guard import MemberGuard
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.running import RunningMember, refuse_split
from runbook.services.zookeeper.steps import identity, service, settings
from runbook.site import Site
from tests.support.hosts.local import ME, LocalHost, write_program
from tests.support.hosts.loopback import Fleet
from tests.support.models.ensembles import FOLLOWER, REFUSING, SILENT, WAITING, ensemble, serving
from tests.support.models.host import on_models
from tests.support.needs import needs_root
from tests.support.recorded.zookeeper import HADOOP, PID_FILE, ZOO_CFG, running_member, site, site_in

HOSTS = 3


# three answers


def test_only_a_refused_connection_is_absent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(questions, "four_letter_word", lambda *words: four_letter_word(*words, timeout=0.1))
    host = site().hosts[0].model_copy(update={"address": "127.0.0.1"})
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        assert questions.ask_member(host, port.getsockname()[1]).presence is Presence.ABSENT
        port.listen()
        assert questions.ask_member(host, port.getsockname()[1]).presence is Presence.UNKNOWN


@pytest.mark.parametrize(
    ("members", "presence"),
    [
        ((serving("leader", 1), FOLLOWER, REFUSING), Presence.ABSENT),
        ((serving("leader", 1), FOLLOWER, SILENT), Presence.UNKNOWN),
        ((serving("leader", 1), FOLLOWER, replace(SILENT, has_process=False)), Presence.ABSENT),
        ((serving("leader", 1), FOLLOWER, replace(REFUSING, has_process=True)), Presence.UNKNOWN),
        # a firewall rejects this machine: the leader counts the member, or the member leads
        ((serving("leader", 2), FOLLOWER, REFUSING), Presence.UNKNOWN),
        ((serving("leader"), REFUSING, REFUSING), Presence.UNKNOWN),
        ((FOLLOWER, REFUSING, REFUSING), Presence.UNKNOWN),
        ((REFUSING, REFUSING, REFUSING), Presence.ABSENT),
    ],
)
def test_a_member_without_an_answer_is_touched_only_if_it_is_absent(
    members: tuple[EnsembleMember, ...], presence: Presence
) -> None:
    asked = ensemble(*members)
    assert asked.presence("node3") is presence
    assert asked.can_spare("node3").holds is (presence is Presence.ABSENT)


def test_an_unknown_member_is_no_proof_that_there_is_no_quorum() -> None:
    outcome = ensemble(WAITING, SILENT, REFUSING).can_spare("node1")
    assert (outcome.holds, outcome.text) == (False, "cannot tell whether node2 votes: it did not answer")
    assert not ensemble(WAITING, SILENT, SILENT).is_back("node1").holds
    assert not ensemble(serving("standalone"), SILENT, REFUSING).can_spare("node1").holds


def test_an_unknown_member_comes_last() -> None:
    order = ensemble(SILENT, serving("leader", 1), FOLLOWER).order(site().hosts)
    assert [host.name for host in order] == ["node3", "node2", "node1"]


def test_an_ensemble_that_is_down_can_be_repaired() -> None:
    beside_a_dead_host = ensemble(WAITING, REFUSING, SILENT)
    assert beside_a_dead_host.is_back("node1").holds
    assert beside_a_dead_host.can_spare("node2").holds
    misconfigured = ensemble(WAITING, *[replace(WAITING, outdated=True)] * 2)
    assert misconfigured.is_back("node1").holds
    assert misconfigured.can_spare("node2").holds


# members with data start first

EMPTY = replace(REFUSING, data=MemberData.NONE)
FULL = replace(REFUSING, data=MemberData.IN_USE)


@pytest.mark.parametrize(
    ("members", "may_start"),
    [
        ((EMPTY, EMPTY, EMPTY), True),
        ((FULL, EMPTY, SILENT), True),
        ((EMPTY, EMPTY, FULL), False),
        ((EMPTY, EMPTY, replace(REFUSING, data=MemberData.FILES)), False),
        ((EMPTY, replace(WAITING, data=MemberData.IN_USE), SILENT), True),
        ((EMPTY, replace(WAITING, data=MemberData.NONE), SILENT), False),
        # the other two run and elect no leader, so the one with data may be cut off
        ((EMPTY, replace(WAITING, data=MemberData.NONE), replace(WAITING, data=MemberData.IN_USE)), False),
        ((EMPTY, serving("leader", 2), FOLLOWER, FOLLOWER, FULL), True),
    ],
)
def test_no_start_leads_to_a_quorum_without_the_data(members: tuple[EnsembleMember, ...], may_start: bool) -> None:
    assert keeps_data(ensemble(*members), "node1").holds is may_start


@pytest.mark.parametrize(("name", "has_files"), [("snapshot.0", False), ("snapshot.a01", True), ("log.1", True)])
def test_data_without_an_epoch_is_found(name: str, has_files: bool) -> None:
    host = running_member().write(f"{site().zookeeper.data_dir}/version-2/{name}", "")
    host.write(f"{site().zookeeper.data_dir}/version-2/currentEpoch", "0")
    assert RunningMember.read(site(), host.facts()).has_files is has_files


# what runs decides


def test_the_list_in_force_sets_the_majority() -> None:
    """The parameters name three members; the processes still run with a fourth, which is down."""
    leader, follower = serving("leader", 2, listed=4), serving("follower", listed=4)
    assert "quorum needs 3" in ensemble(leader, follower, follower).can_spare("node2").text
    assert not ensemble(leader, follower, follower).can_spare("node1").holds
    assert ensemble(leader, serving("follower", listed=3), serving("follower", listed=3)).can_spare("node1").holds
    assert ensemble(serving("leader", 2, listed=3), follower, FOLLOWER).can_spare("node2").holds


def test_one_member_in_the_parameters_is_not_the_only_one_if_it_follows() -> None:
    assert not ensemble(FOLLOWER).can_spare("node1").holds
    assert not ensemble(serving("leader", 1, listed=3)).can_spare("node1").holds


def test_a_former_member_stops_only_beside_a_quorum_of_the_others() -> None:
    assert ensemble(serving("leader", 2), FOLLOWER, REFUSING).can_spare_former("old").holds
    assert not ensemble(serving("leader", 1), REFUSING, REFUSING).can_spare_former("old").holds
    assert not ensemble(FOLLOWER, FOLLOWER, FOLLOWER).can_spare_former("old").holds


def test_the_data_of_a_standalone_member_are_not_replaced() -> None:
    with_data = serving("standalone", znodes=300)
    assert not ensemble(with_data, REFUSING, REFUSING).can_spare("node2").holds
    assert not ensemble(with_data, serving("leader", 1), FOLLOWER).can_spare("node1").holds
    full = ensemble(serving("standalone"), serving("leader", 1, znodes=300), serving("follower", znodes=300))
    assert full.can_spare("node1").holds
    assert not full.is_back("node1").holds


def test_a_lost_member_may_be_replaced_although_a_living_one_may_not() -> None:
    before = RunningMember("7", "", ZooCfg(HADOOP), started_with=ZooCfg(HADOOP.replace("server.3", "server.9")))
    members = {"node1": before, "node2": before}
    with pytest.raises(StepFailed, match="two leaders"):
        refuse_split(site(), members)
    refuse_split(site(), members, former=site().hosts[2].model_copy(update={"myid": 9}))


@pytest.fixture
def process() -> Iterator[int]:
    """The id of a process that the reader takes for ZooKeeper."""
    with subprocess.Popen([PROCESS], executable="sh", stdin=subprocess.PIPE) as running:
        yield running.pid


def test_the_backup_shows_the_list_with_which_a_process_started(host: LocalHost, tmp_path: Path, process: int) -> None:
    parameters, now = site_in(tmp_path), time.time()
    Path(pid_file(parameters)).write_text(str(process))
    Path(zoo_cfg_path(parameters)).write_text(HADOOP)
    os.utime(zoo_cfg_path(parameters), (now + 1, now + 1))

    def probed(written: float) -> RunningMember:
        backup = Path(state_path("backup", "record") + zoo_cfg_path(parameters))
        backup.parent.mkdir(parents=True, exist_ok=True)
        backup.write_text(f"{HADOOP}server.4=old:2888:3888\n")
        os.utime(backup, (written, written))
        return RunningMember.read(parameters, host.facts())

    assert len(probed(written=now + 5).in_force.voters) == 3, "an edit after the start was never in force"
    member = probed(written=now - 3600)
    assert (len(member.in_force.voters), member.outdated) == (4, True)


# the step, called directly


class Cluster:
    """Three hosts that share one set of files, and a zkServer.sh that only notes its calls."""

    def __init__(self, fleet: Fleet, root: Path) -> None:
        for name in ("conf", "data"):
            (root / name).mkdir(parents=True)
        self.calls = root / "calls"
        write_program(root / "bin", "zkServer.sh", f'echo "$1" >> {self.calls}; exit 1\n')
        hosts = [
            {"name": name, "address": server.address, "roles": ["zookeeper"], "ssh": {"port": server.port}}
            for name, server in fleet.servers.items()
        ]
        places = {"home": "", "conf_dir": "/conf", "data_dir": "/data", "pid_dir": "/data", "log_dir": "/log"}
        paths = {name: f"{root}{path}" for name, path in places.items()}
        plain = fleet.site(hosts=hosts, access={"state": "open"})
        zookeeper = plain.zookeeper.model_copy(update={"user": ME, **paths})
        self.site = plain.model_copy(update={"zookeeper": zookeeper})
        Path(zoo_cfg_path(self.site)).write_text(f"dataDir={root}/data\n")

    def configure(self) -> None:
        Path(myid_path(self.site)).write_text("1\n")
        lines = "".join(f"{key}={value}\n" for key, value in server_lines(self.site).items())
        Path(zoo_cfg_path(self.site)).write_text(lines)

    def apply(self, *steps: FactStep) -> None:
        with Hosts.of(self.site, mode="apply") as hosts:
            hosts.only("node1").apply(steps)


@pytest.fixture
def cluster(fleet: Fleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.setattr(checks, "wait_for", lambda name, probe, *_: probe())
    monkeypatch.setattr(RunningMember, "as_reported", lambda member, *_: member)
    answer(monkeypatch, REFUSING, REFUSING, REFUSING)
    fleet["node1"].program("systemctl", r"printf '%s\n' PATH=/bin LoadState=not-found ActiveState=inactive")
    return Cluster(fleet, tmp_path / "zookeeper")


def answer(monkeypatch: pytest.MonkeyPatch, *members: EnsembleMember) -> None:
    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda site: ensemble(*members))


def test_a_member_is_not_started_without_its_id_and_the_list(cluster: Cluster) -> None:
    with pytest.raises(
        CheckFailed, match=r"myid is missing, expected 1; .*zoo\.cfg differs .* in server\.1, server\.2"
    ):
        cluster.apply(service(cluster.site))
    assert not cluster.calls.exists()


def test_a_skipped_myid_cell_is_named_without_a_diagnosis(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster.configure()
    Path(myid_path(cluster.site)).unlink()
    with pytest.raises(CheckFailed) as refusal:
        cluster.apply(service(cluster.site))
    assert refusal.value.hint == "first apply section 2.2.1 (Ids of the members)"
    monkeypatch.setattr(ZooKeeper, "find_causes", lambda _: "causes")
    chapter = ZooKeeper(cluster.site, Mode.APPLY)
    assert chapter.explain_failure("1.2", refusal.value) is None
    assert chapter.explain_failure("1.2", CheckFailed("node1 exited")) == "causes"


@needs_root  # myid belongs to root
def test_files_that_the_same_call_writes_count(cluster: Cluster) -> None:
    first = cluster.site.hosts[0]
    with pytest.raises(ApplyFailed, match="service zookeeper"):
        cluster.apply(*identity(cluster.site, first), settings(cluster.site, first)[0], service(cluster.site))
    assert cluster.calls.read_text() == "start\n"


@pytest.mark.parametrize("running", [True, False], ids=["restart", "stop"])
def test_a_needed_member_is_not_stopped(
    cluster: Cluster, process: int, running: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.configure()
    Path(pid_file(cluster.site)).write_text(str(process))
    os.utime(myid_path(cluster.site), (time.time() + 0.5,) * 2)
    step = replace(service(cluster.site), running=running)
    monkeypatch.setattr("runbook.services.zookeeper.guard.can_rejoin", lambda *_: CheckOutcome(True, "open"))
    for first, message in ((FOLLOWER, "has 1 member in sync"), (REFUSING, "its process runs")):
        answer(monkeypatch, first, serving("leader", 1), WAITING)
        with pytest.raises(CheckFailed, match=message):
            cluster.apply(step)
    assert not cluster.calls.exists()
    answer(monkeypatch, FOLLOWER, serving("leader", 2), FOLLOWER)
    with pytest.raises(ApplyFailed):
        cluster.apply(step)
    assert cluster.calls.read_text() == "stop\n"


@pytest.mark.parametrize("fact", [FileText(PID_FILE), FileText(ZOO_CFG), Process(7)], ids=str)
def test_a_member_that_cannot_be_read_is_not_taken_for_stopped(fact: object, monkeypatch: pytest.MonkeyPatch) -> None:
    unread = running_member()
    unread.given[fact] = Unknown("Input/output error")
    on_models(monkeypatch, lambda name: unread if name == "node3" else running_member())
    monkeypatch.setattr(RunningMember, "as_reported", lambda member, *_: member)
    answer(monkeypatch, serving("leader", 1), FOLLOWER, REFUSING)
    guard = MemberGuard(site())
    for outcome in (guard.can_spare("node3"), guard.may_run("node3", frozenset())):
        assert (outcome.holds, "Input/output error" in outcome.text) == (False, True)
    with pytest.raises(StepFailed, match="Input/output error"):
        unread.plan(service(site()))


@pytest.mark.parametrize("unread", ["node1", "node3"])
def test_a_member_that_cannot_be_read_stops_the_start_of_the_others(
    cluster: Cluster, unread: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.configure()
    read = RunningMember.read

    def failing(parameters: Site, host: HostFacts) -> RunningMember:
        if host.name == unread:
            raise FactUnknown("the file system", "Input/output error")
        return read(parameters, host)

    monkeypatch.setattr(RunningMember, "read", failing)
    chapter = ZooKeeper(cluster.site, Mode.APPLY)
    with Hosts.of(cluster.site, mode="apply") as hosts:
        monkeypatch.setattr(chapter, "hosts", lambda *roles: hosts)
        monkeypatch.setattr(chapter, "store", lambda name, make: None)
        with pytest.raises(ApplyFailed, match=f"{unread}.*Input/output error") as refused:
            inspect.unwrap(ZooKeeper.start)(chapter)
    statuses = {(result.host == unread, result.status) for result in refused.value.result}
    assert statuses == {(True, Status.FAILED), (False, Status.SKIPPED)}
    assert not cluster.calls.exists()
