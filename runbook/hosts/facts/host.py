"""Read the state of one host as *facts*: questions such as "what is at this path?", each answered by a sh script.

`HostFacts` is a *reading* of a host. It fetches each fact when it is first needed, and then keeps the answer: `Found`,
`Missing` or `Unknown` (`fact.py`). Facts of one class form a *batch*, which one run of their script answers. Fetching
never changes the host.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from runbook.hosts.facts.as_found import AsFound
from runbook.hosts.facts.cache import KeptFacts
from runbook.hosts.facts.fact import (
    AnyFact,
    Fact,
    FactAnswer,
    FactUnknown,
    Fetched,
    Found,
    Missing,
    Probe,
    SingleFact,
    Unknown,
)

TIMED_OUT = (124, 137)
"""The exit statuses of timeout(1) after SIGTERM and after SIGKILL."""

ARGUMENT_BYTES = 256 * 1024
"""An eighth of the usual ARG_MAX (execve(2)): a script may pass on longer or more arguments than it got."""


@dataclass(frozen=True)
class FactBatch:
    """Facts of one class, which one run of its script answers. `patience`: a shorter timeout, in seconds."""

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
        """Parse the output of the script, and return the answer to each fact. What it does not prove is `Unknown`."""
        if fetched.status in TIMED_OUT and self.kind is not Probe:
            return dict.fromkeys(self.facts, self.hung)
        try:
            proven = self.kind.parse(self.facts, fetched)
        except ValueError, LookupError:  # the error's text may quote a secret
            if fetched.out.strip() and not (fetched.status or fetched.err):
                return dict.fromkeys(self.facts, Unknown(f"the answer of {self.kind.program} is malformed"))
            proven = {}
        unproven = fetched.failure(self.kind.program)
        return {fact: proven.get(fact, unproven) for fact in self.facts}


Fetcher = Callable[[Sequence[FactBatch]], Mapping[FactBatch, Fetched | Unknown]]
"""Runs the scripts of batches on a host. It returns `Unknown` for one that gave no result, and raises nothing."""


def batches_of(facts: Iterable[AnyFact], patience: float | None = None) -> list[FactBatch]:
    """Group facts into batches by class, without duplicates. A `SingleFact` gets a batch of its own.

    A batch is split after every `ARGUMENT_BYTES` of arguments. `patience` is a shorter timeout, in seconds.
    """
    runs: dict[object, list[AnyFact]] = defaultdict(list)
    used: dict[object, int] = defaultdict(int)
    for fact in dict.fromkeys(facts):
        kind = fact if isinstance(fact, SingleFact) else type(fact)
        runs[kind, used[kind] // ARGUMENT_BYTES].append(fact)
        used[kind] += sum(len(word) + 9 for word in fact.arguments)  # each has a final NUL and a pointer
    return [FactBatch(tuple(members), patience) for members in runs.values()]


class HostFacts:
    """One reading of the host `name`. No fact is fetched twice, so a fresh reading needs a new object.

        host.load([Unit("docker"), Clock()])  # optional: fetch both in one SSH execution
        host[Unit("docker")]  # Found, Missing or Unknown
        host.value(Unit("docker"))  # the state, or None if it is missing; raises if it is unknown

    `fetch` runs the scripts. With `kept`, the reading shares its answers with other readings of that host (`cache.py`).
    """

    patience: float | None = None
    """If set, the timeout in seconds for the login and for each script."""
    as_found = AsFound()
    """The differences from the parameters that the host keeps."""

    def __init__(self, fetch: Fetcher, name: str = "", kept: KeptFacts | None = None) -> None:
        self.name = name
        self._fetch = fetch
        self._kept = kept
        self._answers: dict[AnyFact, FactAnswer[Any]] = {}

    def __getitem__[T](self, fact: Fact[T]) -> FactAnswer[T]:
        """Return the answer to a fact, and fetch it first if this reading does not have it yet."""
        if fact not in self._answers:
            self.load([fact])
        return self._answers[fact]

    def value[T](self, fact: Fact[T]) -> T | None:
        """Return the value of a fact, or None if it is missing. Raises FactUnknown, or the error of the connection."""
        match self[fact]:
            case Found(value):
                return value
            case Missing():
                return None
            case Unknown(cause, error):
                raise error or FactUnknown(fact.program, cause)

    def need[T](self, fact: Fact[T]) -> T:
        """Return the value of a fact that must exist, such as the clock.

        Raises as `value` does, and FactUnknown if it is missing.
        """
        value = self.value(fact)
        if value is None:
            raise FactUnknown(fact.program, f"{' '.join(fact.arguments) or 'it'} does not exist")
        return value

    def existing[T](self, facts: Iterable[Fact[T]]) -> list[T]:
        """Fetch facts together, and return the values of those that are not missing. Raises what `value` raises."""
        facts = list(facts)
        self.load(facts)
        values = [self.value(fact) for fact in facts]
        return [value for value in values if value is not None]

    def load(self, facts: Iterable[AnyFact]) -> None:
        """Fetch those of the facts that have no answer yet, in one execution, and keep the answers."""
        if batches := self.lacking(facts):
            self.take(self._fetch(batches))

    def lacking(self, facts: Iterable[AnyFact]) -> list[FactBatch]:
        """Return the batches that must still be fetched for these facts, after copying answers from the shared cache.

        It fetches nothing. The caller may run the batches with scripts of its own, and pass the results to `take`.
        """
        facts = [fact for fact in facts if fact not in self._answers]
        if facts and self._kept is not None:
            self._answers |= self._kept.answers(facts)
        return batches_of((fact for fact in facts if fact not in self._answers), self.patience)

    def take(self, results: Mapping[FactBatch, Fetched | Unknown]) -> None:
        """Parse the results of batches, and store the answers in this reading and in the shared cache.

        One subject can make a program give up on all later ones. So a fact that a shared run has left unknown is
        fetched again by itself.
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
