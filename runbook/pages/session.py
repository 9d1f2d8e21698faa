"""The actions of a page's session: steps that run one at a time, each in a thread."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

from runbook.engine.modes import Status
from runbook.engine.outcomes import REFUSED
from runbook.engine.results import StepResult
from runbook.errors import RunbookError
from runbook.pages.gate import PageGate
from runbook.pages.workers import explained
lazy from runbook.records.summary import Summary
lazy from runbook.steps.api import ApiStep

RUNNING = "running"
"""The status of an action that has not ended."""


@dataclass(frozen=True)
class ActionRun:
    """One action of the session, with its result or its error once it has ended."""

    number: int
    started: datetime
    step: ApiStep[Any, Any]
    result: StepResult | None = None
    error: RunbookError | None = None

    @property
    def status(self) -> str:
        """How the action ended, or RUNNING. A step is only skipped if its gate or the current state refuses it."""
        if self.error is not None:
            return Status.FAILED.value
        if self.result is None:
            return RUNNING
        return REFUSED if self.result.status is Status.SKIPPED else self.result.status.value


class ActionSession:
    """The actions of a session, its gate, and its state for the page.

    `perform` executes an action in its thread; it returns the result or raises an error. The page sets `on_change`,
    which is called whenever something changed, and `on_finish`, which is called with each action that has ended.
    """

    def __init__(self, perform: Callable[[ActionRun], StepResult]) -> None:
        self._perform = perform
        self._starting = threading.Lock()
        self._thread: threading.Thread | None = None
        self.on_change: Callable[[], None] = lambda: None
        self.on_finish: Callable[[ActionRun], None] = lambda run: None
        self.gate = PageGate(lambda: self.on_change())
        self.runs: tuple[ActionRun, ...] = ()
        self.progress = ""
        """What the running action reported last."""
        self.closed = False
        self.summary: Summary | None = None
        """The summary of the chapter, once the session has ended."""

    @property
    def busy(self) -> bool:
        return bool(self.runs) and self.runs[-1].status == RUNNING

    def start(self, step: ApiStep[Any, Any]) -> bool:
        """Add an action to `runs`, and start its thread. Return False instead if one runs, or the session has ended."""
        with self._starting:
            if self.busy or self.closed:
                return False
            run = ActionRun(len(self.runs) + 1, datetime.now(UTC), step)
            self.runs = (*self.runs, run)
            self.progress = ""
            # A daemon thread: at exit, the interpreter waits for all other threads before it calls `close`. This thread
            # may be waiting for the answer to a question, which only `close` gives.
            thread = threading.Thread(target=self._execute_action, args=(run,), name=step.label, daemon=True)
            thread.start()
            self._thread = thread
        return True

    def _execute_action(self, run: ActionRun) -> None:
        """Perform an action, store its result or error in `runs`, and notify the page. Reraise an unexpected error."""
        self.on_change()
        try:
            run = replace(run, result=self._perform(run))
        except RunbookError as error:
            run = replace(run, error=error)
        except Exception as error:
            run = replace(run, error=explained(error))
            raise
        finally:
            self.runs = (*self.runs[:-1], run)
            self.on_change()
            self.on_finish(run)

    def wait(self, seconds: float | None = None) -> None:
        """Wait until the running action has ended, but no longer than `seconds`."""
        if self._thread is not None:
            self._thread.join(seconds)

    def close(self) -> bool:
        """Refuse the current question and further actions, and wait for the running action.

        Returns False if the session was already closed.
        """
        with self._starting:
            was_open = not self.closed
            self.closed = True
        self.gate.close()
        self.wait()
        return was_open
