"""Tables that JupyterLab shows as a live panel of the board, for as long as their chapter is open.

The panel and the table are two outputs of the cell, and the panel hides the table. So a notebook that is saved at any
time contains the table. The widgets belong to a higher layer: `runbook.chapters` sets `LivePanels.create`.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from dataclasses import dataclass, field, fields
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Literal, Protocol

from IPython.display import display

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


@dataclass(frozen=True, repr=False)
class LiveTable(Table):
    """A table that calls `show_panel` when a cell displays it. Using only its `frame` starts no panel."""

    show_panel: Callable[[], None] = field(kw_only=True, compare=False)

    def _ipython_display_(self) -> None:
        self.show_panel()
        html = f'<div class="runbook-snapshot">{self._repr_html_()}</div>'  # board.css hides it beside a panel
        display({"text/html": html, "text/plain": repr(self)}, raw=True)


class LivePanels:
    """The panels of one chapter: at most one of each name."""

    create: ClassVar[Callable[[Site, PanelName], Panel] | None] = None

    def __init__(self) -> None:
        self._shown: dict[PanelName, tuple[Panel, str]] = {}
        self._is_closed = False

    def attach(self, site: Site, name: PanelName, table: Table) -> Table:
        """Return the table with a panel if a person runs the notebook, and otherwise the table itself."""
        if not is_interactive():
            return table
        content = {item.name: getattr(table, item.name) for item in fields(Table)}
        return LiveTable(**content, show_panel=partial(self._show_panel, site, name))

    def close(self) -> None:
        """Stop and remove all panels, which uncovers their tables."""
        self._is_closed = True
        for name in list(self._shown):
            self._remove_panel(name)

    def _show_panel(self, site: Site, name: PanelName) -> None:
        """Start a panel and display it in the cell, in place of an earlier one of that name. Not after `close`."""
        if self._is_closed or LivePanels.create is None:
            return
        if name in self._shown:
            self._remove_panel(name)
        panel, output = LivePanels.create(site, name), secrets.token_hex(8)
        self._shown[name] = panel, output
        display({**panel.widget._repr_mimebundle_(), "text/plain": ""}, raw=True, display_id=output)

    def _remove_panel(self, name: PanelName) -> None:
        panel, output = self._shown.pop(name)
        panel.stop()
        display({"text/plain": ""}, raw=True, display_id=output, update=True)
