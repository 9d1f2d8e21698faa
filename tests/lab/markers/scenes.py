"""The combinations that are tried."""

import random
from dataclasses import dataclass, replace

KINDS = ("path", "file", "readonly", "named", "volume", "layer")
"""A directory of the host, a single file, a read-only directory, a named volume, an image's VOLUME, the own layer."""
_APPS = [("pinned", "running"), ("free", "running")]
_CONTAINERS = [("container", "running"), ("container", "stopped")]
_CAST = {
    "backup": [*_APPS, ("pinned", "stopped"), *_CONTAINERS, ("job", "running"), ("job", "stopped")],
    "drain": _APPS,
    "docker-restart": [*_APPS, ("container", "running"), ("attached", "running")],
    "slave-reset": _APPS,
    "deployment": _APPS,
    "retirement": [("pinned", "running"), ("pinned", "stopped")],
    "container-step": [("step", "running"), ("step", "stopped")],
}
"""The owners and states that each action can affect. A job is a task of another framework; `attached` has `--rm`."""


@dataclass(frozen=True)
class Scene:
    action: str
    owner: str
    state: str
    kinds: tuple[str, ...]

    def __str__(self):
        return f"{self.action}-{self.owner}-{self.state}-{'+'.join(self.kinds)}"


def list_scenes():
    """Return each action with each owner and state, and with all kinds of place that this owner can have."""
    return [Scene(action, *pair, _list_kinds(action, *pair)) for action, cast in _CAST.items() for pair in cast]


def _list_kinds(action, owner, state):
    if owner == "step":
        return ("path", "file", "volume", "layer")
    if state == "stopped" and owner != "container":  # what has ended with its task can only be named
        return KINDS[:-1] if action == "backup" else KINDS[:-2]
    return KINDS


def draw_scenes(seed):
    """Return one scene for each action, with one or two kinds of place, so that few others can raise its gate."""
    draw, scenes = random.Random(seed), list_scenes()
    chosen = [draw.choice([scene for scene in scenes if scene.action == action]) for action in _CAST]
    return [replace(scene, kinds=tuple(draw.sample(scene.kinds, draw.randint(1, 2)))) for scene in chosen]
