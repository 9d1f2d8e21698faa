"""Waves of sites, and how many errors end a run."""

import math
from dataclasses import dataclass

from runbook._util.wording import plural
from runbook.engine.targets import Limit
from runbook.fleet.order import FleetOrder, refusal

REST = "rest"
CAUTIOUS = "1,10%,rest"
"""The waves of a command that changes clusters, unless others are given."""


def sizes(order: FleetOrder, sites: int) -> list[int]:
    """Return the number of sites in each wave. Raises the errors of `capacity`."""
    counts: list[int] = []
    left = sites
    while left:
        counts.append(min(left, capacity(order, sites, len(counts) + 1)))
        left -= counts[-1]
    return counts


def capacity(order: FleetOrder, sites: int, wave: int) -> int:
    """Return how many sites fit into a wave, counted from 1. A percentage is one of all `sites`, and at least one.

    The last size is repeated. Raises ParameterError for a list that cannot be read.
    """
    words = [word.strip() for word in (order.waves or (CAUTIOUS if order.changes else REST)).split(",")]
    hint = "for instance 1,10%,rest"
    if REST in words[:-1]:
        raise refusal("--waves", f"`{REST}` must come last, because no site is left after it", hint)
    try:
        limits = [Limit(100, relative=True) if word == REST else Limit.parse(word) for word in words]
    except ValueError as error:
        raise refusal("--waves", str(error), hint) from None
    if any(limit.number == 0 for limit in limits):
        raise refusal("--waves", "a wave needs at least one site", hint)
    return max(1, limits[min(wave, len(limits)) - 1].of(sites))


@dataclass(frozen=True)
class ErrorBudget:
    """How many of all `sites` may end with an error. Without `limit`, any number may within a wave.

    `left_out` counts further sites that do not take part. Their share of the limit does not pass to the others.
    """

    sites: int
    limit: Limit | None
    left_out: int = 0

    @classmethod
    def of(cls, order: FleetOrder, sites: int, left_out: int = 0) -> ErrorBudget:
        """Return the budget of a run; by default no error if it changes clusters. Raises ParameterError."""
        if not order.max_errors:
            return cls(sites, Limit(0) if order.changes else None, left_out)
        try:
            return cls(sites, Limit.parse(order.max_errors), left_out)
        except ValueError as error:
            raise refusal("--max-errors", str(error), "for instance 1 or 5%") from None

    def exceeded(self, errors: int) -> str:
        """Return why no further site may start; empty if one may."""
        if self.limit is None or errors <= self.limit.of(self.sites):
            return ""
        return f"{plural(errors, 'site')} with errors, and --max-errors is {self.limit}"

    def unhealthy(self, errors: int, done: int) -> str:
        """Return why the next wave may not begin after `errors` among the `done` sites; empty if it may.

        These sites have only their share of the budget. Otherwise a first wave could fail entirely, and pass.
        """
        if not errors:
            return ""
        counted = f"{errors:,} of {plural(done, 'site')} with errors"
        if self.limit is None or self.limit.number == 0:
            return f"{counted}, 0 allowed"
        sharing = self.sites if self.limit.relative else self.sites + self.left_out
        allowed = self.limit.of(self.sites) * done // sharing
        if errors <= allowed:
            return ""
        return f"{counted}, {allowed:,} allowed as their share of --max-errors {self.limit} for {sharing:,} sites"

    def needed(self, errors: int, done: int) -> int:
        """Return the lowest `--max-errors` with which the next wave begins after `done` sites with these errors."""
        return math.ceil(errors * (self.sites + self.left_out) / done) if errors else 0
