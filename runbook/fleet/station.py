"""What runs in a Dask worker: it forks the process of each site, and waits for its answer."""

import os
import secrets
import select
import signal
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any
from weakref import WeakKeyDictionary

import msgspec
from distributed import Status, Worker, get_worker
from distributed.comm.addressing import unparse_host_port

import runbook
from runbook._util.decoding import from_json
from runbook._util.hashing import sha256
from runbook._util.ownership import make_private_directory
from runbook._util.paths import upwards
from runbook.errors import RunbookError
from runbook.fleet.job import SiteJob
from runbook.records import files, journal
from runbook.records.process import machine
from runbook.run.kernels.fork_server import ForkServer, Kernel

PROGRAM = "runbook.fleet.site_process"
WATCH = 1.0
"""Seconds between two looks at a running site."""


def software() -> str:
    """Return the version of this package with a digest of its code: two checkouts of one version may differ."""
    package = Path(runbook.__file__).parent
    code = b"".join(path.read_bytes() for path in sorted(package.rglob("*.py")))
    return f"{runbook.__version__} ({sha256(code)[:12]})"


class Station:
    """A place where sites run: a working directory, and `outputs` with their records. The caller closes it.

    `name` stays the same as long as machine and `outputs` do, so a restarted worker is the same station. Raises
    RunbookError if this is not Linux, or `outputs` cannot be written.
    """

    def __init__(self, directory: Path, outputs: Path) -> None:
        if sys.platform != "linux":
            raise RunbookError(
                "a worker of a fleet needs Linux", "run `runbook fleet worker` on a Linux machine, and use --scheduler"
            )
        self.directory, self.outputs = directory.absolute(), outputs.absolute()
        self.software = software()
        self._read_or_create_id()  # fails now if `outputs` cannot be written
        self._lock = threading.Lock()
        self._running: dict[Kernel, str] = {}
        self._stack = ExitStack()
        self._server = self._stack.enter_context(ForkServer(program=PROGRAM))

    @property
    def name(self) -> str:
        """The station's id. It is not cached: deleting `outputs` loses the earlier jobs, so the id must change."""
        return self._read_or_create_id()

    def _read_or_create_id(self) -> str:
        """Return the station's id, a hash of host, path and a random token. Create the token's file if missing."""
        path = self.outputs / "sites" / ".station"
        if not os.path.exists(path):
            with suppress(FileExistsError), files.writing(path):
                make_private_directory(path.parent, exist_ok=True)
                files.create(path, secrets.token_hex(16).encode())
        # A copy of the directory has the same file, but does not get the records that are written later.
        return sha256(f"{socket.gethostname()} {self.outputs.resolve()} ".encode() + files.read(path))[:16]

    def carry_out(self, job: SiteJob, waiting: Callable[[str], None]) -> bytes:
        """Run a job in a process of its own, and return its answer as JSON.

        `waiting` is called regularly with the chapter that runs. Raises RunbookError if there is no answer.
        """
        if job.station != self.name:
            raise RunbookError("the job reached the wrong worker, or the worker's outputs were deleted")
        entries = journal.Tail(job.record_in(self.outputs) / journal.NAME)
        reading, writing = os.pipe()
        with open(reading, "rb") as pipe:
            with open(writing, "wb"), open(os.devnull, "wb") as nowhere:
                process = self._fork_site_process(job, writing, nowhere.fileno())
            chapter = ""
            try:
                with select.epoll() as readable:
                    readable.register(reading, select.EPOLLIN)
                    while not readable.poll(WATCH):
                        for entry in entries.read():
                            if entry["event"] == "chapter_started":
                                chapter = f"{entry['chapter']} {entry['title']}"
                        waiting(chapter)
                answer, status = pipe.read(), process.wait()
            finally:
                with self._lock:
                    del self._running[process]
        if not answer:
            raise RunbookError(f"the process of the site exited with status {status}, without an answer")
        return answer

    def _fork_site_process(self, job: SiteJob, stdout: int, stderr: int) -> Kernel:
        """Fork the process for a job, add it to `_running`, and return it. Restart a dead fork server once."""
        arguments = [msgspec.json.encode(job).decode(), str(self.outputs)]
        with self._lock:
            try:
                process = self._server.fork(arguments, os.environ, str(self.directory), stdout, stderr)
            except OSError:  # the server was killed; it is replaced once
                self._stack.close()
                self._server = self._stack.enter_context(ForkServer(program=PROGRAM))
                process = self._server.fork(arguments, os.environ, str(self.directory), stdout, stderr)
            self._running[process] = job.run
        return process

    def interrupt(self, run: str) -> None:
        """Send SIGTERM, once, to each site process of a fleet run. Each then closes its record."""
        with self._lock:
            for process in [process for process, name in self._running.items() if name == run]:
                self._running[process] = ""  # a second signal could end it before it has sent its record
                with suppress(ProcessLookupError):
                    os.kill(process.pid, signal.SIGTERM)

    def close(self) -> None:
        """Fork no further process. Sites that run go on to their end."""
        self._stack.close()


stations: WeakKeyDictionary[Worker, Station] = WeakKeyDictionary()
"""The station of each Dask worker of this process."""


def _list_listen_addresses(worker: Worker) -> list[str]:
    """Return the addresses at which a worker, its HTTP server and its nanny listen.

    They are read from the sockets, because Dask advertises one address for a socket on all interfaces. A nanny is
    another process; it listens on all interfaces only if its worker does (`Nanny.__init__` of distributed).
    """
    listeners: list[Any] = worker.listeners  # those for TCP and TLS have more than their base class
    servers = [(listener.prefix, listener.tcp_server) for listener in listeners]
    servers.append(("https://" if worker.http_server.ssl_options else "http://", worker.http_server))
    addresses = [
        prefix + unparse_host_port(*bound.getsockname()[:2])
        for prefix, server in servers
        for bound in server._sockets.values()
    ]
    return [*addresses, str(worker.nanny)] if worker.nanny else addresses


def describe(dask_worker: Worker) -> dict[str, Any]:
    """Return a worker's station, machine and addresses, the software that it has loaded, and that on its disk now. A
    worker without a station gets one, which starts a fork server.
    """
    if dask_worker not in stations:  # started by `dask worker`
        stations[dask_worker] = Station(Path.cwd(), upwards("outputs"))
    station = stations[dask_worker]
    return {
        "station": station.name,
        "machine": machine(),
        "listening": _list_listen_addresses(dask_worker),
        "loaded": station.software,
        "installed": software(),
    }


def interrupt(run: str, dask_worker: Worker) -> None:
    """End the sites of a fleet run on a worker."""
    stations[dask_worker].interrupt(run)


def carry_out(encoded: bytes) -> bytes:
    """The task: carry out a `SiteJob`, and return its `SiteAnswer`. Chapters are announced under the run's name."""
    worker, job = get_worker(), from_json(encoded, SiteJob)
    announced = ""

    def waiting(chapter: str) -> None:
        nonlocal announced
        if worker.status in (Status.closing, Status.closed):
            raise RunbookError("the worker is shutting down")
        if chapter != announced:
            worker.log_event(job.run, [job.site.name, announced := chapter])

    return stations[worker].carry_out(job, waiting)
