#!/usr/bin/python3 -I
"""Process 1 of a node without systemd, modelled on Upstart, and its client. It imports only the standard library.

As `init`, it starts the jobs in /etc/init. As `initctl`, `start`, `stop`, `restart` or `status`, it controls them.

A job's file may have `exec COMMAND` and `respawn`; other stanzas are ignored. Unlike Upstart, this has no events: every
job starts at boot, and a job with `respawn` starts again without limit, within a second.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import sys
import time
from dataclasses import dataclass
from pathlib import Path

JOBS = Path("/etc/init")
LOGS = Path("/var/log/upstart")
SOCKET = Path("/run/initctl.sock")
CGROUPS = Path("/sys/fs/cgroup")
ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "TERM": "linux"}

KILL_TIMEOUT = 5
"""Seconds from SIGTERM to SIGKILL."""

ERROR = "initctl: "
"""The beginning of an answer that reports a failure."""


@dataclass
class Job:
    """A job. Its file is read at each start."""

    file: Path
    log: Path
    pid: int | None = None
    respawn: bool = False

    def __str__(self) -> str:
        state = f"start/running, process {self.pid}" if self.pid else "stop/waiting"
        return f"{self.file.stem} {state}"

    def start(self) -> None:
        lines = self.file.read_text(encoding="utf-8").splitlines()
        command = "\n".join(line for line in lines if line.startswith("exec "))
        self.respawn = "respawn" in lines
        self.pid = os.posix_spawn(
            "/bin/sh",
            ["sh", "-ec", command],
            {**ENVIRONMENT, "UPSTART_JOB": self.file.stem},
            file_actions=[
                (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
                (os.POSIX_SPAWN_OPEN, 1, self.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o640),
                (os.POSIX_SPAWN_DUP2, 1, 2),
            ],
            setpgroup=0,  # conda-forge's Python lacks `setsid`
            setsigdef=(signal.SIGPIPE, signal.SIGXFSZ),  # Python ignores them
        )

    def stop(self) -> None:
        """End the job's process group, and wait for its first process."""
        if self.pid is None:
            return
        os.killpg(self.pid, signal.SIGTERM)
        deadline = time.monotonic() + KILL_TIMEOUT
        while not os.waitpid(self.pid, os.WNOHANG)[0]:
            if time.monotonic() > deadline:
                os.killpg(self.pid, signal.SIGKILL)
            time.sleep(0.05)
        self.pid = None


class Init:
    """The jobs of a directory, which are started at once."""

    def __init__(self, jobs: Path, logs: Path) -> None:
        logs.mkdir(exist_ok=True)
        self.jobs = {file.stem: Job(file, logs / f"{file.stem}.log") for file in sorted(jobs.glob("*.conf"))}
        for job in self.jobs.values():
            job.start()

    def ended(self, pid: int) -> None:
        """Note that a child has ended, which may be an orphan of any process."""
        for job in self.jobs.values():
            if job.pid == pid:
                job.pid = None
                if job.respawn and job.file.exists():
                    job.start()

    def answer(self, request: str) -> str:
        """Carry out the arguments of `initctl`, and return its output."""
        action, _, name = request.partition(" ")
        if action == "list":
            return "\n".join(map(str, self.jobs.values()))
        if action not in ("start", "stop", "restart", "status"):
            return f"{ERROR}invalid command: {action}"
        job = self.jobs.get(name)
        if job is None or not job.file.exists():
            return f"{ERROR}Unknown job: {name}"
        if action == "start" and job.pid:
            return f"{ERROR}Job is already running: {name}"
        if action in ("stop", "restart"):
            if not job.pid:
                return f"{ERROR}Unknown instance: "
            job.stop()
        if action in ("start", "restart"):
            job.start()
        return str(job)


def _delegate_controllers() -> None:
    """With cgroup v2, leave the top group: it can pass controllers on to Docker only while it has no process."""
    controllers = CGROUPS / "cgroup.controllers"
    if controllers.exists():
        (CGROUPS / "init").mkdir(exist_ok=True)
        (CGROUPS / "init/cgroup.procs").write_text("1")
        (CGROUPS / "cgroup.subtree_control").write_text(" ".join(f"+{c}" for c in controllers.read_text().split()))


def _reap() -> list[int]:
    """Return the children that have ended."""
    pids = []
    with contextlib.suppress(ChildProcessError):  # there is no other child
        while pid := os.waitpid(-1, os.WNOHANG)[0]:
            pids.append(pid)
    return pids


def _boot() -> None:
    _delegate_controllers()
    signal.signal(signal.SIGRTMIN + 3, lambda *_: sys.exit(0))  # STOPSIGNAL of the node image
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(SOCKET))
        server.listen()
        server.settimeout(1)
        init = Init(JOBS, LOGS)
        try:
            while True:
                with contextlib.suppress(TimeoutError, ConnectionError), server.accept()[0] as client:
                    client.sendall(init.answer(client.recv(4096).decode(errors="replace")).encode())
                for pid in _reap():
                    init.ended(pid)
        finally:
            for job in reversed(init.jobs.values()):
                job.stop()


def _ask(words: list[str]) -> None:
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(SOCKET))
        client.sendall(" ".join(words or ["list"]).encode())
        answer = client.makefile().read()
    if answer.startswith(ERROR):
        sys.exit(answer)
    print(answer)


if __name__ == "__main__":
    program = Path(sys.argv[0]).name
    if os.getpid() == 1:
        _boot()
    else:
        _ask(sys.argv[1:] if program == "initctl" else [program, *sys.argv[1:]])
