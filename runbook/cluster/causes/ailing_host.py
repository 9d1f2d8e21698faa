"""Read the facts of a host that may be in trouble, waiting only once for a host or program that hangs."""

import threading
from collections.abc import Iterable, Sequence

from runbook.cluster.causes.areas import Area
from runbook.cluster.causes.deferring import read_or_defer
from runbook.cluster.causes.gaps import current_contacts, note
from runbook.errors import RunbookError
from runbook.hosts.facts import Fact, FactAnswer, HostFacts, Unknown
from runbook.hosts.facts.fact import AnyFact


class AilingHost(HostFacts):
    """The facts of one host, cached and shared by all rules. `source` fetches them."""

    def __init__(self, source: HostFacts) -> None:
        super().__init__(source._fetch, source.name)
        self._source = source
        self._turn = threading.Lock()
        self._tried: set[str] = set()
        self._hung: dict[str, Unknown] = {}
        self._no_access: Unknown | None = None

    def __getitem__[T](self, fact: Fact[T]) -> FactAnswer[T]:
        """Return the answer for a fact, and record in the running rule's `Contacts` whether the host gave one."""
        self.load([fact])
        answer = self._answers[fact]
        if isinstance(answer, Unknown):
            current_contacts().is_complete = False
            note(Area.HOST, self.name, answer.error)
        else:
            note(Area.HOST, self.name, answer)
        return answer

    def load(self, facts: Iterable[AnyFact]) -> None:
        """Fetch and cache the facts that are not known yet. While a rule runs, raise `NotReadYet` for them instead."""
        if new := [fact for fact in facts if fact not in self._answers]:
            read_or_defer(self._fetch_facts, new)

    def _fetch_facts(self, facts: Sequence[AnyFact]) -> None:
        """Fetch and cache facts. An untried program gets a single batch first, because each batch can hang."""
        with self._turn:
            first: list[AnyFact] = []
            tried = set(self._tried)
            for batch in self._source.lacking(facts):
                if batch.kind.program in tried:
                    first += batch.facts
                elif batch.kind.program not in self._tried:
                    first += batch.facts[:1] if batch.kind.hangs_by_subject else batch.facts
                self._tried.add(batch.kind.program)
            self._fetch_unless_silent(first)
            self._fetch_unless_silent(facts)

    def _fetch_unless_silent(self, facts: Sequence[AnyFact]) -> None:
        """Fetch and cache facts, and remember new hangs. A program or host that hung before gives its old answer."""
        asked = []
        for fact in (fact for fact in facts if fact not in self._answers):
            earlier_failure = self._hung.get(fact.program, self._no_access)
            if earlier_failure is None:
                asked.append(fact)
            else:
                self._answers[fact] = earlier_failure
        self._source.load(asked)
        for fact in asked:
            answer = self._answers[fact] = self._source[fact]
            if isinstance(answer, Unknown) and answer.has_hung:
                self._hung[fact.program] = answer
            elif isinstance(answer, Unknown) and isinstance(answer.error, RunbookError):
                self._no_access = answer
