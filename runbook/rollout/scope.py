"""The part of the runbook that a rollout runs: its range of sections, its hosts, and what an earlier attempt completed.

A rollout passes its scope to its Jupyter kernels in an environment variable, and `Chapter` reads it there.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

import msgspec

from runbook.errors import COMMAND_LINE, ParameterError, Problem
from runbook.outcomes import Outcome
from runbook.remote.targets import Limit, Targets
from runbook.site import Site

if TYPE_CHECKING:
    from runbook.rollout.notebooks import Notebook  # imports papermill, which a starting kernel does not need

VARIABLE = "RUNBOOK_SCOPE"
"""Environment variable that passes the scope of a rollout to its Jupyter kernels, as JSON."""


@dataclass(frozen=True)
class Completed:
    """A section that an earlier attempt completed."""

    number: str
    title: str
    attempt: int


@dataclass(frozen=True)
class Scope:
    """What a rollout runs. Strings are as given on the command line; empty if the option was omitted.

    first, last: numbers of chapters or sections (`4`, `4.2`), both included.
    hosts: the names of the hosts that may be changed; all if empty.
    max_errors, max_concurrency: see `Targets`.
    attempt: the number of the attempt, from 1.
    completed, outcome: the sections of one chapter that are not run again, and the chapter's outcome so far.
    """

    first: str = ""
    last: str = ""
    hosts: tuple[str, ...] = ()
    max_errors: str = ""
    max_concurrency: str = ""
    attempt: int = 1
    completed: tuple[Completed, ...] = ()
    outcome: Outcome = Outcome.OK

    @classmethod
    def of_options(cls, options: Mapping[str, Any]) -> Self:
        """Return the scope of a rollout from its options, as `options` returns them.

        Raises ParameterError for values that cannot be read.
        """
        problems = []
        for name in ("from", "to"):
            if options.get(name) and not re.fullmatch(r"\d{1,2}(\.\d{1,3})*", options[name], re.ASCII):
                message = f"expected the number of a chapter or section, got {options[name]!r}"
                problems.append(_problem(name, message, "for instance 4 or 4.2"))
        for name in ("max_errors", "max_concurrency"):
            try:
                Limit.parse(options.get(name) or "0")
            except ValueError as error:
                problems.append(_problem(name, str(error), "for instance 1 or 10%"))
        if problems:
            raise ParameterError(problems)
        hosts = tuple(filter(None, (name.strip() for name in (options.get("hosts") or "").split(","))))
        first, last, errors, concurrency = (
            options.get(name) or "" for name in ("from", "to", "max_errors", "max_concurrency")
        )
        return cls(first, last, hosts, errors, concurrency)

    @classmethod
    def of_environment(cls) -> Self:
        """Return the scope that the rollout passed to this Jupyter kernel; without a rollout, everything."""
        return msgspec.json.decode(os.environ.get(VARIABLE, "{}"), type=cls)

    def environment(self) -> dict[str, str]:
        """Return the environment variable for the Jupyter kernel of a chapter."""
        return {VARIABLE: msgspec.json.encode(self).decode()}

    def options(self) -> dict[str, str]:
        """Return the options of the command line that lead to this scope, by name, without those that are empty."""
        options = {"from": self.first, "to": self.last, "hosts": ",".join(self.hosts)}
        options |= {"max_errors": self.max_errors, "max_concurrency": self.max_concurrency}
        return {name: value for name, value in options.items() if value}

    @property
    def targets(self) -> Targets:
        """The limits on the hosts."""
        return Targets(
            frozenset(self.hosts) if self.hosts else None,
            Limit.parse(self.max_errors) if self.max_errors else None,
            Limit.parse(self.max_concurrency) if self.max_concurrency else None,
        )

    def validate(self, site: Site) -> None:
        """Raise ParameterError if the site lacks a selected host."""
        names = [host.name for host in site.hosts]
        if missing := [name for name in self.hosts if name not in names]:
            message = f"the site has no host {', '.join(missing)}"
            raise ParameterError([_problem("hosts", message, f"its hosts are {', '.join(names)}")])

    def choose(self, notebooks: Sequence[Notebook]) -> list[Notebook]:
        """Return the notebooks of the chapters that the range touches. Raises ParameterError if there is none."""
        first, last = _parts(self.first) or (0,), _parts(self.last) or (99,)
        chosen = [notebook for notebook in notebooks if first[0] <= int(notebook.number) <= last[0]]
        if not chosen:
            available = ", ".join(notebook.number for notebook in notebooks)
            message = f"no chapter from {self.first or 'the first'} to {self.last or 'the last'}"
            raise ParameterError([_problem("from", message, f"available: {available}")])
        return chosen

    def excludes(self, section: str) -> bool:
        """Return whether the section with this number is outside the range.

        Sections are compared by their numbers in the document, whatever their order in the notebook.
        """
        number, first, last = _parts(section), _parts(self.first), _parts(self.last)
        return bool(number) and (number < first or (bool(last) and number[: len(last)] > last))


EVERYTHING = Scope()


def _parts(number: str) -> tuple[int, ...]:
    """Return the numbers at the beginning of a section's number: (2, 2, 7) for `2.2.7 lines`."""
    match = re.match(r"\d+(\.\d+)*", number)
    return tuple(map(int, match[0].split("."))) if match else ()


def _problem(name: str, message: str, hint: str) -> Problem:
    return Problem(COMMAND_LINE, 0, f"--{name.replace('_', '-')}", message, hint)
