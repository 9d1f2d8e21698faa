"""One reading of a cluster: the facts of its hosts and the answers of its services, each asked at most once."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Hashable, Sequence
from contextlib import ExitStack
from functools import wraps
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, Self, TypeVar, cast

from runbook.cluster.causes.ailing_host import AilingHost
from runbook.cluster.causes.baseline import Baseline
from runbook.cluster.causes.deferring import read_or_defer
from runbook.cluster.causes.gaps import Contacts, current_contacts, note_failure, noting
from runbook.cluster.causes.thresholds import Thresholds
from runbook.hosts.facts import HostFacts
from runbook.site import Site

if TYPE_CHECKING:
    from runbook.engine.hosts import Hosts

T = TypeVar("T")
P = ParamSpec("P")

PATIENCE = 5.0
"""Seconds for which a login, a program or a daemon is awaited while somebody waits for the cause of a trouble."""


class ClusterReading:
    """The cached facts and answers of a cluster. Nothing is read before a rule or a caller needs it.

    hosts: open connections to use, of any selection of the site's hosts: rules ask the others too. Without them, the
        reading opens its own, and closes them at the end of `with`.
    limits, baseline: the thresholds, and the numbers of an earlier check for measuring growth.
    patience: seconds after which a program counts as hung; None leaves each its own, longer limit.
    """

    def __init__(
        self,
        site: Site,
        hosts: Hosts | None = None,
        *,
        limits: Thresholds | None = None,
        baseline: Baseline | None = None,
        patience: float | None = PATIENCE,
    ) -> None:
        self.site = site
        self.limits = limits or Thresholds()
        self.baseline = baseline or Baseline()
        self.patience = patience
        self.time = time.time()
        """When the reading began, in seconds since 1970."""
        self._hosts = None if hosts is None else hosts.whole_site()
        self._opened = ExitStack()
        self._turn = threading.RLock()
        self._facts: dict[str, HostFacts] = {}
        self._answers: dict[tuple[Hashable, ...], _Answer[Any]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self._opened.close()

    @property
    def hosts(self) -> Hosts:
        """The connections, for a `question` that facts cannot answer."""
        from runbook.engine.hosts import Hosts  # a cluster that is well is not asked over SSH

        with self._turn:
            if self._hosts is None:
                self._hosts = self._opened.enter_context(Hosts.of(self.site))
            return self._hosts

    def host(self, name: str) -> HostFacts:
        """Return the facts of the host with this name."""
        with self._turn:
            if name not in self._facts:
                source = self.hosts.reading(name)
                source.patience = self.patience
                self._facts[name] = AilingHost(source)
            return self._facts[name]

    def answer(self, ask: Callable[..., T], *arguments: Hashable) -> T:
        """Return the result of `ask(self, *arguments)`, or raise its error. It is called once, and then cached."""
        with self._turn:
            answer: _Answer[T] = self._answers.setdefault((ask, *arguments), _Answer(lambda: ask(self, *arguments)))
        return answer.get()


def question(ask: Callable[Concatenate[ClusterReading, P], T]) -> Callable[Concatenate[ClusterReading, P], T]:
    """Declare a function that asks a service. A reading calls it once for the same positional arguments.

    The reading keeps its result or its error. If the result can hold errors, report each daemon with `gaps.note`.
    """

    @wraps(ask)
    def answered(cluster: ClusterReading, /, *arguments: Any) -> T:
        return cluster.answer(ask, *arguments)

    return cast("Callable[Concatenate[ClusterReading, P], T]", answered)


class _Answer(Generic[T]):
    """The result or the error of a call that several threads may need."""

    def __init__(self, call: Callable[[], T]) -> None:
        self._call = call
        self._turn = threading.Lock()
        self._is_known = False
        self._error: Exception | None = None
        self._contacts = Contacts()
        self._value: T

    def get(self) -> T:
        """Return the result or raise the error, making the call first if needed. Adds its requests to the rule's."""
        if not self._is_known:
            read_or_defer(self._call_once, ())
        current_contacts().add(self._contacts)
        if self._error is not None:
            raise self._error
        return self._value

    def _call_once(self, _: Sequence[Any]) -> None:
        """Make the call unless it was made, and store its result or error and its requests."""
        with self._turn:
            if self._is_known:
                return
            with noting() as self._contacts:
                try:
                    self._value = self._call()
                except Exception as error:  # noqa: BLE001 - `get` raises it in each rule that needs the answer
                    self._error = error
                    note_failure(error)
            self._is_known = True
