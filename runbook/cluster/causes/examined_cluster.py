"""The reading of a diagnosis: a `Cluster` that also keeps the facts of hosts, and knows what gave no answer."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from runbook.cluster.causes.ailing_host import AilingHost
from runbook.cluster.causes.areas import AREA
from runbook.cluster.causes.baseline import Baseline
from runbook.cluster.causes.deferring import read_or_defer
from runbook.cluster.causes.gaps import Contacts, Obstacle, current_contacts, note, note_failure, noting
from runbook.cluster.causes.thresholds import Thresholds
from runbook.cluster.cluster import Cluster, KeptAnswer
from runbook.hosts.facts import HostFacts
from runbook.site import Role, Site
lazy from runbook.engine.hosts import Hosts

PATIENCE = 5.0
"""Timeout in seconds for a login, a program or a daemon during an interactive diagnosis."""


class ExaminedCluster(Cluster):
    """A cluster that may be in trouble, as rules and `status` read it.

    hosts: open connections to any selection of the site's hosts: rules ask the others too.
    limits, baseline: the thresholds, and the numbers of an earlier check for measuring growth.
    focus: the id of an app whose last failure is explained in any case, however old it is.
    """

    skips_silent = True

    def __init__(
        self,
        site: Site,
        hosts: Hosts | None = None,
        *,
        limits: Thresholds | None = None,
        baseline: Baseline | None = None,
        patience: float | None = PATIENCE,
        focus: str = "",
    ) -> None:
        super().__init__(site, None if hosts is None else hosts.whole_site())
        self.limits = limits or Thresholds()
        self.baseline = baseline or Baseline()
        self.patience = patience
        self.focus = focus
        self.time = time.time()
        """When the reading began, in seconds since 1970."""
        self._facts: dict[str, HostFacts] = {}

    def host(self, name: str) -> HostFacts:
        with self._turn:
            if name not in self._facts:
                source = self.hosts.reading(name)
                source.patience = self.patience
                self._facts[name] = AilingHost(source)
            return self._facts[name]

    def note(self, role: Role, host: str, answer: object, *, is_hidden: bool = False) -> None:
        note(AREA[role], host, answer, Obstacle.HIDDEN_PORT if is_hidden else None)

    def _new_answer[T](self, call: Callable[[], T], *, is_derived: bool) -> KeptAnswer[T]:
        return _NotedAnswer(call, is_derived)


class _NotedAnswer[T](KeptAnswer[T]):
    """An answer that rules wait for together (`deferring`), and that adds its requests to those of each (`gaps`)."""

    def __init__(self, call: Callable[[], T], is_derived: bool) -> None:
        super().__init__(partial(self._call_noting, call))
        self._contacts = Contacts()
        self._is_derived = is_derived

    def get(self) -> T:
        if self._is_derived:
            self._call_once()  # `NotReadYet` passes, and leaves it unanswered
        elif not self._is_known:
            read_or_defer(self._read, ())
        current_contacts().add(self._contacts)
        return super().get()

    def _read(self, _: Sequence[Any]) -> None:
        self._call_once()

    def _call_noting(self, call: Callable[[], T]) -> T:
        with noting() as self._contacts:
            try:
                return call()
            except Exception as error:
                note_failure(error)
                raise
