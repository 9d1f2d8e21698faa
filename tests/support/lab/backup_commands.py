"""`runbook backup` and `runbook restore` as an operator runs them, on an encrypted directory of backups."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

import pyrage

from rehearsal.waiting import until
from tests.soak import journal
from tests.support.lab.asking import PATIENCE
from tests.support.lab.chapters import Journal
from tests.support.paths import CHECKOUT
from tests.support.samples.backups import way_back

SLICE = 0.01
"""Seconds for which a restore that is to be killed runs between two looks at the cluster."""


@dataclass(frozen=True)
class Ended:
    """A command that has ended. `made`: the backups that it added."""

    status: int
    made: list[str]
    output: str = field(repr=False)
    journal: Journal = field(repr=False)

    def prints(self, pattern: str) -> bool:
        """Return whether the output matches, wherever its lines were wrapped."""
        return re.search(pattern, " ".join(self.output.split())) is not None

    @property
    def undo(self) -> list[dict[str, str]]:
        """The arguments of the restores that it names for undoing."""
        return way_back(self.journal.having("standing"))

    def refused(self, hint: str) -> bool:
        """Return whether it failed in order, began no change, and printed this way on."""
        return self.status in (1, 2) and not self.journal.having("change_started") and self.prints(hint)


@dataclass(frozen=True)
class Operator:
    """Runs commands in `directory`, which has `store` and `identity.txt`. pytest shows their output after a failure."""

    site_file: Path
    directory: Path

    @classmethod
    def with_new_key(cls, site_file: Path, directory: Path) -> Self:
        (directory / "identity.txt").write_text(str(pyrage.x25519.Identity.generate()))
        return cls(site_file, directory)

    def backups(self) -> set[str]:
        return {path.name for path in self.directory.glob("store/backups/*")}

    def back_up(self, *options: str) -> Ended:
        key = pyrage.x25519.Identity.from_str((self.directory / "identity.txt").read_text()).to_public()
        return self._run(
            ["backup", "make", str(self.site_file), "--directory", "store", "--recipient", str(key), *options]
        )

    def prune(self, *options: str) -> Ended:
        return self._run(["backup", "prune", "store", *options])

    def restore(self, *options: str, mode: str = "apply") -> Ended:
        return self._run(self._restore(mode, *options))

    def killed_restore(self, *options: str, part: str, when: Callable[[], object]) -> Ended:
        """Kill a restore and its kernel with SIGKILL, once the change of `part` has begun and `when` holds.

        The kernel is suspended while `when` is evaluated, so that a slow look does not miss a short stage.
        Without a `part`, the looks begin after the first gate.
        """

        def kill(process: subprocess.Popen[bytes], outputs: Path) -> None:
            def has_begun() -> bool:
                assert process.poll() is None, "the restore ended before this part"
                events = _journal(outputs)
                return bool(events.having("change_started", steps=[part]) if part else events.having("gate"))

            def is_killed() -> bool:
                assert not _journal(outputs).having("chapter_finished"), "the restore ended before this stage"
                with _suspended(kernel):
                    if not when():
                        return False
                    process.kill()
                    os.kill(kernel, signal.SIGKILL)
                return True

            until(has_begun, seconds=PATIENCE, pause=SLICE)
            kernel = _journal(outputs).having("chapter_started")[0]["process"]["pid"]
            until(is_killed, seconds=PATIENCE, pause=SLICE)

        return self._run(self._restore("apply", *options), kill)

    def _restore(self, mode: str, *options: str) -> list[str]:
        source = "--directory", "store", "--identity", "identity.txt"
        return ["restore", str(self.site_file), *source, "--mode", mode, *options]

    def _run(self, words: list[str], attend: Callable[[subprocess.Popen[bytes], Path], None] | None = None) -> Ended:
        outputs = Path(tempfile.mkdtemp(prefix="outputs-", dir=self.directory))
        log, before = outputs.with_suffix(".log"), self.backups()
        places = [] if "prune" in words else ["--outputs", outputs, "--notebooks", CHECKOUT / "notebooks"]
        command = [Path(sys.executable).with_name("runbook"), *words, *places]
        with (
            log.open("w") as file,
            subprocess.Popen(
                command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            ) as process,
        ):
            try:
                if attend:
                    attend(process, outputs)
                process.wait()
            finally:
                process.kill()
                print("$ runbook", *words, f"\n{log.read_text()}")
        assert "Traceback (most recent call last)" not in log.read_text()
        return Ended(process.returncode, sorted(self.backups() - before), log.read_text(), _journal(outputs))


def _journal(outputs: Path) -> Journal:
    return Journal(json.loads(line) for record in outputs.glob("[!.]*/") for line in journal.lines(record))


@contextmanager
def _suspended(pid: int) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        with suppress(ProcessLookupError):  # it was killed meanwhile
            os.kill(pid, signal.SIGCONT)
