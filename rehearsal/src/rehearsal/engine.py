"""The Docker engine of a lab: one that already runs, or one that the lab starts itself.

The lab's own engine is a `dockerd` with separate data, socket and log. It does not change the machine's firewall and
forwarding, and has no default bridge, so that it can run beside other engines. Its process is found by its command
line, which names the lab's configuration file: the pid in a stale pid file may belong to another process.
"""

import errno
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import docker
from docker.errors import DockerException
from docker.models.containers import Container

from rehearsal.directory import LabDirectory
from rehearsal.errors import LabError
from rehearsal.waiting import turn, until

Progress = Callable[[str], None]
"""Called with a description of each stage when it begins."""

DEFAULT = "unix:///var/run/docker.sock"

REQUEST_TIMEOUT = 900
"""Timeout of a request to the engine, in seconds. A build step is one request, and so is the import of an image."""

FORK_TIMEOUT = 5.0
"""Seconds until a new dockerd is visible as a process."""

ENVIRONMENT = {**os.environ, "PATH": f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"}
"""The environment for subprocesses. The PATH of users and of cron may lack the directories of dockerd and iptables."""


@dataclass(frozen=True)
class Output:
    """The output of a command in a container, with its exit status."""

    stdout: str
    stderr: str
    status: int


@dataclass(frozen=True)
class Engine:
    """A Docker engine. `address` has the form of DOCKER_HOST; `ours` is true if the lab has started the engine."""

    client: docker.DockerClient
    address: str
    ours: bool


def find(directory: LabDirectory) -> Engine | None:
    """Return the engine at DOCKER_HOST, else the lab's own if it has one, else the engine at the default socket.

    Returns None if that engine does not answer. Raises LabError if DOCKER_HOST is set and its engine does not answer.
    """
    chosen = os.environ.get("DOCKER_HOST")
    if chosen:
        engine = _connect(chosen)
        if engine is None:
            raise LabError(
                f"no Docker engine answers at DOCKER_HOST={chosen}",
                "start it, or unset DOCKER_HOST to let the lab find or start one",
            )
        return engine
    if directory.engine_config.exists():
        return _connect(f"unix://{directory.socket}", ours=True)
    return _connect(DEFAULT)


def ensure(directory: LabDirectory, progress: Progress) -> Engine:
    """Return a Docker engine for the lab. Start one if none answers.

    As root on Debian or Ubuntu, this also installs Docker if it is missing. Raises LabError.
    """
    engine = find(directory)
    if engine is not None:
        return engine
    if os.geteuid() != 0:
        raise LabError(
            "no Docker engine answers, and only root can start one",
            "run as root, or start Docker and give this user access to it (DOCKER_HOST, or the group docker)",
        )
    if not _are_installed("dockerd", "iptables"):
        progress("installing Docker")
        install("docker.io", "iptables")
        engine = find(directory)  # with systemd, the package starts its engine
        if engine is not None:
            return engine
    progress("starting a Docker engine")
    return _start(directory)


def remove(directory: LabDirectory) -> None:
    """Stop the lab's own engine, if it has one, and remove its data. The nodes must be removed first."""
    pid = process(directory, "dockerd")
    if pid is not None:
        os.kill(pid, signal.SIGTERM)
        try:
            until(lambda: process(directory, "dockerd") is None, seconds=60)
        except TimeoutError:
            raise LabError(
                f"the lab's Docker engine did not end after SIGTERM: process {pid}", f"read {directory.engine_log}"
            ) from None
    for path in (directory.runtime, directory.engine_data):
        for point in mounts_below(path, Path("/proc/self/mounts").read_text()):
            subprocess.run(["umount", point], check=True)
        if path.exists():
            shutil.rmtree(path)
    directory.engine_config.unlink(missing_ok=True)
    directory.engine_log.unlink(missing_ok=True)


def mounts_below(path: Path, table: str) -> list[Path]:
    """Return the mount points at or below `path`, latest first. A killed engine leaves some.

    `table` is the content of /proc/PID/mounts.
    """
    points = [line.split(" ")[1] for line in table.splitlines()]
    decoded = [Path(re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), point)) for point in points]
    return [point for point in reversed(decoded) if point.is_relative_to(path)]


def install(*packages: str) -> None:
    """Install Debian packages on this machine. Raises LabError."""
    if not _are_installed("apt-get"):
        raise LabError(
            f"{' and '.join(packages)} missing, and without apt-get they are not installed automatically",
            "on systems other than Debian and Ubuntu, install and start Docker first",
        )
    command = ["apt-get", "-qy", "-o", "DPkg::Lock::Timeout=120", "--no-install-recommends", "install", *packages]
    environment = {**ENVIRONMENT, "DEBIAN_FRONTEND": "noninteractive"}
    with turn("packages", seconds=REQUEST_TIMEOUT):  # apt-get waits for the lock of dpkg, but not for that of its lists
        if _run(command, environment).returncode == 0:
            return
        _run(["apt-get", "-q", "update"], environment)  # package lists may be missing or outdated
        second = _run(command, environment)
    if second.returncode != 0:
        raise LabError(
            f"apt-get could not install {' '.join(packages)}: {last_lines(second.stdout)}",
            "check the package sources and the network of this machine, or start a Docker engine yourself",
        )


def execute(container: Container, argv: Sequence[str]) -> Output:
    """Run a command in a container, as root. Raises LabError if the container stops meanwhile."""
    result = container.exec_run(list(argv), demux=True)
    streams: tuple[bytes | None, bytes | None] = result.output  # type: ignore[assignment]  # a tuple with demux
    stdout, stderr = ((part or b"").decode(errors="replace") for part in streams)
    if result.exit_code is None:
        raise LabError(f"{container.name} stopped while it ran {argv[0]}", "run `runbook lab up`")
    return Output(stdout, stderr, result.exit_code)


def enter(container: Container, argv: Sequence[str]) -> Output:
    """Run a command as root in a container on this machine, with `nsenter` instead of `docker exec`.

    This takes a fraction of the processor time. On a busy machine, the engine may also lose output of `docker exec`.
    Raises LabError if the container is not running.
    """
    pid = container.attrs["State"]["Pid"]
    if not pid:
        raise LabError(f"{container.name} is not running", "run `runbook lab up`")
    environment = {"PATH": os.defpath, "HOME": "/root"}
    environment |= dict(variable.split("=", 1) for variable in container.attrs["Config"]["Env"] or ())
    # With pipes, this would wait for processes that the command leaves in the background.
    with tempfile.TemporaryFile() as stdout, tempfile.TemporaryFile() as stderr:
        command = ["nsenter", "--all", "--target", str(pid), "--", *argv]
        result = subprocess.run(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, check=False
        )
        for stream in (stdout, stderr):
            stream.seek(0)
        return Output(stdout.read().decode(errors="replace"), stderr.read().decode(errors="replace"), result.returncode)


def last_lines(text: str, count: int = 1) -> str:
    """Return the last `count` non-empty lines of `text`, or `(no output)`."""
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    return "\n".join(lines[-count:]) or "(no output)"


def _run(command: list[str], environment: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )


def _are_installed(*programs: str) -> bool:
    return all(shutil.which(program, path=ENVIRONMENT["PATH"]) for program in programs)


def _connect(address: str, *, ours: bool = False) -> Engine | None:
    """Return the engine at `address`, or None if it does not answer within 5 seconds."""
    if address.startswith("unix://") and not _is_listening(address.removeprefix("unix://")):
        return None
    try:
        client = docker.DockerClient(base_url=address, timeout=5)  # requests the engine's version
    except DockerException:
        return None
    client.api.timeout = REQUEST_TIMEOUT
    return Engine(client, address, ours)


def _is_listening(path: str) -> bool:
    """Return whether a process listens on the Unix socket `path`.

    Raises LabError if this user may not connect to it.
    """
    with socket.socket(socket.AF_UNIX) as connection:
        try:
            outcome = connection.connect_ex(path)
        except OSError as error:  # the path is too long for a socket
            raise LabError(f"no Docker engine can listen at {path}: {error}", "correct DOCKER_HOST") from error
    if outcome in (errno.EACCES, errno.EPERM):
        raise LabError(
            f"this user may not connect to the Docker engine at {path}",
            "run as root, or add the user to the socket's group (see `ls -l`), or name another engine in DOCKER_HOST",
        )
    return outcome == 0


def _start(directory: LabDirectory) -> Engine:
    directory.path.mkdir(parents=True, exist_ok=True)
    directory.runtime.mkdir(mode=0o711, exist_ok=True)
    if process(directory, "dockerd") is None:
        _configure(directory)
        _remove_stale_files(directory)
        # Forked by setsid, the engine keeps running when this process ends. The plugins' namespace has no setting in
        # the configuration file.
        command = ["setsid", "--fork", "dockerd", "--config-file", str(directory.engine_config)]
        command += ["--containerd-plugins-namespace", f"runbook-lab-{directory.id}-plugins"]
        with directory.engine_log.open("ab") as log:
            subprocess.run(command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True)
    engine = _await_engine(directory)
    if engine is None:
        cause = last_lines(directory.engine_log.read_text(errors="replace"))
        raise LabError(f"the lab's Docker engine did not start: {cause}", f"read {directory.engine_log}")
    return engine


def _await_engine(directory: LabDirectory) -> Engine | None:
    """Wait for the lab's own engine and return it, or None if it ends or does not answer within a minute."""

    def outcome() -> tuple[Engine | None] | None:
        running = process(directory, "dockerd") is not None  # checked first: it may end while we connect
        engine = _connect(f"unix://{directory.socket}", ours=True)
        return None if engine is None and running else (engine,)

    try:
        until(lambda: process(directory, "dockerd"), seconds=FORK_TIMEOUT)
        (engine,) = until(outcome, seconds=60)
    except TimeoutError:
        return None
    return engine


def _configure(directory: LabDirectory) -> None:
    """Write the configuration file of the lab's own engine, which reads it instead of /etc/docker/daemon.json."""
    configuration = {
        "data-root": str(directory.engine_data),
        "exec-root": str(directory.runtime / "exec"),
        "pidfile": str(directory.runtime / "docker.pid"),
        "hosts": [f"unix://{directory.socket}"],
        "containerd-namespace": f"runbook-lab-{directory.id}",  # in case it uses the system's containerd
        "bridge": "none",
        "iptables": False,
        "ip-forward": False,
        "live-restore": True,  # nodes keep running without the engine
        "log-level": "warn",
    }
    directory.engine_config.write_text(json.dumps(configuration, indent=2) + "\n")


def _remove_stale_files(directory: LabDirectory) -> None:
    """Remove the socket and pid files of a killed engine.

    If another process has reused the pid in such a file, the new engine would refuse to start.
    """
    (directory.runtime / "docker.pid").unlink(missing_ok=True)
    directory.socket.unlink(missing_ok=True)
    if process(directory, "containerd") is None:
        (directory.runtime / "exec" / "containerd" / "containerd.pid").unlink(missing_ok=True)


def process(directory: LabDirectory, program: str) -> int | None:
    """Return the pid of the lab's own `dockerd` or `containerd` (`program`), or None if it is not running."""
    configuration = {
        "dockerd": str(directory.engine_config),
        "containerd": str(directory.runtime / "exec" / "containerd" / "containerd.toml"),
    }[program]
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit():
            continue
        try:
            arguments = (entry / "cmdline").read_bytes().decode(errors="replace").split("\0")
        except FileNotFoundError, ProcessLookupError:
            continue  # it has just ended
        if Path(arguments[0]).name == program and configuration in arguments:
            return int(entry.name)
    return None
