"""Masters and slaves of Mesos as processes on the loopback interface: doubles, or real ones (programs.py)."""

import contextlib
import itertools
import os
import random
import signal
import socket
import subprocess
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import requests

from rehearsal.rpms import DOUBLES
from rehearsal_support import programs

Json = dict[str, Any]
HAS_JVM = any(map(programs.real_command, ("marathon", "later_marathon")))
TIMEOUT = 120.0 if HAS_JVM else 30.0  # seconds; a JVM starts slowly
FIRST_PORT = 10000 + 2500 * int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
"""Each worker of a parallel run has 2,000 ports for daemons, and 500 for tasks."""
TASK_PORTS = FIRST_PORT + 2000
_PORTS = itertools.cycle(random.sample(range(FIRST_PORT, TASK_PORTS), TASK_PORTS - FIRST_PORT))


def eventually[T](probe: Callable[[], T | None], claim: str, seconds: float = TIMEOUT) -> T:
    """Return the first true value of `probe`. Failed connections are ignored until `seconds` have passed."""
    deadline = time.monotonic() + seconds
    while True:
        with contextlib.suppress(requests.RequestException):
            if value := probe():
                return value
        assert time.monotonic() < deadline, f"not within {seconds} s: {claim}"
        time.sleep(0.05)


def free_port() -> int:
    """Return an unused port outside the range from which the kernel takes ports for clients.

    Ports are taken in turn: one that was just returned looks unused until its daemon has started.
    """
    while True:
        port = next(_PORTS)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


class Daemon:
    """A master or slave. Its output goes to a file."""

    def __init__(self, program: str, directory: Path, port: int, flags: list[str]) -> None:
        self.program = program
        self.directory = directory
        self.port = port
        self.flags = flags
        self.url = f"http://127.0.0.1:{port}"
        self.log = directory / "output"
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> Self:
        self.directory.mkdir(parents=True, exist_ok=True)
        self.process = programs.start(self.program, self.flags, self.log)
        return self

    def answers(self) -> Self:
        """Wait until it answers HTTP."""
        eventually(lambda: requests.get(f"{self.url}/state", timeout=5).ok, f"{self.program} answers: {self.text()}")
        return self

    def get(self, path: str) -> Any:
        answer = requests.get(f"{self.url}{path}", timeout=10)
        assert answer.status_code == 200, f"{path}: {answer.status_code} {answer.text}"
        return answer.json()

    def text(self) -> str:
        return self.log.read_text(encoding="utf-8") if self.log.exists() else ""

    def signal(self, number: int) -> None:
        assert self.process
        self.process.send_signal(number)

    def ends(self, seconds: float = TIMEOUT) -> int:
        """Wait for its end, and return the exit status, which is negative for a signal."""
        assert self.process
        return self.process.wait(seconds)

    def stop(self) -> None:
        if self.process and self.process.poll() is None:
            self.signal(signal.SIGKILL)
            self.process.wait()


class Mesos:
    """The masters and slaves of a test, with their own path in ZooKeeper."""

    def __init__(self, zookeeper: str, directory: Path) -> None:
        self.zookeeper = zookeeper
        self.directory = directory
        self.path = f"/{directory.name}-{uuid.uuid4().hex[:12]}/mesos"
        self.masters: list[Daemon] = []
        self.slaves: list[Daemon] = []
        launchers = directory / "libexec"
        launchers.mkdir(parents=True)
        (launchers / "mesos-executor").symlink_to(DOUBLES / "mesos" / "executor.py")

    @property
    def zk(self) -> str:
        return f"zk://{self.zookeeper}{self.path}"

    def master(self, *flags: str, quorum: int = 1) -> Daemon:
        port = free_port()
        directory = self.directory / f"master{len(self.masters)}"
        common = ["--ip=127.0.0.1", f"--port={port}", f"--zk={self.zk}", f"--work_dir={directory}"]
        common += ["--cluster=rehearsal", f"--quorum={quorum}"]
        timing = ["--zk_session_timeout=4secs", "--allocation_interval=250ms"]
        self.masters.append(Daemon("master", directory, port, [*common, *timing, *flags]))
        return self.masters[-1].start()

    def slave(self, *flags: str, resources: str = "cpus:2;mem:1024;ports:[8401-8599,8601-9100]") -> Daemon:
        port = free_port()
        directory = self.directory / f"slave{len(self.slaves)}"
        common = ["--ip=127.0.0.1", f"--port={port}", f"--master={self.zk}", f"--work_dir={directory}"]
        common += ["--no-systemd_enable_support", "--launcher=posix"]  # a real slave then leaves the cgroups alone
        if not programs.is_real("slave"):
            common += [f"--launcher_dir={self.directory}/libexec"]
        common += [f"--resources={resources}", "--registration_backoff_factor=100ms"]
        self.slaves.append(Daemon("slave", directory, port, [*common, *flags]))
        return self.slaves[-1].start()

    def leader(self) -> Daemon:
        """Wait for an elected master that has recovered the registry."""

        def find() -> Daemon | None:
            for master in self.masters:
                if master.process and master.process.poll() is None and "Successfully recovered" in master.text():
                    return master
            return None

        return eventually(find, "a master leads")

    def registered(self, count: int, seconds: float = TIMEOUT) -> list[Json]:
        """Wait until the leader has exactly `count` active slaves, and return them."""

        def find() -> list[Json] | None:
            slaves = [slave for slave in self.leader().get("/slaves")["slaves"] if slave["active"]]
            return slaves if len(slaves) == count else None

        return eventually(find, f"{count} active slaves", seconds)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for daemon in [*self.masters, *self.slaves]:
            daemon.stop()
        eventually(self._kill_executors, "executors and their tasks end")

    def _kill_executors(self) -> bool:
        """Kill what still runs. Return whether nothing did: an executor may have been starting its task."""
        running = self.executors()
        for executor in running:
            with contextlib.suppress(ProcessLookupError):  # it has just ended
                os.killpg(executor, signal.SIGKILL)
        return not running

    def executors(self) -> list[int]:
        """Return the pids of executors and tasks that run below this directory. Each has its own process group."""
        pids = []
        for entry in Path("/proc").glob("[0-9]*/cwd"):
            try:
                pid = int(entry.parent.name)
                if self.directory.resolve() in entry.resolve(strict=True).parents and os.getpgid(pid) == pid:
                    pids.append(pid)
            except OSError:
                continue  # it has just ended, or belongs to another user
        return pids
