"""The table of hosts and steps in which results were shown up to 0.7.0. `ApplyResult.arrange` has replaced it."""

from __future__ import annotations

import html
from collections.abc import Iterable, Mapping, Sequence
from typing import TypeVar

from runbook.remote.results import StepResult
from runbook.views.marks import LITERAL, MARKS, Mark, Tone

UNFOLDED = 4
"""Up to this number of scripts, a notebook showed their main lines without a click."""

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
    lines = [f"<tr><th>{html.escape(name)}</th>{_render_row(cells)}</tr>" for name, cells in rows]
    table = f"<table><thead><tr>{names}</tr></thead><tbody>{''.join(lines)}</tbody></table>" if lines else ""
    return f'<div class="runbook-result {LITERAL}">{_STYLE}<p><b>{html.escape(heading)}</b></p>{table}</div>'


def _render_row(cells: Sequence[Cell | None]) -> str:
    """Return the cells of a row. A summary that all hosts share gets one wide cell, in which a diff is readable."""
    results = [cell for cell in cells if isinstance(cell, StepResult) and cell.summary]
    contents = {(result.step, result.status, result.summary, result.diff) for result in results}
    if len(results) == len(cells) and len(contents) == 1:
        return _render_cell(results[0], hosts=len(cells))
    return "".join(map(_render_cell, cells))


def _render_cell(result: Cell | None, hosts: int = 1) -> str:
    """Return a `td` element with a step's status, summary and folded diff. It spans `hosts` columns."""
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
            f'<pre style="text-align:left;margin:.3em 0">{_render_diff(result.diff)}</pre></details>'
        )
    return f'<td{span} style="background:{mark.tone.tint}">{cell}</td>'


def _render_diff(diff: str) -> str:
    """Return a diff as HTML. Backgrounds mark its lines, because they are readable on light and dark pages."""
    tints = {"+": Tone.GOOD.tint, "-": Tone.BAD.tint, "@": Tone.QUIET.tint}
    lines = []
    for line in diff.splitlines():
        escaped = html.escape(line)
        tint = tints.get(line[:1])
        lines.append(f'<span style="background:{tint}">{escaped}</span>' if tint else escaped)
    return "\n".join(lines)
