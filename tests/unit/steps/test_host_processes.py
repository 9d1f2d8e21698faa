"""The daemons of a host, as opposed to those in its containers."""

from __future__ import annotations

import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from local_host import PRESENT, SHELLS, write_program

from runbook.remote.probes import HOST_PROCESSES, listeners
from runbook.steps import CommandService


@pytest.fixture
def daemon() -> Iterator[tuple[int, str]]:
    """The id of a running process, and a word that only its command line has."""
    word = f"daemon-{uuid.uuid4().hex}"
    with subprocess.Popen(["sh", "-c", "echo; read line", word], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as sh:
        assert sh.stdout is not None
        sh.stdout.readline()
        yield sh.pid, word
        sh.kill()


def output(script: str, shell: str = "dash") -> str:
    return subprocess.run(SHELLS[shell], input=script, text=True, capture_output=True, check=False).stdout


@pytest.mark.parametrize("shell", PRESENT)
def test_a_process_of_the_host_is_found_and_the_search_is_not(daemon: tuple[int, str], shell: str) -> None:
    pid, word = daemon
    assert output(f"{HOST_PROCESSES}host_processes {word}", shell) == f"{pid}\n"


@pytest.mark.parametrize("program", ["readlink", "stat"], ids=["another PID namespace", "another root"])
def test_a_process_in_a_container_is_not_the_daemon(daemon: tuple[int, str], tmp_path: Path, program: str) -> None:
    pid, word = daemon
    (tmp_path / "pid").write_text(str(pid))
    pid_of = CommandService("x", (), (), f"{tmp_path}/pid", word).functions + "pid_of\n"
    assert output(pid_of) == f"{pid}\n"
    write_program(tmp_path, program, f'case "$*" in (*/proc/{pid}/*) echo container;; (*) echo host;; esac')
    assert output(f"PATH={tmp_path}:$PATH\n{pid_of}host_processes {word}") == ""


def test_a_listener_in_a_container_is_not_the_daemon() -> None:
    own, contained = listeners("listen=2181 7 java Main\nlisten=2888 8 java Main\ncontained=8\n") or ()
    assert (own.is_daemon("Main"), contained.is_daemon("Main")) == (True, False)
    assert str(contained) == "pid 8 (java Main) in a container"
