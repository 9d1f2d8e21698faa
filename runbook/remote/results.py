"""The results of a call: a table of hosts and steps, with the difference behind each cell."""

from __future__ import annotations

import html
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Self, TypeVar

from runbook._util.wording import first
from runbook.events import emit
from runbook.remote.diff import masked_diff
from runbook.remote.executions import views as execution_views
from runbook.remote.executions.execution import Execution
from runbook.remote.modes import Mode, Status
from runbook.secrets import mask_message
from runbook.views.frames import pd
from runbook.views.marks import LITERAL, MARKS, Mark, Tone

# Importing rich takes longer than the work on a few hosts, so it is imported only to show something.
if TYPE_CHECKING:
    from rich.console import Console, ConsoleOptions, RenderResult
    from rich.table import Table
    from rich.text import Text

BAD = frozenset({Status.FAILED, Status.UNREACHABLE})


@dataclass(frozen=True)
class StepResult:
    """The result of one step on one host. `seconds` is the time from the probe to the result.

    `uncertain`: in a plan, only the apply can tell whether the step changes anything.
    `routine`: every such run skips the step, so the terminal need not give the reason.
    `lists_tasks`: in a plan, the diff lists the tasks that its gate sums up.
    `lacks_room`: in a plan, the new tasks do not fit on the slaves.
    `files`: in a plan, the marks of the files that the step writes or watches (`file_marks.py`).
    `output`, `attempted`: if its script failed, the part of `summary` that it printed, and the diff of its change.
    `executions`: the scripts and requests of its change. They have events of their own.
    `machines`: if `host` is a service, the machines that the step concerns, such as the slave of a drain.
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
    files: Mapping[str, Sequence[str]] = field(default_factory=dict, kw_only=True, repr=False, compare=False)
    output: str = field(default="", kw_only=True, repr=False, compare=False)
    attempted: str = field(default="", kw_only=True, repr=False, compare=False)
    machines: Sequence[str] = field(default=(), kw_only=True, repr=False, compare=False)
    executions: Sequence[Execution] = field(default=(), kw_only=True, repr=False, compare=False)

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
        }

    def record(self) -> Self:
        """Write the result to the journal, with secrets masked, and return it as it was written."""
        masked = replace(self, summary=mask_message(self.summary), diff=masked_diff(self.diff))
        if self.output:
            masked = replace(masked, output=mask_message(self.output), attempted=masked_diff(self.attempted))
        optional = {
            "machines": list(self.machines),
            "files": self.files,
            "lists_tasks": self.lists_tasks,
            "lacks_room": self.lacks_room,
            "output": masked.output,
            "attempted": masked.attempted,
        }
        emit(event="step", **masked.row(), **{name: value for name, value in optional.items() if value})
        return masked


@dataclass(frozen=True)
class ApplyResult:
    """The results of one call: those of every step on every host."""

    name: str
    mode: Mode
    results: tuple[StepResult, ...]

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

    def failed_hosts(self, step: str) -> list[str]:
        """Return the hosts on which the step with this label failed."""
        return [result.host for result in self.having(Status.FAILED) if result.step == step]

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
        return pd.DataFrame(self.rows(), columns=["host", "step", "status", "summary", "diff", "seconds"])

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

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        from rich.syntax import Syntax
        from rich.text import Text

        yield Text(self.heading(), style="italic")
        if self.results:
            yield self._matrix() if self._width() <= options.max_width else self._list()
        for hosts, result in self._details():
            yield Text(f"\n{', '.join(hosts)}: {result.step}: {result.summary}", style="bold")
            if result.diff:
                yield Syntax(result.diff.rstrip("\n"), "diff", background_color="default", word_wrap=True)

    def _details(self) -> Iterator[tuple[list[str], StepResult]]:
        """Return what is shown below the table: each difference and error once, with the hosts that share it."""
        groups: dict[tuple[str, str, str], list[StepResult]] = {}
        for result in self.results:
            if result.status in BAD or result.diff:
                groups.setdefault((result.step, result.summary, result.diff), []).append(result)
        for group in groups.values():
            yield [result.host for result in group], group[0]

    def _grid(self) -> tuple[list[str], list[tuple[str, list[StepResult | None]]]]:
        return grid({(result.host, result.step): result for result in self.results})

    def _width(self) -> int:
        """Return the columns that the matrix needs in a terminal."""
        (first, *names), rows = self._grid()
        cells = max((len(result.status) + 2 for result in self.results), default=0)
        return max([len(first), *(len(name) for name, _ in rows)]) + sum(max(len(name), cells) + 3 for name in names)

    def _matrix(self) -> Table:
        from rich.table import Table

        head, rows = self._grid()
        table = Table(*head, show_edge=False, pad_edge=False)
        for name, cells in rows:
            table.add_row(name, *(_badge(result.status) if result else "" for result in cells))
        return table

    def _list(self) -> Table:
        """Return a row per step and status, with the hosts: it fits any terminal."""
        from rich.table import Table
        from rich.text import Text

        groups: dict[tuple[str, Status], list[str]] = {}
        for result in self.results:
            groups.setdefault((result.step, result.status), []).append(result.host)
        table = Table("step", "status", "hosts", show_edge=False, pad_edge=False)
        for (step, status), hosts in groups.items():
            table.add_row(Text(step, overflow="fold"), _badge(status), Text(first(hosts, 20)))
        return table

    def _repr_html_(self) -> str:
        return matrix_html(self.heading(), *self._grid()) + str(execution_views.for_notebook(self.executions))

    def _repr_mimebundle_(self, **_: object) -> dict[str, str]:
        """Return the text that a notebook stores beside the table. It leaves out the steps that are `ok`."""
        notable = tuple(result for result in self.results if result.status is not Status.OK)
        main_lines = execution_views.lines(self.executions, whole=False, with_steps=True)
        return {"text/plain": "\n".join([self._text(notable), *main_lines])}

    def __str__(self) -> str:
        return self._text(self.results)

    def _text(self, results: Iterable[StepResult]) -> str:
        lines = [self.heading()]
        lines += [
            f"  {result.host}: {result.step}: {result.status.value} {result.summary}".rstrip() for result in results
        ]
        return "\n".join(lines)


Cell = StepResult | Mark
"""The result of a step on a host, or the mark of a step that has none yet."""
Content = TypeVar("Content")


def grid(cells: Mapping[tuple[str, str], Content]) -> tuple[list[str], list[tuple[str, list[Content | None]]]]:
    """Return the head and the rows of a table of cells by host and step.

    It has a row per host, or per step if there are more steps than hosts. A single host always heads a column: it may
    be a service, such as `marathon`.
    """
    hosts, steps = (list(dict.fromkeys(names)) for names in ([host for host, _ in cells], [step for _, step in cells]))
    if len(steps) > len(hosts) or len(hosts) == 1:
        return ["step", *hosts], [(step, [cells.get((host, step)) for host in hosts]) for step in steps]
    return ["host", *steps], [(host, [cells.get((host, step)) for step in steps]) for host in hosts]


_STYLE = (
    "<style>.runbook-result td,.runbook-result th"  # JupyterLab aligns right, by a more specific selector
    "{text-align:left!important;vertical-align:top;min-width:9ch;overflow-wrap:anywhere}</style>"
)


def matrix_html(heading: str, head: Sequence[str], rows: Iterable[tuple[str, Sequence[Cell | None]]]) -> str:
    """Return a table of cells with a heading, or only the heading if there is no row. Differences open at a click."""
    names = "".join(f"<th>{html.escape(name)}</th>" for name in head)
    lines = [f"<tr><th>{html.escape(name)}</th>{_row(cells)}</tr>" for name, cells in rows]
    table = f"<table><thead><tr>{names}</tr></thead><tbody>{''.join(lines)}</tbody></table>" if lines else ""
    return f'<div class="runbook-result {LITERAL}">{_STYLE}<p><b>{html.escape(heading)}</b></p>{table}</div>'


def _row(cells: Sequence[Cell | None]) -> str:
    """Return the cells of a row. A summary that all hosts share gets one wide cell, in which a diff is readable."""
    results = [cell for cell in cells if isinstance(cell, StepResult) and cell.summary]
    contents = {(result.step, result.status, result.summary, result.diff) for result in results}
    if len(results) == len(cells) and len(contents) == 1:
        return _td(results[0], hosts=len(cells))
    return "".join(map(_td, cells))


def _td(result: Cell | None, hosts: int = 1) -> str:
    if result is None:
        return "<td></td>"
    if isinstance(result, Mark):
        return f"<td>{result.symbol}</td>"
    mark = MARKS[result.status]
    cell = f"{mark.symbol} {result.status}"
    span = ""
    if hosts > 1:
        cell += f" on all {hosts} hosts"
        span = f' colspan="{hosts}"'
    if result.summary:
        cell += f"<br>{html.escape(result.summary)}"
    if result.diff:
        cell = (
            f"<details><summary>{cell}</summary>"
            f'<pre style="text-align:left;margin:.3em 0">{_coloured(result.diff)}</pre></details>'
        )
    return f'<td{span} style="background:{mark.tone.tint}">{cell}</td>'


def _badge(status: Status) -> Text:
    from rich.text import Text

    mark = MARKS[status]
    return Text(f"{mark.symbol} {status}", style=mark.tone.style, no_wrap=True)


def _coloured(diff: str) -> str:
    """Return a diff as HTML. Backgrounds mark its lines, because they are readable on light and dark pages."""
    tints = {"+": Tone.GOOD.tint, "-": Tone.BAD.tint, "@": Tone.QUIET.tint}
    lines = []
    for line in diff.splitlines():
        escaped = html.escape(line)
        tint = tints.get(line[:1])
        lines.append(f'<span style="background:{tint}">{escaped}</span>' if tint else escaped)
    return "\n".join(lines)
