"""Roll back the restart of a daemon that does not come back healthy: restore its files, and start it as it was.

A *write* is a change of files with which no daemon has come back yet; the host keeps their former content. The *former*
daemon is the one before the restart, and an *instance* identifies its process. A *waiting* host has the new files, but
its restart has not begun. What another rollout (*record*) did is *foreign*. *Drift* is content of a file that the
running daemon had not loaded; it is *costly* if loading it can cost tasks, data or a quorum. `undo[host]` is the state
with a host's writes and restarts, and `undo.save` stores a new one in the journal and on the host.

The order is chosen for the worst moment to be interrupted. The files come first, so that systemd or a boot starts a
daemon that works. Then the daemon is started, because a slave has little time. The waiting hosts follow, and the health
check, which may take minutes, comes last. Each part finds nothing to do if an earlier attempt has done it.
"""

import itertools
import math
from collections.abc import Callable, Collection, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first
from runbook.engine.applying.run import HostRun
from runbook.engine.applying.waves import Waves
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition, require, wait_for
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.limit import part_of_a_change
from runbook.engine.modes import Status
from runbook.engine.restartable import DaemonReading, Restartable
from runbook.engine.results import StepResult
from runbook.engine.step import FactStep
from runbook.engine.targets import Targets
from runbook.engine.undo.former_files import FormerFile, KeptFile
from runbook.engine.undo.life_cycle import HostUndo, OpenRestart, UnprovedWrite
from runbook.engine.undo.reconciling import read_loaded
from runbook.engine.undo.undo_log import UndoLog
from runbook.engine.undone import ROLLBACK
from runbook.errors import CheckFailed, GateRefused, HostUnreachable, RecordError, RunbookError, StepFailed
from runbook.events import emit
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.ssh.connection import OPENING

HostCheck = Callable[[str], CheckOutcome]
"""Evaluates a claim about the host with a name."""

_HINT_CORRECT = "correct the setting, then plan and apply again"
_HINT_RESUME = "complete the rollback: runbook apply --resume RECORD"
_HINT_REPAIR = "repair the daemon on that host; `runbook status SITE` shows what it lacks"


@dataclass(frozen=True)
class DaemonHealth:
    """How a call judges the daemon of a host. Without `works`, it is enough that the process stays up.

    works: checks that the daemon is healthy. can_spare: checks, before a rollback ends a process, that the cluster can
    do without it. patience: the timeout of each check, in seconds.
    """

    works: HostCheck | None = None
    can_spare: HostCheck | None = None
    patience: float = 0.0

    def holds_on(self, host: str, patience: float = 0.0) -> bool:
        """Return whether the daemon is known to work, now or within `patience` seconds."""
        return self.works is not None and wait_for(f"{host} works", partial(self.works, host), patience).holds

    def blames(self, host: str, peers: Sequence[str]) -> bool:
        """Return whether there is evidence against a running daemon: it fails the check, which one of its peers passes.

        A daemon that does not answer proves nothing, and neither does a cluster in which no daemon works.
        """
        if self.works is None:
            return False
        outcome = wait_for(f"{host} works", partial(self.works, host), 0.0)
        if outcome.holds or not outcome.evaluated:
            return False
        return not peers or any(map(self.holds_on, peers))


@dataclass
class RollbackReport:
    """The `lines` about the state of each host, the `results` of the rollback's steps, and what to do next.

    `state` and `logs` have the content of the lines by host (`ErrorParts`).

    The other fields are for another attempt after an outage. `setbacks`: the entries of `state` that it replaces.
    `unreached`: the hosts that did not answer. `ended`: the hosts whose own rollback is over, with any error.
    """

    lines: list[str] = field(default_factory=list)
    results: list[StepResult] = field(default_factory=list)
    hint: str = ""
    state: list[tuple[str, str]] = field(default_factory=list)
    logs: list[tuple[str, str]] = field(default_factory=list)
    setbacks: set[tuple[str, str]] = field(default_factory=set)
    unreached: set[str] = field(default_factory=set)
    ended: dict[str, RunbookError | None] = field(default_factory=dict)

    def add_state(self, host: str, text: str) -> None:
        """Add a line about what became of a host, unless an earlier attempt has added it."""
        if (host, text) not in self.state:
            self.state.append((host, text))
            self.lines.append(f"{host}: {text}")

    def add_failure(self, host: str, text: str, error: RunbookError) -> None:
        """Add a line about an error on a host. Update `setbacks`, unless it is permanent, and `unreached`."""
        self.add_state(host, text)
        if not isinstance(error, _PermanentFailure):
            self.setbacks.add((host, text))
        if isinstance(error, HostUnreachable):
            self.unreached.add(host)

    def forget_setbacks(self) -> None:
        """Remove the lines that the next attempt replaces, and return to the hint of the rollbacks that have ended."""
        for host, text in self.setbacks:
            self.state.remove((host, text))
            self.lines.remove(f"{host}: {text}")
        self.setbacks, self.unreached = set(), set()
        self.hint = ""
        if self.ended:
            self.hint = _HINT_REPAIR if any(self.ended.values()) else _HINT_CORRECT

    def add_log(self, host: str, label: str, lines: Sequence[str]) -> None:
        """Add the log of a daemon that did not come back. An empty one gets an entry in `logs`, but no line."""
        self.logs.append((host, "\n".join(lines)))
        if lines:
            self.lines += [f"{host}: {label} logged:", *(f"  {line}" for line in lines)]


@dataclass(frozen=True)
class FormerDaemon(FactStep):
    """The step that starts a daemon again as the `former` one ran, unless an instance other than `failed` runs.

    of_record: the record that began the restart, if it is not the running one.
    """

    daemon: Restartable
    former: DaemonReading
    failed: str
    of_record: str = field(default="", kw_only=True)

    @property
    def label(self) -> str:
        return f"{ROLLBACK}{self.daemon.label}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        """The facts that the engine fetches from the host before it plans this step."""
        return self.daemon.needed_facts

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change that brings back the former daemon; None if that already runs again."""
        if self.daemon.has_returned(host, self.former, self.failed):
            return None
        return self.daemon.plan_rollback(host, self.former).as_rollback()

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        """Return the claims that must hold just before the change: a rollback has those of the daemon's own step."""
        return self.daemon.preconditions(host, change)

    def script(self, change: Change) -> str:
        """Return the sh text that makes the change, as the daemon's own step builds it. The engine runs it."""
        return self.daemon.script(change)


class _PermanentFailure(StepFailed):
    """A rollback has failed in a way that another attempt would only repeat."""


@dataclass
class Rollback:
    """The rollback of the failed `restarts` on the host of `run`. `make` performs it, and writes to `report`.

    `others` has a run for each other host, which may be waiting with the same new files.
    """

    run: HostRun
    restarts: Sequence[OpenRestart]
    others: Sequence[HostRun]
    undo: UndoLog
    approval: Approval
    health: DaemonHealth
    report: RollbackReport

    def make(self) -> None:
        """Roll back the failed host and the waiting ones. Add the outcome and a hint to `report`. Raises RecordError.

        The restarts are closed in the host's state, unless another attempt could complete what has failed.
        """
        if self._host in self.report.ended:  # an earlier attempt has left only waiting hosts
            others_are_safe = self.restore_waiting_hosts()
            failure = self.report.ended[self._host]
        else:
            failure = _catch_error(self._restore_failed_host)
            others_are_safe = self.restore_waiting_hosts()
            failure = failure or _catch_error(self._verify_health)
        if failure is None or isinstance(failure, _PermanentFailure):
            self.report.ended[self._host] = failure
        if failure is None:
            self.report.hint = self.report.hint or _HINT_CORRECT
        else:
            self.report.add_failure(self._host, f"the rollback failed: {failure.message}", failure)
            self.report.add_failure(self._host, self._describe_host(), failure)
            self.report.hint = _HINT_REPAIR if isinstance(failure, _PermanentFailure) else _HINT_RESUME
        if not others_are_safe:
            self.report.hint = _HINT_RESUME
        elif self._host in self.report.ended:
            self.undo.save(self._host, self.undo[self._host].without(labels=self._labels))

    def postpone(self) -> None:
        """Leave the failed host as it is, for inspection, and report that. The waiting hosts get their old files."""
        self._report_state(f"not rolled back, as requested: {self._describe_host()}")
        self.restore_waiting_hosts()
        self.report.hint = f"inspect the host, then {_HINT_RESUME}"

    def restore_waiting_hosts(self) -> bool:
        """Restore the files on the other hosts, and report each failure. Return False if one is worth a retry."""
        others = [run for run in self.others if self.undo[run.host].writes]
        errors = run_concurrently(
            lambda run: _catch_error(partial(self._restore_waiting_host, run)), others, workers=OPENING
        )
        for run, error in zip(others, errors, strict=True):
            if error is not None:
                self.report.add_failure(run.host, f"may still have the new files: {error.message}", error)
        return all(error is None or isinstance(error, _PermanentFailure) for error in errors)

    @property
    def _host(self) -> str:
        return self.run.host

    @property
    def _labels(self) -> list[str]:
        return [restart.label for restart in self.restarts]

    @property
    def _shared_files(self) -> DaemonReading:
        """The shared files of the daemons that ran, as the settings of no particular process."""
        formers = (restart.former for restart in self.restarts if restart.is_revocable)
        return DaemonReading("", tuple(path for former in formers for path in former.shared))

    def _report_state(self, text: str) -> None:
        """Add a line about the failed host to `report`."""
        self.report.add_state(self._host, text)

    def _restore_failed_host(self) -> None:
        """On the failed host, restore the daemons' files, start the former daemons, then restore the shared files."""
        formers = [restart.former for restart in self.restarts]
        restored = self._restore_files(self.run, formers, self.undo[self._host].read_by(*formers))
        for restart in self.restarts:
            self._start_former_daemon(restart, has_new_files=bool(restored))
        self._restore_files(self.run, [self._shared_files], self._select_own_writes(self.run, self._shared_files))

    def _restore_waiting_host(self, run: HostRun) -> None:
        """Restore the files on a host whose restart has not begun, except those that its daemon has loaded already.

        Do nothing during a first installation: if no daemon ran on either host, there is nothing to return to.
        """
        run.read_state_file()
        state = self.undo[run.host]
        restarts = list(filter(None, map(state.restart_by, self._labels)))
        if any(restart.has_begun for restart in restarts):  # it has its own verdict
            return
        daemons, loaded = [], []
        for daemon in filter(None, map(run.daemons.get, self._labels)):
            facts = run.read_for(daemon)
            daemons.append(daemon.read_daemon(facts))
            loaded += read_loaded(state, daemon.label, daemons[-1], facts)
        if any(daemon.instance for daemon in daemons) or any(restart.is_revocable for restart in self.restarts):
            awaited = state.read_by(*(restart.former for restart in restarts if restart.label in run.daemons))
            due = [*awaited, *self._select_own_writes(run, *daemons, self._shared_files)]
            writes = [write for write in state.writes if write in due and write not in loaded]
            self._restore_files(run, daemons, writes)

    def _select_own_writes(self, run: HostRun, *daemons: DaemonReading) -> list[UnprovedWrite]:
        """Return the writes of this record that these daemons read on a host."""
        return [write for write in self.undo[run.host].read_by(*daemons) if not write.is_foreign_to(run.record)]

    def _restore_files(
        self, run: HostRun, daemons: Sequence[DaemonReading], writes: Sequence[UnprovedWrite]
    ) -> list[str]:
        """Undo writes on the host of `run`, the newest first, and return the paths that this has changed.

        The outcome is reported, and the host's state is saved without the writes. If one of them is irreversible, that
        is reported and nothing is restored. Raises StepFailed, HostUnreachable and GateRefused.
        """
        if not writes:
            return []
        if causes := [write.irreversible for write in writes if write.irreversible]:
            self.report.add_state(run.host, f"keeps its new files: {causes[0]}")
            return []
        steps = plan_file_rollback(self.undo[run.host], writes, daemons, run.record)
        emit(event="rollback", host=run.host)
        results = self._apply_steps(run, steps)
        restored = paths_with(Status.CHANGED, steps, results)
        if restored:
            self.report.add_state(run.host, f"changes rolled back: {first(restored, 6)}")
        _raise_for_status(results, {Status.UNREACHABLE}, HostUnreachable)
        _raise_for_status(results, {Status.FAILED}, StepFailed)
        _raise_for_status(results, {Status.KEPT}, _PermanentFailure)
        for step, result in zip(steps, results, strict=True):
            if result.status is Status.SKIPPED:
                self.report.add_state(run.host, f"not put back: {step.kept.path}: {result.summary}")
        self.undo.save(run.host, self.undo[run.host].without(writes))
        return restored

    def _start_former_daemon(self, restart: OpenRestart, has_new_files: bool) -> None:
        """Start the daemon of a failed restart again. Raises StepFailed and HostUnreachable.

        It is left alone if it has started again since its files were restored, and is no less healthy than before.
        `has_new_files`: whether this attempt has just restored files, so that any running process is outdated.
        """
        current = self.run.read_daemon(restart.label).instance
        has_recovered = bool(current) and not has_new_files and current != restart.failed
        if has_recovered and restart.was_well:
            has_recovered = self.health.holds_on(self._host, self.health.patience)  # it may still be rejoining
        if not has_new_files and not has_recovered:  # no file has announced it, as for a container
            emit(event="rollback", host=self._host)
        step = plan_former_daemon(self.run, restart, "" if has_recovered else current)
        conditions = []
        if current and self.health.can_spare is not None:
            probe = partial(self.health.can_spare, self._host)
            conditions.append(Precondition(f"the cluster can do without {self._host}", probe, self.health.patience))
        results = self._apply_steps(self.run, [step], conditions)
        _raise_for_status(results, {Status.UNREACHABLE}, HostUnreachable)
        _raise_for_status(results, {Status.SKIPPED}, StepFailed)
        _raise_for_status(results, {Status.FAILED}, _PermanentFailure)

    def _verify_health(self) -> None:
        """Wait until the rolled-back host is healthy, and report that. Raises _PermanentFailure after the timeout.

        If there is no check, or the host failed it before the change too, only report that the daemons run again.
        """
        names = ", ".join(self._labels)
        if self.health.works is None or not any(restart.was_well for restart in self.restarts):
            self._report_state(f"rolled back: {names} runs again; nothing beyond that was checked")
            return
        probe = partial(self.health.works, self._host)
        try:
            require([Precondition(f"{self._host} is healthy after the rollback", probe, self.health.patience)])
        except CheckFailed as error:
            self.run.read_daemon(self._labels[0])  # raises HostUnreachable if the check has only met an outage
            raise _PermanentFailure(error.message) from error
        self._report_state(f"rolled back: {names} runs again, and is healthy")

    def _apply_steps(
        self, run: HostRun, steps: Sequence[FactStep], conditions: Sequence[Precondition] = ()
    ) -> Sequence[StepResult]:
        """Apply steps of this rollback on a host. Add their results to `report`, and return them."""
        results = apply_rollback_steps(run, steps, self.approval, conditions)
        self.report.results += results
        return results

    def _describe_host(self) -> str:
        """Read the failed host, and return a text that says which daemons run and which files are not restored."""
        try:
            instances = {label: self.run.read_daemon(label).instance for label in self._labels}
        except RunbookError as error:
            if isinstance(error, HostUnreachable):  # an outage can also be why a precondition has failed
                self.report.unreached.add(self._host)
            return f"its state is unknown: {error.message}"
        parts = [f"{label} {'runs' if instance else 'does not run'}" for label, instance in instances.items()]
        writes = self.undo[self._host].read_by(*(restart.former for restart in self.restarts))
        restored = {result.step for result in self.report.results if _has_succeeded_on(result, self._host)}
        paths = [file.path for write in writes for file in write.files if FormerFile(file).label not in restored]
        if paths:
            parts.append(f"not put back: {first(sorted(set(paths)), 6)}")
        return "; ".join(parts)


def plan_former_daemon(run: HostRun, restart: OpenRestart, failed: str) -> FormerDaemon:
    """Return the step that starts the daemon of a restart again, in place of the instance that has `failed`."""
    of_record = restart.record if restart.is_foreign_to(run.record) else ""
    return FormerDaemon(run.daemons[restart.label], restart.former, failed, of_record=of_record)


def plan_file_rollback(
    state: HostUndo, writes: Sequence[UnprovedWrite], daemons: Sequence[DaemonReading], record: str
) -> list[FormerFile]:
    """Return the steps that undo these writes for these daemons, the newest first. Nothing is read or changed.

    A daemon that is down needs its file, so the former one is restored unless it had a costly drift.
    """
    started = {path: daemon.started for daemon in daemons for path in daemon.costly}

    def undo_first_write(file: KeptFile) -> FormerFile:
        if file.drift is None:
            return FormerFile(file, in_force_at=started.get(file.path, math.inf))
        return FormerFile(file, is_drift=file.is_costly)

    return way_back(state, writes, undo_first_write, record)


def way_back(
    state: HostUndo,
    writes: Sequence[UnprovedWrite],
    oldest: Callable[[KeptFile], FormerFile],
    record: str | None = None,
) -> list[FormerFile]:
    """Return a `FormerFile` step for each file of these writes, the newest first. Nothing is run.

    `oldest` returns the step for the first write of a path. Only that can meet what someone else has left there.
    `record` is the running one. The steps for the writes of others name theirs.
    """
    confirmed = {file.path: file for file in state.confirmed}
    steps: list[FormerFile] = []
    for position, write in enumerate(writes, start=1):
        of_record = write.record if record and write.is_foreign_to(record) else ""
        for file in write.files:
            earlier = tuple(step.kept for step in steps if step.kept.path == file.path)
            if earlier:
                step = FormerFile(file, earlier=earlier)
            else:
                step = replace(oldest(file), confirmed=confirmed.get(file.path))
            later = tuple(kept for other in writes[position:] for kept in other.files if kept.path == file.path)
            steps.append(replace(step, later=later, of_record=of_record))
    return steps[::-1]


def apply_rollback_steps(
    run: HostRun, steps: Sequence[FactStep], approval: Approval, conditions: Sequence[Precondition] = ()
) -> Sequence[StepResult]:
    """Apply the steps of a rollback on the host of `run`, and return their results.

    They run like any others: with gates and preconditions, under the lock, in the journal. A reviewed plan includes the
    rollback of its own changes. That of a foreign change must be listed in it. Raises GateRefused if such a step is not
    approved.
    """
    results: list[StepResult] = []
    for is_foreign, group in itertools.groupby(steps, _undoes_foreign_change):
        part = list(group)
        rollback = run.with_steps(part)
        rollback.call_and_record_errors(rollback.probe_and_plan)
        with nullcontext() if is_foreign else part_of_a_change():
            waves = Waves(approval, Targets(), partial(_get_fixed_steps, part))
            waves.make([rollback], conditions)
        if is_foreign and isinstance(waves.stopped, GateRefused):
            raise waves.stopped
        results += rollback.results
    return results


def _undoes_foreign_change(step: FactStep) -> bool:
    """Return whether a step rolls back something that another record has changed."""
    return isinstance(step, FormerFile | FormerDaemon) and bool(step.of_record)


def _get_fixed_steps(steps: Sequence[FactStep], host: str) -> Sequence[FactStep]:
    """Return `steps` for any host. `Waves` asks for the current steps, and those of a rollback do not change."""
    return steps


def paths_with(status: Status, steps: Sequence[FormerFile], results: Sequence[StepResult]) -> list[str]:
    """Return the paths of the steps whose result has a status, sorted."""
    return sorted({step.kept.path for step, result in zip(steps, results, strict=True) if result.status is status})


def _has_succeeded_on(result: StepResult, host: str) -> bool:
    """Return whether a result is of this host, and is `ok` or `changed`."""
    return result.host == host and result.status in (Status.OK, Status.CHANGED)


def _raise_for_status(results: Sequence[StepResult], statuses: Collection[Status], kind: type[RunbookError]) -> None:
    """Raise `kind` with the step and summary of the first result that has one of these statuses, if any has."""
    for result in results:
        if result.status in statuses:
            raise kind(f"{result.step.removeprefix(ROLLBACK)}: {result.summary}")


def _catch_error(action: Callable[[], None]) -> RunbookError | None:
    """Call `action`, and return its error. Raises RecordError: no work continues unrecorded."""
    try:
        action()
    except RecordError:
        raise
    except RunbookError as error:
        return error
    return None
