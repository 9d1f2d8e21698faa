"""The scripts of the layouts, and the init of a node without systemd. tests/lab/test_layouts.py runs them on nodes."""

import os
import shlex
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from rehearsal.layouts import LAYOUTS, upstart
from rehearsal.layouts.installer import SCRIPTS
from rehearsal.layouts.upstart import Init
from rehearsal.profile import Profile
from rehearsal.waiting import until


def bash(layout: str, command: str) -> str:
    """Return the output of a command that has the functions of a layout with two members."""
    script = f"members='10.0.0.1 10.0.0.2'; . {SCRIPTS}/common.sh; . {SCRIPTS}/{layout}.sh; {command}"
    return subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_layout_has_the_functions_that_the_stages_call(layout: str) -> None:
    needed = {"run_registry", *(f"lay_out_{name}" for name in ("zookeeper", "mesos", "marathon", "docker"))}

    assert needed <= set(bash(layout, "compgen -A function").split())


def test_lines_for_the_members_have_their_numbers_and_addresses() -> None:
    assert bash("debian", "of_members server.%d=%s; echo $ensemble").split() == [
        "server.1=10.0.0.1",
        "server.2=10.0.0.2",
        "zk://10.0.0.1:2181,10.0.0.2:2181",
    ]


def test_the_profile_has_only_files_that_the_layout_debian_removes() -> None:
    files = [path for path, entry in Profile("centos7").files().items() if entry.data is not None or entry.link]
    named = {path for path in files if path.startswith("etc/") and Path(path).name.startswith("centos7")}

    assert {path for path in files if not path.startswith("opt/centos7/")} - named == {"usr/bin/sh"}


@pytest.fixture
def init(tmp_path: Path) -> Iterator[Init]:
    """Runs the job `daemon`, as the layout writes it, and the job `once`, which has no `respawn`."""
    command = """sh -c 'trap "" TERM; echo $UPSTART_JOB is up; exec sleep 600'"""
    bash("debian", shlex.join(["put_job", str(tmp_path), "daemon", command]))
    (tmp_path / "etc/init/once.conf").write_text("task\nexec sleep 600\n")
    init = Init(tmp_path / "etc/init", tmp_path / "logs")
    yield init
    for job in init.jobs.values():
        if job.pid:
            kill(job.pid)


def kill(pid: int) -> None:
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)


def test_only_a_job_with_respawn_starts_again(init: Init) -> None:
    pids = [job.pid for job in init.jobs.values() if job.pid]
    for pid in pids:
        kill(pid)
        init.ended(pid)

    again = init.jobs["daemon"].pid
    assert again not in (None, *pids)
    assert init.answer("list") == f"daemon start/running, process {again}\nonce stop/waiting"


def test_a_job_that_ignores_sigterm_is_killed(init: Init, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upstart, "KILL_TIMEOUT", 0)
    job = init.jobs["daemon"]
    pid = job.pid
    until(lambda: job.log.read_text() == "daemon is up\n", seconds=60)

    assert init.answer("stop daemon") == "daemon stop/waiting"
    assert not Path(f"/proc/{pid}").exists()


def test_a_restart_reads_the_file_again(init: Init) -> None:
    job = init.jobs["once"]
    job.file.write_text("exec echo edited\n")

    assert init.answer("restart once") == f"once start/running, process {job.pid}"
    assert until(job.log.read_text, seconds=60) == "edited\n"


def test_wrong_requests_change_no_job(init: Init) -> None:
    init.answer("stop once")
    before = init.answer("list")

    assert [init.answer(request) for request in ("start daemon", "restart once", "stop other", "emit daemon")] == [
        "initctl: Job is already running: daemon",
        "initctl: Unknown instance: ",
        "initctl: Unknown job: other",
        "initctl: invalid command: emit",
    ]
    assert init.answer("list") == before
