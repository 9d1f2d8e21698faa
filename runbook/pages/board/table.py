"""A table of any length. Only the visible rows are sent to the browser; searching and sorting happen in Python."""

import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib.resources import files
from typing import Any, Literal, NamedTuple

import anywidget
import traitlets

from runbook.overview.daemon_states import UNKNOWN
from runbook.pages.board.labels import Labels
from runbook.views.marks import mark_of

ROWS = 12
"""Number of rows on a page."""

Row = tuple[Any, ...]
"""The key of a row, which is not shown, and the value of each column. None is shown as an empty cell."""


class Share(NamedTuple):
    """A used part of an amount, drawn as a bar: `fraction` from 0 to 1, and the text."""

    fraction: float
    text: str


@dataclass(frozen=True)
class Column:
    """A column: its title, its relative width, the kind of its values, and their format.

    In a `state` column, each state is shown with its symbol. In a `share` column, the values are of type `Share`.
    A `link` column has the name of what a click on the row opens.
    """

    title: str
    width: int = 10
    kind: Literal["text", "number", "state", "share", "mono", "link"] = "text"
    show: Callable[[Any], str] = str


class DataTable(anywidget.AnyWidget):
    """The widget of a table.

    `selected` is called with the key of a row when the user selects it; without it, rows cannot be selected. `lock`
    protects the widgets of the page.
    """

    _esm = files(__package__).joinpath("table.js").read_text(encoding="utf-8")
    columns: traitlets.List[Any] = traitlets.List().tag(sync=True)
    labels = traitlets.Dict().tag(sync=True)
    view = traitlets.Dict().tag(sync=True)

    def __init__(
        self,
        title: str,
        columns: Sequence[Column],
        labels: Labels,
        lock: threading.RLock,
        selected: Callable[[str], None] | None = None,
        *,
        sort: int | None = None,
        searchable: bool = True,
    ) -> None:
        names = ("search", "previous", "next", "rows", "nothing")
        super().__init__(
            columns=[{"title": column.title, "width": column.width, "kind": column.kind} for column in columns],
            labels={
                **{name: labels(name) for name in names},
                "title": title,
                "searchable": searchable,
                "selectable": selected is not None,
            },
        )
        self._columns, self._lock, self._on_selected = columns, lock, selected
        self._all: Sequence[Row] = ()
        self._matching: Sequence[Row] = ()
        self._texts: list[str] | None = None  # what a search looks at; made when it is needed
        self._words: list[str] = []
        self._sort, self._descending, self._start = sort, False, 0
        self.selected: str | None = None
        """The key of the selected row."""
        self.on_msg(lambda *message: self.handle(message[1]))
        self._filter_and_sort()

    def fill(self, rows: Sequence[Row]) -> None:
        """Replace the rows. The page, the search, the order and the selection stay."""
        with self._lock:
            self._all, self._texts = rows, None
            self._filter_and_sort()

    def forget_states(self) -> None:
        """Show each state as unknown until the next `fill`, because the rows are no longer current."""
        places = {place for place, column in enumerate(self._columns, 1) if column.kind == "state"}
        self.fill([tuple(UNKNOWN if place in places else cell for place, cell in enumerate(row)) for row in self._all])

    def select(self, key: str | None) -> None:
        """Select a row without calling `selected`."""
        with self._lock:
            self.selected = key
            self._show_page()

    def handle(self, request: dict[str, Any]) -> None:
        """Apply a request of the browser, and send the new page: `query`, `start`, `sort` (the position of a column,
        reversed if it is repeated) or `selected`, which also calls the table's callback.
        """
        with self._lock:
            if "query" in request:
                self._words, self._start = str(request["query"]).lower().split(), 0
                self._filter_and_sort()
            if "sort" in request:
                column = int(request["sort"])
                self._descending = column == self._sort and not self._descending
                self._sort, self._start = column, 0
                self._filter_and_sort()
            if "start" in request:
                self._start = int(request["start"])
                self._show_page()
            if "selected" not in request or self._on_selected is None:
                return
            self.selected = str(request["selected"])
            self._show_page()
        self._on_selected(self.selected)

    def _filter_and_sort(self) -> None:
        """Store the rows that match the search, sorted, in `_matching`, and show the current page."""
        rows = self._all
        if self._words:
            if self._texts is None:
                self._texts = [" ".join([value for value in row[1:] if type(value) is str]).lower() for row in rows]
            words = self._words
            rows = [row for row, text in zip(rows, self._texts, strict=True) if all(word in text for word in words)]
        if self._sort is not None:
            place = self._sort + 1
            known = [row for row in rows if row[place] is not None]
            known.sort(key=lambda row: row[place], reverse=self._descending)
            rows = [*known, *(row for row in rows if row[place] is None)]
        self._matching = rows
        self._show_page()

    def _show_page(self) -> None:
        """Send the current page of matching rows to the browser. Move `_start` into range first."""
        last = max(0, len(self._matching) - 1) // ROWS * ROWS
        self._start = min(max(0, self._start), last)
        visible = self._matching[self._start : self._start + ROWS]
        self.view = {
            "rows": [[str(row[0]), [*map(self._format_cell, self._columns, row[1:], strict=True)]] for row in visible],
            "start": self._start,
            "size": ROWS,
            "total": len(self._matching),
            "sort": self._sort,
            "descending": self._descending,
            "selected": self.selected,
        }

    @staticmethod
    def _format_cell(column: Column, value: Any) -> list[Any]:
        """Return the text of a cell, the name of its tone, and the length of its bar."""
        if value is None or value == "":
            return ["", "", None]
        if column.kind == "share":
            return [value.text, "", round(value.fraction, 3)]
        if column.kind == "state":
            mark = mark_of(value)
            return [f"{mark.symbol} {column.show(value)}", mark.tone.name.lower(), None]
        return [column.show(value), "", None]
