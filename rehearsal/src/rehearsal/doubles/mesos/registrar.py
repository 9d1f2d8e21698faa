"""The registry of admitted slaves, stored on a quorum of the masters like Mesos' replicated log.

Each master has a replica, a file in `<work_dir>/replicated_log`: EMPTY until the log is initialised, VOTING after. The
elected master fetches the newest registry from a quorum of voting replicas, or initialises the log once 2 * quorum - 1
replicas answer and all are EMPTY. It stores each change on a quorum. A replica refuses writes older than its own entry.
An EMPTY replica that joins later copies the registry from a quorum of voting ones.
"""

import json
import threading
import time
from collections.abc import Callable
from pathlib import Path

from ..common.http import Json, Request, Response
from .glog import Log
from .http import Unreachable, call, ok, text

PATH = "/rehearsal/replica"
PAUSE = 0.5  # seconds between two attempts at a quorum


class RegistryError(Exception):
    """No quorum of replicas answered in time."""


class Replica:
    """This master's copy of the registry: `{"status", "position": [epoch, number], "registry"}`."""

    def __init__(self, work_dir: str, log: Log) -> None:
        self._log = log
        self.file = Path(work_dir, "replicated_log", "registry.json")
        self.file.parent.mkdir(parents=True, exist_ok=True)
        self.file.with_name("LOCK").open("ab").close()  # as LevelDB does
        self._lock = threading.Lock()
        self.entry: Json = {"status": "EMPTY", "position": [0, 0], "registry": {}}
        if self.file.exists():
            self.entry = json.loads(self.file.read_text(encoding="utf-8"))
        log.info("recover.cpp:473", f"Replica is in {self.entry['status']} status")

    def serve(self, request: Request) -> Response:
        if request.method == "GET":
            return ok(self.entry)
        return self.write(request.json())

    def write(self, entry: Json) -> Response:
        with self._lock:
            if entry["position"] < self.entry["position"]:
                return text(409, f"this replica is at {self.entry['position']}")
            new = self.file.with_suffix(".new")
            new.write_text(json.dumps(entry), encoding="utf-8")
            new.replace(self.file)
            if self.entry["status"] == "EMPTY":
                self._log.info("recover.cpp:578", "Successfully joined the Paxos group")
            self.entry = entry
        return ok({})


class Registrar:
    """The registry as the elected master reads and writes it."""

    def __init__(self, quorum: int, replicas: Callable[[], list[str]], log: Log) -> None:
        """`replicas` returns the current `ip:port` of every replica, including this master's own."""
        self._quorum = quorum
        self._replicas = replicas
        self._log = log
        self._lock = threading.Lock()
        self._position = [0, 0]
        self.registry: Json = {}
        self.store_seconds: list[float] = []

    @property
    def size(self) -> int:
        return len(json.dumps(self.registry)) if self.registry else 0

    def recover(self, seconds: float, shown: str) -> None:
        """Fetch the registry from a quorum of replicas. Raises RegistryError if there is no quorum within `seconds`.

        `shown` is the same duration as it appears in messages, such as `1mins`.
        """
        self._log.info("registrar.cpp:307", "Recovering registrar")
        start = time.monotonic()
        while (newest := self._newest()) is None:
            if time.monotonic() - start > seconds:
                raise RegistryError(f"Failed to recover registrar: Failed to perform fetch within {shown}")
            time.sleep(PAUSE)
        self.registry = newest["registry"]
        milliseconds = (time.monotonic() - start) * 1000
        self._log.info("registrar.cpp:340", f"Successfully fetched the registry ({self.size}B) in {milliseconds:.6f}ms")
        self._position = [newest["position"][0] + 1, 0]
        self.update(lambda registry: registry, seconds, shown)
        self._log.info("registrar.cpp:370", "Successfully recovered registrar")

    def catch_up(self, replica: Replica) -> None:
        """Wait until this master's replica votes, and fill it from the others if a quorum of them votes."""
        while replica.entry["status"] == "EMPTY":
            if (newest := self._newest()) and newest["status"] == "VOTING":
                replica.write(newest)
            time.sleep(PAUSE)

    def update(self, change: Callable[[Json], Json], seconds: float, shown: str) -> None:
        """Apply `change` to the registry and store it on a quorum. Raises RegistryError if that fails for `seconds`.

        `shown` is the same duration as it appears in messages, such as `20secs`.
        """
        with self._lock:
            registry = change(self.registry)
            self._position[1] += 1
            entry = {"status": "VOTING", "position": self._position, "registry": registry}
            start = time.monotonic()
            while sum(self._write(replica, entry) for replica in self._replicas()) < self._quorum:
                if time.monotonic() - start > seconds:
                    failure = f"Failed to update 'registry': Failed to perform store within {shown}"
                    self._log.error("registrar.cpp:506", f"Registrar aborting: {failure}")
                    raise RegistryError(failure)
                time.sleep(PAUSE)
            self.store_seconds.append(time.monotonic() - start)
            self.registry = registry

    def _newest(self) -> Json | None:
        entries: list[Json] = []
        for replica in self._replicas():
            try:
                entries.append(call(replica, "GET", PATH, seconds=2))
            except Unreachable:
                continue
        voting = [entry for entry in entries if entry["status"] == "VOTING"]
        if len(voting) >= self._quorum:
            return max(voting, key=lambda entry: entry["position"])
        if not voting and len(entries) >= 2 * self._quorum - 1:
            return entries[0]
        return None

    def _write(self, replica: str, entry: Json) -> bool:
        try:
            call(replica, "POST", PATH, entry, seconds=2)
        except Unreachable:
            return False
        return True
