"""Widgets of the page: buttons, rows, and a list that sends only its current page to the browser."""

import threading
from collections.abc import Callable, Sequence
from typing import Any

import ipywidgets

from runbook._util.html_text import html


def button(label: str, pressed: Callable[[], object], tooltip: str, style: str = "") -> ipywidgets.Button:
    widget = ipywidgets.Button(description=label, tooltip=tooltip, button_style=style)
    widget.on_click(lambda _: pressed())
    return widget


def row(*widgets: ipywidgets.Widget) -> ipywidgets.HBox:
    return ipywidgets.HBox(list(widgets)).add_class("rc-row")


def set_visible(visible: bool, *widgets: ipywidgets.DOMWidget) -> None:
    display = None if visible else "none"
    for widget in widgets:
        if widget.layout.display != display:
            widget.layout.display = display


class PagedList[Item]:
    """A list with one selected item, shown `rows` at a time.

    `text` returns the text of an item. `selected` is called when the user selects an item, `turned` when the user turns
    to another page of the list. `lock` is the lock that protects the widgets of the page.
    """

    def __init__(
        self,
        label: str,
        rows: int,
        lock: threading.RLock,
        text: Callable[[Item], str],
        selected: Callable[[Item], None],
        turned: Callable[[], None] = lambda: None,
    ) -> None:
        self._lock = lock
        self._rows, self._text, self._selected, self._turned = rows, text, selected, turned
        self._items: Sequence[Item] = ()
        self._page = 0
        self._updating = False
        self.select = ipywidgets.Select(options=[], rows=rows, description=label)
        self.select.observe(self._on_select, "index")
        self.position = ipywidgets.HTML()
        self.previous = button("‹ Previous", lambda: self._turn_pages(-1), f"{label}: previous page")
        self.next = button("Next ›", lambda: self._turn_pages(1), f"{label}: next page")
        self.pager = ipywidgets.HBox([self.previous, self.position, self.next]).add_class("rc-pager")
        self._show_page(None)

    @property
    def visible(self) -> Sequence[Item]:
        """The items of the current page."""
        start = self._page * self._rows
        return self._items[start : start + self._rows]

    def fill(self, items: Sequence[Item], selected: Item | None = None, *, stay: bool = False) -> None:
        """Replace the items. Show the first page or, with `stay`, remain on the current one."""
        self._items = items
        self._page = min(self._page, self._last_page) if stay else 0
        self._show_page(selected)

    def show(self, item: Item) -> None:
        """Select an item, and turn to the page of the list that contains it."""
        if item in self._items:
            self._page = self._items.index(item) // self._rows
        self._show_page(item)

    @property
    def _last_page(self) -> int:
        return max(0, len(self._items) - 1) // self._rows

    def _show_page(self, selected: Item | None) -> None:
        """Show the current page with `selected` marked, and update the pager, without calling `_selected`."""
        visible = self.visible
        self._updating = True
        try:
            with self.select.hold_sync():
                texts = tuple(map(self._text, visible))
                if self.select.options != texts:
                    self.select.options = texts
                self.select.index = visible.index(selected) if selected in visible else None
        finally:
            self._updating = False
        start = self._page * self._rows
        shown = f"{start + 1:,}–{start + len(visible):,} of {len(self._items):,}" if visible else "none"
        self.position.value = html(t"<span>{shown}</span>")
        self.previous.disabled = self._page == 0
        self.next.disabled = self._page >= self._last_page

    def _turn_pages(self, pages: int) -> None:
        with self._lock:
            self._page = min(max(0, self._page + pages), self._last_page)
            self._show_page(None)
            self._turned()

    def _on_select(self, change: dict[str, Any]) -> None:
        with self._lock:  # also called by `_show_page`, in the same thread
            if not self._updating and change["new"] is not None and change["new"] < len(self.visible):
                self._selected(self.visible[change["new"]])
