"""Adapters for `runbook.lab`, which became the distribution in rehearsal/."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from rehearsal import cluster
from rehearsal.cluster import Lab, NodeStatus
from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine, Progress
from rehearsal.nodes import Node
from rehearsal.profile import Profile


class ReleasedLab(Lab):
    def __init__(self, engine: Engine, folder: LabDirectory, nodes: tuple[Node, ...], site: Path) -> None:
        super().__init__(engine, folder, nodes, site)

    def reset(self, node: Node, *others: Node) -> None:  # type: ignore[override]
        super().reset(node, *others)


@dataclass(frozen=True)
class ReleasedNodeStatus(NodeStatus):
    profile: Profile | None = None  # type: ignore[assignment]


def up(nodes: int = 3, packages: Path | None = None, progress: Progress = lambda stage: None) -> Lab:
    lab = cluster.up(nodes, packages, progress)
    lab.__class__ = ReleasedLab
    return lab


def attach() -> Lab | None:
    if (lab := cluster.attach()) is not None:
        lab.__class__ = ReleasedLab
    return lab
