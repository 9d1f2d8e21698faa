"""One script, request or SQL statement with its result. The readers of records use this too, so it imports little."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from runbook._util.hashing import sha256
from runbook._util.shell_text import Sh, sh

MAIN = Sh("# the change:\n")
"""A comment that a script puts before each line that makes its change, apart from preparations and checks."""
OWN_COMMAND = "own command"
"""What a command of the operator has in the place of a step's label."""
OWN_READING = "own reading"
"""The same for a command that the operator has marked as only reading. It is no change."""
PLANNED, SENT, RETURNED = "would_send", "sent", "returned"
"""The events of an execution."""


def marked(script: str) -> Sh:
    """Return the script with the comment `MAIN` put first, unless it has one, so that `main_lines` finds its start."""
    return Sh(script) if MAIN in script else sh(t"{MAIN}{Sh(script)}")


def main_lines(script: str) -> list[str]:
    """Return the first command after each `MAIN`, or else the first of the script."""
    parts = script.split(MAIN)
    lines = []
    for part in parts[1:] or parts:
        commands = (line.strip() for line in part.splitlines())
        lines.append(next((line for line in commands if line not in ("", "set -e") and line[0] != "#"), ""))
    return list(dict.fromkeys(filter(None, lines)))


class Language(StrEnum):
    """What the text of an execution is."""

    SCRIPT = "script"
    REQUEST = "request"
    SQL = "SQL statement"


class ExecutionStage(StrEnum):
    """How far an execution is known to have come."""

    PLANNED = "would run"
    SENT = "sent, status unknown"
    NOT_RUN = "not run"
    ENDED = "ended"


@dataclass
class Execution:
    """A script on a host, a request to a service, or SQL, as `script_text` shows it.

    step: the label of the step or of the change; empty for a request outside any step.
    status: the exit status, that of HTTP, or the number of an error in SQL; None unless it has ended.
    output: standard output, then standard error; or the error that has cut it off.
    key: what identifies the text in a journal, which stores each text once. time: when the journal got it.
    """

    host: str
    step: str
    text: str
    language: Language = Language.SCRIPT
    stage: ExecutionStage = ExecutionStage.SENT
    status: int | None = None
    output: str = ""
    key: str = field(default="", kw_only=True)
    time: str = field(default="", kw_only=True)

    def __post_init__(self) -> None:
        self.text = str(self.text)  # msgspec and YAML encode no subclass, such as `Sh`
        self.key = self.key or sha256(self.text.encode(errors="replace"))[:16]

    @property
    def main_lines(self) -> list[str]:
        """The lines that make the change: a script's marked commands, a request's first line, or all of the SQL."""
        if self.language is Language.SCRIPT:
            return main_lines(self.text)
        lines = self.text.splitlines()
        return lines if self.language is Language.SQL else lines[:1]

    @property
    def command_line(self) -> str:
        """The script on one line: all of an operator's own command, or only the main lines of any other."""
        if self.step != OWN_COMMAND:
            return "; ".join(self.main_lines)
        return "; ".join(self.text.rpartition(MAIN)[2].strip().splitlines())

    @property
    def verdict(self) -> str:
        """How it has ended, in a few words."""
        if self.stage is not ExecutionStage.ENDED:
            return self.stage.value
        if self.language is Language.SQL:
            return f"error {self.status}" if self.status else "no error"
        return f"HTTP {self.status}" if self.language is Language.REQUEST else f"exit status {self.status}"

    @property
    def has_succeeded(self) -> bool:
        """Whether it is known to have ended without an error."""
        if self.status is None:
            return False
        return self.status < 400 if self.language is Language.REQUEST else self.status == 0

    def row(self) -> dict[str, object]:
        """Return the execution as JSON values, with its verdict as `result`."""
        result = {"result": self.verdict, "status": self.status, "output": self.output}
        return {
            "time": self.time,
            "host": self.host,
            "step": self.step,
            "language": self.language,
            "text": self.text,
            **result,
        }


@dataclass
class ExecutionLog:
    """The executions that a sequence of events describes. `unclaimed` are those that no step's result has followed."""

    all: list[Execution] = field(default_factory=list)
    _by_step: dict[tuple[str, str], list[Execution]] = field(default_factory=dict, repr=False)

    def add(self, event: Mapping[str, Any]) -> None:
        """Append the execution that an event begins, or store the result of the one that it ends."""
        of_step = self._by_step.setdefault((event["host"], event["step"]), [])
        if event["event"] != RETURNED:
            execution = Execution(event["host"], event["step"], event["text"], key=event["script"])
            execution.language, execution.time = Language(event["language"]), event.get("time", "")
            execution.stage = ExecutionStage.PLANNED if event["event"] == PLANNED else ExecutionStage.SENT
            self.all.append(execution)
            of_step.append(execution)
            return
        for execution in reversed(of_step):
            if execution.stage is ExecutionStage.SENT and execution.key == event["script"]:
                execution.status, execution.output = event["status"], event["output"]
                if event["status"] is not None:
                    execution.stage = ExecutionStage.ENDED
                elif not event.get("ran", True):
                    execution.stage = ExecutionStage.NOT_RUN
                return

    def claim(self, host: str, step: str) -> tuple[Execution, ...]:
        """Return the executions of a step since its last result, and remove them from `unclaimed`."""
        return tuple(self._by_step.pop((host, step), ()))

    @property
    def unclaimed(self) -> list[Execution]:
        """The executions that belong to no result, in order."""
        waiting = {id(execution) for executions in self._by_step.values() for execution in executions}
        return [execution for execution in self.all if id(execution) in waiting]
