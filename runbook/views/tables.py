"""Tables: a DataFrame as the result of a notebook's cell.

A notebook shows a `Table` as HTML, which can be searched and sorted if it is large; a terminal shows it as text.
`Table.frame` is the DataFrame for further use. Nothing is loaded from the network: the output of a large table includes
the DataTables library (by itables).
"""

from __future__ import annotations

import html
import io
import shutil
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from runbook.secrets import mask
from runbook.views.excerpts import excerpt_html
from runbook.views.marks import LITERAL, tone

if TYPE_CHECKING:  # pandas and rich take longer to import than most chapters take to open
    import pandas as pd
    from pandas.io.formats.style_render import CSSDict
    from rich.console import Console, ConsoleOptions, RenderResult
    from rich.table import Table as RichTable

LARGE = 31
"""Minimum number of rows for a table that can be searched and sorted."""
WIDEST = 100
"""Maximum width of a table in a message, in characters, even if the terminal is wider."""
READABLE = 12
"""Minimum width of a cell in characters, unless its text is shorter. A table that does not fit is shown as a list."""


@dataclass(frozen=True, repr=False)
class Table:
    """A DataFrame with a caption.

    Cells in the columns `states` are coloured by their words (`marks.tone`). Cells in the columns `literal` keep their
    line breaks, in a fixed-width font; those in the columns `logs` also are masked, and collapsed to the relevant
    lines. The index is shown if it has a name.
    """

    frame: pd.DataFrame
    caption: str = ""
    states: tuple[str, ...] = ()
    literal: tuple[str, ...] = field(default=(), kw_only=True)
    logs: tuple[str, ...] = field(default=(), kw_only=True)

    def __post_init__(self) -> None:
        if masked := {name: self.frame[name].map(_masked) for name in self.logs if name in self.frame}:
            object.__setattr__(self, "frame", self.frame.assign(**masked).astype(self.frame.dtypes.to_dict()))

    @property
    def large(self) -> bool:
        """Whether the table is shown with search and sorting."""
        return len(self.frame) >= LARGE

    @property
    def _columns(self) -> pd.DataFrame:
        """The frame, with the index as a column if the index has a name."""
        return self.frame.reset_index(drop=self.frame.index.name is None)

    def _repr_html_(self) -> str:
        return f'<div class="{LITERAL}">{self._searchable() if self.large else self.static_html()}</div>'

    def static_html(self, most: int | None = None) -> str:
        """Return HTML that needs no script, with the first `most` rows or all."""
        columns = self._columns.head(most) if most is not None else self._columns
        logs = columns.columns.intersection(list(self.logs))
        styler = columns.style.format(_plain, escape="html", na_rep="").set_caption(html.escape(self.caption)).hide()
        styler = styler.format(excerpt_html, subset=logs) if len(logs) else styler
        styler = styler.format_index(escape="html", axis="columns").set_table_styles(_STYLES, overwrite=False)
        for names, css in ((self.states, _css), (self.literal, lambda _: _LITERAL)):
            styler = styler.map(css, subset=columns.columns.intersection(list(names)))
        more = f"<p>and {len(self.frame) - len(columns):,} more</p>" if len(columns) < len(self.frame) else ""
        return f"{styler.to_html()}{more}"

    def _searchable(self) -> str:
        import itables  # the import takes a quarter of a second, and large tables are rare
        from itables.javascript import generate_init_offline_itables_html

        columns = self._columns
        frame = columns.copy()
        for column in columns:
            if columns[column].dtype.kind not in _SORTED_BY_VALUE:
                frame[column] = blank_missing(columns[[column]])[column].map(_escaped)
        for column in frame.columns.intersection(list(self.states)):
            frame[column] = [f'<span style="{_css(value)};padding:0 .4em">{value}</span>' for value in frame[column]]
        for column in frame.columns.intersection(list(self.logs)):
            frame[column] = [excerpt_html(value) for value in columns[column]]
        library = generate_init_offline_itables_html(itables.options.dt_bundle)
        table = itables.to_html_datatable(
            frame,
            caption=html.escape(self.caption),
            connected=False,
            display_logo_when_loading=False,
            allow_html=True,  # escaped above
            showIndex=False,
            maxBytes=0,
            classes="display compact cell-border",
            style="table-layout:auto;width:100%;caption-side:top",
        )
        return f"{library}{_DARK}{table}"

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield _text_table(blank_missing(self._columns), self.states, title=self.caption or None, title_justify="left")

    def __repr__(self) -> str:
        frame = self._columns.to_string(index=False)
        return f"{self.caption}\n{frame}" if self.caption else frame


def _masked(cell: object) -> object:
    return mask(cell) if isinstance(cell, str) else cell


def blank_missing(frame: pd.DataFrame) -> pd.DataFrame:
    """Return the frame with an empty string in place of each missing value, even in numeric columns."""
    return frame.astype(object).fillna("")  # pandas 3 refuses strings in numeric columns


def text_rows(frame: pd.DataFrame) -> list[dict[str, str]]:
    """Return the rows of the frame as texts by column name, with an empty text for each missing value."""
    records = blank_missing(frame).to_dict("records")
    return [{str(name): _plain(value) for name, value in record.items()} for record in records]


def folded(frame: pd.DataFrame, width: int | None = None) -> str:
    """Return the frame as text for messages, in lines of at most `width` characters. Long cells are wrapped, not cut.

    If the columns do not fit, each row is shown as a list of `column: value`. Without `width` the text fits the
    terminal, and is at most `WIDEST` characters wide.
    """
    from rich.console import Console
    from rich.text import Text

    width = width or min(shutil.get_terminal_size((WIDEST, 24)).columns, WIDEST)
    rows = text_rows(frame)
    console = Console(width=width, file=io.StringIO(), color_system=None, legacy_windows=False)
    with console.capture() as captured:
        if rows and _least_width(rows) > width:
            for row in rows:
                console.print(Text("\n".join(f"{name}: {value}" for name, value in row.items() if value)))
                console.print()
        else:
            console.print(_text_table(frame, box=None))
    return "\n".join(line.rstrip() for line in captured.get().rstrip().splitlines())


def _least_width(rows: list[dict[str, str]]) -> int:
    """Return the minimum width of a table, in characters, at which no cell wraps at less than `READABLE`."""

    def least(texts: Iterable[str]) -> int:
        return min(max(map(len, texts)), READABLE)

    return sum(least([name, *(row[name] for row in rows)]) + 1 for name in rows[0]) - 1


def _text_table(frame: pd.DataFrame, states: tuple[str, ...] = (), **options: Any) -> RichTable:
    from rich.table import Table as RichTable
    from rich.text import Text

    table = RichTable(show_edge=False, pad_edge=False, **options)
    for column in frame.columns:
        table.add_column(Text(str(column)), overflow="fold")
    for row in frame.itertuples(index=False, name=None):
        tones = [tone(value) if column in states else None for column, value in zip(frame.columns, row, strict=True)]
        table.add_row(
            *(Text(_plain(value), mark.style if mark else "") for value, mark in zip(row, tones, strict=True))
        )
    return table


def _plain(value: object) -> str:
    """Return a value as text, and a float without trailing zeros: 0.1, not 0.100000."""
    return f"{value:.6g}" if isinstance(value, float) else str(value)


def _escaped(value: object) -> str:
    return html.escape(_plain(value))


def _css(value: object) -> str:
    mark = tone(value)
    wrap = ";white-space:nowrap" if len(str(value)) < 24 else ""
    return f"background-color:{mark.tint}{wrap}" if mark else ""


_STYLES: list[CSSDict] = [
    {"selector": "caption", "props": "caption-side:top;text-align:left;font-weight:600;padding:.3em 0"},
    {"selector": "th", "props": "text-align:left;vertical-align:top;white-space:nowrap"},
    {"selector": "td", "props": "text-align:left;vertical-align:top;max-width:46em;overflow-wrap:break-word"},
]
_SORTED_BY_VALUE = "iufM"
"""The dtype kinds (numbers and times) that are passed to a searchable table without conversion to text."""
_LITERAL = "font-family:monospace;font-size:90%;white-space:pre-wrap"

# DataTables uses its dark colours if the page has the class `dark`, which JupyterLab does not set.
_DARK = """\
<script type="module">
  if (document.body.dataset.jpThemeLight === "false") document.documentElement.classList.add("dark");
</script>
"""
