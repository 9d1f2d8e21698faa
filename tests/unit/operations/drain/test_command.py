"""The operator's command: when the quorums allow it, and what the record shows of it."""

import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from runbook import events
from runbook._util.concurrency import poll
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Status
from runbook.errors import LockHeld
from runbook.operations.drain import command, quorums
from runbook.operations.drain.command import command_lock, run_command
from runbook.services.mesos.master.daemon import MasterDaemon
from runbook.services.mesos.questions import master_ensemble
from runbook.services.zookeeper.daemon import ZooKeeperDaemon
from runbook.services.zookeeper.questions import zookeeper_ensemble
from tests.support.samples.mesos_site import site

Event = dict[str, Any]
Observe = Callable[[Callable[[Event], object]], list[Event]]


@pytest.fixture
def observe(monkeypatch: pytest.MonkeyPatch) -> Iterator[Observe]:
    """Calls a function with each event, and returns the list of the events."""
    monkeypatch.setattr(command, "HEARTBEAT", 0.02)
    journal: list[Event] = []
    observers: list[Callable[[Event], object]] = [journal.append]

    def notify(event: Event) -> None:
        for observer in observers:
            observer(event)

    def observe(observer: Callable[[Event], object]) -> list[Event]:
        observers.append(observer)
        return journal

    unsubscribe = events.subscribe(notify)
    yield observe
    unsubscribe()


def test_silent_command_reports_its_start_and_its_progress(observe: Observe, tmp_path: Path) -> None:
    done = tmp_path / "done"
    journal = observe(lambda event: event["event"] == "progress" and done.touch())
    result = run_command("node1", ["sh", "-c", f"until [ -e {done} ]; do sleep 0.01; done"])
    assert result.status is Status.CHANGED
    assert list(dict.fromkeys(event["event"] for event in journal)) == ["change_started", "note", "progress", "step"]


def test_command_does_not_run_without_the_lock(observe: Observe, tmp_path: Path) -> None:
    def refuse(event: Event) -> None:
        raise LockHeld("someone else has the lock")

    observe(refuse)
    with pytest.raises(LockHeld):
        run_command("node1", ["touch", str(tmp_path / "ran")])
    assert not (tmp_path / "ran").exists()


def test_end_of_the_output_is_recorded_and_masked() -> None:
    result = run_command("node1", ["sh", "-c", "seq 300000; printf 'DB_PASS%s\\n' WORD=hunter22 >&2; exit 3"])
    assert (result.status, result.summary[-20:]) == (Status.FAILED, "exited with status 3")
    assert result.diff.splitlines()[-2:] == [" 300000", " DB_PASSWORD=***"]
    assert len(result.diff.splitlines()) == command.LINES


def test_command_that_cannot_start_fails(tmp_path: Path) -> None:
    assert "could not be started" in run_command("node1", [str(tmp_path)]).summary


def test_interruption_is_passed_on_and_recorded(observe: Observe, tmp_path: Path) -> None:
    ready = tmp_path / "ready"
    journal = observe(
        lambda event: event["event"] == "progress" and ready.exists() and os.kill(os.getpid(), signal.SIGINT)
    )
    script = f"trap 'echo cleaned up; exit 7' INT; touch {ready}; while :; do sleep 0.01; done"
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # a job in the background ignores SIGINT
    try:
        with pytest.raises(KeyboardInterrupt):
            run_command("node1", ["sh", "-c", script])
    finally:
        signal.signal(signal.SIGINT, handler)
    assert journal[-1]["summary"].endswith("was interrupted, and exited with status 7")
    assert (journal[-1]["status"], journal[-1]["diff"]) == ("failed", " cleaned up\n")


def is_locked(number: int = 0) -> bool:
    cluster = site(3)
    try:
        with command_lock(cluster, cluster.hosts[number]):
            return False
    except LockHeld:
        return True


def test_command_that_outlives_its_run_keeps_the_lock_of_its_host(observe: Observe, tmp_path: Path) -> None:
    def die(event: Event) -> None:
        if event["event"] == "progress":
            raise SystemExit

    journal, cluster, done = observe(die), site(3), tmp_path / "done"
    words = ["sh", "-c", f"until [ -e {done} ]; do sleep 0.01; done"]
    try:
        with pytest.raises(SystemExit) as death, command_lock(cluster, cluster.hosts[0]) as lock:
            run_command("node1", words, lock=lock)
        assert (is_locked(), is_locked(1)) == (True, False)
    finally:
        done.touch()
    process = next(entry.locals["process"] for entry in death.traceback if entry.name == "run_command")
    assert f"process {process.pid} " in journal[1]["text"]
    process.wait()
    assert not poll(is_locked, until=lambda locked: not locked, seconds=5.0)


def test_daemon_that_a_finished_command_leaves_behind_keeps_no_lock(tmp_path: Path) -> None:
    cluster, done = site(3), tmp_path / "done"
    try:
        with command_lock(cluster, cluster.hosts[0]) as lock:
            run_command("node1", ["sh", "-c", f"until [ -e {done} ]; do sleep 0.01; done &"], lock=lock)
        assert not is_locked()
    finally:
        done.touch()


@pytest.mark.parametrize(
    ("members", "refusing", "holds", "text"),
    [
        (1, None, False, "ZooKeeper has no quorum without node1: only node1 can vote"),
        (2, None, False, "only node1 and node2 can vote"),
        (3, zookeeper_ensemble, False, "ZooKeeper: too few remain"),
        (3, master_ensemble, False, "Mesos master: too few remain"),
        (3, None, True, "ZooKeeper: enough remain; Mesos master: enough remain"),
    ],
)
def test_each_quorum_of_the_host_must_hold_without_it(
    monkeypatch: pytest.MonkeyPatch, members: int, refusing: object, holds: bool, text: str
) -> None:
    for kind in (zookeeper_ensemble, master_ensemble):
        spared = CheckOutcome(kind is not refusing, f"{'too few' if kind is refusing else 'enough'} remain")
        ensemble = SimpleNamespace(complete=lambda: CheckOutcome(True, ""), can_spare=lambda host, it=spared: it)
        monkeypatch.setattr(kind, "ask", lambda site, it=ensemble: it)
    monkeypatch.setattr("runbook.services.mesos.master.guards.with_votes", lambda site, ensemble, hosts: ensemble)
    for daemon in (ZooKeeperDaemon, MasterDaemon):
        monkeypatch.setattr(daemon, "can_rejoin", lambda *_: CheckOutcome(True, ""))
    cluster = site(members, more="mesos: {master: {allow_even: true}}")
    outcome = quorums.can_do_without(Hosts(cluster, cluster.hosts), cluster.hosts[0])
    assert (outcome.holds, outcome.final) == (holds, members < 3)
    assert text in outcome.text
