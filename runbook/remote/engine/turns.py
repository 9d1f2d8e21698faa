"""The hosts of a rolling change in order, and what must hold between them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first
from runbook.errors import RunbookError
from runbook.remote.checks import CheckOutcome
from runbook.remote.engine.guarding import CallGuards
from runbook.remote.engine.rollback import DaemonHealth
from runbook.remote.engine.run import HostRun
from runbook.site import HostParameters

_Check = Callable[[HostParameters], CheckOutcome]


@dataclass(frozen=True)
class Turns:
    """The arguments of `Hosts.rolling`. All checks in `until` must hold, and so must those in `works`."""

    hosts: Sequence[HostParameters]
    until: tuple[_Check, ...] = ()
    before: _Check | None = None
    all_well: Callable[[Sequence[HostParameters]], CheckOutcome] | None = None
    patience: float = 0.0
    works: tuple[_Check, ...] = ()
    rollback_after: Callable[[], float] | None = None
    never_ran: Callable[[], bool] | None = None

    def within(self, guards: CallGuards, runs: Sequence[HostRun]) -> Turns:
        """Return the turns that also keep the rules of the daemons which the runs may change."""
        if not guards.rules:
            return self
        has_changes = not all(run.finished for run in runs)
        return Turns(
            guards.order(self.hosts) if has_changes else self.hosts,
            until=(guards.is_well, *self.until),
            before=self.before,
            patience=max(self.patience, guards.patience),
            works=(guards.works, *self.works),
            rollback_after=self.rollback_after or guards.rollback_after,
            never_ran=None,  # it says nothing about these daemons
        )

    def is_first_start(self) -> bool:
        """Return whether the daemon is known to have never run on any host."""
        if self.never_ran is None:
            return False
        try:
            return self.never_ran()
        except RunbookError:
            return False

    def is_well(self, host: HostParameters) -> CheckOutcome:
        """Check that the next host may follow this one."""
        return _all_hold(self.until, host)

    def are_well(self, hosts: Sequence[HostParameters]) -> CheckOutcome:
        """Check that for several hosts."""
        return self.all_well(hosts) if self.all_well else _each_is_well(self.is_well, hosts)

    def health(self) -> DaemonHealth:
        """Return the checks that a rollback needs."""
        if not self.works:
            return DaemonHealth()
        hosts, before = {host.name: host for host in self.hosts}, self.before
        health = DaemonHealth(lambda name: _all_hold(self.works, hosts[name]), patience=self.patience)
        if before is None:
            return health
        return replace(health, can_spare=lambda name: before(hosts[name]))


def _all_hold(checks: Sequence[_Check], host: HostParameters) -> CheckOutcome:
    for check in checks:
        if not (outcome := check(host)).holds:
            break
    return outcome


def _each_is_well(until: _Check, hosts: Sequence[HostParameters]) -> CheckOutcome:
    for host, outcome in zip(hosts, run_concurrently(until, hosts), strict=True):
        if not outcome.holds:
            return replace(outcome, text=f"{host.name} is not: {outcome.text}")
    return CheckOutcome(True, first([host.name for host in hosts], 20))
