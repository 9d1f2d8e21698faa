"""Tables: a DataFrame as the result of a notebook's cell.

A notebook shows a `Table` as HTML, which can be searched and sorted if it is large; a terminal shows it as text.
`Table.frame` is the DataFrame for further use, with typed columns (see the module `cells`).
rich fits the columns into a terminal.
"""

from __future__ import annotations

import io
import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from numbers import Real
from typing import TYPE_CHECKING, Any

from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.stdio import VISIBLE
from runbook.secrets import mask
from runbook.views import table_html
from runbook.views.cells import to_typed
from runbook.views.marks import LITERAL, tone
from runbook.views.table_html import TextColumn

if TYPE_CHECKING:  # pandas and rich take longer to import than most chapters take to open
    import pandas as pd
    from rich.console import Console, ConsoleOptions, RenderResult

LARGE = 31
"""Minimum number of rows for a table that can be searched and sorted."""
WIDEST = 100
"""Maximum width of a table in a message, in characters, even if the terminal is wider."""


@dataclass(frozen=True, repr=False)
class Table:
    """A DataFrame with a caption.

    Cells in the columns `states` are coloured by their words (`marks.tone`). Cells in the columns `literal` keep their
    line breaks, in a fixed-width font; those in the columns `logs` also are masked, and collapsed to the relevant
    lines. The columns `hidden` are in the frame for programs, and are not shown. The index is shown if it has a name.
    `headings` has the heading of each column whose name is not for people.

    The DataFrame that is passed is shown and recorded, and is kept as `cells`. `frame` has its values, with dtypes.
    """

    frame: pd.DataFrame
    caption: str = ""
    states: tuple[str, ...] = ()
    literal: tuple[str, ...] = field(default=(), kw_only=True)
    logs: tuple[str, ...] = field(default=(), kw_only=True)
    hidden: tuple[str, ...] = field(default=(), kw_only=True)
    headings: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    _origin: tuple[pd.DataFrame, pd.DataFrame] | None = field(default=None, kw_only=True, compare=False)
    """The frame and its cells. It is a field so that `dataclasses.replace` keeps the texts."""

    def __post_init__(self) -> None:
        """Mask the `logs` columns, keep the given texts as `cells`, and replace `frame` by their typed values."""
        cells = self.cells
        if masked := {name: cells[name].map(_mask_cell) for name in self.logs if name in cells}:
            cells = cells.assign(**masked).astype(cells.dtypes.to_dict())
        object.__setattr__(self, "frame", to_typed(cells))
        object.__setattr__(self, "_origin", (self.frame, cells))

    @property
    def cells(self) -> pd.DataFrame:
        """All columns with the texts that people see. Evidence and journals take these, not `frame`."""
        if self._origin is not None and self._origin[0] is self.frame:
            return self._origin[1]
        return self.frame

    @property
    def large(self) -> bool:
        """Whether the table is shown with search and sorting."""
        return len(self.frame) >= LARGE

    @property
    def shown(self) -> pd.DataFrame:
        """The cells without the hidden columns, and with the index as a column if the index has a name."""
        frame = self.cells.drop(columns=list(self.hidden)) if self.hidden else self.cells
        return frame.reset_index(drop=frame.index.name is None)

    def _text_columns(self, most: int | None = None) -> list[TextColumn]:
        kinds = {"state": self.states, "literal": self.literal, "log": self.logs}
        columns = _text_columns(self.shown.iloc[:most], {name: kind for kind, names in kinds.items() for name in names})
        return [replace(column, name=self.headings.get(column.name, column.name)) for column in columns]

    def _repr_html_(self) -> Markup:
        content = table_html.render(self._text_columns(), self.caption, searchable=self.large)
        return html(t'<div class="{LITERAL}">{content}</div>')

    def static_html(self, most: int | None = None) -> Markup:
        """Return HTML that needs no script, with the first `most` rows or all."""
        table = table_html.render(self._text_columns(most), self.caption, searchable=False)
        if most is None or most >= len(self.frame):
            return table
        return html(t"{table}<p>and {len(self.frame) - most:,} more</p>")

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        return _draw_columns(self._text_columns(), console, options, self.caption)

    def __repr__(self) -> str:
        columns = [
            [column.name, *(cell.replace("\n", "\\n") for cell in column.cells)] for column in self._text_columns()
        ]
        widths = [max(map(len, column)) for column in columns]
        lines = ["  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in zip(*columns, strict=True)]
        return "\n".join([self.caption, *lines] if self.caption else lines).translate(VISIBLE)


def _mask_cell(cell: object) -> object:
    return mask(cell) if isinstance(cell, str) else cell


def blank_missing(frame: pd.DataFrame) -> pd.DataFrame:
    """Return the frame with an empty string in place of each missing value, even in numeric columns."""
    return frame.astype(object).fillna("")  # pandas 3 refuses strings in numeric columns


def text_rows(frame: pd.DataFrame) -> list[dict[str, str]]:
    """Return the rows of the frame as texts by column name, with an empty text for each missing value."""
    records = blank_missing(frame).to_dict("records")
    return [{str(name): _format_value(value) for name, value in record.items()} for record in records]


def folded(frame: pd.DataFrame, width: int | None = None) -> str:
    """Return the frame as text for messages, in lines of at most `width` characters. Long cells are wrapped, not cut.

    Without `width` the text fits the terminal, and is at most `WIDEST` characters wide.
    """
    from rich.console import Console

    width = width or min(shutil.get_terminal_size((WIDEST, 24)).columns, WIDEST)
    output = io.StringIO()
    console = Console(width=width, file=output, color_system=None, legacy_windows=False, force_jupyter=False)
    for part in _draw_columns(_text_columns(frame, {}), console, console.options, box=None):
        console.print(part)
    return "\n".join(line.rstrip() for line in output.getvalue().rstrip().splitlines())


def _text_columns(frame: pd.DataFrame, kinds: Mapping[str, str]) -> list[TextColumn]:
    """Return the columns as text. Those that `kinds` does not name are of the kind `number` or `text`."""
    columns = []
    for name, series in blank_missing(frame).items():
        values = series.tolist()
        present = [value for value in values if not isinstance(value, str) or value]
        numeric = present and all(isinstance(value, Real) and not isinstance(value, bool) for value in present)
        kind = kinds.get(str(name), "number" if numeric else "text")
        columns.append(TextColumn(str(name), list(map(_format_value, values)), kind))
    return columns


def _draw_columns(
    columns: Sequence[TextColumn], console: Console, options: ConsoleOptions, caption: str = "", **style: Any
) -> RenderResult:
    """Yield a table of rich with coloured states, to which `style` is passed.

    If the columns' longest words do not fit side by side, yield each row as lines of `column: value` instead: a broken
    name cannot be copied.
    """
    from rich.table import Table as RichTable
    from rich.text import Text

    def cell(column: TextColumn, text: str) -> Text:
        mark = tone(text) if column.kind == "state" else None
        return Text(text, mark.style if mark else "")

    table = RichTable(title=caption or None, title_justify="left", show_edge=False, pad_edge=False, **style)
    for column in columns:
        has_only_names = all(len(text.split()) <= 1 for text in (column.name, *column.cells))
        table.add_column(Text(column.name), overflow="fold", no_wrap=has_only_names)
    rows = list(zip(*(column.cells for column in columns), strict=True))
    for row in rows:
        table.add_row(*map(cell, columns, row, strict=True))
    if not rows or console.measure(table, options=options.update_width(sys.maxsize)).minimum <= options.max_width:
        yield table
        return
    if caption:
        yield Text(caption)
    for row in rows:
        for column, text in zip(columns, row, strict=True):
            if text:
                yield Text.assemble(f"{column.name}: ", cell(column, text))
        yield ""


def _format_value(value: object) -> str:
    """Return a value as text, and a float without trailing zeros: 0.1, not 0.100000, and 2097152, not 2.09715e+06."""
    if not isinstance(value, float):
        return str(value)
    return f"{value:.6g}" if abs(value) < 1000 else f"{round(value, 3):.15g}"
