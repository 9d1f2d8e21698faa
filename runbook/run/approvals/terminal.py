"""Ask for a gate's approval on a terminal: show the consequences, then read yes or no, and any required reason."""

import os
import select
import sys
import termios
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field

from rich.console import Console
from rich.text import Text

from runbook.engine.gates.request import GateAnswer
from runbook.views.lines import Line, fitted

HOW = "terminal"
ANSWERS = {"yes": True, "no": False, "n": False, "": False}
"""What can be typed. Like Terraform, only the whole word approves."""


def is_present() -> bool:
    """Return whether a person can be asked: standard input and error are a terminal, and this is no background job."""
    if not (sys.stdin and sys.stdin.isatty() and sys.stderr.isatty()):
        return False
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except OSError:  # not the controlling terminal, so job control does not apply
        return True


@dataclass(frozen=True)
class Terminal:
    """Asks on `console` and reads the answers from the file descriptor `keyboard`.

    `paused` keeps the progress display off the screen. `waiting` is called while no answer has been typed.
    """

    console: Console
    keyboard: int
    paused: Callable[[], AbstractContextManager[object]]
    waiting: Callable[[], None]
    _closed: threading.Event = field(default_factory=threading.Event)

    def ask(self, gate: str, consequences: str, require_reason: bool) -> GateAnswer:
        """Show a gate's consequences, and return the typed answer and reason. No timeout; end of input refuses."""
        with self.paused():
            termios.tcflush(self.keyboard, termios.TCIFLUSH)  # what was typed before the question is no answer to it
            self.console.print(Text(f"\ngate {gate}", style="bold yellow"))
            for row in fitted([Line(_replace_control_characters(consequences))], self.console.width):
                self.console.print(row, soft_wrap=True)
            line = self._read_line("Approve? Type yes or no: ")
            while line is not None and line.lower() not in ANSWERS:
                line = self._read_line("Type yes or no: ")
            if line is None or not ANSWERS[line.lower()]:
                return GateAnswer(False, "" if line is None else HOW)
            reason: str | None = ""
            while require_reason and reason == "":
                reason = self._read_line("Reason (the site requires one): ")
            return GateAnswer(reason is not None, HOW, reason or "")

    def close(self) -> None:
        """Refuse the open question and all later ones."""
        self._closed.set()

    def _read_line(self, prompt: str) -> str | None:
        """Print `prompt`, and return the next typed line; None at the end of the input, or after `close`."""
        self.console.print(Text(prompt, style="bold"), end="")
        while not self._closed.is_set():
            self.waiting()
            if select.select([self.keyboard], [], [], 0.2)[0]:
                try:
                    typed = os.read(self.keyboard, 4096)
                except OSError:  # the terminal was hung up
                    break
                if typed:
                    return typed.decode(errors="replace").strip()
                break
        self.console.print()
        return None


def _replace_control_characters(text: str) -> str:
    """Replace control characters: a name read from the cluster must not rewrite the question on the screen."""
    return "".join(character if character.isprintable() or character == "\n" else "\ufffd" for character in text)
