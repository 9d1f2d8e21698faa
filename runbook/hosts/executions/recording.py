"""Record an execution before it is sent, and again when it has ended. So a killed run leaves its script on record.

The engine, `Hosts.run_recorded`, the streams that write and the HTTP client do that, so a step needs no code for it.
Nothing here raises RecordError, because a change that has begun must reach its end (`records/event_writer.py`).
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Self

from runbook.events import emit
from runbook.hosts.executions import script_text
from runbook.hosts.executions.execution import PLANNED, RETURNED, SENT, Execution, ExecutionStage, Language
from runbook.secrets import mask, mask_data
from runbook.secrets.scripts import CONTENT


class NewExecution(Execution):
    """An execution of this process."""

    def end(self, status: int | None, output: str = "") -> None:
        """Record the status and the output. Without a status, the result stays unknown."""
        self.status, self.output = status, script_text.shown_output(output)
        if status is not None:
            self.stage = ExecutionStage.ENDED
        self._emit_event(RETURNED, status=status, output=self.output)

    def end_unrun(self, reason: str = "") -> None:
        """Record that it is known not to have run: an earlier script has failed, or there was no connection."""
        self.stage, self.output = ExecutionStage.NOT_RUN, script_text.shown_output(reason)
        self._emit_event(RETURNED, status=None, output=self.output, ran=False)

    def record(self) -> Self:
        """Write the text to the journal as planned or as sent, and return this execution."""
        kind = PLANNED if self.stage is ExecutionStage.PLANNED else SENT
        self._emit_event(kind, text=self.text, language=self.language.value)
        return self

    def _emit_event(self, kind: str, **fields: object) -> None:
        emit(event=kind, host=self.host, step=self.step, script=self.key, **fields)


def planning(host: str, step: str, script: str) -> NewExecution:
    """Record the script that an apply would send."""
    return NewExecution(host, step, script_text.shown(script), stage=ExecutionStage.PLANNED).record()


def sending(host: str, step: str, script: str) -> NewExecution:
    """Record a script that is about to be sent. The caller ends it."""
    return NewExecution(host, step, script_text.shown(script)).record()


# requests


@dataclass
class StepRequests:
    """The requests of one step of an API."""

    service: str
    label: str
    executions: list[Execution] = field(default_factory=list)

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """During the `with` block, record this thread's requests under the step's label, and in `executions`."""
        token = _collecting.set(self)
        try:
            yield
        finally:
            _collecting.reset(token)


_collecting: ContextVar[StepRequests | None] = ContextVar("collecting", default=None)


def requesting(service: str, line: str, body: Any = None, *, has_data: bool = False) -> NewExecution:
    """Record a request that is about to be sent, without its headers. The caller ends it.

    `line` has its method and URL. `body` is what it sends as JSON. Any other data is a payload, and is left out.
    """
    lines = [mask(line)]
    if body is not None:
        lines.append(json.dumps(_mask_free_text(mask_data(body)), ensure_ascii=False, indent=1))
    if has_data:
        lines.append(CONTENT)
    step = _collecting.get() or StepRequests(service, "")
    execution = NewExecution(step.service, step.label, "\n".join(lines), Language.REQUEST).record()
    step.executions.append(execution)
    return execution


_NAMING = frozenset({"id", "ids", "hostname", "ip", "image", "name", "role", "type", "version"})
"""The fields of Marathon's and Mesos' requests that name what is changed."""


def _mask_free_text(data: Any, key: str = "") -> Any:
    """Return JSON data with all strings masked, except `_NAMING` fields. A command or URI may hold any secret."""
    if isinstance(data, dict):
        return {name: _mask_free_text(value, name) for name, value in data.items()}
    if isinstance(data, list | tuple):
        return [_mask_free_text(item, key) for item in data]
    if isinstance(data, str) and key not in _NAMING:
        return CONTENT
    return data
