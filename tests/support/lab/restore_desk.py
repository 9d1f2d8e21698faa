"""A working directory on this machine, in which the commands of the guides to restoring run as they are written."""

import os
import subprocess
import sys
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import pyrage
import yaml

from tests.support.paths import CHECKOUT


@dataclass(frozen=True)
class Desk:
    """`parameters/mine.yml` states a store and a key."""

    directory: Path

    @classmethod
    def create(cls, directory: Path, site_file: Path) -> Desk:
        """`site_file` must have absolute paths."""
        (directory / "parameters").mkdir(parents=True)
        (directory / "notebooks").symlink_to(CHECKOUT / "notebooks")
        key, identity = pyrage.x25519.Identity.generate(), directory / "backup.key"
        identity.touch(0o600)
        identity.write_text(str(key))
        desk = cls(directory)
        desk.site_file.write_text(site_file.read_text())
        backups = {"store": str(directory / "store"), "recipients": [str(key.to_public())], "identity": str(identity)}
        desk.state({"backups": backups})
        return desk

    @property
    def site_file(self) -> Path:
        return self.directory / "parameters" / "mine.yml"

    def state(self, sections: dict[str, dict[str, object]]) -> None:
        """Add values to sections of the parameters."""
        parameters = yaml.safe_load(self.site_file.read_text())
        for name, values in sections.items():
            parameters[name] = parameters.get(name, {}) | values
        self.site_file.write_text(yaml.safe_dump(parameters))

    def run(self, script: str, accident: datetime | None = None, status: int = 0) -> str:
        """Return the output of a script, in which the guides' store and time are replaced."""
        script = script.replace("/srv/backups", str(self.directory / "store"))
        if accident:
            script = script.replace("today 14:05", f"{accident.astimezone():%Y-%m-%d %H:%M:%S}")
        done = subprocess.run(
            ["bash", "-ec", f"exec 2>&1\n{script}"],
            cwd=self.directory,
            env={**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        print(f"$ {script}\n{done.stdout}")
        assert done.returncode == status, done.stdout
        return done.stdout
