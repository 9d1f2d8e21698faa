"""Commands and daemons with start scripts of their own, run by this machine's shells."""

import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from runbook._util.concurrency import poll
from runbook.steps import Command, CommandService, services
from tests.support.hosts.local import LocalHost

DAEMON = """#!/bin/sh
# start and stop of a daemon, as zkServer.sh does it
pid_file={pid_file}
case $1 in
start)
  if [ -f "$pid_file" ] && kill -0 "$(cat "$pid_file")" 2>/dev/null; then echo already running; exit 0; fi
  nohup sh -c '{body}' QuorumPeerMain >/dev/null 2>&1 </dev/null &
  printf %s $! > "$pid_file"; echo STARTED;;
stop) kill "$(cat "$pid_file")"; rm "$pid_file";;
esac
"""
RUNS = "while :; do sleep 0.1; done"

Daemon = Callable[..., CommandService]


@pytest.fixture
def pid_file(tmp_path: Path) -> Path:
    return tmp_path / "daemon.pid"


@pytest.fixture
def daemon(tmp_path: Path, pid_file: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Daemon]:
    """Returns a step for a daemon that runs `body`. What still runs at the end is killed."""
    monkeypatch.setattr(services, "STEADY", 0.6)

    def make(body: str, **options: Any) -> CommandService:
        program = tmp_path / "daemon.sh"
        program.write_text(DAEMON.format(pid_file=pid_file, body=body))
        program.chmod(0o755)
        return CommandService(
            "zookeeper", [str(program), "start"], [str(program), "stop"], str(pid_file), "QuorumPeerMain", **options
        )

    yield make
    if pid_file.exists() and runs(pid := int(pid_file.read_text())):
        os.kill(pid, signal.SIGKILL)


def runs(pid: int) -> bool:
    """Return whether the daemon runs as process `pid`. The command line of a zombie is empty."""
    command_line = Path(f"/proc/{pid}/cmdline")
    return command_line.exists() and b"QuorumPeerMain" in command_line.read_bytes()


def test_a_command_runs_until_its_probe_holds(host: LocalHost, tree: Path) -> None:
    step = Command("create a file", f"test -e '{tree.parent}/made'", f"touch '{tree.parent}/made'\n")
    assert host.apply(step) is not None
    assert host.apply(step) is None


def test_a_daemon_is_started_restarted_for_a_newer_file_and_stopped(
    host: LocalHost, tree: Path, pid_file: Path, daemon: Daemon
) -> None:
    config = tree / "zoo.cfg"
    config.write_text("a")
    step = daemon(RUNS, restart_if_newer=(str(config), str(tree / "absent")))
    started = host.apply(step)
    first = pid_file.read_text()
    assert started is not None
    assert started.summary == "start"
    config.write_text("b")  # as a run leaves it that was killed before the restart
    restarted = host.apply(step)
    assert restarted is not None
    assert (restarted.summary, pid_file.read_text() != first) == ("restart", True)
    assert str(config) in restarted.diff
    stopped = host.apply(daemon(RUNS, running=False))
    assert stopped is not None
    assert stopped.summary == "stop"


@pytest.mark.parametrize("watches_directory", [False, True])
def test_a_file_is_in_force_if_the_running_process_has_loaded_its_content(
    host: LocalHost, tree: Path, daemon: Daemon, watches_directory: bool
) -> None:
    def write(text: str) -> None:
        (tree / "new").write_text(text)
        (tree / "new").rename(tree / "zoo.cfg")

    write("a")
    step = daemon(RUNS, restart_if_newer=(str(tree if watches_directory else tree / "zoo.cfg"),))
    host.apply(step)
    write("b")
    assert host.plan(step) is not None
    write("a")
    assert host.plan(step) is None
    write("b")
    for words in (step.stop, step.start):  # a person restarts it, and then puts the former content back
        subprocess.run(words, check=True, capture_output=True)
    poll(lambda: host.plan(step) is None, seconds=5, interval=0.05)
    write("a")
    assert host.plan(step) is not None


def test_a_daemon_runs_in_its_own_directory_and_locale(
    host: LocalHost, pid_file: Path, tree: Path, daemon: Daemon
) -> None:
    """A JVM takes its encoding from the locale, and zkServer.sh writes zookeeper.out to its directory (zkEnv.sh)."""
    host.apply(daemon(RUNS, directory=str(tree)))
    process = Path("/proc") / pid_file.read_text()
    assert (process / "cwd").readlink() == tree
    assert b"LC_ALL=en_US.UTF-8" in (process / "environ").read_bytes().split(b"\0")
    host.apply(daemon(RUNS, running=False))
    host.apply(daemon(RUNS, directory=str(tree / "absent")))
    assert (Path("/proc") / pid_file.read_text() / "cwd").readlink() == Path("/")


def test_the_end_of_a_stopped_daemon_is_awaited(host: LocalHost, pid_file: Path, daemon: Daemon) -> None:
    """zkServer.sh removes the pid file as soon as it has sent the signal."""
    host.apply(daemon('trap "sleep 0.5; exit" TERM; ' + RUNS))
    pid = int(pid_file.read_text())
    assert host.apply(daemon(RUNS, running=False)) is not None
    assert not runs(pid)


def test_a_daemon_that_ends_at_once_has_not_started(host: LocalHost, daemon: Daemon) -> None:
    step = daemon("sleep 0.3")
    change = host.plan(step)
    assert change is not None
    frame = host.make(step, change)
    assert frame.status == 1
    assert "ended as soon as it had started" in frame.err


def test_a_pid_file_of_another_program_is_named(host: LocalHost, pid_file: Path, daemon: Daemon) -> None:
    step = daemon(RUNS, timeout=1)
    with subprocess.Popen(["sleep", "60"]) as other:
        pid_file.write_text(str(other.pid))
        change = host.plan(step)
        assert change is not None
        assert change.summary == "start"
        frame = host.make(step, change)
        pid_file.unlink()
        other.kill()
    assert frame.status == 1
    assert f"names process {other.pid}, which is another program: sleep\n" in frame.err
