"""A *fact* is a question about one piece of a host's state, such as a file or a systemd unit.

Its class has a sh script that fetches the state, and a method that parses the output. `HostFacts` (`host.py`) runs the
script. There are three answers, so that an error is never taken for "does not exist":

    match host[PathStatus("/etc/mesos/zk")]:
        case Found(file): ...  # it exists
        case Missing(): ...  # the host has stated that it does not
        case Unknown(cause): ...  # the script failed, or the host did not answer

To write a fact, subclass `SingleFact`. Subclass `Fact` if one run of the script can answer many questions.
"""

from __future__ import annotations  # public attributes without a value stay listed in the `__dict__` of their class

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, ClassVar, Never, Self

from runbook.errors import HostUnreachable, RunbookError, StepFailed
from runbook.secrets import mask


@dataclass(frozen=True)
class Found[T]:
    """The thing exists, and this is its state."""

    value: T


@dataclass(frozen=True)
class Missing:
    """The host has stated that the thing does not exist. Silence and errors are `Unknown`."""


@dataclass(frozen=True)
class Unknown:
    """The fact could not be determined. `cause` is masked. `error` is what a caller that needs the fact raises.

    `has_hung`: the host answers, but the program did not end in time.
    """

    cause: str
    error: RunbookError | None = field(default=None, compare=False, repr=False)
    has_hung: bool = field(default=False, compare=False, repr=False, kw_only=True)

    @property
    def unreachable(self) -> HostUnreachable | None:
        """The error if the host did not answer; otherwise None."""
        return self.error if isinstance(self.error, HostUnreachable) else None

    def __str__(self) -> str:
        return self.error.message if self.error else self.cause

    def __bool__(self) -> Never:
        """Raise TypeError, so that `if answer:` cannot take an unknown fact for a missing or an existing one."""
        raise TypeError("an unknown fact is neither true nor false")


type FactAnswer[T] = Found[T] | Missing | Unknown


class FactUnknown(StepFailed):
    """A decision needs a fact that is unknown, although its host answers."""

    def __init__(self, program: str, cause: str) -> None:
        super().__init__(f"could not ask {program}: {cause}", "fix this error on the host, then repeat this command")
        self.cause = cause
        self.args = (program, cause)  # the arguments with which pickle and copy call the class


@dataclass(frozen=True)
class Fetched:
    """What the script of a fact printed, and its exit status. The texts may contain secrets."""

    status: int
    out: str = field(default="", repr=False)
    err: str = field(default="", repr=False)

    def failure(self, program: str) -> Unknown:
        """Return an `Unknown` whose cause is the last line of stderr, masked; or else the exit status of `program`."""
        message = mask(self.err.strip()).rpartition("\n")[2]
        if message:
            return Unknown(message)
        if self.status:
            return Unknown(f"{program} exited with status {self.status}")
        return Unknown(f"{program} printed no answer")


@dataclass(frozen=True)
class Fact[T](ABC):
    """A request for one piece of a host's state. Subclasses are frozen dataclasses: equal requests are fetched once.

    The facts of one class that are asked together share one run of `script`, which gets the `arguments` of all of them.
    A `SingleFact` has a run of its own.
    """

    program: ClassVar[str]
    """What the script asks, for messages."""
    script: ClassVar[str]
    """Static sh text. It only fetches: it changes nothing, interprets nothing, and runs no file of the host."""
    seconds: ClassVar[int] = 30
    """The time limit of the script."""
    hangs_by_subject: ClassVar[bool] = False
    """Whether the script can hang at one subject and answer for the others, so that each is worth a run of its own."""

    @property
    def arguments(self) -> Sequence[str]:
        """The words that the script needs: by default, the fields. They appear in the host's process list."""
        return [str(getattr(self, item.name)) for item in fields(self)]

    @classmethod
    @abstractmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[T]]:
        """Return the answers that the output proves. A fact that is left out is unknown, by `Fetched.failure`.

        ValueError and LookupError mean that the output is malformed, and make all of them unknown.
        """


class SingleFact[T](Fact[T]):
    """A fact whose script answers only this one. Any exit status outside `statuses` makes it unknown."""

    statuses: ClassVar[tuple[int, ...]] = (0,)

    @abstractmethod
    def read(self, fetched: Fetched) -> T | Missing | Unknown:
        """Return what the output proves. Raises ValueError or LookupError if it is malformed or incomplete."""

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[T]]:
        """Return the answer that `read` gives for the one fact; no answer if the exit status is not in `statuses`."""
        if fetched.status not in cls.statuses:
            return {}
        (fact,) = asked
        value = fact.read(fetched)
        if isinstance(value, Missing | Unknown):
            return {fact: value}
        return {fact: Found(value)}


@dataclass(frozen=True)
class Probe(SingleFact[str]):
    """What the sh `text` prints. It must change nothing, and exit with 0 whenever the state is known.

    It is for a state that no other fact shows, and is never cached. In `needed_facts`, it has the step's time limit.
    """

    text: str

    program = "sh"
    script = ""  # `text` runs in its place, so that it appears in no process list
    statuses = tuple(range(256))

    def read(self, fetched: Fetched) -> str | Unknown:
        if not fetched.status:
            return fetched.out
        cause = mask(fetched.err.strip()) or f"the probe exited with status {fetched.status}"
        return Unknown(cause, StepFailed(f"could not determine the current state: {cause}"))


type AnyFact = Fact[Any]
