"""The one cache: the facts that the open chapter has read, while it changes nothing and waits for nothing.

An unknown fact is never kept. Once the cache is closed, it stays so until the next chapter opens it.
"""

from __future__ import annotations

import time
from collections.abc import Hashable, Iterable, Mapping
from typing import Any

from runbook.facts.fact import AnyFact, FactAnswer, Unknown

Answers = Mapping[AnyFact, FactAnswer[Any]]


class KeptFacts:
    """The cache as one reading of a host sees it."""

    def __init__(self, kept: dict[AnyFact, tuple[FactAnswer[Any], float]], owner: FactCache) -> None:
        self._kept = kept
        self._owner = owner
        self._began = time.time()

    def answers(self, facts: Iterable[AnyFact]) -> Answers:
        """Return the answers that are kept for some of the facts."""
        if not self._owner.is_open:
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
    """The facts of all hosts. `used` gets the time of a reading, in seconds since 1970, whenever it answers again."""

    def __init__(self) -> None:
        self.is_open = False
        self.used: list[float] = []
        self._hosts: dict[Hashable, dict[AnyFact, tuple[FactAnswer[Any], float]]] = {}

    def open(self) -> None:
        """Keep facts from now on."""
        self.is_open = True

    def close(self) -> None:
        """Drop all facts: from now on each reading asks its host."""
        self.is_open = False
        self._hosts.clear()

    def of(self, connection: Hashable) -> KeptFacts | None:
        """Return the cache for a new reading on a connection; None if it is closed."""
        if not self.is_open:
            return None
        return KeptFacts(self._hosts.setdefault(connection, {}), self)


cache = FactCache()
"""The cache of this process, which has at most one open chapter."""
