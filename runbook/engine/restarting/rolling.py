"""A rolling change: one host after another, each only while the earlier ones are healthy (`Hosts.rolling`).

In its *turn*, a host is changed in *waves* (one SSH execution each), and then awaited until it is healthy. The restart
of a daemon is *open* until it is confirmed or rolled back; an interrupted call may have left one open. A *gate* is an
approval by the operator.

A daemon that has never run on any host has no quorum and no task to lose, so its hosts share one turn.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from runbook.engine.applying.run import HostRun
from runbook.engine.applying.waves import Waves
from runbook.engine.checks import Precondition
from runbook.engine.modes import Status
from runbook.engine.restarting.restarts import CallRestarts
from runbook.engine.restarting.turns import Turns
from runbook.errors import CheckFailed, GateRefused
from runbook.events import emit_progress
from runbook.site import HostParameters


@dataclass(frozen=True)
class RollingChange:
    """Applies the changes of hosts that have been read and planned. `make` is the entry.

    runs: the steps of each host, by its name. turns: their order, and the checks between them.
    waves: applies the changes of a host. restarts: confirms the restarts of daemons.
    find_watched: returns the names of the hosts that must be healthy. It may read hosts that are not selected.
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
        is_rollback_due = self.restarts.skip_all_if_rollback_due()
        if not is_rollback_due:
            self._await_interrupted_restarts()
        if self._find_reason_to_stop() is None:
            self.waves.ask([self.runs[host.name] for host in self.turns.hosts])
        if self._may_start_together():
            self._start_together()
        if self._unfinished_hosts:
            self._take_turns()

    @property
    def _unfinished_hosts(self) -> list[HostParameters]:
        """The hosts with steps that have no result yet, in the order of their turns."""
        return [host for host in self.turns.hosts if not self.runs[host.name].finished]

    def _may_start_together(self) -> bool:
        """Return whether several hosts are left, nothing has stopped the change, and their daemon has never run."""
        return len(self._unfinished_hosts) > 1 and self._find_reason_to_stop() is None and self.turns.is_first_start()

    def _start_together(self) -> None:
        """Change all unfinished hosts at once, and wait until they are healthy. Some may remain unfinished."""
        hosts = self._unfinished_hosts
        emit_progress(f"first start: {len(hosts)} hosts together")
        self.waves.interruption.is_deferred = False
        conditions = {host.name: self._build_preconditions(host, earlier=()) for host in hosts}
        self.waves.make_together([self.runs[host.name] for host in hosts], conditions)
        for host in hosts:
            if self.runs[host.name].finished:
                self._await_if_changed(host)

    def _await_interrupted_restarts(self) -> None:
        """Wait for each selected host that has nothing to change, but an open restart from an interrupted call."""
        for host in self.turns.hosts:
            run = self.runs[host.name]
            if self.waves.targets.include(host.name) and run.finished and self.restarts.open_on(run):
                self._await_healthy(host)

    def _take_turns(self) -> None:
        """Change the unfinished hosts one after another. Once there is a reason to stop, skip the remaining ones."""
        # A host that is down comes first: the others may wait for its daemon.
        hosts = sorted(self.turns.hosts, key=lambda host: not self._is_down_after_restart(host))
        order = [host.name for host in hosts]
        watched = self.find_watched()
        for position, host in enumerate(hosts):
            run = self.runs[host.name]
            if run.finished:
                continue
            turn = f"host {position + 1} of {len(hosts)}"
            emit_progress(turn, host=host.name, done=position, total=len(hosts), order=order)
            if reason := self._find_reason_to_stop():
                run.skip(reason)
                continue
            earlier = [other for other in hosts[:position] if other.name in watched]
            self._take_turn(host, earlier)

    def _is_down_after_restart(self, host: HostParameters) -> bool:
        """Return whether an earlier call has begun a restart on a host, whose daemon is not known to be healthy."""
        has_begun = any(restart.has_begun for restart in self.restarts.open_on(self.runs[host.name]))
        return has_begun and not self.restarts.health.holds_on(host.name)

    def _take_turn(self, host: HostParameters, earlier: Sequence[HostParameters]) -> None:
        """Change one host while the `earlier` ones are healthy, and wait until it is healthy itself."""
        run = self.runs[host.name]
        self.waves.interruption.is_deferred = False  # the earlier hosts are back
        self.restarts.before_turn(run)
        self.waves.make([run], self._build_preconditions(host, earlier))
        self._await_if_changed(host)

    def _await_if_changed(self, host: HostParameters) -> None:
        """Wait until a host is healthy if a step has changed it, or if a restart is open and nobody interrupted."""
        run = self.runs[host.name]
        has_changed = any(result.status is Status.CHANGED for result in run.results)
        if has_changed or (self.restarts.open_on(run) and not self.waves.interruption.is_noted):
            self._await_healthy(host)

    def _build_preconditions(self, host: HostParameters, earlier: Sequence[HostParameters]) -> list[Precondition]:
        """Return what must hold before each wave of a host, besides the preconditions of its steps."""
        conditions = []
        if earlier:
            are_well = partial(self.turns.are_well, earlier)
            conditions.append(Precondition(f"the hosts before {host.name} are healthy", are_well, self.turns.patience))
        if self.turns.before is not None:
            can_spare = partial(self.turns.before, host)
            conditions.append(Precondition(f"the cluster can do without {host.name}", can_spare, self.turns.patience))
        return conditions

    def _await_healthy(self, host: HostParameters) -> None:
        """Wait until a host is healthy, and confirm its restarts. After a timeout, set `waves.stopped`.

        Does nothing if a step of the host has failed, or if the change is stopped already.
        """
        run = self.runs[host.name]
        if run.failed or self.waves.stopped:
            return
        try:
            self.restarts.await_host(run, partial(self.turns.is_well, host))
        except CheckFailed as error:
            self.waves.stopped = error

    def _find_reason_to_stop(self) -> str | None:
        """Return why no further host may be changed, as the summary for its skipped steps; None if one may."""
        if failed := [run.host for run in self.runs.values() if run.failed]:
            return f"not changed, because {', '.join(failed)} failed or cannot be reached"
        if self.waves.interruption.is_noted:
            return "not changed, because the run was interrupted"
        if isinstance(self.waves.stopped, GateRefused):
            return "not changed, because a gate of another host was not approved"
        if self.waves.stopped:
            return f"not changed, because of an earlier host: {self.waves.stopped.message}"
        return None
