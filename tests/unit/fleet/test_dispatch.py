"""What the command does when workers misbehave, and what a site's process does when Dask repeats its job."""

import itertools
import socket
from types import SimpleNamespace

import msgspec
import pytest
from distributed import KilledWorker
from rich.console import Console

from runbook.engine.modes import Mode
from runbook.fleet import FleetRun, dispatch, roster, station
from runbook.fleet.dispatch import Dispatcher
from runbook.fleet.job import SiteAnswer
from runbook.fleet.order import FleetAccess, FleetOrder, FleetSite
from runbook.fleet.record import FleetRecord
from runbook.fleet.results import SiteResult
from runbook.fleet.run import FleetAttempt
from runbook.fleet.stopping import StopRequest
from runbook.records import closing as closing_records
from runbook.records import files, record
from runbook.site import Site
from tests.support.doubles.scheduler import FAILED, OK, SOFTWARE, Scheduler, worker
from tests.support.samples.fleet_sites import working_directory

REMOTE = FleetAccess(scheduler="tls://scheduler:1", worker_timeout=0)


def run(outputs, scheduler, waves, addresses=None, resource="", earlier=None, stop=None, access=REMOTE, **order):
    """Apply waves of sites, each named by a letter, and return the history. `earlier` has results that sites have."""
    order = FleetOrder(command="apply", options={"mode": "apply"}, **order)
    members = [[FleetSite(name=name, file=name, worker=resource) for name in wave] for wave in waves]
    fleet = FleetRecord.begin(outputs, record.new_name("apply"), order, access, members)
    for name, result in (earlier or {}).items():
        fleet.add("site_started", site=name, job=1, record=record.new_name(name), station="w", worker="w")
        fleet.add("site_finished", site=name, result=result)
    stop, addresses = stop or StopRequest(), addresses or {name: {(name, 22)} for name in "".join(waves)}
    try:
        dispatcher = Dispatcher(scheduler, fleet, None, outputs, addresses, stop)
        return FleetAttempt(fleet, dispatcher, stop, Console(quiet=True)).run().history
    finally:
        fleet.release()


def outcomes(history):
    return {name: state.outcome for name, state in history.states.items()}


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(dispatch, "LOOK", 0.001)


def test_a_failed_first_wave_stops_the_run_although_errors_are_allowed(tmp_path):
    history = run(tmp_path, Scheduler(lambda job: FAILED, worker("w")), ["a", "bcd"], max_errors="50%")
    assert history.stopped == (
        "wave 2 does not begin: 1 of 1 site with errors, 0 allowed as their share of --max-errors 50% for 4 sites: a; "
        "--max-errors 4 would go on"
    )
    assert history.counts == {"failed": 1, "not started": 3}


def test_no_site_starts_after_one_error_too_many(tmp_path):
    history = run(tmp_path, Scheduler(lambda job: FAILED, worker("w")), ["abcd"], max_errors="1")
    assert history.counts == {"failed": 2, "not started": 2}


@pytest.mark.parametrize(("answer", "sent"), [(FAILED, "b"), (OK, "bac")])
def test_a_resumed_run_starts_no_new_site_while_its_earlier_errors_are_too_many(tmp_path, answer, sent):
    scheduler = Scheduler(lambda job: answer, worker("w", nthreads=4))
    run(tmp_path, scheduler, ["abc"], earlier={"b": SiteResult("unhealthy", 1, record="one")})
    assert [(job.site.name, job.begun) for job, _ in scheduler.jobs] == [(name, name == "b") for name in sent]


def test_no_wave_begins_after_a_signal(tmp_path):
    earlier = {"a": SiteResult.unknown("lost")}
    history = run(tmp_path, Scheduler(None, worker("w")), ["a"], earlier=earlier, stop=StopRequest(15))
    assert history.stopped == "interrupted by SIGTERM"
    assert "wave_started" not in (FleetRun.find("last", tmp_path).directory / "journal.jsonl").read_text()


def test_an_interruption_reaches_a_job_that_gets_its_process_late(tmp_path):
    stop, interruptions = StopRequest(), []

    def signal_twice(job):
        stop.signal, stop.is_urgent = 2, True

    class Late(Scheduler):
        def run(self, function, *arguments, **options):
            if function is station.interrupt:
                interruptions.append(arguments)
            return super().run(function, *arguments, **options)

        def sync(self, identity, **_):
            if len(interruptions) == 2:
                self.workers = {}
            return super().sync(identity)

    assert outcomes(run(tmp_path, Late(signal_twice, worker("w")), ["a"], stop=stop)) == {"a": "unknown"}
    assert len(interruptions) == 2


@pytest.mark.parametrize(("amount", "sent"), [(0.5, 0), (1, 1), (2, 2)])
def test_no_job_waits_in_dask_for_its_resource(tmp_path, amount, sent):
    scheduler = Scheduler(lambda job: FAILED, worker("w", nthreads=4, resources={"north": amount}))
    run(tmp_path, scheduler, ["abcd"], resource="north")
    assert len(scheduler.jobs) == sent


def test_a_worker_that_cannot_be_reached_is_refused_and_the_others_are_used(tmp_path):
    history = run(tmp_path, Scheduler(lambda job: OK, worker("far", is_cut_off=True), worker("w")), ["a"])
    assert outcomes(history) == {"a": "ok"}
    assert history.notes == [
        "the worker far is refused: the scheduler cannot reach it at tls://far:1: no answer within 30 s"
    ]


@pytest.mark.parametrize(
    ("difference", "reason"),
    [
        ({"installed": "0.1.0 (abc)"}, f"it has runbook 0.1.0 (abc), but this command has {SOFTWARE}"),
        ({"loaded": "0.1.0 (abc)"}, "its runbook was updated after it started: restart it"),
    ],
)
def test_a_worker_with_other_code_gets_no_site(tmp_path, difference, reason):
    scheduler = Scheduler(lambda job: OK, worker("w", **difference))
    history = run(tmp_path, scheduler, ["a"])
    assert scheduler.jobs == []
    assert history.states["a"].result.reason.endswith(f"; w is refused: {reason}")


def test_a_worker_without_tls_gets_no_site(tmp_path):
    scheduler = Scheduler(lambda job: OK)
    scheduler.workers["tcp://192.0.2.1:1"] = worker("w")
    (note,) = run(tmp_path, scheduler, ["a"]).notes
    assert note.startswith("the worker w is refused: it listens at tcp://192.0.2.1:1, without TLS: stop it and use")
    assert scheduler.jobs == []


@pytest.mark.parametrize("exposed", ["tcp://127.0.0.1:2", "tcp://[::]:2", "http://0.0.0.0:2", "http://192.0.2.1:2"])
def test_a_worker_with_any_unprotected_port_gets_no_site(tmp_path, exposed):
    scheduler = Scheduler(lambda job: OK, worker("w", listening=["tls://0.0.0.0:1", "http://[::1]:3", exposed]))
    (note,) = run(tmp_path, scheduler, ["a"]).notes
    assert note.startswith(f"the worker w is refused: it listens at {exposed}, without TLS: ")
    assert scheduler.jobs == []


def test_a_site_without_the_parameter_is_kept_from_workers_of_other_networks(tmp_path):
    scheduler = Scheduler(lambda job: OK, worker("w", resources={"north": 1}))
    assert outcomes(run(tmp_path, scheduler, ["a"])) == {"a": "failed"}


@pytest.mark.parametrize("fate", ["leaves", "falls silent"])
def test_the_site_of_a_lost_worker_goes_to_no_other_and_is_unknown(tmp_path, monkeypatch, fate):
    def vanish(job):
        if fate == "leaves":
            del scheduler.workers["tls://first:1"]
        else:
            scheduler.workers["tls://first:1"]["last_seen"] = 0
            monkeypatch.setattr(roster, "SILENCE", 0.2)

    scheduler = Scheduler(vanish, worker("first"), worker("second"))
    history = run(tmp_path, scheduler, ["a", "b"])
    assert {name for _, name in scheduler.jobs} == {"first"}
    assert (outcomes(history), history.status) == ({"a": "unknown", "b": "not started"}, 4)


def test_a_site_that_kills_its_worker_is_given_up(tmp_path):
    def restart(job):
        scheduler.workers = {f"tls://w:{job.number + 1}": worker("w")}

    scheduler = Scheduler(restart, worker("w"))
    assert outcomes(run(tmp_path, scheduler, ["a"])) == {"a": "unknown"}
    first, second, third = (job for job, _ in scheduler.jobs)
    assert (second.earlier, third.earlier) == ((first.record,), (first.record, second.record))
    assert [job.resumes for job, _ in scheduler.jobs[1:]] == [("died",)] * dispatch.MOST_LOSSES


def test_a_killed_worker_is_named_plainly_and_gets_no_further_job(tmp_path, monkeypatch):
    def die(job):
        scheduler.workers = {}
        return KilledWorker("site", SimpleNamespace(address="tls://w:1"), 0)

    monkeypatch.setattr(dispatch, "time", SimpleNamespace(monotonic=lambda: 1.0))  # no second look is due
    scheduler = Scheduler(die, worker("w"))
    reason = run(tmp_path, scheduler, ["a"]).states["a"].result.reason
    assert reason == "the worker w was lost; the worker that has its record did not come back within 0 s"
    assert len(scheduler.jobs) == 1


def test_a_job_that_ends_with_the_scheduler_names_the_scheduler(tmp_path):
    def die(job):
        scheduler.status = "connecting"
        return OSError("Client lost the connection")

    scheduler = Scheduler(die, worker("w"))
    history = run(tmp_path, scheduler, ["a"])
    assert history.states["a"].result == SiteResult.unknown("the scheduler is lost: the connection was closed")
    assert len(scheduler.jobs) == 1


def test_no_time_limit_applies_to_the_worker_in_the_commands_process(tmp_path, monkeypatch):
    class Paused(Scheduler):
        def sync(self, identity, callback_timeout, **_):
            assert callback_timeout is None
            return super().sync(identity)

    hours = itertools.count(step=3600)
    for module in (roster, dispatch):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: next(hours)))
    history = run(tmp_path, Paused(lambda job: OK, worker("0", last_seen=1)), ["a", "b"], access=FleetAccess())
    assert outcomes(history) == {"a": "ok", "b": "ok"}
    assert history.states["a"].worker == socket.gethostname()


def test_a_pause_of_the_command_is_no_silence_of_a_remote_worker(tmp_path, monkeypatch):
    hours = itertools.count(step=3600)
    monkeypatch.setattr(roster, "time", SimpleNamespace(monotonic=lambda: next(hours)))
    assert outcomes(run(tmp_path, Scheduler(lambda job: OK, worker("w")), ["a", "b"])) == {"a": "ok", "b": "ok"}


@pytest.mark.parametrize("result", [SiteResult.refused("the lock is held"), SiteResult.unknown("lost")])
def test_a_record_is_named_after_the_job_that_begins_it(tmp_path, result):
    scheduler = Scheduler(lambda job: OK, worker("w"))
    old, new = run(tmp_path, scheduler, ["a"], earlier={"a": result}).states["a"].record_names
    assert [(job.record, job.earlier) for job, _ in scheduler.jobs] == [(new, (old,))]


def test_sites_with_the_same_addresses_take_turns_on_one_machine(tmp_path):
    at_once = []

    def count(job):
        at_once.append(FleetRun.find("last", tmp_path).history().counts["running"])
        return OK

    run(tmp_path, Scheduler(count, worker("w", nthreads=4)), ["ab"], {name: {("192.0.2.1", 22)} for name in "ab"})
    assert at_once == [1, 1]


@pytest.mark.parametrize(
    ("answer", "outcome"),
    [
        (SiteAnswer(begun=True, error="the store is full"), "unknown"),
        (SiteAnswer(begun=True, sha256="0" * 64), "unknown"),
        (SiteAnswer(error="a secret is missing"), "failed"),
    ],
)
def test_a_site_without_a_verified_record_has_not_ended_well(tmp_path, answer, outcome):
    scheduler = Scheduler(lambda job: msgspec.structs.replace(answer, record=job.record), worker("w"))
    assert outcomes(run(tmp_path, scheduler, ["a"])) == {"a": outcome}


def test_a_site_that_works_worse_stops_the_next_wave(tmp_path):
    working_directory(tmp_path, a="")

    def harm(job):
        directory = record.begin(tmp_path / "sites/a", Site.load(tmp_path / "sites/a.yml"), Mode.APPLY, job.record)
        with record.journal_of(directory) as journal:
            journal.append({"event": "chapter_finished", "chapter": "0", "outcome": "changed"})
        closing_records.close(directory)
        digest = files.digest(directory / record.RECORD)
        return SiteAnswer(begun=True, record=job.record, sha256=digest, worsened=("apps: problem",))

    history = run(tmp_path, Scheduler(harm, worker("w")), ["a", "b"])
    assert outcomes(history) == {"a": "unhealthy", "b": "not started"}
