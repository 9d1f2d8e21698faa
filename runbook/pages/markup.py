"""The HTML that pages have in common. Everything from outside is escaped."""

from collections.abc import Iterable, Sequence
from importlib.resources import files
from typing import Any
lazy from pathlib import Path

from markupsafe import Markup, escape
lazy import pandas as pd

from runbook._util.html_text import html
from runbook._util.wording import size
from runbook.pages.session import RUNNING
from runbook.pages.texts import ENGLISH, PageTexts
from runbook.views.marks import UNFINISHED, Mark, mark_of
lazy from runbook.engine.gates.request import GateRequest
lazy from runbook.engine.modes import Mode
lazy from runbook.errors import RunbookError
lazy from runbook.pages.session import ActionRun
lazy from runbook.records.summary import Summary
lazy from runbook.site import Site

ROWS = 50
"""Maximum number of rows of evidence, lines of a diff, and actions in the log."""


def style(package: str = "runbook.pages", name: str = "page.css") -> Markup:
    """Return a style sheet of one of the runbook's packages; by default that of all pages."""
    css = Markup(files(package).joinpath(name).read_text(encoding="utf-8"))  # trusted: a file of the runbook
    return html(t"<style>{css}</style>")


def heading(title: str, site: Site, mode: Mode, record: Path, texts: PageTexts = ENGLISH) -> Markup:
    """Return the top of a page: its title, site, mode and record."""
    shown_mode = html(t'<b class="rc-mode-{mode.value}">{mode.value}</b>')
    details = escape(texts.heading).format(
        html(t"<b>{site.name}</b>"), shown_mode, texts.effects[mode.value], mono(record)
    )
    return html(t'<div class="rc-heading"><h1>{title}</h1><p>{details}</p></div>')


def section(title: str) -> Markup:
    return html(t"<h2>{title}</h2>")


def mono(text: str | Path) -> Markup:
    return html(t'<span class="rc-mono">{text}</span>')


def quiet(text: str) -> Markup:
    """Return a paragraph of secondary text."""
    return html(t'<p class="rc-quiet">{text}</p>')


def definitions(terms: Iterable[tuple[str, str]]) -> Markup:
    """Return the content of a `dl` element, from pairs of term and value."""
    return Markup().join(html(t"<dt>{term}</dt><dd>{value}</dd>") for term, value in terms)


def error(failure: RunbookError | None) -> Markup:
    """Return the message of an error and its hint; empty without an error."""
    if failure is None:
        return Markup()
    hint = html(t"<br>{failure.hint}") if failure.hint else ""
    return html(t'<div class="rc-trouble" role="alert"><b>✗</b> {failure.message}{hint}</div>')


# actions


def question(request: GateRequest, texts: PageTexts = ENGLISH) -> Markup:
    """Return the question at a gate, with its evidence and the values that the change sets."""
    wrap = "white-space:pre-wrap;overflow-wrap:anywhere"
    values = html(t'<pre class="rc-mono" style="{wrap}">{request.values_text}</pre>') if request.values else ""
    return html(
        t'<div class="rc-question"><h3>{request.question}</h3><p class="rc-quiet">{texts.gate.format(request.name)}</p>'
        t"{evidence(request.evidence, texts)}{values}</div>"
    )


def action(run: ActionRun, progress: str, texts: PageTexts = ENGLISH) -> Markup:
    """Return HTML for an action: its status and label, then its progress, its error, or its summary and diff."""
    head = html(t"<h3>{_render_status(run)} {run.step.label}</h3>")
    if run.error is not None:
        return head + error(run.error)
    if run.result is None:
        return head + quiet(progress)
    lines = run.result.diff.splitlines()
    more = [texts.more.format(f"{len(lines) - ROWS:,}")] if len(lines) > ROWS else []
    shown = "\n".join([*lines[:ROWS], *more])
    diff = html(t'<pre class="rc-mono">{shown}</pre>') if lines else ""
    return head + html(t"<p>{run.result.summary}</p>{diff}")


def log(runs: Sequence[ActionRun], texts: PageTexts = ENGLISH) -> Markup:
    """Return an HTML table of the session's last `ROWS` actions, the newest first."""
    if not runs:
        return quiet(texts.no_actions)
    rows = []
    for run in reversed(runs[-ROWS:]):
        result = run.error.message if run.error else run.result.summary if run.result else ""
        rows.append((f"{run.started:%H:%M:%S}", _render_status(run), run.step.label, result))
    more = len(runs) - len(rows)
    note = quiet(texts.earlier.format(more)) if more else ""
    return table(("UTC", "", texts.action, texts.result), rows) + note


def summary(session: Summary, texts: PageTexts = ENGLISH) -> Markup:
    """Return the message that the session has ended."""
    place = escape(texts.record).format(mono(session.directory))
    return html(t'<div class="rc-ended" role="status"><b>{texts.ended}</b>: {session.outcome}. {place}</div>')


def badge(state: str, text: str = "", mark: Mark | None = None) -> Markup:
    """Return a state with its symbol and colour. `text` is shown instead of the state's own word."""
    mark = mark or mark_of(state)
    return html(t'<span class="rc-badge rc-{mark.tone.name.lower()}">{mark.symbol} {text or state}</span>')


def _render_status(run: ActionRun) -> Markup:
    return badge(run.status, mark=UNFINISHED if run.status == RUNNING else None)


# tables


def evidence(frame: pd.DataFrame | None, texts: PageTexts = ENGLISH) -> Markup:
    """Return the evidence at a gate as a table of at most ROWS rows, with bytes in a suitable unit."""
    if frame is None or frame.empty:
        return Markup()
    columns = [str(name) for name in frame.columns]

    def cell(name: str, value: Any) -> str:
        if pd.isna(value):
            return ""
        return size(int(value)) if name == "bytes" else str(value)

    rows = [
        tuple(cell(name, value) for name, value in zip(columns, row, strict=True))
        for row in frame.head(ROWS).itertuples(index=False)
    ]
    more = len(frame) - len(rows)
    note = quiet(texts.more.format(f"{more:,}")) if more > 0 else ""
    numbers = [position for position, name in enumerate(columns) if name == "bytes"]
    return table(["size" if name == "bytes" else name for name in columns], rows, numbers=numbers) + note


def table(head: Sequence[str], rows: Iterable[Sequence[str]], caption: str = "", numbers: Sequence[int] = ()) -> Markup:
    """Return an HTML table. `numbers` are the positions, from 0, of the columns to align right."""
    kinds = [Markup(' class="rc-number"') if column in numbers else "" for column in range(len(head))]
    headings = [html(t'<th scope="col"{kind}>{name}</th>') for kind, name in zip(kinds, head, strict=True)]

    def cells(values: Sequence[str]) -> list[Markup]:
        return [html(t"<td{kind}>{value}</td>") for kind, value in zip(kinds, values, strict=True)]

    title = html(t"<caption>{caption}</caption>") if caption else ""
    lines = [html(t"<tr>{cells(row)}</tr>") for row in rows]
    return html(
        t'<div class="rc-scroll"><table class="rc-table">{title}<thead><tr>{headings}</tr></thead>'
        t"<tbody>{lines}</tbody></table></div>"
    )
