"""The lock between machines, in a real ZooKeeper: two directories of lock files stand for two machines."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl
from rehearsal_support import clusters
from rehearsal_support.daemons import eventually, free_port

from runbook.errors import LockHeld, LockUnavailable
from runbook.rollout.locks import ensemble_lock
from runbook.rollout.locks.holder import Holder
from runbook.rollout.locks.lock import SiteLock
from runbook.rollout.locks.lock_files import read_holder
from runbook.site import Site

LOCK = "/runbook/lock-cluster"
US = Holder.here("our-record")
OTHER = replace(Holder.here("their-record"), operator="other@there")
ELSEWHERE = replace(OTHER, machine="elsewhere")
"""Unlike `OTHER`, a holder of which this machine cannot know whether it is running."""

PROGRAM = """
import os, sys
from dataclasses import replace
from pathlib import Path
from runbook.rollout import ensemble_lock
from runbook.rollout.locks.holder import Holder
from runbook.rollout.locks.lock import SiteLock
from runbook.site import Site
directory, site, machine, ensemble_lock.SESSION = Path(sys.argv[1]), sys.argv[2], sys.argv[3], float(sys.argv[4])
os.environ["RUNBOOK_LOCKS"] = str(directory)
holder = Holder.here("their-record")
with SiteLock(Site.parse(site, directory / "site.yml"), replace(holder, machine=machine or holder.machine)) as lock:
    print(lock.is_held(), flush=True)
    sys.stdin.readline()
"""


@pytest.fixture(scope="module")
def zookeeper() -> Iterator[str]:
    """The address of a ZooKeeper for these tests alone: one of them restricts its root."""
    with clusters.zookeeper() as address:
        yield address


def parameters_with(port: int) -> str:
    """Return the parameters of a site whose ensemble is one ZooKeeper on the loopback."""
    host = "{name: node1, address: 127.0.0.1, roles: [zookeeper]}"
    return f"name: lock\nhosts: [{host}]\nzookeeper: {{allow_even: true, client_port: {port}, tick_time: 1000}}\n"


@pytest.fixture
def parameters(zookeeper: str) -> str:
    return parameters_with(int(zookeeper.partition(":")[2]))


@pytest.fixture
def site(parameters: str, tmp_path: Path) -> Site:
    return Site.parse(parameters, tmp_path / "site.yml")


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a slow ZooKeeper accept connections."""
    monkeypatch.setattr(ensemble_lock, "PATIENCE", 60.0)


@contextmanager
def lock_on(machine: Path, site: Site, holder: Holder, notes: list[str] | None = None) -> Iterator[SiteLock]:
    """Hold the lock on a machine."""
    machine.mkdir(exist_ok=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RUNBOOK_LOCKS", str(machine))
        lock = SiteLock(site, holder, notes.append if notes is not None else lambda note: None)
        lock.take()
    try:
        yield lock
    finally:
        lock.release()


def refusal(machine: Path, site: Site, holder: Holder, notes: list[str] | None = None) -> str:
    """Return the message with which the lock is refused on a machine."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ensemble_lock, "PATIENCE", 5.0)
        with pytest.raises(LockHeld) as error, lock_on(machine, site, holder, notes):
            pass
    return error.value.message


def kill_holder(directory: Path, parameters: str, machine: str = "", session: float = 20.0) -> int:
    """Take the lock in a process, kill the process, and return its pid. `machine`: where it ran, by default here."""
    directory.mkdir()
    command = [sys.executable, "-c", PROGRAM, str(directory), parameters, machine, str(session)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "True\n"
        process.send_signal(signal.SIGKILL)
    return process.pid


def test_only_one_machine_holds_the_lock(zookeeper: str, site: Site, tmp_path: Path) -> None:
    with lock_on(tmp_path / "there", site, OTHER):
        message = refusal(tmp_path / "here", site, US)
    assert str(OTHER) in message
    assert f"ZooKeeper {zookeeper}, {LOCK}" in message
    with lock_on(tmp_path / "here", site, US) as lock:
        assert lock.is_held()


def test_the_lock_of_a_killed_process_is_removed(site: Site, parameters: str, tmp_path: Path) -> None:
    pid, notes = kill_holder(tmp_path / "there", parameters), list[str]()
    with lock_on(tmp_path / "here", site, US, notes) as lock:
        assert lock.is_held()
    (note,) = notes
    assert f"process {pid} of this machine left the lock when it was killed" in note
    assert "the lock was removed" in note


@pytest.mark.long(part="servers")
def test_a_process_killed_elsewhere_holds_the_lock_until_its_session_ends(
    site: Site, parameters: str, tmp_path: Path
) -> None:
    kill_holder(tmp_path / "there", parameters, machine="elsewhere", session=3.0)
    notes: list[str] = []
    with lock_on(tmp_path / "here", site, US, notes) as lock:
        assert lock.is_held()
    assert all("waiting up to 12 s for ZooKeeper to end the session" in note for note in notes)


@pytest.mark.long(part="servers")
def test_a_holder_elsewhere_that_outlasts_a_session_is_running(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    notes: list[str] = []
    with lock_on(tmp_path / "there", site, ELSEWHERE):
        monkeypatch.setattr(ensemble_lock, "SESSION", 4.0)
        assert str(ELSEWHERE) in refusal(tmp_path / "here", site, US, notes)
    (note,) = notes
    assert f"the lock is held by {ELSEWHERE}; waiting up to 6 s" in note


# ACLs


@pytest.fixture
def administrator(zookeeper: str) -> Iterator[KazooClient]:
    """A client that may write to the root, which nobody else may."""
    client = KazooClient(zookeeper)
    client.start(timeout=60)
    client.add_auth("digest", "admin:admin-password")
    if client.exists("/runbook"):
        client.delete("/runbook", recursive=True)
    acl = [make_digest_acl("admin", "admin-password", all=True), make_acl("world", "anyone", read=True)]
    client.set_acls("/", acl)
    yield client
    client.set_acls("/", OPEN_ACL_UNSAFE)
    for path in ("/runbook", "/open"):
        if client.exists(path):
            client.delete(path, recursive=True)
    client.stop()
    client.close()


def test_an_acl_that_refuses_the_lock_is_named_with_ways_out(
    zookeeper: str,
    site: Site,
    parameters: str,
    tmp_path: Path,
    administrator: KazooClient,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    here = tmp_path / "here"
    with pytest.raises(LockUnavailable) as refused, lock_on(here, site, US):
        pass
    assert f"ZooKeeper {zookeeper}, {LOCK}: the lock cannot be taken: NoAuthError" in refused.value.message
    assert refused.value.message.endswith(":cdrwa, world:anyone:r")
    assert [read_holder(path) for path in here.rglob("*.lock")] == [None, None, None]
    hint = str(refused.value.hint)

    assert "zookeeper.lock_digest" in hint
    monkeypatch.setenv("LOCK_DIGEST", "admin:admin-password")
    with_digest = parameters.replace("tick_time", "lock_digest: env:LOCK_DIGEST, tick_time")
    with lock_on(here, Site.parse(with_digest, tmp_path / "site.yml"), US) as lock:
        assert lock.is_held()
        with pytest.raises(LockUnavailable, match=f"the ACL of {LOCK} "), lock_on(tmp_path / "there", site, OTHER):
            pass
    administrator.delete("/runbook", recursive=True)

    assert "zookeeper.lock_path" in hint
    administrator.create("/open", acl=OPEN_ACL_UNSAFE)
    with_path = parameters.replace("tick_time", "lock_path: /open/runbook, tick_time")
    with lock_on(here, Site.parse(with_path, tmp_path / "site.yml"), US) as lock:
        assert lock.is_held()

    assert 'create /runbook "" world:anyone:cdrwa' in hint
    administrator.create("/runbook", acl=OPEN_ACL_UNSAFE)
    with lock_on(here, site, US) as lock:
        assert lock.is_held()


# Sessions


def expire(lock: SiteLock, zookeeper: str) -> None:
    """End the session of the lock through a second connection."""
    client = lock.ensemble.client
    assert client is not None
    twin = KazooClient(zookeeper, client_id=client.client_id)
    twin.start(timeout=60)
    twin.stop()
    twin.close()
    eventually(lambda: not lock.ensemble.valid, "the session has ended")


def test_a_lost_session_is_renewed_unless_another_took_the_lock(zookeeper: str, site: Site, tmp_path: Path) -> None:
    with lock_on(tmp_path / "here", site, US) as lock:
        expire(lock, zookeeper)
        assert lock.renew()
        expire(lock, zookeeper)
        with lock_on(tmp_path / "there", site, OTHER), pytest.MonkeyPatch.context() as patch:
            patch.setattr(ensemble_lock, "PATIENCE", 5.0)
            with pytest.raises(LockHeld, match="other@there"):
                lock.renew()


@pytest.mark.long(part="servers")
def test_the_lock_is_taken_once_the_ensemble_answers(tmp_path: Path) -> None:
    port = free_port()
    site = Site.parse(parameters_with(port), tmp_path / "site.yml")
    with ExitStack() as servers, lock_on(tmp_path / "here", site, US) as lock:
        assert not lock.is_held()
        servers.enter_context(clusters.zookeeper(port))
        assert lock.renew()


def test_the_znode_of_the_first_release_is_held_too(site: Site, tmp_path: Path) -> None:
    with lock_on(tmp_path, site, US) as lock:
        client = lock.ensemble.client
        assert client is not None
        assert not client.Lock(f"/runbook/lock-{site.name}").acquire(blocking=False)
