"""This machine's own shells as a host: the scripts of steps run for real, in a directory of the test."""

import base64
import grp
import os
import pwd
import re
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from runbook.engine.applying.fetching import script_of
from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.ssh.shell import Frame, Piece, TranscriptReader, compose, new_marker
from runbook.hosts.ssh.state_directory import state_path
from runbook.steps import Lines

ME = pwd.getpwuid(os.getuid()).pw_name
MY_GROUP = grp.getgrgid(os.getgid()).gr_name
MINE = {"owner": ME, "group": MY_GROUP}
"""The arguments for a file or directory that a step can create without root."""

SHELLS = {"dash": ["dash"], "bash": ["bash", "--posix"]}
"""/bin/sh of Debian, and of CentOS."""
if "RUNBOOK_OLD_BASH" in os.environ:  # a bash 4.2, which is CentOS 7's /bin/sh and which no package contains
    SHELLS["old bash"] = [os.environ["RUNBOOK_OLD_BASH"], "--posix"]
PRESENT = [name for name, words in SHELLS.items() if shutil.which(words[0])]


def without_foreign_processes(script: str) -> str:
    """Return a script that lists only the processes that this user may inspect.

    Otherwise a daemon in a container of this machine, such as a node of the lab, would count as the host's own. In the
    quick tests, root too may inspect only the processes of the test run (tests/support/confinement.py).
    """
    inspectable = r"$(for p in /proc/[0-9]*; do [ ! -e $p/root ] || echo $p/\1; done)"
    return re.sub(r"/proc/\[0-9]\*/(cmdline|stat)\b", inspectable, script)


def encoded(text: str) -> str:
    """Return a text as probes print it: in Base64."""
    return base64.b64encode(text.encode()).decode()


def one_line(path: str, line: str, match: str | None = None) -> Lines:
    """Return the step for one line, which replaces the lines that `match` matches."""
    return Lines(path, ((match or re.escape(line) + r"\s*$", line),))


def write_program(directory: Path, name: str, text: str) -> None:
    """Write the double of a program, a sh script."""
    directory.mkdir(exist_ok=True)
    (directory / name).write_text(f"#!/bin/sh\n{text}\n")
    (directory / name).chmod(0o755)


@dataclass
class LocalHost:
    """Runs scripts as a host would. `state` is where they stage and back up; state_path() must return it."""

    shell: str
    state: Path
    record: str = "record"
    environment: dict[str, str] = field(default_factory=dict)

    def run(self, *pieces: Piece, truncated: int | None = None, marker: str | None = None) -> dict[str, Frame]:
        """Feed a script of `pieces`, or its first `truncated` characters, to the shell like sshd does."""
        marker = marker or new_marker()
        script = compose(pieces, marker, f"RUNBOOK_BACKUP={self.state}/backup/{self.record}")[:truncated]
        done = subprocess.run(
            [*SHELLS[self.shell], "-s"],
            input=without_foreign_processes(script).encode(),
            capture_output=True,
            env={**os.environ, **self.environment},
            check=False,
        )
        reader = TranscriptReader(marker)
        reader.feed("out", done.stdout.decode("utf-8", "backslashreplace"))
        reader.feed("err", done.stderr.decode("utf-8", "backslashreplace"))
        return reader.close().frames

    def probe(self, step: FactStep) -> HostFacts:
        """Return a reading with the facts of the step."""
        host = self.facts()
        host.load(step.needed_facts)
        return host

    def facts(self) -> HostFacts:
        """Begin a reading of this machine."""

        def fetch(batch: FactBatch) -> Fetched:
            frame = self.run(Piece("fact", script_of(batch), short=True))["fact"]
            return Fetched(frame.status, frame.out, frame.err)

        return HostFacts(lambda batches: {batch: fetch(batch) for batch in batches})

    def plan(self, step: FactStep) -> Change | None:
        """Return what the step would change now."""
        return step.plan_on(self.probe(step), frozenset())

    def make(self, step: FactStep, change: Change) -> Frame:
        """Run the script of a change."""
        return self.run(Piece("change", step.script(change)))["change"]

    def apply(self, step: FactStep) -> Change | None:
        """Bring the host to the step's desired state, check that it is reached, and return the change."""
        change = self.plan(step)
        if change is not None:
            frame = self.make(step, change)
            assert (frame.status, frame.err) == (0, ""), frame
        left = self.plan(step)
        assert left is None, left
        return change

    def leftovers(self) -> list[Path]:
        """Return the files in the staging directory: none, after a script has ended."""
        staging = Path(state_path()) / "staging"
        return list(staging.iterdir()) if staging.exists() else []
