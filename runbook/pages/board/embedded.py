"""One panel of the board in a cell of a chapter (`runbook.run.live.panels`). It only reads, and has no actions."""

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import ipywidgets

from runbook.pages.board import markup, rows
from runbook.pages.board.connections import sources_of
from runbook.pages.board.labels import Labels
from runbook.pages.board.panel_tables import tabulate
from runbook.pages.board.state import MesosState
from runbook.pages.board.table import Column, DataTable, Row
from runbook.pages.markup import quiet, style
from runbook.run.live.panels import PanelName
from runbook.services.mesos.host_names import slave_endpoints
from runbook.site import Site
from runbook.views.tables import Table

TICK = 5.0
"""Seconds after which the age of the data is updated if nothing else changes."""
FIRST_READING = 10.0
"""Seconds after the start of a panel during which `table` waits for its first data."""
SOURCES: Mapping[PanelName, tuple[str, ...]] = {
    "masters": ("masters",),
    "slaves": ("mesos",),
    "marathons": ("marathon",),
    "apps": ("marathon", "mesos"),
    "registry": ("registry",),
}
"""The source that each panel follows, and then those that this source consults."""
_REMARK = "Live until the chapter ends. This cell then shows the table that it read when it ran."


class EmbeddedPanel:
    """A panel with its sources. One thread reads each source, and one paints, until `stop`."""

    def __init__(self, site: Site, name: PanelName) -> None:
        self._labels = Labels("en")
        self._wake, self._closed = threading.Event(), threading.Event()
        self._site, self._name, self._started = site, name, time.monotonic()
        self._sources = sources_of(site, lambda _: self._wake.set(), only=SOURCES[name])
        self._source = self._sources[SOURCES[name][0]]
        self._tabulated: tuple[object, Table] | None = None
        self._status = ipywidgets.HTML()
        content, self._fill = _create_content(site, name, self._labels)
        styles = ipywidgets.HTML(style() + style("runbook.pages.board", "board.css"))
        self.widget = ipywidgets.VBox([styles, self._status, content, ipywidgets.HTML(quiet(_REMARK))])
        self.widget.add_class("rc-page").add_class("bd-embedded")
        threading.Thread(target=self._paint_until_closed, name=f"panel {name}", daemon=True).start()
        for source in self._sources.values():
            source.start()

    def table(self) -> Table | None:
        """Return the data that the panel shows, in the columns of its chapter's table; None until it is complete."""
        self._source.await_first_attempt(self._started + FIRST_READING - time.monotonic())
        if not self._source.has_read:
            return None
        data = self._source.reading.data
        if self._tabulated is None or self._tabulated[0] is not data:
            self._tabulated = data, tabulate(self._site, self._name, data)
        return self._tabulated[1]

    def stop(self) -> None:
        """End the reading and the painting thread: at once, or when the current request has ended."""
        self._closed.set()
        self._wake.set()
        for source in self._sources.values():
            source.close()

    def _paint_until_closed(self) -> None:
        """Show the source's new data, its age and its error in the widgets, until `stop`."""
        painted = None
        while not self._closed.is_set():
            reading = self._source.reading
            if reading.data is not painted:
                painted = reading.data
                self._fill(painted)
            age = markup.sources([(self._labels(self._source.name), reading)], time.time(), self._labels)
            markup.put(self._status, age + markup.problems([reading]))
            self._wake.wait(TICK)
            self._wake.clear()


def _create_content(site: Site, name: PanelName, labels: Labels) -> tuple[ipywidgets.Widget, Callable[[Any], None]]:
    """Return the widget of a panel, and the function that shows the data of its source in it."""
    if name in ("masters", "marathons"):
        html, draw = ipywidgets.HTML(), markup.masters if name == "masters" else markup.marathons
        return html, lambda data: markup.put(html, draw(data, labels))

    def slave_rows(data: MesosState) -> Sequence[Row]:
        return rows.slave_rows(data, {**site.names, **data.names}, slave_endpoints(site))

    tables: Mapping[str, tuple[Callable[[Labels], Sequence[Column]], Callable[[Any], Sequence[Row]]]] = {
        "slaves": (rows.slave_columns, slave_rows),
        "apps": (rows.app_columns, rows.app_rows),
        "registry": (rows.repository_columns, rows.repository_rows),
    }
    columns, rows_of = tables[name]
    table = DataTable(labels(name), columns(labels), labels, threading.RLock(), sort=0)
    return table, lambda data: table.fill(rows_of(data))
