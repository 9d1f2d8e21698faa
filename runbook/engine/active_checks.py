"""Record the temporary writes of tests and drills. They change no desired state, but plan and apply list them.

canary = ActiveCheck("marathon", "/canary", "temporary app /canary")
canary.foresee(mode)  # where the chapter decides that an apply runs the test
with canary.writing():  # around the request itself
    marathon.put(app)
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from runbook.engine.modes import Mode, WriteState
from runbook.events import emit

EVENT = "active_check"


@dataclass(frozen=True)
class ActiveCheck:
    """What a test writes to the `subject` of a `service`, such as an app of `marathon`. A summary lists `text`."""

    service: str
    subject: str
    text: str

    def foresee(self, mode: Mode) -> None:
        """In plan mode, record that the apply may run this test. Do nothing in other modes."""
        if mode is Mode.PLAN:
            self._emit_state(WriteState.PLANNED)

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Record the write as begun before the `with` block, and as done unless that raises. Raises RecordError."""
        self.begin()
        yield
        self.confirm()

    def begin(self) -> None:
        """Record that the write is about to be sent. Raises RecordError; it must not be sent then."""
        self._emit_state(WriteState.BEGUN)

    def confirm(self) -> None:
        """Record that the write is known to have been made."""
        self._emit_state(WriteState.DONE)

    def _emit_state(self, state: WriteState) -> None:
        emit(event=EVENT, service=self.service, subject=self.subject, text=self.text, state=state.value)
