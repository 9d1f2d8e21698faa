"""The facts of one host: each is fetched when it is first needed, and then kept."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass
from typing import Any, TypeVar

from runbook.facts.as_found import AsFound
from runbook.facts.cache import KeptFacts
from runbook.facts.fact import AnyFact, Fact, FactAnswer, FactUnknown, Fetched, Found, Missing, SingleFact, Unknown

T = TypeVar("T")

TIMED_OUT = (124, 137)
"""The exit statuses of timeout(1) after SIGTERM and after SIGKILL."""

ARGUMENT_BYTES = 256 * 1024
"""An eighth of the usual ARG_MAX (execve(2)): a script may pass on longer or more arguments than it got."""


@dataclass(frozen=True)
class FactBatch:
    """Facts of one class, which one run of its script answers. `patience` shortens the time limit, in seconds."""

    facts: tuple[AnyFact, ...]
    patience: float | None = None

    @property
    def kind(self) -> type[AnyFact]:
        """The class of the facts."""
        return type(self.facts[0])

    @property
    def arguments(self) -> list[str]:
        """The arguments of the script."""
        return [word for fact in self.facts for word in fact.arguments]

    @property
    def seconds(self) -> float:
        """The time limit of the script."""
        return min(self.kind.seconds, self.patience or self.kind.seconds)

    @property
    def hung(self) -> Unknown:
        """The answer if the script does not end in time."""
        return Unknown(f"{self.kind.program} did not answer within {self.seconds:g} s", has_hung=True)

    def is_worth_splitting(self, fetched: Fetched | Unknown) -> bool:
        """Return whether a fact that this result leaves unknown may get an answer from a run of its own."""
        if len(self.facts) == 1:
            return False
        if isinstance(fetched, Unknown):
            return fetched.has_hung and self.kind.hangs_by_subject
        return fetched.status not in TIMED_OUT or self.kind.hangs_by_subject

    def answers(self, fetched: Fetched) -> dict[AnyFact, FactAnswer[Any]]:
        """Return the answer to each of the facts."""
        if fetched.status in TIMED_OUT:
            return dict.fromkeys(self.facts, self.hung)
        try:
            proven = self.kind.parse(self.facts, fetched)
        except (ValueError, LookupError):  # the error's text may quote a secret
            if fetched.out.strip() and not (fetched.status or fetched.err):
                return dict.fromkeys(self.facts, Unknown(f"the answer of {self.kind.program} is malformed"))
            proven = {}
        unproven = fetched.failure(self.kind.program)
        return {fact: proven.get(fact, unproven) for fact in self.facts}


Fetcher = Callable[[Sequence[FactBatch]], Mapping[FactBatch, Fetched | Unknown]]
"""Runs the scripts of batches on a host. It returns `Unknown` for one that gave no result, and raises nothing."""


def batches_of(facts: Iterable[AnyFact], patience: float | None = None) -> list[FactBatch]:
    """Group the facts that share a run, each once. A further run begins after every `ARGUMENT_BYTES`."""
    runs: dict[object, list[AnyFact]] = defaultdict(list)
    used: dict[object, int] = defaultdict(int)
    for fact in dict.fromkeys(facts):
        kind = fact if isinstance(fact, SingleFact) else type(fact)
        runs[kind, used[kind] // ARGUMENT_BYTES].append(fact)
        used[kind] += sum(len(word) + 9 for word in fact.arguments)  # each has a final NUL and a pointer
    return [FactBatch(tuple(members), patience) for members in runs.values()]


class HostFacts:
    """One reading of the host `name`. No fact is fetched twice, so a fresh reading needs a new object.

    With `kept`, the reading shares its answers with the other readings of that host (`cache.py`).
    """

    patience: float | None = None
    """If set, the most seconds for the login and for each script."""
    as_found = AsFound()
    """The differences from the parameters that the host keeps."""
    probe_output = ""
    """What the probe has printed, in the reading of a step that has one."""

    def __init__(self, fetch: Fetcher, name: str = "", kept: KeptFacts | None = None) -> None:
        self.name = name
        self._fetch = fetch
        self._kept = kept
        self._answers: dict[AnyFact, FactAnswer[Any]] = {}

    def __getitem__(self, fact: Fact[T]) -> FactAnswer[T]:
        if fact not in self._answers:
            self.load([fact])
        return self._answers[fact]

    def value(self, fact: Fact[T]) -> T | None:
        """Return the value of a fact, or None if it is missing. Raises FactUnknown, or the error of the connection."""
        match self[fact]:
            case Found(value):
                return value
            case Missing():
                return None
            case Unknown(cause, error):
                raise error or FactUnknown(fact.program, cause)

    def need(self, fact: Fact[T]) -> T:
        """Like `value`, for a thing that must exist, such as the clock. Raises FactUnknown if it is missing too."""
        value = self.value(fact)
        if value is None:
            raise FactUnknown(fact.program, f"{' '.join(fact.arguments) or 'it'} does not exist")
        return value

    def existing(self, facts: Iterable[Fact[T]]) -> list[T]:
        """Fetch facts together, and return the values of those that are not missing. Raises what `value` raises."""
        facts = list(facts)
        self.load(facts)
        return [value for fact in facts if (value := self.value(fact)) is not None]

    def load(self, facts: Iterable[AnyFact]) -> None:
        """Fetch those of the facts that are not known yet, in one execution."""
        if batches := self.lacking(facts):
            self.take(self._fetch(batches))

    def with_probe_output(self, output: str) -> HostFacts:
        """Return this reading as one step sees it. Both share all facts, also those that are fetched later."""
        if output == self.probe_output:
            return self
        reading = copy(self)
        reading.probe_output = output
        return reading

    def lacking(self, facts: Iterable[AnyFact]) -> list[FactBatch]:
        """Return what must be fetched for these facts. The caller may run it with scripts of its own, for `take`."""
        facts = [fact for fact in facts if fact not in self._answers]
        if facts and self._kept is not None:
            self._answers |= self._kept.answers(facts)
        return batches_of((fact for fact in facts if fact not in self._answers), self.patience)

    def take(self, results: Mapping[FactBatch, Fetched | Unknown]) -> None:
        """Keep the answers in what was fetched.

        One subject can make a program give up on all later ones. So a fact that a shared run has left open is fetched
        again by itself.
        """
        alone = []
        new: dict[AnyFact, FactAnswer[Any]] = {}
        for batch, fetched in results.items():
            if isinstance(fetched, Unknown):
                new |= dict.fromkeys(batch.facts, fetched)
            else:
                new |= batch.answers(fetched)
            if batch.is_worth_splitting(fetched):
                unknown = [fact for fact in batch.facts if isinstance(new[fact], Unknown)]
                alone += [FactBatch((fact,), batch.patience) for fact in unknown]
        self._answers |= new
        if self._kept is not None:
            self._kept.keep(new)
        if alone:
            self.take(self._fetch(alone))
