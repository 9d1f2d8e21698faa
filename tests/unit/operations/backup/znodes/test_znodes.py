"""The part `znodes` of a backup, with a real ZooKeeper on the loopback where this machine has Debian's."""

import hashlib
import socket
import struct
import threading
import uuid
from collections.abc import Iterator
from contextlib import closing
from itertools import islice
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, ZookeeperError
from kazoo.protocol.serialization import Exists
from kazoo.security import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, make_acl, make_digest_acl

from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, require
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError, CheckFailed, DriftFound, ServiceError, StepFailed
from runbook.hosts.presence import Presence
from runbook.hosts.ssh import routed_kazoo
from runbook.operations.backup import restoring
from runbook.operations.backup.addresses import save_addresses
from runbook.operations.backup.part import Difference, RestorePlan
from runbook.operations.backup.restoring import Restore
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.znodes import part as znodes
from runbook.operations.backup.znodes import pipeline as znode_pipeline
from runbook.operations.backup.znodes.others import read_tree
from runbook.operations.backup.znodes.part import MarathonZnodes
from runbook.operations.backup.znodes.pipeline import ZnodePipeline
from runbook.operations.backup.znodes.tree import BATCH, SavedZnode, TreeChanged, ZnodeTree, parsed
from runbook.secrets import Secret
from runbook.services.common.zookeeper_session import session
from runbook.services.marathon.chapter import MarathonChapter
from runbook.services.marathon.instances import restore_guard, steps
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.questions import leader_state
from runbook.services.zookeeper import process
from runbook.site import Site
from runbook.store import Backup, Recipients, Store
from tests.support.doubles.marathon import parameters
from tests.support.hosts.loopback import Fleet
from tests.support.models.host import ModelHost, on_models
from tests.support.models.parts import FORMAT_1, Apps, saved
from tests.support.needs import Need, needs_program
from tests.support.programs import zookeeper as zookeeper_daemon
from tests.support.running.backup_parts import restored

FRAMEWORK, OTHER = f"{uuid.UUID(int=1)}-0000", f"{uuid.UUID(int=2)}-0001"
LISTED, LATER = f"web.{uuid.UUID(int=3)}", f"web.{uuid.UUID(int=4)}"

pytestmark = Need("ZooKeeper", zookeeper_daemon.IS_INSTALLED).marks


@pytest.fixture(scope="module")
def port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    with zookeeper_daemon.running(tmp_path_factory.mktemp("zookeeper"), "-XX:TieredStopAtLevel=1") as number:
        yield number


@pytest.fixture
def zookeeper(port: int) -> Iterator[KazooClient]:
    """A session, in which /marathon has a framework id, a task, and an election."""
    with session(f"127.0.0.1:{port}", 40) as client:
        client.delete("/marathon", recursive=True)
        client.create(
            "/marathon/state/framework:id", b"\n\x0cframework:id\x1a+\n)%b " % FRAMEWORK.encode(), makepath=True
        )
        client.create(f"/marathon/state/task:{LISTED}", b"\xff\0")
        client.create("/marathon/leader")
        yield client


@pytest.fixture
def unit(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Marathon's unit on its only host."""
    unit = SimpleNamespace(state="inactive", is_blocked=False)

    def model(name: str) -> ModelHost:
        host = ModelHost().unit("marathon", active=unit.state)
        return host.write(restore_guard.DROP_IN, "[Unit]") if unit.is_blocked else host

    def apply(hosts: Hosts, steps: list[object], name: str) -> None:
        assert len(hosts) == 1
        unit.is_blocked = steps == [restore_guard.BlockStartForRestore()]

    on_models(monkeypatch, model)
    monkeypatch.setattr(Hosts, "apply", apply)
    return unit


@pytest.fixture
def part(port: int, unit: SimpleNamespace) -> MarathonZnodes:
    site = Site.parse(parameters(5).replace("client_port: 1", f"client_port: {port}"), Path("test.yml"))
    return MarathonZnodes(Hosts.of(site), BackupSelection())


@pytest.fixture
def mesos(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The state of the leading master, in which the framework has two tasks."""
    state = {"slaves": [{"id": "S1", "hostname": "127.0.0.1"}], "frameworks": [framework(FRAMEWORK, LISTED, LATER)]}
    monkeypatch.setattr(leader_state, "ask", lambda _: ClusterState.of(state))
    return state


def framework(identifier: str, *tasks: str) -> dict[str, Any]:
    listed = [{"id": task, "framework_id": identifier, "slave_id": "S1", "state": "TASK_RUNNING"} for task in tasks]
    return {"id": identifier, "name": "marathon", "tasks": listed}


@pytest.fixture
def chronos(zookeeper: KazooClient) -> Iterator[KazooClient]:
    """The session, with the tree of another framework."""
    zookeeper.create("/chronos/state/jobs/billing", b"nightly", makepath=True)
    zookeeper.create("/chronos/offsets/1", b"1", makepath=True)
    yield zookeeper
    zookeeper.delete("/chronos", recursive=True)


def test_the_tree_of_another_framework_is_replaced_only_by_name(
    chronos: KazooClient, part: MarathonZnodes, tmp_path: Path
) -> None:
    chronos.create("/chronos/leader", ephemeral=True)
    backup = saved(part, tmp_path)
    assert backup.manifest.health("znodes").holds == {"znodes", "znode /chronos"}
    chronos.set("/chronos/state/jobs/billing", b"broken")
    assert part.plan(backup).differences == ()
    assert "only with --znodes: /chronos" in part.plan(backup).notes[0]
    named = MarathonZnodes(part.hosts, BackupSelection(znodes=("/chronos",)))
    (condition,) = named.preconditions(backup, named.plan(backup))
    assert condition.probe().text == "a client holds /chronos/leader"
    chronos.delete("/chronos/leader")
    with Store.open(backup.blobs.root).writer("test", Recipients()) as writer:
        writer.before_restore = backup.id
        writer.parts["znodes"] = named.save_overwritten(writer, named.plan(backup))
        undo = writer.finish()
    assert restored(named, backup).requests
    assert chronos.get("/chronos/state/jobs/billing")[0] == b"nightly"
    restored(part, undo)
    assert chronos.get("/chronos/state/jobs/billing")[0] == b"broken"
    chronos.delete("/chronos", recursive=True)
    assert not restored(part, backup).requests
    assert chronos.exists("/chronos/offsets/1")


def test_a_restore_without_a_selection_creates_only_the_missing_trees(
    chronos: KazooClient, part: MarathonZnodes, port: int, working_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def restore(mode: str, **given: Any) -> None:
        chapter = Restore.open("site.yml", mode, directory="backups", **given)
        chapter.contents()
        chapter.restore()
        chapter.finish()

    monkeypatch.setattr(restoring, "RESTORABLE", {"znodes": MarathonZnodes, "apps": Apps})
    monkeypatch.setattr(restoring, "applicable", lambda site, selection: [MarathonZnodes, Apps])
    monkeypatch.setattr(Apps, "cluster", {"apps": "saved"})
    Path("site.yml").write_text(parameters(5).replace("client_port: 1", f"client_port: {port}, lock_path: null"))
    chronos.create("/kafka", b"saved")
    try:
        with Store.create(Path("backups")).writer(part.site.name, Recipients()) as writer:
            save_addresses(writer, part.site)
            writer.parts |= {item.name: item.save(writer) for item in (part, Apps(part.hosts, part.selection))}
            writer.finish()
        chronos.delete("/chronos", recursive=True)
        for path in ("/kafka", f"/marathon/state/task:{LISTED}"):
            chronos.set(path, b"later")
        restore("apply", without="znodes")
        with pytest.raises(DriftFound):
            restore("verify")
        restore("plan", only="apps", znodes="/chronos")  # as an interrupted restore suggests for the rest
        restore("apply")
        restore("verify")
        paths = ("/chronos/state/jobs/billing", "/kafka", f"/marathon/state/task:{LISTED}")
        assert [chronos.get(path)[0] for path in paths] == [b"nightly", b"later", b"later"]
    finally:
        chronos.delete("/kafka")


def test_a_missing_tree_whose_acl_shuts_this_machine_out_fails_alone(
    chronos: KazooClient, part: MarathonZnodes, tmp_path: Path
) -> None:
    chronos.set_acls("/chronos/offsets", [make_acl("world", "anyone", read=True, admin=True)])
    backup = saved(part, tmp_path)
    chronos.set_acls("/chronos/offsets", OPEN_ACL_UNSAFE)
    chronos.delete("/chronos", recursive=True)
    (difference,) = part.plan(backup).differences
    assert "would deny this machine access" in difference.obstacle


def test_a_restored_queue_counts_on(chronos: KazooClient, part: MarathonZnodes, tmp_path: Path) -> None:
    entries = [chronos.create("/chronos/queue/item-", sequence=True, makepath=True) for _ in range(300)]
    for done in entries[:-3]:
        chronos.delete(done)
    chronos.create("/chronos/state/1465000000")  # a time, which is no counter
    backup = saved(part, tmp_path)
    chronos.delete("/chronos", recursive=True)
    restored(MarathonZnodes(part.hosts, BackupSelection(znodes=("/chronos",))), backup)
    assert chronos.create("/chronos/queue/item-", sequence=True) == "/chronos/queue/item-0000000300"


def test_a_znode_of_another_framework_may_vanish_while_it_is_read(chronos: KazooClient) -> None:
    reader = read_tree(chronos, "/chronos")
    assert next(reader).path == ""
    chronos.delete("/chronos/offsets", recursive=True)
    assert [znode.path for znode in reader] == ["/state", "/state/jobs", "/state/jobs/billing"]


def test_an_unreadable_tree_is_lacking_until_it_is_excluded(
    chronos: KazooClient, part: MarathonZnodes, tmp_path: Path
) -> None:
    chronos.create("/chronos/secret", acl=[make_digest_acl("other", "password", all=True)])
    try:
        assert list(saved(part, tmp_path).manifest.health("znodes").lacks) == ["znode /chronos"]
        backups = part.site.backups.model_copy(update={"exclude": ("znodes:/chronos/secret",)})
        part.site = part.site.model_copy(update={"backups": backups})
        health = saved(part, tmp_path).manifest.health("znodes")
    finally:
        chronos.delete("/chronos/secret")
    assert (health.lacks, health.holds) == ({}, {"znodes", "znode /chronos/state", "znode /chronos/offsets"})


def test_data_and_acls_return_and_the_tasks_that_die_are_named(
    zookeeper: KazooClient, part: MarathonZnodes, mesos: dict[str, Any], tmp_path: Path
) -> None:
    acl = [make_acl("world", "anyone", read=True, admin=True), make_acl("digest", "marathon:aGFzaA==", all=True)]
    zookeeper.create("/marathon/state/protected", None, acl)
    zookeeper.create("/marathon/state/passing", ephemeral=True)
    for answer in [zookeeper.create_async(f"/marathon/state/app:{number}", b"x") for number in range(2 * BATCH)]:
        answer.get()
    backup = saved(part, tmp_path)
    assert backup.manifest.parts["znodes"]["text"] == f"{2 * BATCH + 5} znodes, framework {FRAMEWORK}"
    assert part.plan(backup).differences == ()
    zookeeper.delete("/marathon/state", recursive=True)
    zookeeper.create(f"/marathon/state/task:{LATER}", makepath=True)
    plan = part.plan(backup)
    assert plan.requests[0].rows == [{"task": LATER, "host": "node1", "data": ""}]
    assert plan.requests[0].question.endswith("kills 1 task that the backup does not list")
    mesos.update(slaves=[], frameworks=[])  # a new leader, with which the slave has not registered
    assert "any such task on node1" in part.plan(backup).requests[0].question
    part.restore(backup, plan)
    assert part.compare(backup) == ()
    assert (zookeeper.get("/marathon/state/protected")[0], zookeeper.get_acls("/marathon/state/protected")[0]) == (
        None,
        acl,
    )
    assert zookeeper.get(f"/marathon/state/task:{LISTED}")[0] == b"\xff\0"
    assert not zookeeper.exists("/marathon/state/passing")


@pytest.mark.long(part="variants")
@pytest.mark.parametrize("change", ["data", "child", "deletion", "acl", "there and back"])
def test_any_change_during_the_walk_is_detected(zookeeper: KazooClient, change: str) -> None:
    walk, task = ZnodeTree(zookeeper, "/marathon").read(), f"/marathon/state/task:{LISTED}"
    assert any(znode.path.endswith(LISTED) for znode in walk)
    match change:
        case "data":
            zookeeper.set(task, b"other")
        case "child":
            zookeeper.create(f"{task}/new")
        case "deletion":
            zookeeper.delete(task)
        case "acl":
            zookeeper.set_acls(task, [*OPEN_ACL_UNSAFE, *READ_ACL_UNSAFE])
        case _:
            zookeeper.delete(zookeeper.create("/marathon/state/brief"))
    with pytest.raises(TreeChanged):
        list(walk)


@pytest.mark.long(part="variants")
def test_an_acl_that_is_hidden_is_not_saved(zookeeper: KazooClient) -> None:
    acl = [*READ_ACL_UNSAFE, make_acl("digest", "marathon:aGFzaA==", all=True)]
    zookeeper.create("/marathon/state/protected", acl=acl)
    with pytest.raises(BackupError, match="protected: its ACL is hidden"):
        list(ZnodeTree(zookeeper, "/marathon").read())


@pytest.mark.long(part="variants")
def test_a_deployment_during_each_walk_fails_the_part(
    zookeeper: KazooClient, part: MarathonZnodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = iter([True, False] * znodes.ATTEMPTS)
    monkeypatch.setattr(part, "_check_no_deployment", lambda: CheckOutcome(next(answers), "Marathon is deploying /web"))
    with pytest.raises(
        BackupError, match="consistent copy of Marathon's znodes in 5 attempts: Marathon is deploying /web"
    ):
        saved(part, tmp_path)


@pytest.mark.parametrize(
    ("state", "message"),
    [
        ({"frameworks": [framework(OTHER, LATER)]}, "would start duplicates"),
        (
            {"frameworks": [], "unregistered_frameworks": [OTHER], "orphan_tasks": framework(OTHER, LATER)["tasks"]},
            "would start duplicates",
        ),
        ({"frameworks": [], "completed_frameworks": [framework(FRAMEWORK)]}, "refuses its id"),
    ],
)
def test_the_framework_id_must_fit(
    zookeeper: KazooClient, part: MarathonZnodes, mesos: dict[str, Any], tmp_path: Path, state: Any, message: str
) -> None:
    backup = saved(part, tmp_path)
    zookeeper.delete("/marathon", recursive=True)
    mesos |= state
    with pytest.raises(StepFailed, match=message):
        part.plan(backup)


@pytest.mark.parametrize(
    ("state", "elects", "holds"), [("inactive", False, True), ("activating", False, False), ("failed", True, False)]
)
def test_every_instance_must_be_stopped(
    zookeeper: KazooClient, part: MarathonZnodes, unit: SimpleNamespace, state: str, elects: bool, holds: bool
) -> None:
    unit.state = state
    if elects:
        zookeeper.create("/marathon/leader/member_", b"elsewhere:8080", ephemeral=True, sequence=True)
    backup = Store.open(FORMAT_1).find()
    precondition, _ = part.preconditions(backup, RestorePlan((Difference("zookeeper", "znodes", "replace"),)))
    assert precondition.probe().holds is holds


def test_the_znodes_of_format_1_are_loaded(zookeeper: KazooClient) -> None:
    backup, tree = Store.open(FORMAT_1).find(), ZnodeTree(zookeeper, "/marathon/copy")
    tree.write(parsed(backup.chunks(znodes.ENTRY)))
    assert b"".join(znode.line() for znode in tree.read()) == backup.read(znodes.ENTRY)


@pytest.mark.parametrize("ephemeral", [False, True])
def test_the_order_is_that_of_released_backups_whatever_is_ephemeral(zookeeper: KazooClient, ephemeral: bool) -> None:
    """Trees are compared by the SHA-256 of their lines. This one is from the first release with backups."""
    parents, tree = range(0, 300, 7), ZnodeTree(zookeeper, "/marathon/new/wide")
    paths = ["", *(f"/{n}" for n in range(300)), *(f"/{n}/{m}" for n in parents for m in range(9))]
    tree.write(SavedZnode(path, None, ((31, "world", "anyone"),)) for path in paths + [f"/{n}/3/x" for n in parents])
    if ephemeral:
        zookeeper.create(f"{tree.root}/0-passing", ephemeral=True)
    digest = hashlib.sha256(b"".join(znode.line() for znode in tree.read())).hexdigest()
    assert digest == "20ceba46de41bb24b44a1752df76916bf7a6e99f3031a4fa283966afa13d10cf"


@pytest.mark.long(part="variants")
def test_large_and_protected_znodes_need_the_identity_of_the_session(zookeeper: KazooClient, port: int) -> None:
    acl = make_digest_acl("marathon", "not-a-real-one", all=True)
    large = SavedZnode("/größer", bytes(range(256)) * 3900, ((acl.perms, *acl.id),))
    with session(f"127.0.0.1:{port}", 40, digests=[Secret("marathon:not-a-real-one")]) as owner:
        tree = ZnodeTree(owner, "/marathon/own")
        tree.write([SavedZnode("", b"", ((31, "world", "anyone"),)), large])
        try:
            assert list(tree.read())[1:] == [large]
            with pytest.raises(ServiceError, match="an ACL denies"), session(f"127.0.0.1:{port}", 40) as stranger:
                list(ZnodeTree(stranger, tree.root).read())
        finally:
            tree.clear()


@pytest.mark.long(part="variants")
def test_a_connection_that_ends_during_the_walk_fails_it(zookeeper: KazooClient, port: int) -> None:
    connections: list[socket.socket] = []

    def connect(timeout: float) -> socket.socket:
        connections.append(socket.create_connection(("127.0.0.1", port), 60))
        return connections[-1]

    walk = ZnodeTree(routed_kazoo.KazooClient(f"127.0.0.1:{port}", connect=connect), "/marathon").read()
    next(walk)
    connections[0].shutdown(socket.SHUT_RDWR)
    with pytest.raises(ConnectionLoss, match=f"127.0.0.1:{port}"):
        list(walk)


@pytest.mark.long(part="variants")
def test_a_silent_member_is_not_awaited_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(znode_pipeline, "SILENCE", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = routed_kazoo.KazooClient(f"127.0.0.1:{silent.getsockname()[1]}")
        with pytest.raises(ConnectionLoss, match="timed out"):
            list(ZnodeTree(client, "/marathon").read())


@pytest.mark.long(part="variants")
def test_members_that_grant_no_session_are_passed_over(zookeeper: KazooClient, port: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as without_quorum, socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        without_quorum.settimeout(120)
        others = [f"127.0.0.1:{other.getsockname()[1]}" for other in (without_quorum, down)]
        closer = threading.Thread(target=lambda: without_quorum.accept()[0].close())
        closer.start()
        client = routed_kazoo.KazooClient(",".join([*others, f"127.0.0.1:{port}"]), first=others)
        assert len(list(ZnodeTree(client, "/marathon/state").read())) == 3
        closer.join()


@pytest.mark.long(part="variants")
def test_the_answers_to_pings_are_not_taken_for_others(zookeeper: KazooClient) -> None:
    with ZnodePipeline.beside(zookeeper) as pipeline:
        pipeline._ping_interval = -1
        for _ in range(2):
            stats = pipeline.ask_all(Exists("/marathon/state", None), Exists("/marathon/leader", None))
            assert [stat.numChildren for stat in stats] == [2, 0]


@pytest.mark.long(part="variants")
def test_a_backup_without_the_state_says_so_and_deletes_none(
    zookeeper: KazooClient, part: MarathonZnodes, mesos: dict[str, Any], tmp_path: Path
) -> None:
    zookeeper.delete("/marathon", recursive=True)
    backup = saved(part, tmp_path)
    assert backup.manifest.uncovered == ("Marathon's state: ZooKeeper has no /marathon",)
    zookeeper.create("/marathon/state/app:web", makepath=True)
    mesos["frameworks"] = []
    with pytest.raises(BackupError, match="would only delete"):
        part.plan(backup)


@pytest.mark.long(part="variants")
def test_a_deployment_without_apps_counts(part: MarathonZnodes, monkeypatch: pytest.MonkeyPatch) -> None:
    deployments = [{"id": "d1", "affectedApps": [], "affectedPods": ["/pod"]}]
    monkeypatch.setattr(znodes, "listening", lambda *_: Presence.PRESENT)
    monkeypatch.setattr(znodes, "running_deployments", lambda cluster: deployments)
    outcome = part._check_no_deployment()
    assert (outcome.holds, outcome.text) == (False, "Marathon is deploying d1")


@pytest.mark.long(part="variants")
def test_an_error_that_kazoo_does_not_know_is_one_of_zookeeper() -> None:
    near, far = socket.socketpair()
    client = routed_kazoo.KazooClient("127.0.0.1:1", connect=lambda timeout: near)
    with far, closing(ZnodePipeline(client, client.hosts[0])) as pipeline:
        far.sendall(struct.pack("!iiqi", 16, 1, 0, -9999))
        with pytest.raises(ZookeeperError, match="error code -9999"):
            pipeline.exists("/marathon")


def test_chapter_4_starts_no_instance_on_half_a_state(
    zookeeper: KazooClient,
    unit: SimpleNamespace,
    part: MarathonZnodes,
    mesos: dict[str, Any],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def cut(tree: ZnodeTree, given: Iterator[SavedZnode]) -> None:
        write(tree, islice(given, 3))
        raise ConnectionLoss

    shown: list[CheckOutcome] = []
    chapter: Any = SimpleNamespace(site=part.site, check=lambda claim, probe, deadline, **_: shown.append(probe()))
    service = steps.service(part.site, part.site.hosts[0])
    _, is_whole = service.preconditions("node1", Change("start", actions=("start",)))
    backup, write = saved(part, tmp_path / "whole"), ZnodeTree.write
    zookeeper.create("/marathon/state/later")
    with monkeypatch.context() as patch:
        patch.setattr(ZnodeTree, "write", cut)
        with pytest.raises(ServiceError, match="ConnectionLoss"):
            part.restore(backup, part.plan(backup))
    assert (unit.is_blocked, part.half_restored(backup)) == (True, ("znodes",))
    outcome = is_whole.probe()
    MarathonChapter._show_unfinished_restore(chapter)
    assert shown == [outcome]
    assert (outcome.holds, outcome.final) == (False, True)
    half = saved(part, tmp_path / "half")
    assert half.manifest.uncovered == ("Marathon's state: a restore of its znodes has not finished",)
    assert half.manifest.parts["znodes"]["unfinished"]
    part.restore(backup, part.plan(backup))
    assert part.compare(backup) == ()
    assert is_whole.probe().holds
    assert not unit.is_blocked
    with pytest.raises(BackupError, match="has half of Marathon's state"):
        part.plan(half)


def test_an_acl_that_would_end_the_restore_is_refused_by_the_plan(
    zookeeper: KazooClient, part: MarathonZnodes, mesos: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner = make_digest_acl("marathon", "not:the-present-one", all=True)
    zookeeper.set_acls("/marathon/state", [make_acl("world", "anyone", read=True, admin=True), owner])
    try:
        backup = saved(part, tmp_path)
    finally:
        zookeeper.set_acls("/marathon/state", OPEN_ACL_UNSAFE)
    with pytest.raises(BackupError, match="ACL of /state would deny"):
        part.plan(backup)
    monkeypatch.setattr(znodes, "digests_of", lambda site: [Secret("marathon:not:the-present-one")])
    assert part.plan(backup).requests


def test_a_state_that_changes_after_it_was_saved_is_another_difference(
    zookeeper: KazooClient, part: MarathonZnodes, tmp_path: Path
) -> None:
    backup, diffs = saved(part, tmp_path), set()
    for data in (b"one", b"two"):
        zookeeper.set(f"/marathon/state/task:{LISTED}", data)
        diffs |= {difference.diff for difference in part.compare(backup)}
    assert len(diffs) == 2


@pytest.mark.long(part="variants")
def test_a_rerun_lifts_the_block_from_a_whole_state(
    zookeeper: KazooClient, part: MarathonZnodes, unit: SimpleNamespace, tmp_path: Path
) -> None:
    backup, before = saved(part, tmp_path), zookeeper.exists("/marathon/state")
    unit.is_blocked = True
    plan = part.plan(backup)
    assert (len(plan.feasible), plan.requests, list(part.preconditions(backup, plan))) == (1, (), [])
    part.restore(backup, plan)
    assert (unit.is_blocked, zookeeper.exists("/marathon/state")) == (False, before)


def test_an_instance_that_starts_before_the_block_ends_the_restore(
    zookeeper: KazooClient, part: MarathonZnodes, unit: SimpleNamespace, mesos: dict[str, Any], tmp_path: Path
) -> None:
    backup = saved(part, tmp_path)
    zookeeper.create("/marathon/state/later")
    unit.state = "active"
    with pytest.raises(CheckFailed, match="not stopped on node1"):
        part.restore(backup, part.plan(backup))
    assert zookeeper.exists("/marathon/state/later")
    assert not unit.is_blocked


@pytest.mark.long(part="variants")
def test_chapter_4_plans_no_start_of_a_blocked_unit(part: MarathonZnodes) -> None:
    service = steps.service(part.site, part.site.hosts[0])
    host = ModelHost().unit("marathon")
    assert host.plan(service)
    with pytest.raises(StepFailed, match="blocks its start"):
        host.write(restore_guard.DROP_IN, "").plan(service)


@pytest.mark.long(part="variants")
def test_a_state_without_apps_and_tasks_is_empty(zookeeper: KazooClient, part: MarathonZnodes, tmp_path: Path) -> None:
    assert "empty" not in saved(part, tmp_path).manifest.parts["znodes"]
    zookeeper.delete(f"/marathon/state/task:{LISTED}")
    summary = saved(part, tmp_path).manifest.parts["znodes"]
    assert summary["holds"] == summary["empty"] == ["znodes"]


@pytest.mark.long(part="variants")
def test_unreadable_znodes_are_replaced_unless_they_cannot_be_deleted(
    zookeeper: KazooClient, part: MarathonZnodes, mesos: dict[str, Any], tmp_path: Path
) -> None:
    backup = saved(part, tmp_path)
    zookeeper.create("/marathon/state/foreign", acl=[make_acl("digest", "other:aGFzaA==", all=True)])
    plan = part.plan(backup)
    assert [(item.subject, item.unreadable) for item in plan.feasible] == [("znodes", True)]
    zookeeper.set_acls("/marathon/state", [make_acl("world", "anyone", read=True, admin=True)])
    try:
        with pytest.raises(CheckFailed, match="the ACL of /marathon/state denies"):
            require(part.preconditions(backup, plan))
    finally:
        zookeeper.set_acls("/marathon/state", OPEN_ACL_UNSAFE)
    require(part.preconditions(backup, plan))
    part.restore(backup, plan)
    assert part.compare(backup) == ()


@pytest.mark.long(part="variants")
@pytest.mark.parametrize(("length", "is_refused"), [(1_040_000, False), (1_050_000, True)])
def test_a_znode_above_the_limit_is_found_by_reading(zookeeper: KazooClient, length: int, is_refused: bool) -> None:
    large = SavedZnode("/large", bytes(length), ((31, "world", "anyone"),))
    assert bool(ZnodeTree(zookeeper, "/marathon").refused_size([large])) is is_refused


@pytest.mark.long(part="variants")
@needs_program("ss")
def test_a_proof_has_three_results_and_the_limit_of_the_member(
    fleet: Fleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def backup_with(path: str) -> Backup:
        acl = ((31, "world", "anyone"),)
        with Store.create(tmp_path / "store").writer("loopback", Recipients()) as writer:
            writer.add(znodes.ENTRY, [SavedZnode("", b"", acl).line(), SavedZnode(path, bytes(2 << 20), acl).line()])
            return writer.finish()

    monkeypatch.setattr(process, "functions", lambda site: f'as_user() {{ shift; "$@"; }}\nTMPDIR={tmp_path}\n')
    # This machine may run a lab whose members are in containers.
    monkeypatch.setattr("runbook.operations.backup.znodes.scratch_zookeeper.daemon_containers", lambda *_: {})
    host = {
        "name": "node1",
        "address": "127.0.0.1",
        "roles": ["zookeeper"],
        "myid": 1,
        "ssh": {"port": fleet["node1"].port},
    }
    with fleet.hosts(hosts=[host], zookeeper={"allow_even": True, "conf_dir": str(tmp_path)}) as hosts:
        part = MarathonZnodes(hosts, BackupSelection())
        with pytest.raises(StepFailed, match="its member of ZooKeeper does not run"):
            part.prove(backup_with("/large"))
        as_member = "-Dmain=QuorumPeerMain"  # a member is found by that word and by its zoo.cfg
        with zookeeper_daemon.running(tmp_path, "-XX:TieredStopAtLevel=1", "-Djute.maxbuffer=4000000", as_member):
            assert part.prove(backup_with("/large")).holds
            assert not part.prove(backup_with("/without/parent")).holds
