"""`Cluster`: one reading of a cluster, through which the `questions` of its services are asked.

    with Cluster(site) as cluster:          # asks nothing yet
        zookeeper_ensemble(cluster).table() # asks the members
        zookeeper_ensemble(cluster).led()   # the same answer

A guard, a check or a wait must not see a kept answer. So it never gets a `Cluster`: it makes one for each evaluation,
with `Cluster(site)` or, if it also reads hosts, with the `Afresh` that it was given.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from contextlib import AbstractContextManager, ExitStack
from functools import partial, update_wrapper, wraps
from typing import Any, ClassVar, Concatenate, Self

from runbook.site import Role, Site
lazy from runbook.engine.hosts import Hosts  # a healthy cluster is not asked over SSH


class Cluster:
    """The answers of a site's services, each asked at most once, when it is first needed.

    `hosts`: open connections to use. Without them, a reading that needs some opens its own, and `with` closes them.
    """

    patience: float | None = None
    """Seconds after which a daemon counts as hung; None leaves each client its own limit."""
    skips_silent: ClassVar[bool] = False
    """Whether a question first learns which daemons answer, so that no later one waits for the others again."""

    def __init__(self, site: Site, hosts: Hosts | None = None) -> None:
        self.site = site
        self._hosts = hosts
        self._opened = ExitStack()
        self._turn = threading.RLock()
        self._answers: dict[Hashable, KeptAnswer[Any]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self._opened.close()

    @property
    def hosts(self) -> Hosts:
        """The connections, for what only a host can tell."""
        with self._turn:
            if self._hosts is None:
                self._hosts = self._opened.enter_context(Hosts.of(self.site))
            return self._hosts

    def afresh(self, site: Site) -> Cluster:
        """Return a plain reading of `site` on the same connections, without any answer of this one."""
        return Cluster(site, self.hosts)

    def answer[T](self, question: Question[..., T], *arguments: Hashable, **options: Any) -> T:
        """Return the answer to a question, or raise its error. It is asked once, and then kept."""
        key = (question, arguments, *options.items())
        with self._turn:
            if key not in self._answers:
                call = partial(question.ask, self, *arguments, **options)
                self._answers[key] = self._new_answer(call, is_derived=question.is_derived)
            answer: KeptAnswer[T] = self._answers[key]
        return answer.get()

    def note(self, role: Role, host: str, answer: object, *, is_hidden: bool = False) -> None:
        """Take note of a daemon's answer or error, which a question returns among others. Only a diagnosis keeps it.

        `is_hidden`: its port refused the connection, but other daemons report that it may serve.
        """

    def _new_answer[T](self, call: Callable[[], T], *, is_derived: bool) -> KeptAnswer[T]:
        return KeptAnswer(call)


Afresh = Callable[[Site], Cluster]
"""Returns a new reading. `Cluster` itself is one; `Daemon.afresh` and `reading_over` reuse open connections."""


def reading_over(hosts: Hosts) -> Afresh:
    """Return a function that makes new readings on these connections."""
    return partial(Cluster, hosts=hosts)


class Question[**P, T]:
    """A function `ask(cluster, …)` that asks a service. A reading calls it once for the same arguments."""

    def __init__(self, ask: Callable[Concatenate[Any, P], T], *, is_derived: bool = False) -> None:
        update_wrapper(self, ask)
        self.ask = ask
        self.is_derived = is_derived

    def __call__(self, cluster: Cluster, /, *arguments: P.args, **options: P.kwargs) -> T:
        return cluster.answer(self, *arguments, **options)


def question[**P, T](ask: Callable[Concatenate[Any, P], T]) -> Question[P, T]:
    """Declare a `Question`. If its result can hold errors, it reports each daemon with `Cluster.note`."""
    return Question(ask)


def derived_question[**P, T](ask: Callable[Concatenate[Any, P], T]) -> Question[P, T]:
    """Declare a `Question` that only evaluates facts. In a diagnosis, its reads travel with those of the rules."""
    return Question(ask, is_derived=True)


def client_question[C, **P, T](
    connect: Callable[[Cluster], AbstractContextManager[C]], method: Callable[Concatenate[C, P], T]
) -> Question[P, T]:
    """Declare the `Question` that one method of a client answers."""

    @wraps(method)
    def ask(cluster: Cluster, /, *arguments: P.args, **options: P.kwargs) -> T:
        with connect(cluster) as client:
            answer: T = getattr(client, method.__name__)(*arguments, **options)
        return answer

    return Question(ask)


class KeptAnswer[T]:
    """The result or the error of a call that several threads may need."""

    def __init__(self, call: Callable[[], T]) -> None:
        self._call = call
        self._turn = threading.Lock()
        self._is_known = False
        self._error: Exception | None = None
        self._value: T

    def get(self) -> T:
        """Return the result or raise the error, making the call first if needed."""
        self._call_once()
        if self._error is not None:
            raise self._error
        return self._value

    def _call_once(self) -> None:
        with self._turn:
            if self._is_known:
                return
            try:
                self._value = self._call()
            except Exception as error:  # noqa: BLE001 - `get` raises it for each caller
                self._error = error
            self._is_known = True
