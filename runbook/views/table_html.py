"""Tables as HTML that is complete without a script, and small: a record stores each table twice."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from markupsafe import Markup

from runbook._util.html_text import html
from runbook.views.excerpts import excerpt_html
from runbook.views.marks import tone

STYLE = Markup(
    "<style>"
    ".rb{overflow:auto}.rb.large{max-height:32em}"
    ".rb table{margin:0 0 .8em}"
    ".rb caption{caption-side:top;text-align:left;font-weight:600;padding:.3em 0}"
    ".rb td,.rb th{text-align:left!important;vertical-align:top}"
    ".rb .n{text-align:right!important}"
    ".rb .w,.rb .pre{overflow-wrap:anywhere}"
    ".rb .pre{font:90% monospace;white-space:pre-wrap}"
    "</style>"
)
"""The style of tables in a `div` of the class `rb`. JupyterLab aligns all cells right, by a more specific selector."""

_PROSE = 30
"""A column with a longer cell is hard to read if it is aligned right."""
_READABLE = 12
"""Minimum width of a cell in characters, unless its text is shorter."""
_LONGEST_WORD = 18
"""Longer words, such as digests and ids of tasks, may be broken anywhere: a browser copies them whole."""
_CLASSES = {"number": "n", "literal": "pre", "log": "w"}


@dataclass(frozen=True)
class TextColumn:
    """A column as text. `kind` is `number`, `state`, `literal`, `log` or `text`."""

    name: str
    cells: Sequence[str]
    kind: str = "text"


def render(columns: Sequence[TextColumn], caption: str, *, searchable: bool) -> Markup:
    """Return the columns as a table, which scrolls sideways if the browser cannot fit it.

    A searchable table has a limited height. Where the page runs scripts, it gets a search field, and a click on a
    heading sorts it. Without rows only the caption is shown.
    """
    if not any(column.cells for column in columns):
        return html(t"<p><b>{caption}</b> <small>(nothing to list)</small></p>")
    table = _render_table(columns, caption)
    if not searchable:
        return html(t'{STYLE}<div class="rb">{table}</div>')
    script = Markup(Path(__file__).with_suffix(".js").read_text(encoding="utf-8"))
    return html(t'{STYLE}<div><div class="rb large" tabindex="0">{table}</div><script>{script}</script></div>')


def _render_table(columns: Sequence[TextColumn], caption: str) -> Markup:
    title = html(t"<caption>{caption}</caption>") if caption else ""
    head = [_render_heading(column) for column in columns]
    rows = zip(*map(_format_cells, columns), strict=True)
    body = [html(t"<tr>{row}</tr>") for row in rows]
    return html(t"<table>{title}<thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>")


def _render_heading(column: TextColumn) -> Markup:
    if column.kind == "number":
        return html(t'<th class="n">{column.name}</th>')
    width = min(max(map(len, column.cells), default=0), _READABLE)
    least = html(t' style="min-width:{width}ch"') if width > len(column.name) else ""
    return html(t"<th{least}>{column.name}</th>")


def _format_cells(column: TextColumn) -> list[Markup]:
    is_prose = max(map(len, column.cells), default=0) > _PROSE
    return [_render_cell(column.kind, text, is_prose=is_prose) for text in column.cells]


def _render_cell(kind: str, text: str, *, is_prose: bool) -> Markup:
    """Return a `td` element, styled for the kind of its column. A log is shown as an excerpt."""
    has_long_word = any(len(word) > _LONGEST_WORD for word in text.split())
    name = _CLASSES.get(kind, "w" if has_long_word else "")
    attributes = html(t' class="{name}"') if name else Markup()
    if kind == "state" and (mark := tone(text)):
        attributes += html(t' style="background:{mark.tint}"')
    elif is_prose:  # an untrusted notebook, as a record's is, loses `STYLE`
        attributes += Markup(' style="text-align:left"')
    content = excerpt_html(text) if kind == "log" else text
    return html(t"<td{attributes}>{content}</td>")
