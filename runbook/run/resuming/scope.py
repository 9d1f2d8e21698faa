"""The part of the runbook that a rollout runs: its range of sections, its hosts, and what an earlier attempt completed.

A rollout passes its scope to its Jupyter kernels in an environment variable, and `ChapterRun` reads it there.
"""

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

import msgspec

from runbook._util.decoding import from_json
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.engine.targets import READ_ONLY_HINT, SCOPE_VARIABLE, Limit, Targets
from runbook.errors import COMMAND_LINE, ParameterError, Problem
from runbook.run.resuming.interval import Span, parts, select
from runbook.site import Role, Site
lazy from runbook.run.notebooks import Notebook

ALSO_CHANGED: Mapping[Role, tuple[Role, ...]] = {
    "zookeeper": ("mesos_master", "mesos_slave", "marathon"),  # /etc/mesos/zk
    "mesos_master": ("mesos_slave", "marathon"),  # rsyslog
    "registry": ("docker",),  # trust in the registry
}
"""For a role that a chapter needs, the other roles whose hosts it changes."""


@dataclass(frozen=True)
class Completed:
    """A section that an earlier attempt completed. `call` is as in `SectionHistory`."""

    number: str
    title: str
    attempt: int
    call: str = ""

    def is_call(self, number: str, title: str, call: str) -> bool:
        """Return whether this is that call of a section. Records before format 4 know only number and title."""
        return (self.number, self.title) == (number, title) and self.call in ("", call)


@dataclass(frozen=True)
class Scope:
    """What a rollout runs. Strings are as given on the command line; empty if the option was omitted.

    first, last: numbers of chapters or sections (`4`, `4.2`), both included (`runbook.run.resuming.interval`).
    hosts: the names of the hosts that may be changed; all if empty.
    max_errors, max_concurrency: see `Targets`.
    attempt: the number of the attempt, from 1.
    completed, outcome: the sections of one chapter that are not run again, and the chapter's outcome so far.
    span: the part of one chapter that lies between `first` and `last`.
    notebook: the number of the chapter, or the name of the operation, that the kernel runs. heading: its notebook's.
    """

    first: str = ""
    last: str = ""
    hosts: tuple[str, ...] = ()
    max_errors: str = ""
    max_concurrency: str = ""
    attempt: int = 1
    completed: tuple[Completed, ...] = ()
    outcome: Outcome = Outcome.SKIPPED
    span: Span | None = None
    notebook: str = ""
    heading: str = ""

    @classmethod
    def of_options(cls, options: Mapping[str, Any]) -> Self:
        """Return the scope of a rollout from its options, as `options` returns them.

        Raises ParameterError for values that cannot be read, and for a selection that is given but empty.
        """
        hosts = tuple(filter(None, (name.strip() for name in (options.get("hosts") or "").split(","))))
        selections = {"from": options.get("from"), "to": options.get("to"), "hosts": hosts}
        problems = [
            _build_option_problem(
                name, "is empty, and would select nothing", "give a value, or omit the option to select all"
            )
            for name, selection in selections.items()
            if options.get(name) is not None and not selection
        ]
        for name in ("from", "to"):
            if options.get(name) and not re.fullmatch(r"\d{1,2}(\.\d{1,3})*", options[name], re.ASCII):
                message = f"expected the number of a chapter or section, got {options[name]!r}"
                problems.append(_build_option_problem(name, message, "for instance 4 or 4.2"))
        for name in ("max_errors", "max_concurrency"):
            try:
                Limit.parse("0" if options.get(name) is None else options[name])
            except ValueError as error:
                problems.append(_build_option_problem(name, str(error), "for instance 1 or 10%"))
        if problems:
            raise ParameterError(problems)
        first, last, errors, concurrency = (
            options.get(name) or "" for name in ("from", "to", "max_errors", "max_concurrency")
        )
        return cls(first, last, hosts, errors, concurrency)

    @classmethod
    def of_environment(cls) -> Self:
        """Return the scope that the rollout passed to this Jupyter kernel; without a rollout, everything."""
        return from_json(os.environ.get(SCOPE_VARIABLE, "{}"), cls)

    def environment(self) -> dict[str, str]:
        """Return the environment variable for the Jupyter kernel of a chapter."""
        return {SCOPE_VARIABLE: msgspec.json.encode(self).decode()}

    def options(self) -> dict[str, str]:
        """Return the options of the command line that lead to this scope, by name, without those that are empty."""
        options = self.selection() | {"max_errors": self.max_errors, "max_concurrency": self.max_concurrency}
        return {name: value for name, value in options.items() if value}

    def selection(self) -> dict[str, str]:
        """Return those of the `options` that select sections and hosts."""
        options = {"from": self.first, "to": self.last, "hosts": ",".join(self.hosts)}
        return {name: value for name, value in options.items() if value}

    @property
    def targets(self) -> Targets:
        """The limits on the hosts."""
        return Targets(
            frozenset(self.hosts) if self.hosts else None,
            Limit.parse(self.max_errors) if self.max_errors else None,
            Limit.parse(self.max_concurrency) if self.max_concurrency else None,
        )

    def validate(self, site: Site, mode: Mode) -> None:
        """Raise ParameterError if the site lacks a selected host, or, except in `verify`, has it as `read_only`."""
        names = [host.name for host in site.hosts]
        if missing := [name for name in self.hosts if name not in names]:
            message = f"the site has no host {', '.join(missing)}"
            raise ParameterError([_build_option_problem("hosts", message, f"its hosts are {', '.join(names)}")])
        read_only = [name for name in self.hosts if site.host(name).read_only]
        if read_only and mode is not Mode.VERIFY:
            message = f"`read_only` is set for {', '.join(read_only)} in the parameters"
            raise ParameterError([_build_option_problem("hosts", message, READ_ONLY_HINT)])

    def refuse_unconcerned(self, site: Site, needs: Iterable[Sequence[Role]]) -> None:
        """Raise ParameterError if no chapter concerns a selected host. `needs` has the roles that each one needs."""
        needed = list(needs)
        roles = {other for roles in needed for role in roles for other in (role, *ALSO_CHANGED.get(role, ()))}
        concerned = [host.name for host in site.hosts if roles.intersection(host.roles)]
        if self.hosts and needed and all(needed) and set(self.hosts).isdisjoint(concerned):
            message = f"the selected chapters do not concern {', '.join(self.hosts)}"
            raise ParameterError([_build_option_problem("hosts", message, f"they concern {', '.join(concerned)}")])

    def spans(self, notebooks: Sequence[Notebook], among: Sequence[Notebook] | None = None) -> dict[Notebook, Span]:
        """Return the notebooks that the range touches, each with the part that runs.

        The bounds are looked up in all `notebooks`; only those `among` them are returned. Raises ParameterError if a
        bound names nothing, the range is reversed, or no notebook is left.
        """
        by_section = "." in self.first + self.last  # reading the sections imports the chapters
        outline = {notebook.number: notebook.sections if by_section else () for notebook in notebooks}
        spans = select(outline, self.first, self.last)
        among = notebooks if among is None else among
        if not any(notebook.number in spans for notebook in among):
            message = f"no chapter from {self.first or 'the first'} to {self.last or 'the last'}"
            available = ", ".join(notebook.number for notebook in among)
            raise ParameterError([_build_option_problem("from", message, f"available: {available}")])
        return {notebook: spans[notebook.number] for notebook in among if notebook.number in spans}

    def choose(self, notebooks: Sequence[Notebook]) -> list[Notebook]:
        """Return the notebooks of the chapters that the range touches. Raises the errors of `spans`.

        If the notebooks do not exist, a bound stands for the chapter with its first number.
        """
        if all(notebook.path.exists() for notebook in notebooks):
            return list(self.spans(notebooks))
        return list(Scope(self.first.partition(".")[0], self.last.partition(".")[0]).spans(notebooks))

    def excludes(self, section: str, after: Sequence[str] = ()) -> bool:
        """Return whether a section is outside the range. `after` has the sections that were called before it.

        Without a `span` the order of execution is unknown, and the numbers of the 2016 guide are compared.
        """
        if self.span is not None:
            return not self.span.includes(section, after)
        number, first, last = parts(section), parts(self.first), parts(self.last)
        return bool(number) and (number < first or (bool(last) and number[: len(last)] > last))


EVERYTHING = Scope()


def _build_option_problem(name: str, message: str, hint: str) -> Problem:
    option = "--parallel" if name == "max_concurrency" else f"--{name.replace('_', '-')}"  # records keep the old key
    return Problem(COMMAND_LINE, 0, option, message, hint)
