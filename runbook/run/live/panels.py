"""Tables that JupyterLab shows as a live panel of the board, for as long as their chapter is open.

The panel and the table are two outputs of the cell, and the panel hides the table. So a notebook that is saved at any
time contains the table. The widgets belong to a higher layer: `runbook.chapters` sets `LivePanels.create`.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from dataclasses import dataclass, field, fields, replace
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Literal, Protocol

from IPython.display import display

from runbook._util.html_text import html
from runbook._util.interactive import is_interactive
from runbook.views.tables import Table

if TYPE_CHECKING:
    from runbook.site import Site

PanelName = Literal["masters", "slaves", "marathons", "apps", "registry"]


class Panel(Protocol):
    """A widget, and the threads that keep it up to date."""

    widget: Any

    def stop(self) -> None:
        """End the threads that read for the panel."""

    def table(self) -> Table | None:
        """Return the panel's current data in the columns of its chapter's table; None if it has no data."""


_CONTENT = frozenset({*(item.name for item in fields(Table)), "cells", "shown"})
"""The attributes of a table that depend on its data."""


@dataclass(frozen=True, repr=False)
class LiveTable(Table):
    """A table that calls `show_panel` when a cell displays it. Using only its `frame` starts no panel.

    Its content is what the cell shows: that of `read_panel` while there is a panel, and otherwise the `snapshot`.
    """

    snapshot: Table = field(kw_only=True, compare=False)
    show_panel: Callable[[], None] = field(kw_only=True, compare=False)
    read_panel: Callable[[], Table | None] = field(kw_only=True, compare=False)

    def __getattribute__(self, name: str) -> Any:
        if name in _CONTENT and (current := self.read_panel()) is not None:
            return getattr(current, name)
        return super().__getattribute__(name)

    def _ipython_display_(self) -> None:
        self.show_panel()
        # A panel hides this class (board.css).
        content = html(t'<div class="runbook-snapshot">{self.snapshot._repr_html_()}</div>')
        display({"text/html": content, "text/plain": repr(self.snapshot)}, raw=True)


@dataclass(frozen=True)
class _ShownPanel:
    """A panel, the id of its output, and the table that it hides."""

    panel: Panel
    output: str
    snapshot: Table


class LivePanels:
    """The panels of one chapter: at most one of each name."""

    create: ClassVar[Callable[[Site, PanelName], Panel] | None] = None

    def __init__(self) -> None:
        self._shown: dict[PanelName, _ShownPanel] = {}
        self._is_closed = False

    def attach(self, site: Site, name: PanelName, table: Table) -> Table:
        """Return the table with a panel if a person runs the notebook, and otherwise the table itself."""
        if not is_interactive():
            return table
        read_at = f"read at {datetime.now(UTC):%Y-%m-%d %H:%M:%S} UTC"
        snapshot = replace(table, caption=", ".join(filter(None, [table.caption, read_at])))
        return LiveTable(
            **{item.name: getattr(snapshot, item.name) for item in fields(Table)},
            snapshot=snapshot,
            show_panel=partial(self._show_panel, site, name, snapshot),
            read_panel=partial(self._read_panel, name, snapshot),
        )

    def close(self) -> None:
        """Stop and remove all panels, which uncovers their tables."""
        self._is_closed = True
        for name in list(self._shown):
            self._remove_panel(name)

    def _read_panel(self, name: PanelName, snapshot: Table) -> Table | None:
        """Return the current data of the panel that hides `snapshot`; None if no panel does."""
        shown = self._shown.get(name)
        return shown.panel.table() if shown is not None and shown.snapshot is snapshot else None

    def _show_panel(self, site: Site, name: PanelName, snapshot: Table) -> None:
        """Start a panel and display it in the cell, in place of an earlier one of that name. Not after `close`."""
        if self._is_closed or LivePanels.create is None:
            return
        if name in self._shown:
            self._remove_panel(name)
        panel, output = LivePanels.create(site, name), secrets.token_hex(8)
        self._shown[name] = _ShownPanel(panel, output, snapshot)
        display({**panel.widget._repr_mimebundle_(), "text/plain": ""}, raw=True, display_id=output)

    def _remove_panel(self, name: PanelName) -> None:
        shown = self._shown.pop(name)
        shown.panel.stop()
        display({"text/plain": ""}, raw=True, display_id=shown.output, update=True)
