"""Waves of sites, and how many errors end a run."""

from __future__ import annotations

from dataclasses import dataclass

from runbook.fleet.order import FleetOrder, refusal
from runbook.remote.targets import Limit
from runbook.wording import plural

REST = "rest"
CAUTIOUS = "1,10%,rest"
"""The waves of a command that changes clusters, unless others are given."""


def sizes(order: FleetOrder, sites: int) -> list[int]:
    """Return the number of sites in each wave. A percentage is one of all sites, and at least one site.

    The last size is repeated until no site is left. Raises ParameterError for a list that cannot be read.
    """
    words = [word.strip() for word in (order.waves or (CAUTIOUS if order.changes else REST)).split(",")]
    hint = "for instance 1,10%,rest"
    if REST in words[:-1]:
        raise refusal("--waves", f"no site is left after `{REST}`", hint)
    try:
        limits = [Limit(100, relative=True) if word == REST else Limit.parse(word) for word in words]
    except ValueError as error:
        raise refusal("--waves", str(error), hint) from None
    if any(limit.number == 0 for limit in limits):
        raise refusal("--waves", "a wave needs at least one site", hint)
    counts: list[int] = []
    left = sites
    while left:
        counts.append(min(left, max(1, limits[min(len(counts), len(limits) - 1)].of(sites))))
        left -= counts[-1]
    return counts


@dataclass(frozen=True)
class ErrorBudget:
    """How many of all `sites` may end with an error. Without `limit`, any number may within a wave."""

    sites: int
    limit: Limit | None

    @classmethod
    def of(cls, order: FleetOrder, sites: int) -> ErrorBudget:
        """Return the budget of a run; by default no error if it changes clusters. Raises ParameterError."""
        if not order.max_errors:
            return cls(sites, Limit(0) if order.changes else None)
        try:
            return cls(sites, Limit.parse(order.max_errors))
        except ValueError as error:
            raise refusal("--max-errors", str(error), "for instance 1 or 5%") from None

    def exceeded(self, errors: int) -> str:
        """Return why no further site may start; empty if one may."""
        if self.limit is None or errors <= self.limit.of(self.sites):
            return ""
        return f"{plural(errors, 'site')} with errors, and --max-errors is {self.limit}"

    def unhealthy(self, errors: int, done: int) -> str:
        """Return why the next wave may not begin after `done` sites; empty if it may.

        These sites have only their share of the budget. Otherwise a first wave could fail entirely, and pass.
        """
        allowed = self.limit.of(self.sites) * done // self.sites if self.limit else 0
        return f"{errors:,} of {plural(done, 'site')} with errors, {allowed:,} allowed" if errors > allowed else ""
