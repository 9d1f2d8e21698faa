"""Follow each restart of one call to its end: confirm it if its daemon is healthy, or roll it back (`rollback.py`).

A *run* (`HostRun`) has the steps of one host, and a daemon is known by the *label* of its step. An *instance*
identifies its process or container; `restart.former` is the daemon before the restart. A restart is *open* from the
first write of a file for it until it is confirmed or rolled back, and *revocable* if it can be rolled back. It is
*foreign* if another *record*, that is another rollout, began it.

`undo[host]` is the state with a host's open restarts and unconfirmed writes. `undo.save` stores a new state in the
journal and on the host. `restart_verdict.py` has the rules by which a restart counts as failed.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.wording import first
from runbook.engine.applying.run import HostRun
from runbook.engine.checks import CheckOutcome, Precondition, require, unless_host_died, wait_for
from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode, Status
from runbook.engine.restartable import DaemonReading, Restartable
from runbook.engine.restarting.rollback import (
    DaemonHealth,
    Rollback,
    RollbackReport,
    plan_file_rollback,
    plan_former_daemon,
)
from runbook.engine.step import FactStep
from runbook.engine.undo.life_cycle import OpenRestart, RestartStage, paths_of
from runbook.engine.undo.reconciling import read_loaded, read_observation, reconcile
from runbook.engine.undo.restart_verdict import (
    FailureCriterion,
    RestartEvidence,
    RestartVerdict,
    choose_criterion,
    copy_as_failed,
    judge_restart,
)
from runbook.engine.undo.undo_log import UndoLog
from runbook.errors import CheckFailed, HostUnreachable, RecordError, RunbookError, StepFailed
from runbook.events import Note, emit_note
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import FactUnknown
from runbook.hosts.ssh import silence
from runbook.hosts.ssh.state_directory import state_path
from runbook.secrets import mask
from runbook.views.excerpts import notable, relevant

_TOLERATED_SECONDS = 5.0
"""Seconds for which the check of a healthy daemon may fail, as during an election."""
_SHOWN_LINES = 5
_NO_EVIDENCE = "another run has changed it, and nothing shows that this change is the cause"


@dataclass
class CallRestarts:
    """The restarts of one call, with those that an interrupted call has left open.

    Every mode begins with `reconcile`. A plan then calls `plan_rollbacks`; the other methods are for an apply.

    runs: those of the selected hosts. undo: the state of each host. health: the checks of their daemons.
    outside: runs without steps, for the selected hosts that the call does not concern.
    rolls_back: False keeps a failed host as it is.
    peers: the names of all hosts of the call, selected or not.
    rollback_after: the seconds after which a daemon that is not back is rolled back, if `health.patience` is too long.
    """

    runs: Sequence[HostRun]
    outside: Sequence[HostRun]
    undo: UndoLog
    approval: Approval
    health: DaemonHealth = field(default_factory=DaemonHealth)
    rolls_back: bool = True
    rollback_after: Callable[[], float] | None = None
    peers: Sequence[str] = field(default=(), kw_only=True)
    _unwell: set[str] = field(default_factory=set)  # the hosts that were awaited in vain
    _not_rolled_back: set[tuple[str, str]] = field(default_factory=set)  # host and label
    _concluded: set[str] = field(default_factory=set)  # the hosts that are judged, and have no rollback due
    _unrestored: list[tuple[HostRun, OpenRestart]] = field(default_factory=list)  # closed, but waiting hosts are left

    def open_on(self, run: HostRun) -> list[OpenRestart]:
        """Return the open restarts on a host whose daemons are among the steps of its run."""
        restarts = (self.undo[run.host].restart_by(label) for label in run.daemons)
        return [restart for restart in restarts if restart is not None]

    def _find_due(self, run: HostRun) -> list[OpenRestart]:
        """Return the open restarts on a host that are known to have failed, so that their rollback is due."""
        return [restart for restart in self.open_on(run) if restart.stage is RestartStage.FAILED]

    def reconcile(self) -> None:
        """Read the daemon of each open restart, update the host's state, and announce the restarts that remain. An
        apply saves the state, may remove a kept former container, skips failed restarts, and announces only foreign
        ones.
        """
        for run in self.runs:
            for restart in self.open_on(run):
                is_apply = run.mode is Mode.APPLY
                if is_apply and restart.stage is RestartStage.FAILED:  # this record completes its rollback
                    continue
                self._reconcile_restart(run, restart)
                self.undo.examined(run.host).add(restart.label)
                remaining = self.undo[run.host].restart_by(restart.label)
                if remaining and (remaining.is_foreign_to(run.record) or not is_apply):
                    self.undo.announce(run.host, remaining, is_apply=is_apply)

    def _reconcile_restart(self, run: HostRun, restart: OpenRestart) -> None:
        """Read the daemon of an open restart, and update the host's state from it. Do nothing if it cannot be read.

        An apply saves that state, and removes a kept former instance if the new one is healthy. The other modes change
        it only in memory.
        """
        daemon, state = run.daemons[restart.label], self.undo[run.host]
        try:
            observed = read_observation(daemon, run.read_for(daemon), state)
        except StepFailed, HostUnreachable:  # nothing is decided, and the host's steps report the cause
            return
        is_new = observed.daemon.instance not in ("", restart.former.instance)
        is_healthy = is_new and self.health.holds_on(run.host)
        reconciled = reconcile(state, observed, is_healthy=is_healthy)
        if run.mode is not Mode.APPLY:
            self.undo.assume(run.host, reconciled)
            return
        self.undo.save(run.host, reconciled)
        if is_healthy and restart.keeps_former and restart.is_revocable:
            _discard_former(run, restart)

    def plan_rollbacks(self) -> list[HostRun]:
        """In a plan, return a planned run for each rollback of a foreign change that the apply may make.

        Their steps are recorded as results of the plan. No host is changed.
        """
        planned = []
        for run in self.runs:
            state = self.undo[run.host]
            starting = {step.label for step, _ in run.predicted}
            for label in run.daemons:
                if state.restart_by(label) or (state.writes and label in starting):
                    with suppress(StepFailed, HostUnreachable):  # the host's steps report the cause
                        planned.append(self._plan_rollback(run, label, will_start=label in starting))
        return planned

    def _plan_rollback(self, run: HostRun, label: str, *, will_start: bool) -> HostRun:
        """Read the daemon `label` on a host, and return a new run with the predicted steps of its rollback.

        The steps restore its files, and start the former daemon if the process that runs now is not to stay. They are
        marked as conditional unless the rollback is certain. `will_start`: whether the plan starts this daemon anyway.
        """
        daemon, state = run.daemons[label], self.undo[run.host]
        facts = run.read_for(daemon)
        now = daemon.read_daemon(facts)
        restart = state.restart_by(label) or OpenRestart(label, now)  # a write need not know who reads it
        writes = state.read_by(restart.former)
        is_new = now.instance not in ("", restart.former.instance)
        is_due = is_new and not will_start and self._is_blamed(run)
        returns_to_former = restart.is_revocable and (is_due or not now.instance or now.instance in restart.loaded)
        if not returns_to_former:  # the process that runs now is the way back
            loaded = read_loaded(state, restart.label, now, facts)
            writes = [write for write in writes if write not in loaded]
        steps: list[FactStep] = [*plan_file_rollback(state, writes, [restart.former], run.record)]
        if returns_to_former:
            steps.append(plan_former_daemon(run, restart, now.instance))
        condition = ""
        if not (is_due and returns_to_former):
            condition = f"only if the apply fails before {label} is up with its new files"
        rollback = run.with_steps(steps, condition=condition)
        if steps:
            rollback.call_and_record_errors(rollback.probe_and_plan)
        return rollback

    def _is_blamed(self, run: HostRun) -> bool:
        """Return whether the daemon of a host fails its health check while that of another host, if any, passes."""
        return self.health.blames(run.host, self._list_peers(run))

    def _is_outage(self, run: HostRun) -> bool:
        """Return whether no other host's daemon is healthy. Daemons also exit because of something that all need."""
        peers = self._list_peers(run)
        return self.health.works is not None and bool(peers) and not any(map(self.health.holds_on, peers))

    def _list_peers(self, run: HostRun) -> list[str]:
        """Return the names of the other hosts of the call."""
        return [peer for peer in self.peers if peer != run.host]

    def skip_all_if_rollback_due(self) -> bool:
        """If a rollback from an earlier attempt is due on any host, skip the steps of all runs, and return True."""
        due = [run.host for run in self.runs if self._find_due(run)]
        if not due:
            return False
        for run in self.runs:
            run.skip(f"not changed, because {', '.join(due)} is rolled back")
        return True

    def before_turn(self, run: HostRun) -> None:
        """Check whether a host's daemon is healthy before it is changed, and store the answer in `run.was_well`."""
        timeout = min(_TOLERATED_SECONDS, self.health.patience) if run.restarts_daemon else 0.0
        is_well = bool(run.daemons) and self.health.holds_on(run.host, timeout)
        is_unwell = not is_well and bool(self.open_on(run)) and self.health.blames(run.host, ())
        run.remember_health(is_well, is_unwell=is_unwell)

    def await_host(self, run: HostRun, is_well: Callable[[], CheckOutcome]) -> None:
        """Wait until `is_well` holds for a changed host, then confirm its restarts.

        Raises CheckFailed after the timeout, or once a daemon has exited or the host has died. `conclude` then knows
        that the wait has failed.
        """
        revocable = [restart for restart in self.open_on(run) if restart.is_revocable]
        probe = partial(unless_host_died, [run.session], partial(_check_unless_exited, run, revocable, is_well))
        try:
            require([Precondition(f"{run.host} is back", probe, self._choose_timeout(revocable))])
        except CheckFailed:
            self._unwell.add(run.host)
            raise
        self.confirm(run)

    def _choose_timeout(self, restarts: Sequence[OpenRestart]) -> float:
        """Return the seconds to wait for these restarts: at most `rollback_after`, if a rollback could help."""
        if self.rolls_back and self.rollback_after is not None and any(restart.was_well for restart in restarts):
            return min(self.health.patience, self.rollback_after())
        return self.health.patience

    def confirm(self, run: HostRun) -> None:
        """If the steps of a host have succeeded, save its restarts as confirmed, so that no rollback undoes them.

        A former instance that was kept for a rollback is removed from the host. Restarts of stopped daemons are closed.
        """
        succeeded = {result.step for result in run.results if result.status in (Status.OK, Status.CHANGED)}
        for restart in self.open_on(run):
            if restart.label in succeeded and restart.failed is None and not run.failed:
                self.undo.save(run.host, self.undo[run.host].with_confirmed(restart))
                if restart.keeps_former and restart.is_revocable:
                    _discard_former(run, restart)
        self._close_stopped(run, succeeded - run.daemons.keys())

    def _close_stopped(self, run: HostRun, labels: Collection[str]) -> None:
        """Close the open restarts of these steps, whose daemons are not to run any more.

        A restart that this record has begun stays open, and is still judged.
        """
        for restart in filter(None, map(self.undo[run.host].restart_by, labels)):
            if restart.stage is RestartStage.WRITTEN or restart.is_foreign_to(run.record):
                self._close_restart(run, restart)

    def conclude(self) -> RollbackReport:
        """End an apply: judge the open restarts, and roll back those that have failed.

        A silent host that may need a rollback is awaited for some minutes, after the others: its daemon may be down.
        Return what became of each host. The report has lines only if the call must fail. Raises RecordError.
        """
        report = RollbackReport()
        if self.rolls_back:
            self.approval = replace(self.approval, refusals={})  # a further attempt does not repeat a refused question
            attempt = partial(self._conclude_pending_hosts, report)
            silence.repeat_after_outages(attempt, "a restart may have to be rolled back")
        else:
            self._conclude_pending_hosts(report)
        if not report.lines:
            self._report_unloaded_files(report)
        return report

    @contextmanager
    def concluding_unrecorded(self) -> Iterator[None]:
        """If the record refuses the next change of the block, `conclude` those before it, and raise that error."""
        try:
            yield
        except RecordError:
            self.conclude()
            raise

    def _conclude_pending_hosts(self, report: RollbackReport) -> set[str]:
        """Judge and roll back the hosts that an earlier attempt has not finished. Return those that did not answer."""
        report.forget_setbacks()
        unrestored, self._unrestored = self._unrestored, []
        for run, restart in unrestored:
            self._restore_waiting_hosts(run, restart, report)
        unjudged = {}
        for run in [run for run in self.runs if run.host not in self._concluded]:
            try:
                failed = self._find_due(run) or self._judge_open_restarts(run, report)
            except RecordError:
                raise
            except RunbookError as error:
                if any(restart.is_revocable and restart.has_begun for restart in self.open_on(run)):
                    unjudged[run.host] = error
                continue
            if failed:
                self._roll_back(run, failed, report)
            if not self._find_due(run):
                self._concluded.add(run.host)
        for host, cause in unjudged.items():
            report.add_failure(host, f"it is unknown whether its daemon came back: {cause.message}", cause)
            report.hint = "when the host answers, the next apply confirms the change or rolls it back"
        return report.unreached

    def _report_unloaded_files(self, report: RollbackReport) -> None:
        """Add to `report` the new files of the daemons whose restart was skipped. The chapter's end restores them."""
        hosts: list[str] = []
        paths: set[str] = set()
        for run in self.runs:
            skipped = [run.daemons[label] for label in run.withheld_daemons]
            daemons = (DaemonReading("", tuple(daemon.activates)) for daemon in skipped)
            if not skipped:
                continue
            if writes := self.undo[run.host].read_by(*daemons):
                hosts.append(run.host)
                paths.update(paths_of(writes))
        if hosts:
            text = f"not restarted; until it is rolled back, any start reads the untried {first(sorted(paths), 6)}"
            report.state += [(host, text) for host in hosts]
            report.lines.append(f"{first(hosts, 20)}: {text}")

    def _judge_open_restarts(self, run: HostRun, report: RollbackReport) -> list[OpenRestart]:
        """Read and judge each open restart of a host. Return those that failed, or share a new file with a failed one.

        Each has in `failed` the instance of its daemon that the rollback must replace. A restart that did not happen is
        saved as such. `report` gets the logs of failed daemons, and the foreign restarts that lack evidence.
        """
        failed, running = [], []
        for restart in self.open_on(run):
            daemon = run.daemons[restart.label]
            facts = run.read_for(daemon)
            seen = self._collect_evidence(run, restart, daemon.read_daemon(facts).instance)
            is_met = self._evaluate_criterion(run, restart, choose_criterion(restart, seen))
            match judge_restart(restart, seen, is_criterion_met=is_met):
                case RestartVerdict.FAILED:
                    failed.append(copy_as_failed(restart, seen))
                    if failed[-1].is_revocable:
                        report.add_log(run.host, restart.label, _read_failure_log(daemon, facts))
                case RestartVerdict.NOT_RESTARTED:
                    self._save_not_restarted(run, restart)
                case RestartVerdict.UNPROVEN:
                    report.add_state(run.host, f"{restart.label} is not rolled back: {_NO_EVIDENCE}")
                case RestartVerdict.RUNNING:
                    running.append(replace(restart, failed=seen.instance, has_begun=True))
        writes = self.undo[run.host].read_by(*(restart.former for restart in failed if restart.is_revocable))
        paths = paths_of(writes)
        return failed + [restart for restart in running if restart.former.reads(paths)]

    def _collect_evidence(self, run: HostRun, restart: OpenRestart, instance: str) -> RestartEvidence:
        """Return what this call knows of a restart whose daemon now runs as `instance`. The host is not read."""
        return RestartEvidence(
            instance,
            is_foreign=restart.is_foreign_to(run.record),
            has_failed_script=restart.label in run.failed_scripts,
            has_failed_wait=run.host in self._unwell,
            has_failed_step=run.failed,
            is_refused=restart.label in run.refused_steps,
        )

    def _evaluate_criterion(self, run: HostRun, restart: OpenRestart, criterion: FailureCriterion) -> bool:
        """Return whether a restart has failed by this criterion. This may check the health of hosts, and wait."""
        match criterion:
            case FailureCriterion.ALWAYS:
                return True
            case FailureCriterion.NEVER:
                return False
            case FailureCriterion.UNLESS_OUTAGE:
                return not self._is_outage(run)
            case FailureCriterion.IF_BLAMED:
                return self._is_blamed(run)
            case FailureCriterion.IF_UNHEALTHY:
                return not self.health.holds_on(run.host)
            case FailureCriterion.IF_STILL_UNHEALTHY_AFTER_WAIT:
                if self.health.works is None:
                    return False
                return not self.health.holds_on(run.host, self._choose_timeout([restart]))

    def _save_not_restarted(self, run: HostRun, restart: OpenRestart) -> None:
        """Save that a restart has not begun after all. It stays open only if new files wait for it."""
        state = self.undo[run.host].with_restart(replace(restart, has_begun=False))
        self.undo.save(run.host, state.without())

    def _roll_back(self, run: HostRun, failed: Sequence[OpenRestart], report: RollbackReport) -> None:
        """Save the `failed` restarts of a host as due and roll them back, unless `rolls_back` is off.

        One that cannot be rolled back is closed instead. `report` gets all outcomes.
        """
        for restart in failed:
            if restart.is_revocable:
                self.undo.save(run.host, self.undo[run.host].with_failed(restart))
            else:
                self._close_irreversible(run, restart, report)
        revocable = [restart for restart in failed if restart.is_revocable]
        if not revocable:
            return
        rollback = self._create_rollback(run, revocable, report)
        if self.rolls_back:
            rollback.make()
        else:
            rollback.postpone()

    def _close_irreversible(self, run: HostRun, restart: OpenRestart, report: RollbackReport) -> None:
        """Report why a failed restart is not rolled back, and close it. Restore the waiting hosts if possible."""
        reason = restart.irreversible if restart.former.instance else "it did not run before"
        backup = f"any files that this run replaced, except secret ones, are in {state_path('backup', run.record)}"
        report.add_state(run.host, f"{restart.label} is not rolled back: {reason}; {backup}")
        self._restore_waiting_hosts(run, restart, report)
        self._not_rolled_back.add((run.host, restart.label))
        self._close_restart(run, restart)

    def _restore_waiting_hosts(self, run: HostRun, restart: OpenRestart, report: RollbackReport) -> None:
        """Restore the hosts that wait with the files of an irreversible restart. A further attempt retries failures."""
        if not self._create_rollback(run, [restart], report).restore_waiting_hosts():
            self._unrestored.append((run, restart))

    def _create_rollback(self, run: HostRun, restarts: Sequence[OpenRestart], report: RollbackReport) -> Rollback:
        """Return the rollback of these restarts of a host, without starting it.

        It leaves out each host that was reported as not rolled back: that keeps its files, whichever host fails later.
        """
        labels = {restart.label for restart in restarts}
        judged = {run.host} | {host for host, label in self._not_rolled_back if label in labels}
        others = [other for other in (*self.runs, *self.outside) if other.host not in judged]
        return Rollback(run, restarts, others, self.undo, self.approval, self.health, report)

    def _close_restart(self, run: HostRun, restart: OpenRestart) -> None:
        """Save the state of a host without this restart. Its daemon and its files stay as they are."""
        self.undo.save(run.host, self.undo[run.host].without(labels=[restart.label]))


def _check_unless_exited(
    run: HostRun, restarts: Sequence[OpenRestart], is_well: Callable[[], CheckOutcome]
) -> CheckOutcome:
    """Evaluate `is_well` once. If it fails and the daemon of a restart has exited, return a final failure instead."""
    outcome = wait_for(f"{run.host} is back", is_well, 0.0)
    if outcome.holds or outcome.final:
        return outcome
    for restart in restarts:
        if not run.read_daemon(restart.label).instance:
            return CheckOutcome(False, f"{restart.label} on {run.host} exited after it was started", final=True)
    return outcome


def _read_failure_log(daemon: Restartable, facts: HostFacts) -> list[str]:
    """Read a failed daemon's log, and return its last error and its last lines, without routine or repeated lines.

    Call this before the rollback, whose restart may overwrite the log.
    """
    try:
        lines = notable(daemon.last_log_lines(facts))
    except FactUnknown as error:
        lines = [f"(unknown: {error.message})"]
    last_error = relevant(lines, most=1)
    shown = {*last_error, *lines[-_SHOWN_LINES:]}
    return [mask(line)[:300] for line in lines if line in shown]


def _discard_former(run: HostRun, restart: OpenRestart) -> None:
    """Remove the former instance that a restart has kept, such as a container. A failure is only a warning."""
    try:
        script = run.daemons[restart.label].discard_script(restart.former)
        run.run_script(script, f"removal of the former {restart.label}")
    except (StepFailed, HostUnreachable) as error:
        emit_note(Note.warning(f"{run.host}: could not remove the former {restart.label}: {error.message}"))
