"""The results of a call: one for each step on each host. `result_table.py` arranges them for people."""

from __future__ import annotations  # public attributes without a value stay listed in the `__dict__` of their class

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Self

from markupsafe import Markup
lazy import pandas as pd
lazy from rich.console import Console, ConsoleOptions, RenderResult

from runbook.engine.diff import masked_diff
from runbook.engine.modes import Mode, Status
from runbook.engine.result_table import ResultTable
from runbook.events import emit
from runbook.hosts.executions import views as execution_views
from runbook.hosts.executions.execution import Execution
from runbook.secrets import mask_message
from runbook.views.cells import to_typed
from runbook.views.change_table import ChangeTable
from runbook.views.lines import fitted

BAD = frozenset({Status.FAILED, Status.UNREACHABLE})


@dataclass(frozen=True)
class StepResult:
    """The result of one step on one host. `seconds` is the time from the probe to the result.

    `uncertain`: in a plan, only the apply can tell whether the step changes anything.
    `routine`: every such run skips the step, so the terminal need not give the reason.
    `lists_tasks`: in a plan, the diff lists the tasks that its gate sums up.
    `lacks_room`: in a plan, the new tasks do not fit on the slaves.
    `of_other_record`: the step is a rollback of what another record has written.
    `files`: in a plan, the marks of the files that the step writes or watches (`file_marks.py`).
    `touches`: in a plan, the files that its change alters.
    `output`, `attempted`: if its script failed, the part of `summary` that it printed, and the diff of its change.
    `executions`: the scripts and requests of its change. They have events of their own.
    `machines`: if `host` is a service, the machines that the step concerns, such as the slave of a drain.
    `blamed`: if `host` is a service, the hosts that its failure blames (`CheckOutcome`).
    `values`: of a step that is `ok`, the few values that the host has, masked. They are not recorded.
    """

    host: str
    step: str
    status: Status
    summary: str = ""
    diff: str = ""
    seconds: float = 0.0
    uncertain: bool = field(default=False, kw_only=True)
    routine: bool = field(default=False, kw_only=True, compare=False)
    lists_tasks: bool = field(default=False, kw_only=True, repr=False, compare=False)
    lacks_room: bool = field(default=False, kw_only=True, repr=False, compare=False)
    of_other_record: bool = field(default=False, kw_only=True, repr=False, compare=False)
    files: Mapping[str, Sequence[str]] = field(default_factory=dict, kw_only=True, repr=False, compare=False)
    touches: Sequence[str] = field(default=(), kw_only=True, repr=False, compare=False)
    output: str = field(default="", kw_only=True, repr=False, compare=False)
    attempted: str = field(default="", kw_only=True, repr=False, compare=False)
    machines: Sequence[str] = field(default=(), kw_only=True, repr=False, compare=False)
    blamed: Sequence[str] = field(default=(), kw_only=True, repr=False, compare=False)
    executions: Sequence[Execution] = field(default=(), kw_only=True, repr=False, compare=False)
    values: Sequence[str] = field(default=(), kw_only=True, repr=False, compare=False)

    def row(self) -> dict[str, object]:
        """Return the result as the journal stores it."""
        return {
            "host": self.host,
            "step": self.step,
            "status": self.status.value,
            "summary": self.summary,
            "diff": self.diff,
            "seconds": round(self.seconds, 3),
            **({"uncertain": True} if self.uncertain else {}),
            **({"routine": True} if self.routine else {}),
            **({"of_other_record": True} if self.of_other_record else {}),
        }

    def record(self) -> Self:
        """Write the result to the journal, with secrets masked, and return it as it was written."""
        masked = replace(self, summary=mask_message(self.summary), diff=masked_diff(self.diff))
        if self.output:
            masked = replace(masked, output=mask_message(self.output), attempted=masked_diff(self.attempted))
        optional = {
            "machines": list(self.machines),
            "blamed": list(self.blamed),
            "files": self.files,
            "touches": list(self.touches),
            "lists_tasks": self.lists_tasks,
            "lacks_room": self.lacks_room,
            "output": masked.output,
            "attempted": masked.attempted,
        }
        emit(event="step", **masked.row(), **{name: value for name, value in optional.items() if value})
        return masked


@dataclass(frozen=True)
class ApplyResult:
    """The results of one call: those of every step on every host. `addresses` are those of the hosts, if known."""

    name: str
    mode: Mode
    results: tuple[StepResult, ...]
    addresses: Mapping[str, str] = field(default_factory=dict, kw_only=True, repr=False, compare=False)

    def __iter__(self) -> Iterator[StepResult]:
        return iter(self.results)

    @property
    def hosts(self) -> list[str]:
        """The names of the hosts, in order."""
        return list(dict.fromkeys(result.host for result in self.results))

    @property
    def steps(self) -> list[str]:
        """The labels of the steps, in order."""
        return list(dict.fromkeys(result.step for result in self.results))

    def having(self, *statuses: Status) -> tuple[StepResult, ...]:
        """Return the results with one of these statuses."""
        return tuple(result for result in self.results if result.status in statuses)

    @property
    def counts(self) -> Counter[Status]:
        """The number of results with each status."""
        return Counter(result.status for result in self.results)

    @property
    def changed(self) -> bool:
        """Whether anything was changed, or would be changed in mode `apply`."""
        return bool(self.having(Status.CHANGED, Status.WOULD_CHANGE))

    @property
    def failed(self) -> bool:
        """Whether any step failed, or any host could not be reached."""
        return bool(self.having(*BAD))

    def rows(self) -> list[dict[str, object]]:
        """Return the results as the journal stores them."""
        return [result.row() for result in self.results]

    @property
    def frame(self) -> pd.DataFrame:
        """A row per host and step."""
        cells = pd.DataFrame(self.rows(), columns=["host", "step", "status", "summary", "diff", "seconds"])
        return to_typed(cells.astype({"seconds": float}))

    @property
    def executions(self) -> list[Execution]:
        """The scripts and requests of all changes; in a plan, the scripts that are known."""
        return [execution for result in self.results for execution in result.executions]

    def heading(self) -> str:
        """Return the name and mode of the call, and the number of results with each status."""
        counts = ", ".join(f"{count} {status.value}" for status, count in sorted(self.counts.items()))
        return f"{self.name or 'steps'} ({self.mode.value}): {counts or 'nothing to do'}"

    def problems(self) -> str:
        """Return a line for each failed step, and one for each host that could not be reached."""
        failed = [f"{result.host}: {result.step}: {result.summary}" for result in self.having(Status.FAILED)]
        unreachable: dict[str, str] = {}
        for result in self.having(Status.UNREACHABLE):
            unreachable.setdefault(result.host, f"{result.host}: {result.summary}")
        return "\n".join([*failed, *unreachable.values()])

    def arrange(self) -> ChangeTable:
        """Return the results as they are shown: failures and changes first, with their values."""
        return ResultTable(self.name, self.mode, self.results, self.addresses).build()

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield from fitted(self.arrange().list_lines(), options.max_width)

    def _repr_html_(self) -> Markup:
        return self.arrange().format_html() + execution_views.for_notebook(self.executions)

    def _repr_mimebundle_(self, **_: object) -> dict[str, str]:
        """Return the text that a notebook stores beside the table: its visible part."""
        return {"text/plain": self.arrange().format_text()}

    def __str__(self) -> str:
        lines = [f"  {result.host}: {result.step}: {result.status.value} {result.summary}" for result in self.results]
        return "\n".join([self.heading(), *map(str.rstrip, lines)])
