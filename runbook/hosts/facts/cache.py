"""The one cache: the facts that a rollout has read since its last change, gate or wait.

The facts are in a `FactStore`, in memory only, because they hold secrets. `cache` is the open chapter's access to it.
Once closed, it keeps nothing until it is opened again, because daemons may still be starting. An unknown fact is never
kept. docs/architecture.md, "Reading each fact once", tells who gets kept facts.
"""

import threading
import time
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from runbook._util import concurrency
from runbook.hosts.facts.fact import AnyFact, FactAnswer, Probe, Unknown

Answers = Mapping[AnyFact, FactAnswer[Any]]


class FactStore[Key, Value]:
    """Answers by host and fact, each with the time of its reading in seconds since 1970. Any thread may use it."""

    def __init__(self) -> None:
        self._hosts: dict[Hashable, dict[Key, tuple[Value, float]]] = {}
        self._emptied_at = 0.0
        self._turn = threading.Lock()

    def get(self, host: Hashable, facts: Iterable[Key]) -> dict[Key, tuple[Value, float]]:
        """Return the stored answer, and the time of its reading, for each of the facts that has one."""
        with self._turn:
            kept = self._hosts.get(host, {})
            return {fact: kept[fact] for fact in facts if fact in kept}

    def put(self, host: Hashable, answers: Mapping[Key, Value], read_at: float) -> None:
        """Store a host's answers, unless their reading began before the store was last emptied."""
        with self._turn:
            if read_at <= self._emptied_at:
                return
            kept = self._hosts.setdefault(host, {})
            for fact, answer in answers.items():
                kept[fact] = (answer, read_at)

    def empty(self) -> None:
        """Drop all answers."""
        with self._turn:
            self._hosts.clear()
            self._emptied_at = time.time()


AnswerStore = FactStore[AnyFact, FactAnswer[Any]]


class KeptFacts:
    """The cache as one reading of a host sees it. A reading that `is_fresh` adds its answers, but takes none."""

    def __init__(self, owner: FactCache, host: Hashable, *, is_fresh: bool) -> None:
        self._owner = owner
        self._host = host
        self._is_fresh = is_fresh
        self._began = time.time()

    def answers(self, facts: Iterable[AnyFact]) -> Answers:
        """Return cached answers to these facts (none if fresh or closed), and add their read times to `used`."""
        store = self._owner.store
        if store is None or self._is_fresh:
            return {}
        entries = store.get(self._host, facts)
        self._owner.used += [read_at for _, read_at in entries.values()]
        return {fact: answer for fact, (answer, _) in entries.items()}

    def keep(self, answers: Answers) -> None:
        """Store fetched answers in the cache, except unknown ones and probes. Do nothing if it is closed."""
        store = self._owner.store
        known = {
            fact: answer
            for fact, answer in answers.items()
            if not isinstance(answer, Unknown) and not isinstance(fact, Probe)
        }
        if store is not None and known:
            store.put(self._host, known, self._began)


class FactCache:
    """A chapter's access to the cached facts. `used` lists, for each cache hit, when that answer was read."""

    def __init__(self) -> None:
        self.store: AnswerStore | None = None
        self.used: list[float] = []
        self._is_for_apply = False
        self._is_consulted = False

    @property
    def is_open(self) -> bool:
        """Whether facts are kept."""
        return self.store is not None

    def open(self, store: AnswerStore | None = None, *, for_apply: bool = False) -> None:
        """Keep facts from now on, in `store` or in a new one. `for_apply`: answer only inside `consulted`."""
        self.store = store or AnswerStore()
        self._is_for_apply = for_apply

    def close(self) -> None:
        """Drop all facts, also for later chapters: from now on each reading asks its host."""
        store = self.store
        self.leave()
        if store is not None:
            store.empty()

    def leave(self) -> None:
        """End the access, and leave the facts to later chapters."""
        self.store = None

    def of(self, connection: Hashable, *, for_apply: bool = False) -> KeptFacts | None:
        """Return the cache for a new reading of a host; None if it is closed."""
        if not self.is_open:
            return None
        may_lead_to_change = for_apply or self._is_for_apply
        return KeptFacts(self, connection, is_fresh=may_lead_to_change and not self._is_consulted)

    @contextmanager
    def consulted(self) -> Iterator[None]:
        """Let the readings that begin inside, in any thread, take kept facts although the chapter applies.

        Nothing may be changed because of such a reading (`engine/first_pass.py`).
        """
        self._is_consulted = True
        try:
            yield
        finally:
            self._is_consulted = False

    def confirmed[Result](self, read: Callable[[], Result], is_well: Callable[[Result], bool]) -> Result:
        """Return the result of `read`. If it fails `is_well` and used cached facts, close the cache and read again.

        `read` may have compared an earlier reading with what a service answers now.
        """
        uses = len(self.used)
        result = read()
        if is_well(result) or len(self.used) == uses:
            return result
        self.close()
        return read()


cache = FactCache()
"""The cache of this process, which has at most one open chapter."""

concurrency.BEFORE_EACH_WAIT.append(cache.close)
