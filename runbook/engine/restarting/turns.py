"""`Turns`: the order of the hosts in a rolling change, and the checks between them.

A rolling change gives each host a *turn*, in which it is changed. The next turn begins when that host is healthy
(*well* in the names here). A check evaluates a claim once and changes nothing; the caller does the waiting.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first
from runbook.engine.applying.run import HostRun
from runbook.engine.checks import CheckOutcome
from runbook.engine.guarding import CallGuards
from runbook.engine.restarting.rollback import DaemonHealth
from runbook.errors import RunbookError
from runbook.site import HostParameters

_Check = Callable[[HostParameters], CheckOutcome]


@dataclass(frozen=True)
class Turns:
    """How `Hosts.take_turns` changes one host after the other.

    hosts: in the order of their turns.
    until: the checks that a host must pass before the next one follows. all_well: a faster check of several hosts.
    before: checks that the cluster can do without a host.
    patience: the timeout of each check, in seconds.
    works: the checks that a daemon must pass, with old or new settings. A failure can lead to a rollback.
    rollback_after: returns a shorter timeout in seconds for a restart that can be rolled back.
    never_ran: returns whether the daemon is known to have never run on any host; a stopped one may have run.
        The hosts then start together, after the gates and preconditions of all, and `until` follows.
    """

    hosts: Sequence[HostParameters]
    until: tuple[_Check, ...] = ()
    before: _Check | None = None
    all_well: Callable[[Sequence[HostParameters]], CheckOutcome] | None = None
    patience: float = 0.0
    works: tuple[_Check, ...] = ()
    rollback_after: Callable[[], float] | None = None
    never_ran: Callable[[], bool] | None = None

    def within(self, guards: CallGuards, runs: Sequence[HostRun]) -> Turns:
        """Return turns that also have the order and the checks of the daemons in `guards`; these turns if it has none.

        The hosts are sorted only if one of the `runs` has something to change, because that may ask the cluster.
        """
        if not guards.rules:
            return self
        has_changes = not all(run.finished for run in runs)
        own_limit = self.rollback_after or (lambda: math.inf)
        return Turns(
            guards.order(self.hosts) if has_changes else self.hosts,
            until=(guards.is_well, *self.until),
            before=self.before,
            patience=max(self.patience, guards.patience),
            works=(guards.works, *self.works),
            rollback_after=lambda: min(own_limit(), guards.rollback_after()),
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
        """Evaluate the checks in `until` on a host. Return the first outcome that fails, or else the last."""
        return _evaluate_until_failure(self.until, host)

    def are_well(self, hosts: Sequence[HostParameters]) -> CheckOutcome:
        """Evaluate whether all these hosts are healthy: with `all_well` if it is given, otherwise with `is_well`."""
        return self.all_well(hosts) if self.all_well else check_each_host(self.is_well, hosts)

    def health(self) -> DaemonHealth:
        """Return `works` and `before` as the checks that a rollback needs, which take the name of a host."""
        if not self.works:
            return DaemonHealth()
        hosts = {host.name: host for host in self.hosts}
        before = self.before
        health = DaemonHealth(lambda name: _evaluate_until_failure(self.works, hosts[name]), patience=self.patience)
        if before is None:
            return health
        return replace(health, can_spare=lambda name: before(hosts[name]))


def _evaluate_until_failure(checks: Sequence[_Check], host: HostParameters) -> CheckOutcome:
    """Evaluate one or more checks on a host in order. Return the first outcome that fails, or else the last."""
    for check in checks:
        outcome = check(host)
        if not outcome.holds:
            break
    return outcome


def check_each_host(until: _Check, hosts: Sequence[HostParameters]) -> CheckOutcome:
    """Evaluate a check on all hosts at once. Return the first failure with its host, or a success that names them."""
    for host, outcome in zip(hosts, run_concurrently(until, hosts), strict=True):
        if not outcome.holds:
            return replace(outcome, text=f"{host.name} is not: {outcome.text}")
    return CheckOutcome(True, first([host.name for host in hosts], 20))
