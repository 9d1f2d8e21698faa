"""The lab: a cluster of Linux nodes on this machine, on which runbook is rehearsed and tested.

- `cluster`: the lab as a whole: `up`, `down`, `status`, `attach`
- `nodes`: the containers that act as hosts, with their `network` and `profile`
- `image`: the node image, built from `node/`
- `rpms`: the RPM repository, with a recipe per package
- `images`: the image archives, with a recipe per image
- `doubles`: programs that answer as Mesos, Marathon and the registry web UI
- `layouts`: running clusters as other tools set them up
- `keys`, `parameters`: SSH keys, passwords and the parameter file
- `engine`: the Docker engine in which the lab runs
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from rehearsal.cluster import Lab, NodeStatus, attach, down, status, up
    from rehearsal.engine import Output
    from rehearsal.nodes import Node

__all__ = ["Lab", "Node", "NodeStatus", "Output", "attach", "down", "status", "up"]


def __getattr__(name: str) -> Any:
    """Import the lab on first use: it loads Docker's client, which `runbook --help` does not need."""
    if name not in __all__:
        raise AttributeError(name)
    from rehearsal import cluster, engine, nodes

    return next(getattr(module, name) for module in (nodes, engine, cluster) if hasattr(module, name))
