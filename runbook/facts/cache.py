"""The one cache: the facts that the open chapter has read, while it changes nothing and waits for nothing.

An unknown fact is never kept. Once the cache is closed, it stays so until the next chapter opens it.
"""

from __future__ import annotations

import time
from collections.abc import Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from runbook.facts.fact import AnyFact, FactAnswer, Unknown

Answers = Mapping[AnyFact, FactAnswer[Any]]


class KeptFacts:
    """The cache as one reading of a host sees it. A `fresh` reading adds its answers, and takes none."""

    def __init__(self, kept: dict[AnyFact, tuple[FactAnswer[Any], float]], owner: FactCache, fresh: bool) -> None:
        self._kept = kept
        self._owner = owner
        self._fresh = fresh
        self._began = time.time()

    def answers(self, facts: Iterable[AnyFact]) -> Answers:
        """Return the answers that are kept for some of the facts."""
        if self._fresh or not self._owner.is_open:
            return {}
        entries = {fact: self._kept[fact] for fact in facts if fact in self._kept}
        self._owner.used += [moment for _, moment in entries.values()]
        return {fact: answer for fact, (answer, _) in entries.items()}

    def keep(self, answers: Answers) -> None:
        """Keep answers that this reading has fetched."""
        for fact, answer in answers.items():
            if not isinstance(answer, Unknown):
                self._kept[fact] = (answer, self._began)


class FactCache:
    """The facts of all hosts. `used` gets the time of a reading, in seconds since 1970, whenever it answers again.

    `serves_apply`: whether an apply may learn from it that its steps have nothing to do.
    `is_observing`: whether the running code only reports, so that an apply may use it as a plan does.
    """

    def __init__(self) -> None:
        self.is_open = self.serves_apply = False
        self.is_observing = False
        self.used: list[float] = []
        self._hosts: dict[Hashable, dict[AnyFact, tuple[FactAnswer[Any], float]]] = {}

    def open(self, serves_apply: bool = False) -> None:
        """Keep facts from now on."""
        self.is_open, self.serves_apply = True, serves_apply

    def close(self) -> None:
        """Drop all facts: from now on each reading asks its host."""
        self.is_open = self.serves_apply = False
        self._hosts.clear()

    def forget(self, connection: Hashable) -> None:
        """Drop the facts of one host, also those that a reading under way will add."""
        self._hosts.pop(connection, None)

    def of(self, connection: Hashable, fresh: bool = False) -> KeptFacts | None:
        """Return the cache for a new reading on a connection; None if it is closed."""
        if not self.is_open:
            return None
        may_reuse = self.serves_apply and self.is_observing
        return KeptFacts(self._hosts.setdefault(connection, {}), self, fresh and not may_reuse)


cache = FactCache()
"""The cache of this process, which has at most one open chapter."""


@contextmanager
def observing() -> Iterator[None]:
    """Mark a section that only shows or checks something: no change is ever planned from what it reads."""
    earlier, cache.is_observing = cache.is_observing, True
    try:
        yield
    finally:
        cache.is_observing = earlier
