"""The Docker engine of a lab: how it is found, started and installed, and what is reported if that fails."""

import errno
import os
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from rehearsal import engine
from rehearsal.directory import LabDirectory
from rehearsal.errors import LabError
from rehearsal.waiting import until


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LabDirectory:
    """A lab on a machine without an engine. Its runtime directory is in the test's own directory."""
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setattr(engine, "DEFAULT", f"unix://{tmp_path / 'none.sock'}")
    monkeypatch.setattr(LabDirectory, "runtime", tmp_path / "run")
    (tmp_path / "lab").mkdir()
    return LabDirectory(tmp_path / "lab")


@contextmanager
def running(program: str, *arguments: str) -> Iterator[int]:
    """Run a process with `program` and `arguments` on its command line, and yield its pid."""
    script = "echo up; while read -r line; do :; done"
    with subprocess.Popen(
        [program, "-c", script, *arguments], executable="/bin/sh", stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"up\n"
        try:
            yield process.pid
        finally:
            process.kill()


def add_program(directory: Path, name: str, script: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Add a program to the PATH of the engine module, which has only /usr/bin and /bin besides."""
    directory.mkdir(exist_ok=True)
    (directory / name).write_text(f"#!/bin/sh\n{script}\n")
    (directory / name).chmod(0o755)
    monkeypatch.setitem(engine.ENVIRONMENT, "PATH", f"{directory}:/usr/bin:/bin")


# Processes


def test_the_own_engine_is_identified_by_its_configuration(directory: LabDirectory) -> None:
    assert engine.process(directory, "dockerd") is None
    with running("dockerd", "--config-file", str(directory.engine_config)) as pid:
        assert engine.process(directory, "dockerd") == pid
        assert engine.process(directory, "containerd") is None
    assert engine.process(directory, "dockerd") is None


def test_other_processes_are_not_the_own_engine(directory: LabDirectory, tmp_path: Path) -> None:
    other = LabDirectory(tmp_path / "other")
    with (
        running("dockerd", "--config-file", str(other.engine_config)),
        running("dockerd", "-H", "fd://"),
        running("less", str(directory.engine_config)),
    ):
        assert engine.process(directory, "dockerd") is None


def test_stale_files_of_a_killed_engine_are_removed(directory: LabDirectory) -> None:
    containerd = directory.runtime / "exec" / "containerd" / "containerd.pid"
    containerd.parent.mkdir(parents=True)
    for stale in (directory.runtime / "docker.pid", containerd):
        stale.write_text(str(os.getpid()))
    directory.socket.touch()

    engine._remove_stale_files(directory)

    assert not (directory.runtime / "docker.pid").exists()
    assert not containerd.exists()
    assert not directory.socket.exists()


def test_the_pid_file_of_a_running_containerd_is_kept(directory: LabDirectory) -> None:
    pid_file = directory.runtime / "exec" / "containerd" / "containerd.pid"
    pid_file.parent.mkdir(parents=True)
    with running("containerd", "--config", str(pid_file.with_name("containerd.toml"))) as pid:
        pid_file.write_text(str(pid))

        engine._remove_stale_files(directory)

        assert pid_file.read_text() == str(pid)


# Connections


def test_without_an_answer_there_is_no_engine(directory: LabDirectory) -> None:
    assert engine.find(directory) is None
    directory.engine_config.write_text("{}")
    assert engine.find(directory) is None


def test_an_engine_in_docker_host_must_answer(directory: LabDirectory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{directory.path / 'missing.sock'}")

    with pytest.raises(LabError, match=r"no Docker engine answers at DOCKER_HOST=unix://.*missing\.sock"):
        engine.find(directory)


@pytest.mark.parametrize("variable", ["", "DOCKER_HOST"])
def test_a_socket_without_permission_is_reported(
    directory: LabDirectory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    def refuse(connection: socket.socket, path: str) -> int:
        return errno.EACCES

    class Refused(socket.socket):
        connect_ex = refuse  # type: ignore[assignment]  # the tests may run as root, who has all permissions

    monkeypatch.setattr(socket, "socket", Refused)
    if variable:
        monkeypatch.setenv(variable, f"unix://{tmp_path / 'none.sock'}")

    with pytest.raises(LabError, match=r"this user may not connect to the Docker engine at .*none\.sock\n.*group"):
        engine.find(directory)


def test_a_path_that_is_too_long_for_a_socket_is_reported(
    directory: LabDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix:///{'d' * 120}")

    with pytest.raises(LabError, match=r"no Docker engine can listen at /d+: .*\n.*correct DOCKER_HOST"):
        engine.find(directory)


def test_sockets_of_a_lab_in_a_deep_directory_have_short_paths() -> None:
    deep = LabDirectory(Path("/home") / ("d" * 250) / ("e" * 250) / ".lab")

    # the longest path of an engine: containerd's, in the exec-root. unix(7) allows 108 bytes
    assert len(os.fsencode(deep.runtime / "exec" / "containerd" / "containerd-debug.sock.ttrpc")) < 108
    assert deep.id != LabDirectory(Path("/home/d/.lab")).id


# Start and installation


def test_only_root_can_start_an_engine(directory: LabDirectory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)

    with pytest.raises(LabError) as raised:
        engine.ensure(directory, lambda stage: None)

    assert raised.value.message == "no Docker engine answers, and only root can start one"


def test_an_engine_that_ends_is_reported_with_its_last_output(
    directory: LabDirectory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(engine, "FORK_TIMEOUT", 0.2)
    add_program(tmp_path / "bin", "dockerd", "echo 'no space left on device' >&2; exit 1", monkeypatch)
    add_program(tmp_path / "bin", "iptables", "exit 0", monkeypatch)

    with pytest.raises(LabError, match=r"did not start: no space left on device\n  hint: read .*engine\.log"):
        engine.ensure(directory, lambda stage: None)


def test_without_apt_the_missing_packages_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(engine.ENVIRONMENT, "PATH", str(tmp_path))

    with pytest.raises(LabError, match=r"docker\.io and iptables missing, and without apt-get"):
        engine.install("docker.io", "iptables")


def test_package_lists_are_updated_only_after_a_failure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log = tmp_path / "log"
    script = f'echo "$@" >>{log}; case "$*" in *install*) [ -e {tmp_path}/lists ];; *) touch {tmp_path}/lists;; esac'
    add_program(tmp_path / "bin", "apt-get", script, monkeypatch)

    engine.install("docker.io")
    engine.install("iptables")

    commands = [set(line.split()) & {"install", "update"} for line in log.read_text().splitlines()]
    assert commands == [{"install"}, {"update"}, {"install"}, {"install"}]


def test_the_last_output_of_apt_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    add_program(tmp_path / "bin", "apt-get", "echo 'E: Unable to locate package docker.io' >&2; exit 100", monkeypatch)

    with pytest.raises(LabError, match=r"apt-get could not install docker\.io: E: Unable to locate package docker\.io"):
        engine.install("docker.io")


def test_labs_install_packages_one_after_another(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """apt-get does not wait for the lock of its lists, so a concurrent update would fail."""
    lock, log = tmp_path / "lock", tmp_path / "log"
    script = f"mkdir {lock} || echo both >>{log}; sleep 0.05; rmdir {lock}; exit 0"
    add_program(tmp_path / "bin", "apt-get", script, monkeypatch)

    labs = [threading.Thread(target=engine.install, args=("docker.io",)) for _ in range(2)]
    for lab in labs:
        lab.start()
    for lab in labs:
        lab.join()

    assert not log.exists()


def test_mounts_of_a_killed_engine_are_listed_in_reverse_order() -> None:
    table = (
        "proc /proc proc rw 0 0\n"
        "/dev/vda /home/a\\040b/.lab/engine ext4 rw 0 0\n"
        "overlay /home/a\\040b/.lab/engine/overlay2/1/merged overlay rw 0 0\n"
        "overlay /home/a\\040b/.lab/engineering overlay rw 0 0\n"
    )

    data = Path("/home/a b/.lab/engine")
    assert engine.mounts_below(data, table) == [data / "overlay2/1/merged", data]


def test_until_returns_the_first_true_value_or_times_out() -> None:
    values = iter([None, "", "there"])
    assert until(lambda: next(values), seconds=5, pause=0.001) == "there"

    with pytest.raises(TimeoutError, match=r"not within 0\.01 s"):
        until(lambda: None, seconds=0.01, pause=0.001)
