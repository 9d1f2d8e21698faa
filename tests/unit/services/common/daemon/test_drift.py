"""Copies of a daemon outside its unit, and the permissions of its files. They are read on this machine."""

import os
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.services.common.daemon.drift import DaemonPaths, StrayDaemons
from tests.support.hosts.local import ME, PRESENT, LocalHost, write_program
from tests.support.models.host import ModelHost


def planned(step: FactStep, directory: Path, unit: str) -> Change | None:
    """Plan a step on a host whose `systemctl show` prints `unit`."""
    write_program(directory / "bin", "systemctl", f"printf '%s\\n' LoadState=loaded ActiveState=active {unit}")
    environment = {"PATH": f"{directory}/bin:{os.environ['PATH']}"}
    return LocalHost(PRESENT[-1], directory / "state", environment=environment).plan(step)


@pytest.fixture
def daemons(tmp_path: Path) -> Iterator[tuple[str, list[int]]]:
    """The name and the pids of four processes: that of the unit, a copy, a task, and one that prints its version."""
    name = f"d{uuid.uuid4().hex[:12]}"
    write_program(tmp_path, name, "echo started; read -r line")
    starts = [("--port=5051", {}), ("--port=5052", {}), ("--port=5053", {"MESOS_SANDBOX": "/x"}), ("--version", {})]
    processes = [
        subprocess.Popen([tmp_path / name, word], env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        for word, environment in starts
    ]
    assert all(process.stdout and process.stdout.readline() for process in processes)
    yield name, [process.pid for process in processes]
    for process in processes:
        process.kill()
        process.communicate(timeout=60)


def test_only_the_copy_outside_the_unit_is_reported(daemons: tuple[str, list[int]], tmp_path: Path) -> None:
    name, (main, copy, *_) = daemons
    change = planned(StrayDaemons("mesos-slave", name), tmp_path, f"MainPID={main}")
    assert change is not None
    assert (change.kept, change.diff) == (True, f"+process {copy} of {ME} at port 5052\n")
    assert planned(StrayDaemons("marathon", name, "mesosphere[.]marathon[.]Main"), tmp_path, "MainPID=0") is None


def test_any_file_of_flags_that_others_may_write_is_drift(tmp_path: Path) -> None:
    flags = tmp_path / "flags"
    flags.mkdir(mode=0o755)
    for name, mode in ("gc_delay", 0o666), ("ip", 0o644):
        (flags / name).touch()
        (flags / name).chmod(mode)
    change = planned(DaemonPaths("mesos-slave", (str(flags),), directories=(str(flags),)), tmp_path, f"User={ME}")
    assert change is not None
    assert change.actions == (f"mode of {flags}/gc_delay",)


@pytest.mark.parametrize(("user", "drift"), [("mesos", False), ("", True)])
def test_a_directory_stays_with_the_user_of_the_unit(user: str, drift: bool) -> None:
    host = ModelHost().unit("mesos-master", user=user).mkdir("/var/lib/mesos", owner="mesos", uid=995)
    change = host.plan(DaemonPaths("mesos-master", ("/var/lib/mesos",)))
    assert (change is not None) is drift
