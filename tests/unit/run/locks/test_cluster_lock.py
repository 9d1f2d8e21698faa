"""The lock on the hosts, over SSH to loopback servers. Each `ClusterLock` stands for a run on another machine."""

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from runbook._util.concurrency import poll, run_concurrently
from runbook.errors import LockHeld, LockUnavailable
from runbook.run.locks import cluster_lock, host_lock
from runbook.run.locks.cluster_lock import ClusterLock
from runbook.run.locks.holder import Holder
from tests.support.hosts.loopback import Fleet, running, within

Take = Callable[..., ClusterLock]


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with running(tmp_path, 3) as started:
        yield started


@pytest.fixture
def take(fleet: Fleet) -> Iterator[Take]:
    """A function that takes the lock as an operator who reaches some of the hosts, or all."""
    with ExitStack() as stack:

        def take(name: str, *reached: str, read_only: str = "", process: int = 1, **options: bool) -> ClusterLock:
            site = fleet.site()
            hosts = [host for host in site.hosts if host.name in reached or not reached]
            hosts = [host.model_copy(update={"read_only": host.name == read_only}) for host in hosts]
            holder = Holder(f"{name}@desk", f"record-of-{name}", process, "2027-01-05T10:00:00Z")
            lock = ClusterLock(site.model_copy(update={"hosts": tuple(hosts)}), holder)
            stack.callback(lock.release)
            try:
                lock.take(**options)
            except BaseException:
                lock.release()
                raise
            return lock

        yield take


def test_one_common_host_refuses_the_second_run_and_names_the_first(take: Take) -> None:
    ann = take("ann", "node1", "node2")
    with pytest.raises(LockHeld, match=r"ann@desk \(process 1\) since .*, record record-of-ann \(on node2\)"):
        take("bob", "node2", "node3")
    take("eve", "node3")
    run_concurrently(ann.check, ["node1", "node2", "marathon"] * 10)
    ann.release()
    take("bob", "node1", "node2")


def test_dead_hosts_do_not_block_their_repair(fleet: Fleet, take: Take, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_lock, "GLANCE", 1.0)
    fleet["node1"].stop()
    fleet["node2"].faults.silent = True
    with within(10):
        ann = take("ann")
        ann.check("node1")
    with pytest.raises(LockHeld, match="on node3"):
        take("bob")


def test_a_host_that_comes_back_is_locked_before_its_change(fleet: Fleet, take: Take) -> None:
    fleet["node2"].faults.refuse_key = True
    ann = take("ann")
    fleet["node2"].faults.refuse_key = False
    bob = take("bob", "node2")
    with pytest.raises(LockHeld, match="bob@desk"):
        ann.check("node2")
    bob.release()
    ann.check("node2")
    with pytest.raises(LockHeld, match="ann@desk"):
        take("bob", "node2")


def test_nothing_runs_without_any_host(fleet: Fleet, take: Take, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_lock, "_is_on_this_machine", lambda host: False)
    ann = take("ann", "node1")
    fleet["node1"].stop()
    with pytest.raises(LockUnavailable, match="cannot be locked on any of its hosts"):
        ann.check("marathon")
    fleet["node2"].program("flock", "echo no flock here >&2; exit 127")
    with pytest.raises(LockUnavailable, match=r"node2: /run/runbook/cluster\.lock cannot be locked: no flock here"):
        take("bob", "node2")


def test_a_read_only_host_is_locked_only_for_a_change(fleet: Fleet, take: Take) -> None:
    ann = take("ann", read_only="node3")
    assert fleet["node3"].connections == 0
    ann.check("node3")
    with pytest.raises(LockHeld, match="on node3"):
        take("bob", "node3", read_only="node3")


def test_a_lost_lock_is_taken_again_although_a_refused_run_has_touched_it(fleet: Fleet, take: Take) -> None:
    ann = take("ann")
    fleet["node1"].drop()
    with pytest.raises(LockHeld, match="on node2"):
        take("bob")
    ann.check("node1")
    with pytest.raises(LockHeld, match="on node1"):
        take("bob", "node1")


def test_a_shell_that_a_broken_connection_has_left_does_not_block_its_own_run(take: Take) -> None:
    take("ann", "node1")
    take("ann", "node1").check("node1")


@pytest.mark.parametrize("changed", ["node1", "marathon"])
def test_a_frozen_run_loses_the_lock_and_stops_after_another(
    take: Take, monkeypatch: pytest.MonkeyPatch, changed: str
) -> None:
    with monkeypatch.context() as frozen:
        frozen.setattr(host_lock, "SILENCE", 1)
        frozen.setattr(ClusterLock, "_keep_beating", lambda lock: None)
        ann = take("ann", "node1")
    assert poll(lambda: not ann._locks["node1"].is_open, seconds=20, interval=0.1)
    bob = take("bob")
    bob.check("node1")
    bob.release()
    for _ in range(2):
        with pytest.raises(LockHeld, match="another has run meanwhile: bob@desk"):
            ann.check(changed)


def test_beats_keep_the_lock(fleet: Fleet, take: Take, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_lock, "SILENCE", 2)
    beats, beat = threading.Semaphore(0), host_lock.HostLock.beat
    monkeypatch.setattr(host_lock.HostLock, "beat", lambda lock: (beat(lock), beats.release()))
    ann = take("ann", "node1")
    assert all(beats.acquire(timeout=20) for _ in range(2 * cluster_lock.BEATS))
    ann.check("node1")
    assert fleet["node1"].connections == 1


def test_an_orphaned_kernel_takes_over_unless_another_has_run(take: Take) -> None:
    def run(name: str, **options: object) -> None:
        lock = take(name, "node1", **options)
        lock.check("node1")
        lock.release()

    run("ann")
    run("ann", process=2, takes_over=True)
    run("bob")
    with pytest.raises(LockHeld, match="another has run meanwhile: bob@desk"):
        run("ann", process=3, takes_over=True)
