"""What all targets share."""

from abc import ABC, abstractmethod
from typing import Any

from tests.soak.cluster import Cluster

HOME = "node1"
"""The host of MySQL, the registry and the data directories."""


class Target(ABC):
    """What a test keeps on the cluster for one part of a backup."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    @abstractmethod
    def fill(self) -> None:
        """Create it after `remove`, with the same content each time."""

    @abstractmethod
    def remove(self) -> None:
        """Remove whatever is there of it."""

    @abstractmethod
    def read(self) -> dict[str, Any]:
        """Return its state, also a damaged one, with what a restore has left behind."""

    def exists(self, pattern: str, host: str = HOME) -> bool:
        """Return whether a host has such a path."""
        return bool(self.cluster.run(host, f"ls -d {pattern} 2>/dev/null || true"))
