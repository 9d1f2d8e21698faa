"""A rolling change: one host after another, each only while the earlier ones are well (`Hosts.rolling`).

A daemon that has never run on any host has no quorum and no task to lose, so its hosts share one turn.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from runbook.errors import CheckFailed, GateRefused
from runbook.events import emit_progress
from runbook.remote.checks import Precondition
from runbook.remote.engine.restarts import CallRestarts
from runbook.remote.engine.run import HostRun
from runbook.remote.engine.turns import Turns
from runbook.remote.engine.waves import Waves
from runbook.remote.modes import Status
from runbook.site import HostParameters


@dataclass(frozen=True)
class RollingChange:
    """The changes of hosts that have been read and planned.

    runs: the steps of each host, by its name.
    find_watched: returns the names of the hosts that must be well. It may read hosts that are not selected.
    """

    runs: Mapping[str, HostRun]
    turns: Turns
    waves: Waves
    restarts: CallRestarts
    find_watched: Callable[[], set[str]]

    def make(self) -> None:
        """Ask at the gates once for all hosts, and give each host its turn.

        Afterwards each run has its results, and `waves.stopped` is the gate or check that ended the change, if any.
        The caller rolls back a failed restart (`CallRestarts.conclude`). Raises RecordError.
        """
        self.restarts.reconcile()
        has_yielded = self.restarts.yield_to_unfinished()
        if not has_yielded:
            self._await_interrupted_restarts()
        if self._reason_to_stop() is None:
            self.waves.ask([self.runs[host.name] for host in self.turns.hosts])
        if self._may_start_together():
            self._start_together()
        if self._unfinished:
            self._take_turns()

    @property
    def _unfinished(self) -> list[HostParameters]:
        return [host for host in self.turns.hosts if not self.runs[host.name].finished]

    def _may_start_together(self) -> bool:
        return len(self._unfinished) > 1 and self._reason_to_stop() is None and self.turns.is_first_start()

    def _start_together(self) -> None:
        """Give all hosts one turn. Those that it leaves unfinished get their own turns afterwards."""
        hosts = self._unfinished
        emit_progress(f"first start: {len(hosts)} hosts together")
        self.waves.interruption.is_deferred = False
        conditions = {host.name: self._conditions(host, earlier=()) for host in hosts}
        self.waves.make_together([self.runs[host.name] for host in hosts], conditions)
        for host in hosts:
            if self.runs[host.name].finished:
                self._await_if_changed(host)

    def _await_interrupted_restarts(self) -> None:
        """Wait for the hosts that an interrupted call has restarted, and has not seen come back."""
        for host in self.turns.hosts:
            run = self.runs[host.name]
            if self.waves.targets.include(host.name) and run.finished and self.restarts.open_on(run):
                self._await(host)

    def _take_turns(self) -> None:
        hosts = sorted(self.turns.hosts, key=lambda host: not self._was_interrupted(host))
        order = [host.name for host in hosts]
        watched = self.find_watched()
        for position, host in enumerate(hosts):
            run = self.runs[host.name]
            if run.finished:
                continue
            turn = f"host {position + 1} of {len(hosts)}"
            emit_progress(turn, host=host.name, done=position, total=len(hosts), order=order)
            if reason := self._reason_to_stop():
                run.skip(reason)
                continue
            earlier = [other for other in hosts[:position] if other.name in watched]
            self._change(host, earlier)

    def _was_interrupted(self, host: HostParameters) -> bool:
        """Return whether a host has not come back from its turn. It comes first: the others may wait for its daemon."""
        has_begun = any(restart.has_begun for restart in self.restarts.open_on(self.runs[host.name]))
        return has_begun and not self.restarts.health.holds_on(host.name)

    def _change(self, host: HostParameters, earlier: Sequence[HostParameters]) -> None:
        run = self.runs[host.name]
        self.waves.interruption.is_deferred = False  # the earlier hosts are back
        self.restarts.before_turn(run)
        self.waves.make([run], self._conditions(host, earlier))
        self._await_if_changed(host)

    def _await_if_changed(self, host: HostParameters) -> None:
        run = self.runs[host.name]
        has_changed = any(result.status is Status.CHANGED for result in run.results)
        if has_changed or (self.restarts.open_on(run) and not self.waves.interruption.is_noted):
            self._await(host)

    def _conditions(self, host: HostParameters, earlier: Sequence[HostParameters]) -> list[Precondition]:
        """Return what must hold before each wave of a host, besides the preconditions of its steps."""
        conditions = []
        if earlier:
            are_well = partial(self.turns.are_well, earlier)
            conditions.append(Precondition(f"the hosts before {host.name} are healthy", are_well, self.turns.patience))
        if self.turns.before is not None:
            can_spare = partial(self.turns.before, host)
            conditions.append(Precondition(f"the cluster can do without {host.name}", can_spare, self.turns.patience))
        return conditions

    def _await(self, host: HostParameters) -> None:
        """Wait until a host is back. If it is not, no further host is changed."""
        run = self.runs[host.name]
        if run.failed or self.waves.stopped:
            return
        try:
            self.restarts.await_host(run, partial(self.turns.is_well, host))
        except CheckFailed as error:
            self.waves.stopped = error

    def _reason_to_stop(self) -> str | None:
        """Return why the change goes no further; None if it does."""
        if failed := [run.host for run in self.runs.values() if run.failed]:
            return f"not changed, because {', '.join(failed)} failed or cannot be reached"
        if self.waves.interruption.is_noted:
            return "not changed, because the run was interrupted"
        if isinstance(self.waves.stopped, GateRefused):
            return "not changed, because a gate of another host was not approved"
        if self.waves.stopped:
            return f"not changed, because of an earlier host: {self.waves.stopped.message}"
        return None
