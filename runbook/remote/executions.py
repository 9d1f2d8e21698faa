"""What a change sends, and what comes back: the scripts of hosts and the requests to APIs.

Each is recorded before it is sent, and again when it has ended. So a run that is killed leaves the script on record.
The engine, `Hosts.run_recorded`, the streams that write and the HTTP client do that, so a step needs no code for it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from runbook._util.hashing import sha256
from runbook.events import Event, emit
from runbook.remote.ssh import script_text
from runbook.remote.ssh.shell import Piece, Transcript
from runbook.secrets import mask, mask_data

PLANNED, SENT, RETURNED = "would_send", "sent", "returned"
"""The events of an execution."""


class Language(StrEnum):
    """What the text of an execution is."""

    SCRIPT = "script"
    REQUEST = "request"
    SQL = "SQL statement"


class Progress(StrEnum):
    """How far an execution is known to have come."""

    PLANNED = "would run"
    SENT = "sent, status unknown"
    NOT_RUN = "sent, but not run"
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
    progress: Progress = Progress.SENT
    status: int | None = None
    output: str = ""
    key: str = field(default="", kw_only=True)
    time: str = field(default="", kw_only=True)

    def __post_init__(self) -> None:
        self.key = self.key or sha256(self.text.encode(errors="replace"))[:16]

    @property
    def main_lines(self) -> list[str]:
        """The lines that make the change."""
        if self.language is Language.SCRIPT:
            return script_text.main_lines(self.text)
        lines = self.text.splitlines()
        return lines if self.language is Language.SQL else lines[:1]

    @property
    def verdict(self) -> str:
        """How it has ended, in a few words."""
        if self.progress is not Progress.ENDED:
            return self.progress.value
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
        """Return it as JSON values."""
        result = {"result": self.verdict, "status": self.status, "output": self.output}
        return {
            "time": self.time,
            "host": self.host,
            "step": self.step,
            "language": self.language,
            "text": self.text,
            **result,
        }

    def end(self, status: int | None, output: str = "") -> None:
        """Record the status and the output. Without a status, the result stays unknown. Raises RecordError."""
        self.take(status, output)
        self._emit(RETURNED, status=status, output=self.output)

    def take(self, status: int | None, output: str) -> None:
        """Keep the status and the output, and record nothing."""
        self.status, self.output = status, script_text.shown_output(output)
        if status is not None:
            self.progress = Progress.ENDED

    def record_afterwards(self) -> None:
        """Record what had to run even if the journal could not be written. Raises RecordError."""
        self.record()
        self._emit(RETURNED, status=self.status, output=self.output)

    def end_unrun(self) -> None:
        """Record that a script was not reached, because an earlier one has failed. Raises RecordError."""
        self.progress = Progress.NOT_RUN
        self._emit(RETURNED, status=None, output="", ran=False)

    def record(self) -> Execution:
        """Record its text, and return it. Raises RecordError; it must not be sent then."""
        kind = PLANNED if self.progress is Progress.PLANNED else SENT
        self._emit(kind, text=self.text, language=self.language.value)
        return self

    def _emit(self, kind: str, **fields: object) -> None:
        emit(event=kind, host=self.host, step=self.step, script=self.key, **fields)


def planning(host: str, step: str, script: str) -> Execution:
    """Record the script that an apply would send. Raises RecordError."""
    return Execution(host, step, script_text.shown(script), progress=Progress.PLANNED).record()


def sending(host: str, step: str, script: str) -> Execution:
    """Record a script that is about to be sent. The caller ends it. Raises RecordError."""
    return Execution(host, step, script_text.shown(script)).record()


def end_all(sent: Iterable[tuple[Piece, Execution]], transcript: Transcript) -> None:
    """Record what became of the pieces of one execution, as far as its transcript tells. Raises RecordError."""
    for piece, execution in sent:
        if frame := transcript.frames.get(piece.key):
            execution.end(frame.status, frame.printed)
        elif transcript.done:
            execution.end_unrun()


# requests


@dataclass
class StepRequests:
    """The requests of one step of an API."""

    service: str
    label: str
    executions: list[Execution] = field(default_factory=list)

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Attribute the requests of this thread to the step."""
        token = _collecting.set(self)
        try:
            yield
        finally:
            _collecting.reset(token)


_collecting: ContextVar[StepRequests | None] = ContextVar("collecting", default=None)


def requesting(service: str, line: str, body: Any = None, *, has_data: bool = False) -> Execution:
    """Record a request that is about to be sent, without its headers. The caller ends it. Raises RecordError.

    `line` has its method and URL. `body` is what it sends as JSON. Any other data is a payload, and is left out.
    """
    lines = [mask(line)]
    if body is not None:
        lines.append(json.dumps(mask_data(body), ensure_ascii=False, indent=1))
    if has_data:
        lines.append(script_text.CONTENT)
    step = _collecting.get() or StepRequests(service, "")
    execution = Execution(step.service, step.label, "\n".join(lines), Language.REQUEST).record()
    step.executions.append(execution)
    return execution


# reading the events


@dataclass
class ExecutionLog:
    """The executions that a sequence of events describes. `unclaimed` are those that no step's result has followed."""

    all: list[Execution] = field(default_factory=list)
    _by_step: dict[tuple[str, str], list[Execution]] = field(default_factory=dict, repr=False)

    def add(self, event: Event) -> None:
        """Add an event of an execution."""
        of_step = self._by_step.setdefault((event["host"], event["step"]), [])
        if event["event"] != RETURNED:
            execution = Execution(event["host"], event["step"], event["text"], key=event["script"])
            execution.language, execution.time = Language(event["language"]), event.get("time", "")
            execution.progress = Progress.PLANNED if event["event"] == PLANNED else Progress.SENT
            self.all.append(execution)
            of_step.append(execution)
            return
        for execution in reversed(of_step):
            if execution.progress is Progress.SENT and execution.key == event["script"]:
                execution.status, execution.output = event["status"], event["output"]
                if event["status"] is not None:
                    execution.progress = Progress.ENDED
                elif not event.get("ran", True):
                    execution.progress = Progress.NOT_RUN
                return

    def claim(self, host: str, step: str) -> tuple[Execution, ...]:
        """Return the executions of a step since its last result."""
        return tuple(self._by_step.pop((host, step), ()))

    @property
    def unclaimed(self) -> list[Execution]:
        """The executions that belong to no result, in order."""
        waiting = {id(execution) for executions in self._by_step.values() for execution in executions}
        return [execution for execution in self.all if id(execution) in waiting]
