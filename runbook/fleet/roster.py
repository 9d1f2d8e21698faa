"""The workers of a scheduler: which sites each reaches, and whether it is alive and may be used."""

import socket
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from distributed import Client

from runbook._util.concurrency import run_concurrently
from runbook.fleet import station
from runbook.fleet.cluster import ANSWER, SchedulerLost, is_protected

SILENCE = 30.0
"""Seconds without a heartbeat after which a worker is lost. Dask's default is five minutes."""
UNPROTECTED = (
    "it listens at {}, without TLS: stop it and use `runbook fleet worker`, or give `dask worker` "
    "`--dashboard-address 127.0.0.1:0` and TLS"
)


@dataclass(eq=False)
class FleetWorker:
    """A worker, for as long as it stays with the scheduler. `refusal` is why it gets no site.

    `heartbeat` is its last one by the scheduler's clock, `heard` when that changed by this machine's.
    """

    address: str
    name: str
    resources: Mapping[str, float]
    slots: int
    station: str = ""
    machine: str = ""
    refusal: str = ""
    heartbeat: float = 0.0
    heard: float = 0.0
    is_alive: bool = True


class Roster:
    """The workers as they were at the last `refresh`. `note` is called for each worker that is refused.

    If scheduler and worker are in this process (`is_local`), no time limit applies: they are paused together with it.
    `patience` is the number of seconds in which they must answer otherwise.
    """

    def __init__(self, client: Client, note: Callable[[str], None], *, is_local: bool = False) -> None:
        self._client, self._note, self._is_local = client, note, is_local
        self.patience = None if is_local else ANSWER
        self._software = station.software()
        self._workers: dict[tuple[str, str], FleetWorker] = {}
        self._reaching: dict[str, list[FleetWorker]] = {}

    def reaching(self, resource: str) -> list[FleetWorker]:
        """Return the living workers with a resource, refused ones too; for an empty one, those without any."""
        return [worker for worker in self._reaching.get(resource, ()) if worker.is_alive]

    def refresh(self) -> None:
        """Update the roster from the scheduler: examine new workers, and mark lost ones. Raises SchedulerLost."""
        asked = time.monotonic()  # a pause of this process from here on is no silence of a worker
        try:
            if (scheduler := self._client.scheduler) is None or self._client.status != "running":
                raise ConnectionError
            listed = self._client.sync(scheduler.identity, n_workers=-1, callback_timeout=self.patience)["workers"]
        except (OSError, RuntimeError) as error:
            cause = (
                f"no answer within {ANSWER:.0f} s" if isinstance(error, TimeoutError) else "the connection was closed"
            )
            raise SchedulerLost(f"the scheduler is lost: {cause}") from error
        present = {(address, str(data["name"])): data for address, data in listed.items()}
        for key in self._workers.keys() - present:
            self._workers.pop(key).is_alive = False
        joined = {
            key: data for key, data in present.items() if key not in self._workers and data["status"] == "running"
        }
        self._workers |= self._examine_workers(joined)
        self._reaching = {}
        for key, worker in self._workers.items():
            if worker.heartbeat != present[key]["last_seen"]:
                worker.heartbeat, worker.heard = present[key]["last_seen"], time.monotonic()
            worker.is_alive = self._is_local or asked - worker.heard < SILENCE
            for resource, amount in (worker.resources or {"": 1}).items():
                if amount >= 1:  # what a site takes
                    self._reaching.setdefault(resource, []).append(worker)

    def _examine_workers(
        self, joined: Mapping[tuple[str, str], Mapping[str, Any]]
    ) -> dict[tuple[str, str], FleetWorker]:
        """Query the new workers, note each refused one, and return them all; none if the scheduler fails.

        The next `refresh` notices that failure.
        """
        try:
            answers = run_concurrently(self._query_worker, [address for address, _ in joined], name="describe")
        except OSError:
            return {}
        workers = {}
        for ((address, name), data), answer in zip(joined.items(), answers, strict=True):
            label = address if name.isdecimal() else name
            if self._is_local:
                label = socket.gethostname()
            worker = FleetWorker(address, label, data["resources"], data["nthreads"])
            worker.refusal = self._explain_refusal(address, answer)
            if worker.refusal:
                self._note(f"the worker {worker.name} is refused: {worker.refusal}")
            else:
                worker.station, worker.machine = answer["station"], answer["machine"]
            workers[address, name] = worker
        return workers

    def _query_worker(self, address: str) -> Any:
        """Return one worker's answer to `station.describe`, or its error.

        In a call for several, one that cannot be reached would withhold the answers of all.
        """
        try:
            answers = self._client.run(
                station.describe, workers=[address], on_error="return", callback_timeout=self.patience
            )
        except TimeoutError:
            return TimeoutError(f"no answer within {ANSWER:.0f} s")
        return answers.get(address)

    def _explain_refusal(self, address: str, answer: object) -> str:
        """Return why a worker must get no site: no TLS, unreachable, or another runbook. Empty if it is usable."""
        if not is_protected(address):
            return UNPROTECTED.format(address)
        if isinstance(answer, OSError):
            return f"the scheduler cannot reach it at {address}: {answer}"
        if not isinstance(answer, dict):
            return f"it lacks runbook {self._software}, or cannot start it: {answer!r}"
        if answer.get("installed") != self._software:
            return f"it has runbook {answer.get('installed')}, but this command has {self._software}"
        if answer["loaded"] != self._software:
            return "its runbook was updated after it started: restart it"
        if exposed := [bound for bound in answer["listening"] if not is_protected(bound)]:
            return UNPROTECTED.format(", ".join(exposed))
        return ""
