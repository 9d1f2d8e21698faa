"""The runbook as a person at a terminal meets it: its commands, and the findings that they print."""

import math
import os
import re
import shlex
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

ROWS, COLUMNS = 24, 80
"""The first screen."""

_NEWS = r"(?:(?:new|worse|back|for [\w ]+): )?"
_FINDING = re.compile(rf"(?m)^([✗⚠?]) {_NEWS}(?:(\S+(?:, \S+)*): )?.* \[([a-z-]+\.[a-z0-9-]+)\]$(?:\n +.*)*")
_NEXT = re.compile(r"(?m)(?:Run as root on (\S+))?:\n {15}(\S.*)")


@dataclass(frozen=True)
class Printed:
    """A finding on the terminal. `host` is where its `command` runs, if not here; `row` is where its text ends."""

    id: str
    subject: str
    is_problem: bool
    text: str
    command: str
    host: str
    row: int


@dataclass(frozen=True)
class Screen:
    """What a command has printed, and its exit status."""

    status: int
    text: str

    @property
    def findings(self) -> list[Printed]:
        findings = []
        for match in _FINDING.finditer(self.text):
            mark, subjects, name = match.groups("")
            lines = self.text[: match.end()].splitlines()
            row = sum(max(1, math.ceil(len(line.rstrip()) / COLUMNS)) for line in lines)
            commands = iter(_NEXT.findall(match[0]))
            # The daily check has one entry for all hosts with a cause, and may print a command for only one of them.
            with_command = [host for host, _ in _NEXT.findall(match[0])]
            for subject in sorted(subjects.split(", "), key=lambda subject: subject not in with_command):
                host, command = next(commands, ("", ""))
                findings.append(Printed(name, subject, mark == "✗", match[0], command, host, row))
        return findings


@dataclass(frozen=True)
class Terminal:
    """Runs commands in `directory`, which has the notebooks. pytest shows their output after a failure."""

    site_file: Path
    directory: Path

    def status(self) -> Screen:
        return self._run("runbook", "status", str(self.site_file))

    def daily_check(self) -> Screen:
        """Run the check, with the previous one in this directory as that of yesterday."""
        # The disk of the nodes is that of this machine, which others fill.
        options = ("--mode", "verify", "-p", "baseline_hours=0", "-p", "disk_days=0")
        return self._run("runbook", "operate", "cluster_check", str(self.site_file), *options)

    def enter(self, command: str) -> Screen:
        """Run a printed command for the workstation. Its gates are approved, as a person would do when asked."""
        program, *words = shlex.split(command)
        if program == "runbook" and "apply" in words:
            words.append("--yes")
        return self._run(program, *words)

    def _run(self, *words: str) -> Screen:
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        began = time.monotonic()
        ended = subprocess.run(
            words,
            cwd=self.directory,
            env=os.environ | {"PATH": path, "COLUMNS": str(COLUMNS), "no_proxy": "*"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        print(f"$ {shlex.join(words)}\n{ended.stdout}[{ended.returncode}, {time.monotonic() - began:.1f} s]")
        # Reminders depend on the machine's load, and scroll away before the result.
        return Screen(ended.returncode, re.sub(r"(?m)^.* \.\.\.\n", "", ended.stdout))
