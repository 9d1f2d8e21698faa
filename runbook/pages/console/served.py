"""What `runbook console` serves."""

from pathlib import Path

from runbook.cluster.cluster import Cluster
from runbook.pages.console.chapter import RegistryConsole
from runbook.pages.server import ServedPage
from runbook.services.registry.questions import ping_registry

CONSOLE = ServedPage(
    Path("notebooks/operations/registry_console.ipynb"),
    "Registry console of {site.name} ({site.registry_address})",
    RegistryConsole,
    lambda site: ping_registry(Cluster(site)),
)
