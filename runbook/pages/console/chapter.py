"""The registry console as a chapter that stays open."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

lazy import ipywidgets

from runbook.engine.modes import Mode
from runbook.pages.chapter import PageChapter
from runbook.pages.gate import PageApproval
from runbook.services.registry.client import Registry
from runbook.services.registry.tags import DeleteImage, TagImage
from runbook.site import Site
from runbook.steps.api import ApiStep
lazy from runbook.pages.console.page import ConsolePage


class RegistryConsole(PageChapter):
    """The console of a site's registry (8.3.3)."""

    number = "8.3.3"
    title = "Registry console"
    needs = ("registry",)

    def __init__(self, site: Site, mode: Mode = Mode.PLAN, *, yes: bool = False, active_checks: bool = False) -> None:
        super().__init__(site, mode)
        self.registry = Registry.of(site)

    def show(self) -> ipywidgets.Widget:
        """Return the page as a widget. Several cells can show it."""
        if self._page is None:
            self._page = ConsolePage(self.session, self.registry, self.site, self.mode, self.directory, self.end)
        return self._page.widget

    def _client(self, step: ApiStep[Any, Any], approval: PageApproval) -> Any:
        image = isinstance(step, DeleteImage | TagImage)
        return self.registry if image else replace(self.hosts(), approval=approval)

    def _release(self) -> None:
        super()._release()
        self.registry.close()
