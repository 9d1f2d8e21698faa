"""Send the sites of a wave to workers, and record how each ends. A *station* is a worker's machine and `outputs/`.

Dask may run a task again, and cannot tell a dead worker from one that is cut off. So Dask chooses nothing here. The
journal names a site's station before the first job is sent, and all jobs of the site go to that station, which looks
up what earlier jobs did before it does anything (`job_log`).
"""

import math
import queue
import time
from asyncio import CancelledError
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec
from distributed import Client, Future, KilledWorker

from runbook._util.decoding import from_json
from runbook.engine.outcomes import Outcome
from runbook.errors import RecordError
from runbook.fleet import station, transfer
from runbook.fleet.cluster import ANSWER
from runbook.fleet.history import SiteState
from runbook.fleet.job import SiteAnswer, SiteJob, records_of
from runbook.fleet.order import QUESTIONS
from runbook.fleet.record import FleetRecord
from runbook.fleet.results import UNHEALTHY, SiteResult
from runbook.fleet.roster import FleetWorker, Roster
from runbook.fleet.stopping import StopRequest
from runbook.records import index, record

LOOK = 0.5
"""Seconds between two looks at the workers."""
MOST_LOSSES = 2
"""How often a site is sent again after it was lost: the site itself may be what kills its process."""


@dataclass(frozen=True)
class Destination:
    """The workers that may take a site: those with a `resource`, and of them those of one `station` if it is set."""

    resource: str
    station: str


@dataclass(frozen=True)
class SentJob:
    state: SiteState
    worker: FleetWorker
    future: Future[bytes]


class Dispatcher:
    """Runs the waves of one attempt of a fleet run. `errors` has the sites that have ended with one in this attempt.

    `outputs` receives the sites' records. `addresses` has, for each site that is to run, what its rollout locks.
    """

    def __init__(
        self,
        client: Client,
        fleet: FleetRecord,
        store: transfer.RecordStore | None,
        outputs: Path,
        addresses: Mapping[str, set[tuple[str, int]]],
        stop: StopRequest,
    ) -> None:
        self._client, self._fleet, self._store, self._outputs = client, fleet, store, outputs
        self._addresses, self._stop = addresses, stop
        self._history = fleet.history
        self._roster = Roster(client, fleet.note, is_local=not fleet.history.access.scheduler)
        self.budget = fleet.history.budget
        self.errors: set[str] = set()
        self._doubtful: set[str] = set()  # sites of the wave with an error of an earlier attempt, until they end again
        self._waiting: dict[Destination, deque[SiteState]] = {}
        self._unserved: dict[Destination, float] = {}  # since when there is no worker
        self._sent: dict[str, SentJob] = {}
        self._ended: queue.SimpleQueue[SentJob] = queue.SimpleQueue()
        self._losses: Counter[str] = Counter()
        self._looked = -LOOK
        client.subscribe_topic(self._history.name, self._store_running_chapter)

    def run(self, sites: Sequence[SiteState]) -> None:
        """Run sites until all have ended, or no further one may start. Raises SchedulerLost and RecordError."""
        self._waiting, self._unserved = {}, {}
        self._doubtful = {state.site.name for state in sites if not state.is_new}
        for state in sorted(sites, key=lambda state: state.is_new):
            self._select_queue(state).append(state)
        while self._sent or any(sites and self._may_start(sites[0]) for sites in self._waiting.values()):
            self._check_workers()
            for destination, waiting in self._waiting.items():
                self._start_waiting_sites(destination, waiting)
            with suppress(queue.Empty):
                self._collect_answer(self._ended.get(timeout=LOOK))
                while True:  # all errors count before the next site starts
                    self._collect_answer(self._ended.get_nowait())

    def give_up(self, reason: str) -> None:
        """Record every running site as unknown in the journal, and stop waiting for it."""
        for sent in list(self._sent.values()):
            self._record_result(sent.state, SiteResult.unknown(reason))

    # starting

    def _select_queue(self, state: SiteState) -> deque[SiteState]:
        """Return the queue for a site's resource and, if it is bound to one, its station. Create it if missing."""
        bound = state.station or (state.site.plan.station if state.site.plan else "")
        is_question = self._history.order.command in QUESTIONS  # may be asked again anywhere
        return self._waiting.setdefault(Destination(state.site.worker, "" if is_question else bound), deque())

    def _may_start(self, state: SiteState) -> bool:
        """Return whether a site may be sent: no signal came, and the errors are within the budget or it was lost.

        For a new site the errors of earlier attempts count too. Otherwise each resumption would reach further sites.
        """
        errors = len(self.errors) + (len(self._doubtful) if state.is_new else 0)
        return not self._stop.signal and (state.site.name in self._losses or not self.budget.exceeded(errors))

    def _start_waiting_sites(self, destination: Destination, waiting: deque[SiteState]) -> None:
        """Send sites from `waiting` to free workers. Fail them if no worker has joined within the timeout."""
        reaching = self._roster.reaching(destination.resource)
        workers = [worker for worker in reaching if not worker.refusal and destination.station in ("", worker.station)]
        if workers or not waiting:
            self._unserved.pop(destination, None)
        elif time.monotonic() - self._unserved.setdefault(destination, time.monotonic()) >= self._timeout:
            while waiting and self._may_start(waiting[0]):
                self._fail_without_worker(waiting.popleft(), destination, reaching)
        while workers and waiting and self._may_start(waiting[0]):
            if 0 < self._history.access.parallel <= len(self._sent) or not (
                worker := self._find_free_worker(workers, waiting[0])
            ):
                break
            self._send_job(waiting.popleft(), worker)

    @property
    def _timeout(self) -> int:
        return self._history.access.worker_timeout

    def _find_free_worker(self, workers: list[FleetWorker], state: SiteState) -> FleetWorker | None:
        """Return the least busy worker that can start a site now.

        Closed networks often have the same addresses, and on one machine the applies of such sites lock each other out.
        """
        busy = Counter(sent.worker for sent in self._sent.values())
        locked: set[str] = set()
        if self._history.order.mode == "apply":
            own = self._addresses[state.site.name]
            locked = {sent.worker.machine for name, sent in self._sent.items() if own & self._addresses[name]}
        # A job that waits in Dask for its resource would start even after the run has stopped.
        using = Counter(sent.worker for sent in self._sent.values() if sent.state.site.worker == state.site.worker)
        able = (worker for worker in workers if using[worker] + 1 <= worker.resources.get(state.site.worker, math.inf))
        free = (worker for worker in able if busy[worker] < worker.slots and worker.machine not in locked)
        return min(free, key=lambda worker: busy[worker] / worker.slots, default=None)

    def _fail_without_worker(self, state: SiteState, destination: Destination, reaching: list[FleetWorker]) -> None:
        """Record that a site found no worker. If it had an earlier job, keep that result and add the reason."""
        wanted = f"with the resource {destination.resource}" if destination.resource else "without a resource"
        missing = f"no worker {wanted} joined"
        if destination.station:
            missing = f"the worker that has its {'record' if state.jobs else 'plan'} did not come back"
        refusals = dict.fromkeys(
            f"; {worker.name} is refused: {worker.refusal}" for worker in reaching if worker.refusal
        )
        reason = f"{missing} within {self._timeout} s{''.join(refusals)}"
        if state.jobs and state.result is not None:  # what is known of its earlier jobs stays true
            self._record_result(state, msgspec.structs.replace(state.result, reason=f"{state.result.reason}; {reason}"))
        else:
            self._record_result(state, SiteResult.refused(reason))

    def _send_job(self, state: SiteState, worker: FleetWorker) -> None:
        """Record the site's start in the journal, submit its next job to `worker`, and add it to `_sent`."""
        name, order = state.site.name, self._history.order
        record_name = state.record if state.has_record else record.new_name(name)
        job = SiteJob(
            run=self._history.name,
            number=state.jobs + 1,
            station=worker.station,
            order=order,
            site=state.site,
            record="" if order.command in QUESTIONS else record_name,
            earlier=state.record_names,
            begun=state.has_record,
            resumes=(Outcome.DIED,) if name in self._losses else (Outcome.DIED, Outcome.FAILED),
            store=self._history.access.store,
        )
        self._fleet.add(
            "site_started", site=name, job=job.number, record=job.record, station=job.station, worker=worker.name
        )
        future = self._client.submit(
            station.carry_out,
            msgspec.json.encode(job),
            key=("site", job.run, name, job.number),
            workers=[worker.address],
            allow_other_workers=False,
            resources={state.site.worker: 1} if state.site.worker else None,
            retries=0,
        )
        sent = self._sent[name] = SentJob(state, worker, future)
        future.add_done_callback(lambda _: self._ended.put(sent))

    # ending

    def _check_workers(self) -> None:
        """Refresh the roster, and requeue the sites of lost workers.

        After a second signal, interrupt all sites. Does nothing within `LOOK` seconds of the last check.
        """
        if time.monotonic() - self._looked < LOOK:
            return
        self._roster.refresh()
        self._looked = time.monotonic()
        for sent in [sent for sent in self._sent.values() if not sent.worker.is_alive]:
            self._requeue_lost_site(sent, f"the worker {sent.worker.name} was lost")
        if self._stop.is_urgent and self._sent:  # at each look: a job may not have had its process yet
            workers = list({sent.worker.address for sent in self._sent.values()})
            with suppress(OSError):  # a worker or scheduler that does not answer is noticed at the next look
                self._client.run(
                    station.interrupt, self._history.name, workers=workers, on_error="ignore", callback_timeout=ANSWER
                )

    def _store_running_chapter(self, event: tuple[float, list[str]]) -> None:
        """Set `doing` of a running site to the chapter that its worker announces in this Dask event."""
        name, chapter = event[1]
        if name in self._sent:
            self._history.states[name].doing = chapter

    def _collect_answer(self, sent: SentJob) -> None:
        """Record the result of an ended job. If it gave no answer, treat its site as lost."""
        if self._sent.get(sent.state.site.name) is not sent:  # it was given up
            return
        try:
            answer = from_json(sent.future.result(timeout=self._roster.patience), SiteAnswer)
        except (Exception, CancelledError) as error:  # noqa: BLE001 (Dask's errors, and whatever the task raised)
            self._roster.refresh()  # names a lost scheduler as the cause, and keeps the next job from a dead worker
            if isinstance(error, KilledWorker) or not sent.worker.is_alive:
                self._requeue_lost_site(sent, f"the worker {sent.worker.name} was lost")
            else:
                self._requeue_lost_site(
                    sent, f"no answer from the worker {sent.worker.name}: {str(error) or type(error).__name__}"
                )
        else:
            self._record_result(sent.state, self._fetch_result(sent.state, answer))

    def _requeue_lost_site(self, sent: SentJob, reason: str) -> None:
        """Record a site as unknown, and queue it again, at most `MOST_LOSSES` times.

        Its station then continues it, or reports how it ended.
        """
        self._record_result(sent.state, SiteResult.unknown(reason))
        self._losses[sent.state.site.name] += 1
        if self._losses[sent.state.site.name] <= MOST_LOSSES:
            self._select_queue(sent.state).appendleft(sent.state)

    def _fetch_result(self, state: SiteState, answer: SiteAnswer) -> SiteResult:
        """Return a site's result from the worker's answer. Fetch and verify the record that it names, if any."""
        if answer.result is not None:
            return answer.result
        if not answer.sha256:
            return SiteResult.unknown(answer.error) if answer.begun else SiteResult.refused(answer.error)
        if answer.record not in state.record_names:
            return SiteResult.unknown(
                f"the worker reported the record {answer.record!r}, which does not belong to this run"
            )
        directory = records_of(state.site.name, self._outputs) / answer.record
        try:
            self._receive_record(directory, answer.sha256)
            result = SiteResult.of(directory, answer.sha256)
        except RecordError as error:
            return SiteResult.unknown(f"could not fetch its record: {error}")
        if answer.worsened:
            return msgspec.structs.replace(result, outcome=UNHEALTHY, status=1, reason="; ".join(answer.worsened))
        return msgspec.structs.replace(result, reason=answer.error) if answer.error else result

    def _receive_record(self, directory: Path, sha256: str) -> None:
        """Verify a site's record. With a store, first fetch it, and then update the index. Raises RecordError."""
        if self._store is None:
            transfer.require_intact(directory, sha256)
            return
        site = directory.parent
        for text in self._store.fetch(site, directory.name, sha256):
            self._fleet.note(f"{site.name}: could not fetch an earlier record: {text}")
        try:
            index.write(site)
        except (OSError, RecordError) as error:
            self._fleet.note(f"{site.name}: {index.INDEX} was not updated: {error}")

    def _record_result(self, state: SiteState, result: SiteResult) -> None:
        """Write a site's result to the journal, release its Dask task, and update `errors`."""
        if sent := self._sent.pop(state.site.name, None):
            sent.future.release()  # Dask forgets the task, and does not start it if it has not yet
        self._fleet.add("site_finished", site=state.site.name, result=result)
        self._doubtful.discard(state.site.name)
        if result.is_error:
            self.errors.add(state.site.name)
        else:
            self.errors.discard(state.site.name)
