"""Someone who follows a page on the lab, in a working directory that is also the home directory."""

import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pexpect
import yaml

from docs import example
from docs.transcripts.page import Page
from rehearsal import Lab
from rehearsal.waiting import until
from runbook.overview.status import ClusterStatus
from runbook.site import Site
from runbook.steps.json_file import merge_patch

LONGEST = 1800
"""Seconds that a command may take."""
SCREEN = (50, 120)
"""The rows and columns of the terminal."""


def left_on_screen(written: str) -> str:
    """Return a text without its colours and its erased lines. rich erases them from the last one upwards."""
    lines = [""]
    for part in re.split(r"(\n|\x1b\[[\d;?]*[A-Za-z])", written.replace("\r", "")):
        if part == "\n":
            lines.append("")
        elif part == "\x1b[2K":  # erase the line
            lines[-1] = ""
        elif part == "\x1b[1A":  # move up
            lines.pop()
        elif not part.startswith("\x1b"):
            lines[-1] += part
    return "\n".join(lines)


def move_in(home: Path, lab: Lab) -> None:
    """Make a new `home`, with the lab's SSH keys, and its parameters both as `lab.yml` and as `mine.yml`."""
    if home.exists():
        shutil.rmtree(home)
    (home / ".ssh").mkdir(parents=True)
    example.prepare(home, lab.directory, lab.site_file)
    shutil.copy(home / ".lab/keys/id_ed25519", home / ".ssh")
    public = subprocess.check_output(["ssh-keygen", "-y", "-f", home / ".ssh/id_ed25519"])
    (home / ".ssh/id_ed25519.pub").write_bytes(public)
    (home / ".ssh/known_hosts").symlink_to("../.lab/known_hosts")
    parameters = (home / "parameters/lab.yml").read_text(encoding="utf-8")
    (home / "parameters/mine.yml").write_text(parameters.replace("name: lab\n", "name: mine\n"), encoding="utf-8")


@dataclass(frozen=True)
class Reader:
    """Runs the blocks of `page` in `home`, and writes their output into the page."""

    page: Page
    home: Path
    lab: Lab

    @property
    def site_file(self) -> Path:
        return self.home / "parameters" / "mine.yml"

    def follow(
        self, containing: str, *, status: int = 0, instead: Mapping[str, str] | None = None, answer: str = ""
    ) -> None:
        """Run a block, and show its output. `instead` replaces texts in it; the rest is as in `run`."""
        script = self.page.code(containing)
        for written, meant in (instead or {}).items():
            script = script.replace(written, meant)
        output = self.run(script, status=status, answer=answer)
        output = re.sub(r"(?m)^\S+: waiting for .* \.\.\.\n", "", output)  # only a slow machine prints a reminder
        self.page.show(containing, re.sub(r"(?<=\?token=)\S+", "…", output))

    def run(self, script: str, *, status: int = 0, answer: str = "") -> str:
        """Return what a script leaves on a terminal. It must exit with `status`. An `answer` is typed at each gate."""
        print(f"$ {script.strip()}", flush=True)
        if not answer:
            script = f"exec </dev/null\n{script}"
        script += "\nexit"  # keeps bash on the terminal: pexpect hangs up on a last command that closes its output
        command, environment = example.entering(self.home, "bash", "-ec", script)
        written, ended = pexpect.run(
            shlex.join(command),
            LONGEST,
            withexitstatus=True,
            events={r"Type yes or no[^\n]*: ": f"{answer}\n"},
            env=environment | {"TERM": "xterm"},
            encoding="utf-8",
            dimensions=SCREEN,
            searchwindowsize=10_000,
        )
        output = left_on_screen(written)
        print(output, flush=True)
        if ended != status:
            raise SystemExit(f"{self.page.path}: the exit status is {ended}, expected {status}")
        return output

    def declare(self, values: str | Mapping[str, Any]) -> None:
        """Add values to `mine.yml`. A text names a block of the page that has them."""
        patch = yaml.safe_load(self.page.code(values)) if isinstance(values, str) else values
        parameters = yaml.safe_load(self.site_file.read_text(encoding="utf-8"))
        self.site_file.write_text(yaml.safe_dump(merge_patch(parameters, patch), sort_keys=False), encoding="utf-8")

    def on(self, node: str, script: str) -> None:
        """Run a script on a node, as a person or a fault would."""
        output = self.lab.exec(self.lab.node(node), script)
        if output.status != 0:
            raise SystemExit(f"{node}: {script}: {output.stderr}")

    def wait_for_status(self, exit_status: int = 0, without: tuple[str, ...] = ()) -> None:
        """Wait until `runbook status` would exit with this status."""
        site = Site.load(self.site_file)
        until(lambda: ClusterStatus.ask(site, without=without).exit_status == exit_status, seconds=300, pause=2)
