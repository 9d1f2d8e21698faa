"""What `runbook console` serves."""

from __future__ import annotations

from pathlib import Path

from runbook.pages.console.chapter import RegistryConsole
from runbook.pages.server import ServedPage
from runbook.services.registry import Registry
from runbook.site import Site


def _ping_registry(site: Site) -> None:
    """Raise the error of the registry if it does not answer."""
    with Registry.of(site) as registry:
        registry.ping()


CONSOLE = ServedPage(
    Path("notebooks/operations/registry_console.ipynb"),
    "Registry console of {site.name} ({site.registry_address})",
    RegistryConsole,
    _ping_registry,
)
