"""The part `znodes` of a backup, with a real ZooKeeper on the loopback where this machine has Debian's."""

from __future__ import annotations

import shutil
import socket
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from fake_marathon import parameters
from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, make_acl
from test_backup import FORMAT_1
from test_backup_apps import saved

from runbook.concurrency import poll
from runbook.errors import BackupError, NotReady, StepFailed
from runbook.operations.backup import znodes
from runbook.operations.backup.part import RestorePlan
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.znode_tree import BATCH, TreeChanged, ZnodeTree, parsed
from runbook.operations.backup.znodes import MarathonZnodes
from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import Hosts
from runbook.services.common.zookeeper_session import session
from runbook.site import Site
from runbook.store import Store

JAR = Path("/usr/share/java/zookeeper.jar")
FRAMEWORK, OTHER = f"{uuid.UUID(int=1)}-0000", f"{uuid.UUID(int=2)}-0001"
LISTED, LATER = f"web.{uuid.UUID(int=3)}", f"web.{uuid.UUID(int=4)}"

pytestmark = pytest.mark.skipif(not (JAR.exists() and shutil.which("java")), reason="ZooKeeper is not installed")


@pytest.fixture(scope="module")
def port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    directory = tmp_path_factory.mktemp("zookeeper")
    with socket.socket() as reserved:  # it keeps others from the port, and Java binds with SO_REUSEADDR too
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        number = reserved.getsockname()[1]
        settings = f"dataDir={directory}\nclientPort={number}\nclientPortAddress=127.0.0.1\n"
        (directory / "zoo.cfg").write_text(f"{settings}admin.enableServer=false\nforceSync=no\n")
        words = ["java", "-XX:TieredStopAtLevel=1", "-cp", str(JAR), "org.apache.zookeeper.server.ZooKeeperServerMain"]
        server = subprocess.Popen(
            [*words, str(directory / "zoo.cfg")], stdout=subprocess.DEVNULL, stderr=subprocess.STDOUT
        )

        def serves() -> bool:
            try:
                with session(f"127.0.0.1:{number}"):
                    return True
            except NotReady:
                return False

        try:
            assert poll(serves, seconds=120)
            yield number
        finally:
            server.kill()
            server.wait(60)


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
def part(port: int) -> MarathonZnodes:
    site = Site.parse(parameters(5).replace("client_port: 1", f"client_port: {port}"), Path("test.yml"))
    return MarathonZnodes(Hosts.of(site), BackupSelection())


@pytest.fixture
def mesos(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The state of the leading master, in which the framework has two tasks."""
    state = {"slaves": [{"id": "S1", "hostname": "127.0.0.1"}], "frameworks": [framework(FRAMEWORK, LISTED, LATER)]}
    monkeypatch.setattr(znodes, "masters_of", lambda site: nullcontext(SimpleNamespace(state=lambda: state)))
    return state


def framework(identifier: str, *tasks: str) -> dict[str, Any]:
    listed = [{"id": task, "framework_id": identifier, "slave_id": "S1", "state": "TASK_RUNNING"} for task in tasks]
    return {"id": identifier, "name": "marathon", "tasks": listed}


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


def test_an_acl_that_is_hidden_is_not_saved(zookeeper: KazooClient) -> None:
    acl = [*READ_ACL_UNSAFE, make_acl("digest", "marathon:aGFzaA==", all=True)]
    zookeeper.create("/marathon/state/protected", acl=acl)
    with pytest.raises(BackupError, match="protected: its ACL is hidden"):
        list(ZnodeTree(zookeeper, "/marathon").read())


def test_a_deployment_during_each_walk_fails_the_part(
    zookeeper: KazooClient, part: MarathonZnodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = iter([True, False] * znodes.ATTEMPTS)
    monkeypatch.setattr(part, "_no_deployment", lambda: CheckOutcome(next(answers), "Marathon is deploying /web"))
    with pytest.raises(BackupError, match="no consistent copy in 5 attempts: Marathon is deploying /web"):
        saved(part, tmp_path)


@pytest.mark.parametrize(
    ("state", "message"),
    [
        ({"frameworks": [framework(OTHER, LATER)]}, "would start a second time"),
        (
            {"frameworks": [], "unregistered_frameworks": [OTHER], "orphan_tasks": framework(OTHER, LATER)["tasks"]},
            "would start a second time",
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
    ("unit", "elects", "holds"), [("inactive", False, True), ("activating", False, False), ("failed", True, False)]
)
def test_every_instance_must_be_stopped(
    zookeeper: KazooClient, part: MarathonZnodes, monkeypatch: pytest.MonkeyPatch, unit: str, elects: bool, holds: bool
) -> None:
    monkeypatch.setattr(Hosts, "run_checked", lambda *_: {"node1": f"ActiveState={unit}\n"})
    if elects:
        zookeeper.create("/marathon/leader/member_", b"elsewhere:8080", ephemeral=True, sequence=True)
    backup = Store.open(FORMAT_1).find()
    (precondition,) = part.preconditions(backup, RestorePlan())
    assert precondition.probe().holds is holds


def test_the_znodes_of_format_1_are_loaded(zookeeper: KazooClient) -> None:
    backup, tree = Store.open(FORMAT_1).find(), ZnodeTree(zookeeper, "/marathon/copy")
    tree.write(parsed(backup.chunks(znodes.ENTRY)))
    assert b"".join(znode.line() for znode in tree.read()) == backup.read(znodes.ENTRY)
