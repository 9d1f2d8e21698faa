"""How tests read the state of nodes without the runbook, and how they wait for it."""

from collections.abc import Callable

from rehearsal import Node
from rehearsal.waiting import until

Ask = Callable[[Node, str], str]
"""Runs a script on a node and returns its output. See the fixture `ask`."""

PATIENCE = 240.0
"""Seconds. A wait ends as soon as its condition holds, so that only a fault takes as long."""


def wait_for[T](condition: Callable[[], T | None]) -> T:
    """Wait until `condition` returns a true value, and return that. Raises TimeoutError after `PATIENCE`."""
    return until(condition, seconds=PATIENCE, pause=0.2)
