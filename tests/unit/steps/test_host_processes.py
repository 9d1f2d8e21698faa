"""The daemons of a host, as opposed to those in its containers."""

import subprocess
import sys
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from runbook.engine.probes import HOST_PROCESSES
from runbook.hosts.facts.listeners import listeners
from runbook.steps import CommandService
from tests.support.hosts.local import PRESENT, SHELLS, LocalHost
from tests.support.models.host import ModelHost
from tests.support.needs import needs_root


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


CHROOTED = "import os, sys; pid = os.readlink('/proc/self'); os.chroot(sys.argv[1]); print(pid, flush=True); input()"


@needs_root  # not every system lets users make namespaces
@pytest.mark.parametrize(
    ("options", "root", "is_daemon"),
    [((), "/", True), (("--pid", "--fork"), "/", False), ((), "/usr", False)],
    ids=["the host", "another PID namespace", "another root"],
)
def test_a_process_in_a_container_is_not_the_daemon(
    tmp_path: Path, options: tuple[str, ...], root: str, is_daemon: bool
) -> None:
    word = f"daemon-{uuid.uuid4().hex}"
    service = CommandService("x", (), (), f"{tmp_path}/pid", word)
    pid_of = service.functions + "pid_of\n"
    command = ["unshare", "--map-root-user", *options, sys.executable, "-c", CHROOTED, root, word]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        pid = str(int(process.stdout.readline()))
        (tmp_path / "pid").write_text(pid)
        for shell in PRESENT:
            assert output(f"{pid_of}host_processes {word}", shell).split().count(pid) == (2 if is_daemon else 0)
            assert (service.process_on(LocalHost(shell, tmp_path).facts()) is not None) is is_daemon
        process.communicate("\n")


def test_a_listener_in_a_container_is_not_the_daemon() -> None:
    host = ModelHost().run(7, "java", "Main").run(8, "java", "Main", in_container=True).listen(2181, 7).listen(2888, 8)
    own, contained = listeners(host.facts(), (2181, 2888))
    assert (own.is_daemon("Main"), contained.is_daemon("Main")) == (True, False)
    assert str(contained) == "pid 8 (java Main) in a container"
