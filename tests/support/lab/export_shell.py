"""The shell in which a person follows the guide of an export."""

import json
import os
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any


@dataclass
class Workstation:
    """A shell in the test's directory, in which `ssh` has the lab's keys."""

    directory: Path
    environment: dict[str, str]
    functions: str

    def run(self, script: str, *, fails: bool = False) -> str:
        """Return the standard output; that of errors if the script is expected to fail."""
        result = subprocess.run(
            ["sh", "-ec", f"PATH={shlex.quote(str(Path(sys.executable).parent))}:$PATH\n{self.functions}{script}"],
            cwd=self.directory,
            env={**os.environ, **self.environment},
            input="",
            capture_output=True,
            text=True,
            timeout=900,
        )
        assert bool(result.returncode) == fails, f"{script}\n{result.stdout}{result.stderr}"
        return (result.stderr if fails else result.stdout).strip()

    def export(self, target: str, app: dict[str, Any]) -> None:
        (self.directory / "app.json").write_text(json.dumps(app))
        self.run(f"runbook export {target} app.json --to export")

    def commands(self, id: str) -> list[str]:
        """Return the report's commands that fill the volumes of an app."""
        apps = json.loads((self.directory / "export/report.json").read_text())["apps"]
        return [command for app in apps if app["id"] == id for move in app["data"] for command in move["commands"]]
