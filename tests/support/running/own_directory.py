"""A user's working directory whose host is on the loopback, and the examples in the documentation."""

import re
from pathlib import Path

from tests.support.hosts.loopback import Fleet
from tests.support.paths import CHECKOUT

DOCS = CHECKOUT / "docs"


def blocks(page: Path, language: str) -> list[str]:
    """Return the code blocks of a page in one language."""
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```", page.read_text("utf-8"))


def write_site(fleet: Fleet, path: Path, more: str = "") -> Path:
    """Write a parameter file for the first host of a fleet."""
    host = fleet["node1"]
    path.parent.mkdir(exist_ok=True)
    path.write_text(
        f"name: mine\nssh: {{key: {fleet.directory / 'id'}, known_hosts: {fleet.known_hosts}, port: {host.port}}}\n"
        f"hosts:\n  - {{name: node1, address: {host.address}, roles: [docker]}}\n{more}\n"
    )
    return path
