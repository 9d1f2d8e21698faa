"""Tables as HTML that is complete without a script, and small: a record stores each table twice."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from markupsafe import Markup, escape

from runbook.views.excerpts import excerpt_html
from runbook.views.marks import tone
from runbook.views.table_layout import LONGEST_WORD, READABLE, TextColumn, split

WIDTH = 74
"""The characters that fit the output of a cell in a notebook 700 pixels wide, in a wide font (DejaVu Sans)."""

STYLE = (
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
_CLASSES = {"number": "n", "literal": "pre", "log": "w"}


def render(columns: Sequence[TextColumn], caption: str, *, searchable: bool) -> str:
    """Return the columns as one table, or as several below each other if they are wider than `WIDTH`.

    A searchable table scrolls. Where the page runs scripts, it gets a search field, and a click on a heading sorts it.
    Without rows only the caption is shown.
    """
    if not any(column.cells for column in columns):
        return str(Markup("<p><b>{}</b> <small>(nothing to list)</small></p>").format(caption))
    tables = (
        _render_table(part, "" if position else caption) for position, part in enumerate(split(columns, WIDTH, gap=2))
    )
    if not searchable:
        return f'{STYLE}<div class="rb">{"".join(tables)}</div>'
    script = Path(__file__).with_suffix(".js").read_text(encoding="utf-8")
    boxes = "".join(f'<div class="rb large" tabindex="0">{table}</div>' for table in tables)
    return f"{STYLE}<div>{boxes}<script>{script}</script></div>"


def _render_table(columns: Sequence[TextColumn], caption: str) -> str:
    title = Markup("<caption>{}</caption>").format(caption) if caption else ""
    head = "".join(map(_render_heading, columns))
    rows = zip(*map(_format_cells, columns), strict=True)
    body = "".join(f"<tr>{''.join(row)}</tr>" for row in rows)
    return f"<table>{title}<thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"


def _render_heading(column: TextColumn) -> str:
    if column.kind == "number":
        return f'<th class="n">{escape(column.name)}</th>'
    width = min(column.width, READABLE)  # a long word gives way if the font is wide
    least = f' style="min-width:{width}ch"' if width > len(column.name) else ""
    return f"<th{least}>{escape(column.name)}</th>"


def _format_cells(column: TextColumn) -> list[str]:
    is_prose = max(map(len, column.cells), default=0) > _PROSE
    return [_render_cell(column.kind, text, is_prose=is_prose) for text in column.cells]


def _render_cell(kind: str, text: str, *, is_prose: bool) -> str:
    """Return a `td` element, styled for the kind of its column. A log is shown as an excerpt."""
    has_long_word = any(len(word) > LONGEST_WORD for word in text.split())
    name = _CLASSES.get(kind, "w" if has_long_word else "")
    attributes = f' class="{name}"' if name else ""
    if kind == "state" and (mark := tone(text)):
        attributes += f' style="background:{mark.tint}"'
    elif is_prose:  # an untrusted notebook, as a record's is, loses `STYLE`
        attributes += ' style="text-align:left"'
    return f"<td{attributes}>{excerpt_html(text) if kind == 'log' else escape(text)}</td>"
