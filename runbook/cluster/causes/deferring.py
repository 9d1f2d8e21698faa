"""Batch the reads of rules, which are written as if each read waited for its answer.

While rules run, a read of something new raises `NotReadYet`. The caller collects these from all rules, reads everything
at once, and runs the interrupted rules again. So the number of round trips is that of the longest chain of reads.
"""

import threading
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from runbook._util.concurrency import run_concurrently

_state = threading.local()

Read = Callable[[Sequence[Any]], None]
"""Reads several things from one source, and keeps the answers."""


class NotReadYet(BaseException):
    """A rule needs `items` from `read`. It is no Exception, so that no handler within the rule catches it."""

    def __init__(self, read: Read, items: Iterable[Hashable]) -> None:
        self.read = read
        self.items = tuple(items)


@contextmanager
def deferred() -> Iterator[None]:
    """Let the reads of this thread raise `NotReadYet` instead of waiting."""
    _state.defers = True
    try:
        yield
    finally:
        _state.defers = False


def read_or_defer(read: Read, items: Sequence[Hashable]) -> None:
    """Call `read(items)`; within `deferred`, raise `NotReadYet` instead."""
    if getattr(_state, "defers", False):
        raise NotReadYet(read, items)
    read(items)


def read_together(needs: Iterable[NotReadYet]) -> None:
    """Make the reads that interrupted rules asked for: all sources at once, each with one call."""
    by_source: dict[Read, dict[Hashable, None]] = {}
    for need in needs:
        by_source.setdefault(need.read, {}).update(dict.fromkeys(need.items))
    run_concurrently(lambda read: read(list(by_source[read])), by_source, workers=64, name="causes")
