"""What stands between the plan of a wave and its changes: gates, a second look at the host, and preconditions.

Every change on a host passes `Waves`, whichever chapter, range or call it comes from.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook.errors import CheckFailed, GateRefused
from runbook.remote.checks import Precondition, require, unless_host_died
from runbook.remote.engine.change import Change
from runbook.remote.engine.limited import LimitedWaves
from runbook.remote.engine.run import HostRun
from runbook.remote.engine.safe_point import Interruption
from runbook.remote.engine.step import Step
from runbook.remote.engine.targets import Targets
from runbook.remote.gates.approval import Approval
from runbook.remote.gates.cost import STEP_COLUMNS, GateCost
from runbook.remote.gates.limit import UNPLANNED
from runbook.remote.gates.request import DiffHashes, GateRequest, diff_hashes
from runbook.remote.gates.rounds import ROUNDS, unsteady
from runbook.remote.gates.tasks import TaskListing, without_listings
from runbook.remote.ssh.relay import relay
from runbook.remote.ssh.session import SshSession
from runbook.remote.ssh.state_directory import Upload


@dataclass
class Waves:
    """The changes of one call in mode `apply`.

    `steps` returns the current steps of a host. `stopped` is the last refused gate or failed precondition.
    `sessions` are those of all hosts of the call: if one of them dies, no precondition is awaited any longer.
    """

    approval: Approval
    targets: Targets
    steps: Callable[[str], Sequence[Step]]
    stopped: GateRefused | CheckFailed | None = None
    interruption: Interruption = field(default_factory=Interruption, kw_only=True)
    sessions: Sequence[SshSession] = field(default=(), kw_only=True)
    _approved: set[_GatedChange] = field(default_factory=set)
    _looks: Counter[str] = field(default_factory=Counter)  # by host, since its last change
    _has_restarted: bool = False
    _broken: str = ""  # the host whose restart has failed
    _limited: LimitedWaves | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        if self.approval.consent.limit is not None:
            self._limited = LimitedWaves(self.approval.consent.limit)

    def ask(self, runs: Sequence[HostRun]) -> None:
        """Ask for the approvals that the next wave of each host lacks, and skip the hosts whose gate is refused.

        One question covers all hosts. The approval is valid for the consequences that it listed, and for no others.
        """
        for gate in dict.fromkeys(item.gate for run in runs for item in self._unapproved(run)):
            changes = [item for run in runs for item in self._unapproved(run) if item.gate == gate]
            if not changes:  # these hosts were skipped because another gate was refused
                continue
            try:
                self.approval.require(_request(gate, changes))
            except GateRefused as refused:
                self.stopped = refused
                for run in runs:
                    if labels := [item.label for item in changes if item.host == run.host]:
                        run.skip(f"gate '{gate}' was not approved", [s for s in run.steps if s.label in labels])
            else:
                self._approved.update(changes)

    def make(self, runs: Sequence[HostRun], conditions: Sequence[Precondition] = ()) -> None:
        """Make the changes of hosts that were probed, wave by wave. `conditions` must hold before each wave.

        Hosts are changed at the same time, unless a precondition is involved: the change of one host may falsify the
        precondition of another. Hosts also go one at a time until the restart of a daemon has succeeded on one, so
        that a wrong setting cannot stop them all.
        """
        selected = [run for run in runs if self.targets.include(run.host)]
        while left := [run for run in runs if not run.finished]:
            self.interruption.is_deferred = any(run.has_begun_daemon_change for run in runs)
            left = [run for run in left if not self._is_interrupted(run)]
            is_gated = self._has_gates(left)
            self.ask(left)
            left = [run for run in left if not run.finished]
            alone = bool(conditions) or any(run.preconditions for run in left)
            workers = self.targets.workers(len(selected))
            if not self._stop(selected):
                _relay(left, workers)
            if alone:
                workers = 1
            elif not self._stop(selected):
                left = self._first_restart_alone(left)
            advance = partial(self._advance, selected=selected, conditions=conditions, is_gated=is_gated, alone=alone)
            run_concurrently(advance, left, workers=workers)

    def make_together(self, runs: Sequence[HostRun], conditions: Mapping[str, Sequence[Precondition]]) -> None:
        """Make the first start of a daemon on all hosts at the same time, although it has preconditions.

        No host begins a wave before the preconditions of all hold, with their `conditions` by host name. If a wave
        lacks an approval, had to wait, or ends a process, or if a host fails, the remaining steps are left to `make`.
        """
        workers = self.targets.workers(len(runs))

        def may_change(run: HostRun) -> bool:
            return self._may_change(run, conditions[run.host], alone=True) and not _ends_process(run)

        def advance(run: HostRun) -> None:
            if not any(other.failed for other in runs):
                self._advance(run, runs, conditions=(), is_gated=False, alone=False)

        while left := [run for run in runs if not run.finished]:
            if any(run.failed for run in runs):
                return
            _relay(left, workers)
            # One host is checked before the others, so that a precondition which fails for all is reported once.
            if not may_change(left[0]) or not all(run_concurrently(may_change, left[1:], workers=workers)):
                return
            run_concurrently(advance, left, workers=workers)

    def _has_gates(self, runs: Sequence[HostRun]) -> bool:
        """Return whether the next wave of any host has a gate, approved or not."""
        if any(change.gates for run in runs for _, change in run.changes + run.ahead):
            return True
        return any(self._unplanned(run) for run in runs)

    def _first_restart_alone(self, runs: list[HostRun]) -> list[HostRun]:
        """Return the hosts of the next round: only the first that restarts a daemon, until a restart has succeeded."""
        restarting = [run for run in runs if run.restarts_daemon]
        if restarting and not self._has_restarted:
            return restarting[:1]
        return runs

    def _advance(
        self, run: HostRun, selected: Sequence[HostRun], conditions: Sequence[Precondition], is_gated: bool, alone: bool
    ) -> None:
        """Make the next wave of one host, skip the host, or leave it for the next round."""
        if reason := self._stop(selected):
            run.skip(reason)
            return
        may_be_outdated = is_gated or alone  # a person or another host has taken time since the plan
        if may_be_outdated and not self._may_change(run, conditions, alone):
            return
        self.interruption.is_deferred = True  # first: a signal before this line is seen in the next
        if self._is_interrupted(run):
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

    def _is_interrupted(self, run: HostRun) -> bool:
        """Skip a host after Ctrl-C, unless it is in the middle of its turn. Return whether it was skipped."""
        if run.has_begun_daemon_change or not self.interruption.is_requested:
            return False
        run.skip("not changed, because the run was interrupted")
        return True

    def _may_change(self, run: HostRun, conditions: Sequence[Precondition], alone: bool) -> bool:
        """Plan the wave of a host again, and return whether it is approved and its preconditions hold at this moment.

        Whatever takes time (an upload, a wait for a precondition) is followed by another plan. If the result is False
        and the host has no results, it comes back with the next round.
        """
        self._looks[run.host] += 1
        run.call_and_record_errors(partial(self._look_again, run))
        if run.finished or any(self._unapproved(run)):
            return False
        if run.preconditions and not alone:
            return False  # the new plan has brought them, and other hosts are being changed right now
        try:
            held_at_once = require(map(self._end_wait_at_dead_host, [*conditions, *run.preconditions]))
        except CheckFailed as error:
            self.stopped = error
            run.skip(f"not changed: {error.message}")
            return False
        return held_at_once  # after a wait, the plan is too old

    def _end_wait_at_dead_host(self, precondition: Precondition) -> Precondition:
        return replace(precondition, probe=partial(unless_host_died, self.sessions, precondition.probe))

    def _look_again(self, run: HostRun) -> None:
        if self._looks[run.host] > ROUNDS:
            raise unsteady(run.host)
        run.upload()
        if not run.finished:
            run.probe_and_plan(self.steps(run.host))

    def _stop(self, selected: Sequence[HostRun]) -> str | None:
        """Return why no further change may be started; None if it may."""
        if isinstance(self.stopped, CheckFailed):
            return f"not changed, because of an earlier host: {self.stopped.message}"
        if self._broken:
            return f"not changed, because the restart on {self._broken} failed"
        if self.targets.max_errors is None:  # reading all results for each host would take quadratic time
            return None
        return self.targets.stop([run.host for run in selected if run.failed], len(selected))

    def _unapproved(self, run: HostRun) -> Iterator[_GatedChange]:
        if run.finished:
            return iter(())
        changes = [(step, self._as_reviewed(run.host, step, change)) for step, change in run.changes + run.ahead]
        return (item for item in (*self._unplanned(run), *_gated(run.host, changes)) if item not in self._approved)

    def _unplanned(self, run: HostRun) -> list[_GatedChange]:
        """Return the next changes of a host that exceed the reviewed plan."""
        if self._limited is None:
            return []
        return [
            _GatedChange(UNPLANNED, run.host, change.step, change.shown(objection), (), frozenset())
            for change, objection in self._limited.judged(run, run.changes + run.ahead)
            if objection
        ]

    def _as_reviewed(self, host: str, step: Step, change: Change) -> Change:
        """Return the change with its `foreseen_consequence` if the reviewed plan showed that at all its gates."""
        if not change.foreseen_consequence:
            return change
        foreseen = replace(change, consequence=change.foreseen_consequence)
        requests = (_request(item.gate, [item]) for item in _gated(host, [(step, foreseen)]))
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


def _ends_process(run: HostRun) -> bool:
    """Return whether the next wave restarts a daemon, or stops any service."""
    return run.restarts_daemon or any("stop" in change.actions for _, change in run.changes)


def _gated(host: str, changes: Sequence[tuple[Step, Change]]) -> Iterator[_GatedChange]:
    """Yield each change at each of its gates, with its diff and those of the files that it puts into effect."""
    for step, change in changes:
        for request in change.requests():
            diffs: DiffHashes = frozenset()
            for other, written in changes:
                if other is step or other.touches & step.activates:
                    diffs |= diff_hashes((host, other.label, request.question), other.reviewed(written))
            yield _GatedChange(request.name, host, step.label, request.question, request.covers, diffs, change.listings)


def _request(gate: str, changes: Sequence[_GatedChange]) -> GateRequest:
    import pandas as pd

    hosts = ", ".join(dict.fromkeys(item.host for item in changes))
    table = pd.DataFrame([(item.host, item.label, item.consequence) for item in changes], columns=list(STEP_COLUMNS))
    covers = tuple(dict.fromkeys(name for item in changes for name in item.covers))
    diffs = frozenset(pair for item in changes for pair in item.diffs)
    return GateRequest(gate, f"{gate} on {hosts}", table, covers, diffs, cost=_cost(changes))


def _cost(changes: Sequence[_GatedChange]) -> GateCost | None:
    """Return the cost with apps in place of the ids of tasks; None if the changes list no task."""
    rows, tasks = [], []
    for item in changes:
        consequence, listed = without_listings(item.consequence, item.listings)
        rows.append({"host": item.host, "step": item.label, "consequence": consequence})
        tasks += [replace(task, host=item.host) for task in listed]
    return GateCost.of("", rows, tasks) if tasks else None


def foresee(approval: Approval, runs: Sequence[HostRun]) -> None:
    """Record the gates that the changes of a plan have."""
    gates: dict[str, list[_GatedChange]] = {}
    for run in runs:
        for item in _gated(run.host, run.predicted):
            gates.setdefault(item.gate, []).append(item)
    for gate, changes in gates.items():
        approval.expect(_request(gate, changes))


def _relay(runs: Sequence[HostRun], workers: int | None) -> None:
    """Relay each file that several hosts with `ssh.relay` need for their next wave."""
    needed: dict[Upload, dict[str, HostRun]] = {}
    for run in runs:
        for _, change in run.changes if run.session.login.relay else ():
            for upload in change.uploads:
                if upload not in run.deliveries:
                    needed.setdefault(upload, {})[run.host] = run
    for upload, hosts in needed.items():
        if len(hosts) > 1:
            deadline = time.monotonic() + min(run.seconds for run in hosts.values())
            for host, delivery in relay(upload, [run.session for run in hosts.values()], deadline, workers).items():
                hosts[host].deliveries[upload] = delivery
