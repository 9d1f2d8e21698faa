"""A terminal of 100 columns, on which a person types commands and answers gates."""

import re
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import pexpect
import psutil

from tests.lab.troubles.terminal import Screen
from tests.support.lab.asking import PATIENCE, wait_for
from tests.support.running.entries import is_alive

COLUMNS = 100
_CONTROL = re.compile(r"(\x1b\[[0-9;?]*[A-Za-z]|\x1b\].*?(?:\x07|\x1b\\)|\r|\n)")


class Job:
    """A running command. As a context manager, it hangs up at the end."""

    def __init__(self, line: str, directory: Path, environment: Mapping[str, str]) -> None:
        options = {"dimensions": (50, COLUMNS), "encoding": "utf-8", "codec_errors": "replace"}
        self.process = pexpect.spawn("bash", ["-c", line], cwd=directory, env=environment, **options)
        self._received = ""

    def __enter__(self) -> Job:
        return self

    def __exit__(self, *error: object) -> None:
        self.process.close(force=True)

    def watch(self, condition: Callable[[], object] = bool, *, approves: bool = True) -> bool:
        """Answer gates until `condition` holds or the command ends. Return whether it still runs."""
        deadline = time.monotonic() + PATIENCE
        while not condition():
            if time.monotonic() > deadline:
                raise TimeoutError(f"the command does not end:\n{_render(self._received)}")
            event = self.process.expect([pexpect.TIMEOUT, pexpect.EOF, "Type yes or no: "], timeout=0.3)
            if event:
                self._received += self.process.before
            if event == 1:
                return False
            if event == 2:
                self._received += self.process.after
                self.process.sendline("yes" if approves else "no")
        return True

    def kill(self) -> None:
        """Kill the command with all its processes, and wait until they are gone."""
        process = psutil.Process(self.process.pid)
        family = [process, *process.children(recursive=True)]
        for member in family:
            member.kill()
        wait_for(lambda: not any(map(is_alive, family)))

    def finish(self, *, approves: bool = True) -> Screen:
        self.watch(approves=approves)
        self.process.wait()
        status = self.process.exitstatus
        return Screen(128 + self.process.signalstatus if status is None else status, _render(self._received))


def _render(received: str) -> str:
    """Return the text that stays on the screen: without colours, and without the progress that was overwritten."""
    rows, row, column = [""], 0, 0
    for part in _CONTROL.split(received):
        if part == "\n":
            row += 1
            rows += [""] * (row == len(rows))
        elif part == "\r":
            column = 0
        elif up := re.fullmatch(r"\x1b\[(\d*)A", part):
            row = max(0, row - int(up[1] or 1))
        elif re.fullmatch(r"\x1b\[\d?K", part):
            rows[row] = "" if "2" in part else rows[row][:column]
        elif not part.startswith("\x1b"):
            rows[row] = rows[row][:column].ljust(column) + part + rows[row][column + len(part) :]
            column += len(part)
    return "\n".join(map(str.rstrip, rows)).rstrip() + "\n"
