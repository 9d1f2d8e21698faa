"""The facts of one host: each is fetched when it is first needed, and then kept."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from runbook.facts.fact import AnyFact, Fact, FactAnswer, FactUnknown, Fetched, Found, Missing, Unknown

T = TypeVar("T")

TIMED_OUT = (124, 137)
"""The exit statuses of timeout(1) after SIGTERM and after SIGKILL."""


@dataclass(frozen=True)
class FactBatch:
    """Facts of one class, which one run of its script answers."""

    facts: tuple[AnyFact, ...]

    @property
    def kind(self) -> type[AnyFact]:
        """The class of the facts."""
        return type(self.facts[0])

    @property
    def arguments(self) -> list[str]:
        """The arguments of the script."""
        return [word for fact in self.facts for word in fact.arguments]

    @property
    def hung(self) -> Unknown:
        """The answer if the script does not end in time."""
        return Unknown(f"{self.kind.program} did not answer within {self.kind.seconds} s")

    def answers(self, fetched: Fetched) -> dict[AnyFact, FactAnswer[Any]]:
        """Return the answer to each of the facts."""
        if fetched.status in TIMED_OUT:
            return dict.fromkeys(self.facts, self.hung)
        try:
            proven = self.kind.parse(self.facts, fetched)
        except (ValueError, LookupError):  # the error's text may quote a secret
            if fetched.out.strip() and not fetched.status:
                return dict.fromkeys(self.facts, Unknown(f"the answer of {self.kind.program} is malformed"))
            proven = {}
        unproven = fetched.failure(self.kind.program)
        return {fact: proven.get(fact, unproven) for fact in self.facts}


Fetcher = Callable[[Sequence[FactBatch]], Mapping[FactBatch, Fetched | Unknown]]
"""Runs the scripts of batches on a host. It returns `Unknown` for one that gave no result, and raises nothing."""


def batches_of(facts: Iterable[AnyFact]) -> list[FactBatch]:
    """Group facts by their class, each once."""
    kinds: dict[type, list[AnyFact]] = defaultdict(list)
    for fact in dict.fromkeys(facts):
        kinds[type(fact)].append(fact)
    return [FactBatch(tuple(members)) for members in kinds.values()]


class HostFacts:
    """One reading of a host. No fact is fetched twice, so a fresh reading needs a new object.

    `earlier` returns the answer that was read ahead for a fact, if one may be used.
    """

    def __init__(self, fetch: Fetcher, earlier: Callable[[AnyFact], FactAnswer[Any] | None] = lambda _: None) -> None:
        self._fetch = fetch
        self._earlier = earlier
        self._answers: dict[AnyFact, FactAnswer[Any]] = {}

    def __getitem__(self, fact: Fact[T]) -> FactAnswer[T]:
        self.load([fact])
        return self._answers[fact]

    @property
    def known(self) -> dict[AnyFact, FactAnswer[Any]]:
        """The facts that have been found or are missing, so far."""
        return {fact: answer for fact, answer in self._answers.items() if not isinstance(answer, Unknown)}

    def value(self, fact: Fact[T]) -> T | None:
        """Return the value of a fact, or None if it is missing. Raises FactUnknown and HostUnreachable."""
        match self[fact]:
            case Found(value):
                return value
            case Missing():
                return None
            case Unknown(cause, unreachable):
                raise unreachable or FactUnknown(fact.program, cause)

    def load(self, facts: Iterable[AnyFact]) -> None:
        """Fetch those of the facts that are not known yet, in one execution."""
        if batches := self.lacking(facts):
            self.take(self._fetch(batches))

    def lacking(self, facts: Iterable[AnyFact]) -> list[FactBatch]:
        """Return what must be fetched for these facts. The caller may run it with scripts of its own, for `take`."""
        facts = list(facts)
        for fact in facts:
            if fact not in self._answers and (answer := self._earlier(fact)) is not None:
                self._answers[fact] = answer
        return batches_of(fact for fact in facts if fact not in self._answers)

    def take(self, results: Mapping[FactBatch, Fetched | Unknown]) -> None:
        """Keep the answers in what was fetched.

        One subject can make a program give up on all later ones. So a fact that a failed script has left open is
        fetched again by itself.
        """
        alone = []
        for batch, fetched in results.items():
            if isinstance(fetched, Unknown):
                self._answers |= dict.fromkeys(batch.facts, fetched)
                continue
            answers = batch.answers(fetched)
            self._answers |= answers
            if len(batch.facts) > 1 and fetched.status not in (0, *TIMED_OUT):
                alone += [FactBatch((fact,)) for fact, answer in answers.items() if isinstance(answer, Unknown)]
        if alone:
            self.take(self._fetch(alone))
