"""Begin or continue a fleet run: validate everything, then run wave after wave."""

import signal
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

import msgspec
from distributed import Client
from rich.console import Console

from runbook import chapters
from runbook._util.interactive import operator
from runbook._util.wording import first
from runbook.errors import ParameterError, Problem, RecordError
from runbook.fleet import cluster, display, sites, skipping, stopping, tables, waves
from runbook.fleet.continuing import needed_budget
from runbook.fleet.dispatch import Dispatcher
from runbook.fleet.history import FleetHistory
from runbook.fleet.order import QUESTIONS, FleetAccess, FleetOrder, FleetSite, refusal
from runbook.fleet.reading import FleetRun
from runbook.fleet.record import SUMMARY, FleetRecord
from runbook.fleet.reviewed import FleetPlan
from runbook.fleet.transfer import RecordStore
from runbook.records import record
from runbook.run.approvals import terminal
from runbook.site import Site


@dataclass(frozen=True)
class FleetEnd:
    """The end of an attempt: the directory of the run's record, its history, and the exit status of the command."""

    directory: Path
    history: FleetHistory
    status: int


def start(
    files: Sequence[Path],
    order: FleetOrder,
    access: FleetAccess,
    outputs: Path,
    console: Console,
    plan: FleetPlan | None = None,
    skip: Collection[str] = (),
) -> FleetEnd:
    """Carry out an order on the sites of these parameter files, and leave a record. Call it in the main thread.

    Progress is shown on `console`. `plan` approves gates; without `files`, all its sites are applied.
    `skip` has the names of sites that this attempt leaves out.
    Raises ParameterError and SchedulerLost before any site starts, and RecordError.
    """
    order = plan.order(order) if plan else order
    store = _open_store(order, access)
    loaded = _load_sites(files or (plan.files if plan else ()), order, access)
    waves.ErrorBudget.of(order, len(loaded.sites))
    sizes = waves.sizes(order, len(loaded.sites))
    if order.ask and not order.waves and not order.changes:
        raise refusal("--ask-waves", "no effect, because all sites run in one wave", "add --waves")
    skipping.validate(skip, [site.name for site in loaded.sites])
    chosen = iter(plan.approve(loaded.sites, skip) if plan else loaded.sites)
    name = record.new_name(order.command)
    with _connect_to_scheduler(access, store, name, Path.cwd(), outputs) as client, stopping.requested() as stop:
        fleet = FleetRecord.begin(outputs, name, order, access, [list(islice(chosen, size)) for size in sizes])
        try:
            with display.lines_shown(fleet, console):
                skipping.leave_out(fleet, skip)
            dispatcher = Dispatcher(client, fleet, store, outputs, loaded.addresses, stop)
            return FleetAttempt(fleet, dispatcher, stop, console).run()
        finally:
            fleet.release()


def resume(
    run: FleetRun,
    access: Mapping[str, Any],
    console: Console,
    max_errors: str = "",
    approved_wave: int = 0,
    skip: Collection[str] = (),
) -> FleetEnd:
    """Continue a run with the sites that were not started or left out, ended with an error, or are unknown.

    `access` has the fields of `FleetAccess` that change, and `max_errors` replaces the run's. `approved_wave` is the
    wave that awaits its approval. `skip` and the errors are those of `start`.
    """
    fleet = FleetRecord.claim(run.directory)
    try:
        history = fleet.history
        skipping.validate(skip, history.states, done=[name for name, state in history.states.items() if state.is_done])
        left_out = {*skip, *history.unplanned}
        left = [state.site for name, state in history.states.items() if not state.is_done and name not in left_out]
        is_complete = (run.directory / SUMMARY).exists()  # the command may have been killed before it wrote that
        if is_complete and not left:
            raise _build_nothing_to_resume_error(history, left_out)
        changed = msgspec.structs.replace(history.access, **access)
        order = msgspec.structs.replace(history.order, max_errors=max_errors or history.order.max_errors)
        waves.ErrorBudget.of(order, len(history.states))
        if approved_wave not in (0, history.waiting):
            awaited = f"wave {history.waiting} is" if history.waiting else "no wave is"
            message = f"wave {approved_wave} is not waiting for approval: {awaited}"
            raise refusal(
                "--approve-wave", message, "give the number of the waiting wave; if none waits, remove --approve-wave"
            )
        store, loaded = _open_store(order, changed), _load_unchanged_sites(left, history, changed)
        directory = Path(history.opened["directory"])
        with (
            _connect_to_scheduler(changed, store, history.name, directory, run.outputs) as client,
            stopping.requested() as stop,
        ):
            fleet.resume(changed, order.max_errors)
            with display.lines_shown(fleet, console):
                skipping.leave_out(fleet, left_out)
            if approved_wave:
                fleet.add("wave_approved", wave=approved_wave, by=operator(), how="--approve-wave")
            dispatcher = Dispatcher(client, fleet, store, run.outputs, loaded.addresses, stop)
            return FleetAttempt(fleet, dispatcher, stop, console).run()
    finally:
        fleet.release()


def _build_nothing_to_resume_error(history: FleetHistory, left_out: Collection[str]) -> RecordError:
    """Return the error for `--resume` of a run whose sites are all done, left out, or not covered by its plan."""
    cause, hint = f"its outcome is {history.outcome}", "start a new run"
    if left_out:
        cause, hint = f"all sites but {first(sorted(left_out), 5)} have ended without an error", "remove --skip"
    if history.unplanned:
        hint = f"make and apply a new plan for {first(history.unplanned, 5)}, which the plan of this run does not cover"
    return RecordError(f"{history.name}: nothing to resume: {cause}", hint)


def _open_store(order: FleetOrder, access: FleetAccess) -> RecordStore | None:
    """Validate `access`, and return its record store, or None.

    Raises ParameterError for an option that is missing or has no effect.
    """
    if access.scheduler:
        cluster.security_of(access)
    elif access.tls_ca or access.tls_cert or access.tls_key:
        raise refusal(
            "--scheduler",
            "missing, so the options for TLS have no effect",
            "add --scheduler, or remove --tls-ca, --tls-cert and --tls-key",
        )
    if not access.store:
        if access.scheduler and order.command not in QUESTIONS:
            hint = "name a directory that the workers have at the same path, or s3://BUCKET/PREFIX"
            raise refusal("--store", "needed with --scheduler: the workers send their records to it", hint)
        return None
    return RecordStore(access.store)


def _load_sites(files: Sequence[Path], order: FleetOrder, access: FleetAccess) -> sites.LoadedSites:
    """Validate the parameter files for this order, and return their sites. Raises ParameterError."""
    notebooks = sites.notebooks_of(order)

    def examine(site: Site) -> None:
        if access.scheduler:  # the arguments of an operation may name files that only the worker has
            return
        if site.worker:  # from here, its addresses may lead to another cluster
            raise ParameterError(
                [
                    site.problem(
                        "worker", "this parameter is set, so the site must run on a fleet's worker", "add --scheduler"
                    )
                ]
            )
        if "operation" in order.options:
            chapters.validate_arguments(notebooks[0], site, order.options_of(site.name).get("parameters", {}))

    return sites.load(sites.files_in(files), order, examine)


def _load_unchanged_sites(left: Sequence[FleetSite], history: FleetHistory, access: FleetAccess) -> sites.LoadedSites:
    """Load the sites that are left to do. Raises ParameterError if their files changed."""
    loaded = _load_sites([Path(site.file) for site in left], history.order, access)
    problems = []
    for then, now in zip(left, loaded.sites, strict=True):
        if then.notebooks != now.notebooks:
            message = f"the notebooks changed since {history.name} began"
            problems.append(
                Problem(Path(then.file), 0, "", message, "undo the changes to the notebooks, or start a new run")
            )
        elif then.parameters != now.parameters:
            hint = f"restore the file, or add --skip {then.name} and start a new run for this site"
            problems.append(Problem(Path(then.file), 0, "", f"changed since {history.name} began", hint))
    if problems:
        raise ParameterError(problems)
    return loaded


@contextmanager
def _connect_to_scheduler(
    access: FleetAccess, store: RecordStore | None, run: str, directory: Path, outputs: Path
) -> Iterator[Client]:
    """Write the run's marker file to the store, if there is one, and yield a client of the scheduler."""
    if store is not None:
        store.announce(run)
    with cluster.connected(access, directory, outputs) as client:
        yield client


@dataclass(frozen=True)
class FleetAttempt:
    """The waves of an open record."""

    fleet: FleetRecord
    dispatcher: Dispatcher
    stop: stopping.StopRequest
    console: Console

    def run(self) -> FleetEnd:
        """Run what is left of each wave, and close the record whatever happens."""
        history = self.fleet.history
        stopped, waiting = "", 0
        with display.lines_shown(self.fleet, self.console):
            try:
                stopped, waiting = self._run_waves()
            except cluster.SchedulerLost as error:
                self.dispatcher.give_up(stopped := error.message)
            except BaseException as error:  # unexpected: recorded, and shown with its traceback
                stopped = f"{type(error).__name__}: {error}"
                raise
            finally:
                self.fleet.close(stopped, waiting)
        return FleetEnd(self.fleet.directory, history, 128 + self.stop.signal if self.stop.signal else history.status)

    def _run_waves(self) -> tuple[str, int]:
        """Run the waves. Return the reason for an early stop, and the wave that awaits approval (0: none)."""
        history, budget, errors = self.fleet.history, self.dispatcher.budget, self.dispatcher.errors
        done = 0
        for number, wave in enumerate(history.waves, 1):
            if left := [state for state in wave if not state.is_done]:
                if self.stop.signal:
                    break
                if reason := budget.unhealthy(len(errors), done):
                    return self._add_budget_hint(
                        f"wave {number} does not begin: {reason}: {first(sorted(errors), 5)}"
                    ), 0
                if not self._ask_wave_approval(number, [state.site.name for state in wave]):
                    return self._describe_interruption() or f"wave {number} is not approved", number
                self.fleet.add("wave_started", wave=number)
                with display.table_shown(history, self.console):
                    self.dispatcher.run(left)
                reason = self._describe_interruption() or budget.exceeded(len(errors))
                if reason and any(state.is_new for state in history.included):
                    return self._describe_interruption() or self._add_budget_hint(reason), 0
            done += len(wave)
        return self._describe_interruption(), 0

    def _add_budget_hint(self, reason: str) -> str:
        needed = needed_budget(self.fleet.history)
        return f"{reason}; --max-errors {needed} would go on" if needed else reason

    def _ask_wave_approval(self, number: int, names: Sequence[str]) -> bool:
        """Return whether a wave may begin. If it needs approval, ask at the terminal, and record a yes."""
        history = self.fleet.history
        if not history.order.ask or number == 1 or number in history.approved:
            return True
        if not terminal.is_present():
            return False

        def waiting() -> None:
            if self.stop.signal:
                person.close()

        person = terminal.Terminal(self.console, sys.stdin.fileno(), nullcontext, waiting)
        question = f"So far: {tables.counts(history)}.\nBegin {history.order.title} on {first(names, 20)}?"
        if not person.ask(f"wave {number}", question, require_reason=False).approved:
            return False
        self.fleet.add("wave_approved", wave=number, by=operator(), how=terminal.HOW)
        return True

    def _describe_interruption(self) -> str:
        return f"interrupted by {signal.Signals(self.stop.signal).name}" if self.stop.signal else ""
