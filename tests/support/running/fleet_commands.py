"""Schedulers, workers and fleet commands as processes, as an operator runs them."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from rehearsal.waiting import until
from tests.support.samples.certificates import Authority

RUNBOOK = str(Path(sys.executable).with_name("runbook"))
PATIENCE = 240
"""Seconds for anything, on a machine that is busy with other tests."""


@dataclass
class Command:
    """A process, and the files with its standard output and error."""

    process: subprocess.Popen
    files: tuple[Path, Path]

    @property
    def stdout(self) -> str:
        return self.files[0].read_text()

    @property
    def stderr(self) -> str:
        return self.files[1].read_text()

    def printed(self, pattern: str, times: int = 1) -> str:
        """Wait for a pattern in the output, and return its last match."""

        def found():
            is_running = self.process.poll() is None
            matches = re.findall(pattern, self.stdout + self.stderr)
            assert is_running or len(matches) >= times, f"ended without {pattern}:\n{self.stdout}{self.stderr}"
            return matches[times - 1 :]

        return until(found, seconds=PATIENCE)[-1]

    def ended(self, status: int) -> Command:
        """Wait for the end, which must have this exit status."""
        assert self.process.wait(PATIENCE) == status, f"{self.process.returncode}\n{self.stdout}{self.stderr}"
        return self

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    @property
    def directory(self) -> str:
        """The record of the run."""
        return self.stdout.splitlines()[-1]


@dataclass
class Machine:
    """A working directory, in which commands run with further `variables`, and after the words `prefix`."""

    directory: Path
    stack: ExitStack
    variables: dict[str, str] = field(default_factory=dict)
    prefix: Sequence[str] = ()

    def start(self, *words: object, stdin: int = subprocess.DEVNULL) -> Command:
        """Start `runbook fleet WORDS`. It is killed at the end of the test."""
        logs = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        with (logs / "out").open("w") as stdout, (logs / "err").open("w") as stderr:
            process = subprocess.Popen(
                [*self.prefix, RUNBOOK, "fleet", *map(str, words)],
                cwd=self.directory,
                env=os.environ | self.variables,
                stdin=stdin,
                stdout=stdout,
                stderr=stderr,
                preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # a background job ignores it
            )
        command = Command(process, (logs / "out", logs / "err"))
        self.stack.callback(command.kill)
        return command

    def run(self, *words: object, status: int = 0) -> Command:
        return self.start(*words).ended(status)

    def scheduler(self, address: str, *options: object) -> tuple[Command, str]:
        """Start a scheduler, and return it with its address."""
        command = self.start("scheduler", address, *options)
        return command, command.printed(r"listening at (\S+)\n")

    def worker(self, address: str, *options: object) -> Command:
        command = self.start("worker", address, *options)
        command.printed("has joined")
        return command

    def summary(self, command: Command) -> dict:
        """Return `fleet.json` of the run that a command printed."""
        return json.loads((self.directory / command.directory / "fleet.json").read_text())

    def outcomes(self, command: Command) -> dict[str, str]:
        return {name: site["outcome"] for name, site in self.summary(command)["sites"].items()}


@contextmanager
def machine(directory: Path, **variables: str) -> Iterator[Machine]:
    with ExitStack() as stack:
        yield Machine(directory, stack, variables)


def tls_options(directory: Path) -> list[object]:
    """Write a new CA and a certificate that it signed, and return the options that name them."""
    directory.mkdir()
    authority = Authority()
    certificate, key = authority.sign("127.0.0.1")
    options: list[object] = []
    for name, content in {"ca": authority.pem, "cert": certificate, "key": key}.items():
        (directory / f"{name}.pem").write_bytes(content)
        options += [f"--tls-{name}", directory / f"{name}.pem"]
    return options
