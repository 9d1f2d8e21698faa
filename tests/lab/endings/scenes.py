"""The scenes that are drawn."""

import random
from dataclasses import dataclass

_ENDS = {"status 0": "exit 0", "status 1": "exit 1", "signal": "sh -c 'kill -SEGV $$'", "unhealthy": "sleep 9999"}
"""The last command of each way to end. The first process of a container ignores its own signals, so a child gets it."""


@dataclass(frozen=True)
class Scene:
    """A `kind` of owner, whose process has this `end` after `life` seconds, or stays while its file is `replaced`."""

    number: int
    kind: str
    end: str = ""
    life: int = 9999
    has_check: bool = False
    replaced: str = ""

    def __str__(self):
        what = f"{self.end} after {self.life} s" if self.end else f"a file with {self.replaced} content"
        return f"{self.name}: {self.kind}{' with a health check' * self.has_check}, {what}"

    @property
    def name(self):
        return f"scene-{self.number}"

    @property
    def home(self):
        return f"/srv/{self.name}"

    @property
    def command(self):
        """What the owner runs. A container has the host's paths."""
        lives = f"sleep {self.life}"
        if self.has_check:
            lives = f"httpd -f -p $PORT0 & {lives}; kill $!"
        return f"cat {self.home}/conf >> {self.home}/log/starts; {lives}; {_ENDS.get(self.end, 'exit 0')}"


def draw_scenes(seed):
    """Return for each kind of owner an end with status 0, another end, and both kinds of replaced file."""
    draw, scenes = random.Random(seed), []
    for kind in ("app", "service", "container"):
        is_app = kind == "app"
        for end in ("status 0", draw.choice(["status 1", "signal"]), *["unhealthy"] * is_app):
            has_check = end == "unhealthy" or (is_app and draw.random() < 0.5)
            scenes.append((kind, end, draw.randint(1, 15), has_check))
        scenes += [(kind, "", 9999, False, content) for content in ("the same", "other")]
    return [Scene(number, *fields) for number, fields in enumerate(scenes, start=20)]
