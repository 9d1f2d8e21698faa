"""Adapters for `runbook.lab`, which became the distribution in rehearsal/."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from rehearsal import cluster, errors
from rehearsal.cluster import Lab, NodeStatus
from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine, Progress
from rehearsal.nodes import Node
from rehearsal.profile import Profile
from runbook._released.errors import LabError


class ReleasedLabError(LabError, errors.LabError):  # type: ignore[misc]
    """A failure of the lab that is caught under its old name and under its new one."""


@contextmanager
def _released_errors() -> Iterator[None]:
    try:
        yield
    except errors.LabError as error:
        raise ReleasedLabError(error.message, error.hint) from error


down = _released_errors()(cluster.down)
status = _released_errors()(cluster.status)


class ReleasedLab(Lab):
    def __init__(self, engine: Engine, folder: LabDirectory, nodes: tuple[Node, ...], site: Path) -> None:
        super().__init__(engine, folder, nodes, site)

    node = _released_errors()(Lab.node)
    exec = _released_errors()(Lab.exec)
    stop = _released_errors()(Lab.stop)
    kill = _released_errors()(Lab.kill)
    start = _released_errors()(Lab.start)

    @_released_errors()
    def reset(self, node: Node, *others: Node) -> None:  # type: ignore[override]
        super().reset(node, *others)


@dataclass(frozen=True)
class ReleasedNodeStatus(NodeStatus):
    profile: Profile | None = None  # type: ignore[assignment]


@_released_errors()
def up(nodes: int = 3, packages: Path | None = None, progress: Progress = lambda stage: None) -> Lab:
    lab = cluster.up(nodes, packages, progress)
    lab.__class__ = ReleasedLab
    return lab


@_released_errors()
def attach() -> Lab | None:
    if (lab := cluster.attach()) is not None:
        lab.__class__ = ReleasedLab
    return lab
