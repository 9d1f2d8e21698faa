"""Apply planned changes: ask for approval, plan again, check the preconditions, then run the scripts.

A *wave* is a group of steps on one host that are planned from one reading and applied in one SSH execution. A *run*
(`HostRun`) has the steps of one host. In a *round*, each unfinished host gets at most one wave. A *gate* is a named
approval that a change needs; it shows the change's *consequence*. A *precondition* is a claim that must hold just
before a change. A *reviewed plan* is an earlier plan that approves gates in advance, and limits what may change.

Every change on a host passes `Waves`, whichever chapter, range or call it comes from.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

lazy import pandas as pd

from runbook._util.concurrency import run_concurrently
from runbook.engine.applying.limited import LimitedWaves
from runbook.engine.applying.run import HostRun
from runbook.engine.applying.safe_point import Interruption
from runbook.engine.change import Change
from runbook.engine.checks import Precondition, require, unless_host_died
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.cost import STEP_COLUMNS, GateCost
from runbook.engine.gates.limit import UNPLANNED
from runbook.engine.gates.request import DiffHashes, GateRequest, diff_hashes
from runbook.engine.gates.rounds import ROUNDS, unsteady
from runbook.engine.gates.tasks import TaskListing, without_listings
from runbook.engine.gates.values import ChangedValues
from runbook.engine.step import FactStep
from runbook.engine.targets import Targets
from runbook.errors import CheckFailed, GateRefused
from runbook.hosts.ssh.relay import relay
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.state_directory import Upload


@dataclass
class Waves:
    """Apply the waves of all hosts for one call of `Hosts.apply` or `Hosts.rolling`.

        waves.make(runs)  # afterwards every step has a result
        if waves.stopped:
            raise waves.stopped

    A failed step, a refused gate or a failed precondition raises nothing here; it shows in the results of the runs.

    steps: returns the current steps of a host, given its name.
    stopped: the last refused gate or failed precondition, for the caller to raise.
    sessions: those of all hosts of the call. If one of them dies, no precondition is awaited any longer.
    """

    approval: Approval
    targets: Targets
    steps: Callable[[str], Sequence[FactStep]]
    stopped: GateRefused | CheckFailed | None = None
    interruption: Interruption = field(default_factory=Interruption, kw_only=True)
    sessions: Sequence[SshSession] = field(default=(), kw_only=True)
    _approved: set[_GatedChange] = field(default_factory=set)
    _looks: Counter[str] = field(default_factory=Counter)  # how often each host was planned since its last change
    _has_restarted: bool = False  # whether the restart of a daemon has succeeded on any host
    _broken: str = ""  # the host whose restart has failed
    _limited: LimitedWaves | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        if self.approval.consent.limit is not None:
            self._limited = LimitedWaves(self.approval.consent.limit)

    def ask(self, runs: Sequence[HostRun]) -> None:
        """Ask for the approvals that the next wave of each host lacks, and skip the hosts whose gate is refused.

        One question covers all hosts. The approval is valid for the consequences that it listed, and for no others.
        """
        for gate in dict.fromkeys(item.gate for run in runs for item in self._find_unapproved(run)):
            changes = [item for run in runs for item in self._find_unapproved(run) if item.gate == gate]
            if not changes:  # these hosts were skipped because another gate was refused
                continue
            try:
                self.approval.require(_build_request(gate, changes))
            except GateRefused as refused:
                self.stopped = refused
                for run in runs:
                    if labels := [item.label for item in changes if item.host == run.host]:
                        run.skip_at_gate(gate, labels)
            else:
                self._approved.update(changes)

    def make(self, runs: Sequence[HostRun], conditions: Sequence[Precondition] = ()) -> None:
        """Make the changes of hosts that were probed, wave by wave. `conditions` must hold before each wave.

        Hosts are changed at the same time, unless a precondition is involved: the change of one host may falsify the
        precondition of another. Hosts also go one at a time until the restart of a daemon has succeeded on one, so
        that a wrong setting cannot stop them all.
        """
        selected = [run for run in runs if self.targets.include(run.host)]
        while unfinished := [run for run in runs if not run.finished]:
            self.interruption.is_deferred = any(run.has_begun_daemon_change for run in runs)
            unfinished = [run for run in unfinished if not self._skip_if_interrupted(run)]
            is_gated = self._has_gates(unfinished)
            self.ask(unfinished)
            unfinished = [run for run in unfinished if not run.finished]
            one_at_a_time = bool(conditions) or any(run.preconditions for run in unfinished)
            workers = self.targets.workers(len(selected))
            if not self._find_reason_to_stop(selected):
                _relay_uploads(unfinished, workers)
            if one_at_a_time:
                workers = 1
            elif not self._find_reason_to_stop(selected):
                unfinished = self._select_next_round(unfinished)
            apply_next_wave = partial(
                self._apply_next_wave,
                selected=selected,
                conditions=conditions,
                is_gated=is_gated,
                one_at_a_time=one_at_a_time,
            )
            run_concurrently(apply_next_wave, unfinished, workers=workers)

    def make_together(self, runs: Sequence[HostRun], conditions: Mapping[str, Sequence[Precondition]]) -> None:
        """Make the first start of a daemon on all hosts at the same time, although it has preconditions.

        No host begins a wave before the preconditions of all hold, with their `conditions` by host name. If a wave
        lacks an approval, had to wait, or ends a process, or if a host fails, the remaining steps are left to `make`.
        """
        workers = self.targets.workers(len(runs))

        def replan_and_check(run: HostRun) -> bool:
            return self._replan_and_check(run, conditions[run.host], one_at_a_time=True) and not _will_end_process(run)

        def apply_next_wave(run: HostRun) -> None:
            if not any(other.failed for other in runs):
                self._apply_next_wave(run, runs, conditions=(), is_gated=False, one_at_a_time=False)

        while unfinished := [run for run in runs if not run.finished]:
            if any(run.failed for run in runs):
                return
            _relay_uploads(unfinished, workers)
            # One host is checked before the others, so that a precondition which fails for all is reported once.
            if not replan_and_check(unfinished[0]):
                return
            if not all(run_concurrently(replan_and_check, unfinished[1:], workers=workers)):
                return
            run_concurrently(apply_next_wave, unfinished, workers=workers)

    def _has_gates(self, runs: Sequence[HostRun]) -> bool:
        """Return whether the next wave of any host has a gate, approved or not."""
        if any(change.gates for run in runs for _, change in run.changes + run.ahead):
            return True
        return any(self._find_unplanned(run) for run in runs)

    def _select_next_round(self, runs: list[HostRun]) -> list[HostRun]:
        """Return the hosts of the next round: only the first that restarts a daemon, until a restart has succeeded."""
        restarting = [run for run in runs if run.restarts_daemon]
        if restarting and not self._has_restarted:
            return restarting[:1]
        return runs

    def _apply_next_wave(
        self,
        run: HostRun,
        selected: Sequence[HostRun],
        conditions: Sequence[Precondition],
        is_gated: bool,
        one_at_a_time: bool,
    ) -> None:
        """Apply the next wave of one host, skip the host, or leave it for the next round.

        After a gate, or if hosts go one at a time, the wave is planned and checked again first. Ctrl-C is deferred from
        the change on. Whether a restart has succeeded or failed is remembered for the other hosts.
        """
        if reason := self._find_reason_to_stop(selected):
            run.skip(reason)
            return
        may_be_outdated = is_gated or one_at_a_time  # a person or another host has taken time since the plan
        if may_be_outdated and not self._replan_and_check(run, conditions, one_at_a_time):
            return
        self.interruption.is_deferred = True  # first: a signal before this line is seen in the next
        if self._skip_if_interrupted(run):
            return
        self._looks[run.host] = 0
        is_restart = run.restarts_daemon
        if self._limited:
            run.call_and_record_errors(partial(self._limited.act, run))
        else:
            run.call_and_record_errors(run.apply_wave)
        if is_restart and not run.failed:
            self._has_restarted = True
        if run.has_broken_daemon:
            self._broken = run.host

    def _skip_if_interrupted(self, run: HostRun) -> bool:
        """Skip a host after Ctrl-C, unless it has begun to change a daemon. Return whether it was skipped."""
        if run.has_begun_daemon_change or not self.interruption.is_requested:
            return False
        run.skip("not changed, because the run was interrupted")
        return True

    def _replan_and_check(self, run: HostRun, conditions: Sequence[Precondition], one_at_a_time: bool) -> bool:
        """Plan the wave of a host again, and return whether it is approved and its preconditions hold at this moment.

        Whatever takes time (an upload, a wait for a precondition) is followed by another plan. If the result is False
        and the host is not finished, it comes back with the next round. A precondition that fails skips the host, and
        sets `stopped`.
        """
        self._looks[run.host] += 1
        run.call_and_record_errors(partial(self._upload_and_replan, run))
        if run.finished or any(self._find_unapproved(run)):
            return False
        if run.preconditions and not one_at_a_time:
            return False  # the new plan has brought them, and other hosts are being changed right now
        try:
            held_at_once = require(map(self._end_wait_at_dead_host, [*conditions, *run.preconditions]))
        except CheckFailed as error:
            self.stopped = error
            run.skip(f"not changed: {error.message}")
            return False
        return held_at_once  # after a wait, the plan is too old

    def _end_wait_at_dead_host(self, precondition: Precondition) -> Precondition:
        """Return a copy of a precondition that is not awaited any longer once a host of `sessions` has died."""
        return replace(precondition, probe=partial(unless_host_died, self.sessions, precondition.probe))

    def _upload_and_replan(self, run: HostRun) -> None:
        """Upload the files of a host's next wave, then read and plan the host again.

        Raises an error instead if it was planned more than ROUNDS times since its last change.
        """
        if self._looks[run.host] > ROUNDS:
            raise unsteady(run.host)
        run.upload()
        if not run.finished:
            run.probe_and_plan(self.steps(run.host))

    def _find_reason_to_stop(self, selected: Sequence[HostRun]) -> str | None:
        """Return why no further change may be started; None if it may."""
        if isinstance(self.stopped, CheckFailed):
            return f"not changed, because of an earlier host: {self.stopped.message}"
        if self._broken:
            return f"not changed, because the restart on {self._broken} failed"
        if self.targets.max_errors is None:  # reading all results for each host would take quadratic time
            return None
        return self.targets.stop([run.host for run in selected if run.failed], len(selected))

    def _find_unapproved(self, run: HostRun) -> Iterator[_GatedChange]:
        """Return what still needs an approval before the next wave of a host: one item for each change and gate."""
        if run.finished:
            return iter(())
        planned = run.changes + run.ahead
        changes = [(step, self._use_reviewed_consequence(run.host, step, change)) for step, change in planned]
        gated = (*self._find_unplanned(run), *_split_by_gate(run.host, changes))
        return (item for item in gated if item not in self._approved)

    def _find_unplanned(self, run: HostRun) -> list[_GatedChange]:
        """Return the next changes of a host that exceed the reviewed plan, each at the gate UNPLANNED."""
        if self._limited is None:
            return []
        return [
            _GatedChange(UNPLANNED, run.host, change.step, change.shown(objection), (), frozenset())
            for change, objection in self._limited.judged(run, run.changes + run.ahead)
            if objection
        ]

    def _use_reviewed_consequence(self, host: str, step: FactStep, change: Change) -> Change:
        """Return the change with its `foreseen_consequence` if the reviewed plan showed that text at all its gates.

        That is the wording of a plan that lacked some details. Otherwise return the change as it is.
        """
        if not change.review.foreseen_consequence:
            return change
        foreseen = replace(change, consequence=change.review.foreseen_consequence)
        requests = (_build_request(item.gate, [item]) for item in _split_by_gate(host, [(step, foreseen)]))
        if all(request.consequences <= self.approval.consent.consequences for request in requests):
            return foreseen
        return change


@dataclass(frozen=True)
class _GatedChange:
    """The change of one step on one host, at one of its gates."""

    gate: str
    host: str
    label: str
    consequence: str
    covers: tuple[str, ...]
    diffs: DiffHashes = field(compare=False)
    listings: tuple[TaskListing, ...] = field(default=(), compare=False)
    values: tuple[ChangedValues, ...] = field(default=(), compare=False)


def _will_end_process(run: HostRun) -> bool:
    """Return whether the next wave restarts a daemon, or stops any service."""
    return run.restarts_daemon or any("stop" in change.actions for _, change in run.changes)


def _split_by_gate(host: str, changes: Sequence[tuple[FactStep, Change]]) -> Iterator[_GatedChange]:
    """Yield one item for each gate of each change.

    An item carries the diff of its step and the diffs of the files that the step activates. So the approval of a
    restart also covers the configuration that the restart loads.
    """
    for step, change in changes:
        for request in change.requests():
            diffs: DiffHashes = frozenset()
            values = []
            for other, written in changes:
                if other is step or other.touches & step.activates:
                    diffs |= diff_hashes((host, other.label, request.question), other.reviewed(written))
                    if not written.review.lists_tasks:
                        values.append(ChangedValues(host, other.label, written.diff))
            item = _GatedChange(request.name, host, step.label, request.question, request.covers, diffs)
            yield replace(item, listings=change.listings, values=tuple(values))


def _build_request(gate: str, changes: Sequence[_GatedChange]) -> GateRequest:
    """Return one approval prompt for these changes, with a table row for each host and step."""
    hosts = ", ".join(dict.fromkeys(item.host for item in changes))
    table = pd.DataFrame([(item.host, item.label, item.consequence) for item in changes], columns=list(STEP_COLUMNS))
    covers = tuple(dict.fromkeys(name for item in changes for name in item.covers))
    diffs = frozenset(pair for item in changes for pair in item.diffs)
    values = tuple(value for item in changes for value in item.values)
    return GateRequest(gate, f"{gate} on {hosts}", table, covers, diffs, cost=_summarize_cost(changes), values=values)


def _summarize_cost(changes: Sequence[_GatedChange]) -> GateCost | None:
    """Return the short form of what these changes cost, for the question at their gate; None if they list no task.

    A consequence may quote long lists of tasks (its `listings`). These are cut from its text, and counted by app.
    """
    rows, tasks = [], []
    for item in changes:
        consequence, listed = without_listings(item.consequence, item.listings)
        rows.append({"host": item.host, "step": item.label, "consequence": consequence})
        tasks += [replace(task, host=item.host) for task in listed]
    return GateCost.of(question="", rows=rows, tasks=tasks) if tasks else None


def foresee(approval: Approval, runs: Sequence[HostRun]) -> None:
    """In a plan, record each gate at which the apply of these runs will ask, once for all hosts. Nobody is asked."""
    gates: dict[str, list[_GatedChange]] = {}
    for run in runs:
        for item in _split_by_gate(run.host, run.predicted):
            gates.setdefault(item.gate, []).append(item)
    for gate, changes in gates.items():
        approval.expect(_build_request(gate, changes))


def _relay_uploads(runs: Sequence[HostRun], workers: int | None) -> None:
    """Pass each file that several hosts with `ssh.relay` need for their next wave from host to host.

    The outcome is stored in the `deliveries` of each run, so that the run need not upload the file itself.
    """
    needed: dict[Upload, dict[str, HostRun]] = {}
    for run in runs:
        if not run.session.login.relay:
            continue
        for _, change in run.changes:
            for upload in change.payload.uploads:
                if upload not in run.deliveries:
                    needed.setdefault(upload, {})[run.host] = run
    for upload, hosts in needed.items():
        if len(hosts) > 1:
            deadline = time.monotonic() + min(run.seconds for run in hosts.values())
            for host, delivery in relay(upload, [run.session for run in hosts.values()], deadline, workers).items():
                hosts[host].deliveries[upload] = delivery
