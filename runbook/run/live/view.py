"""The cell outputs that show a section's progress and its final state."""

import secrets
import threading
import time
from contextvars import copy_context
from types import TracebackType
from typing import Self

from IPython.display import display

from runbook import events
from runbook._util.interactive import is_interactive, is_kernel
from runbook._util.wording import duration
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.errors import DriftFound, ResultError, RunbookError
from runbook.hosts.executions import views as execution_views
from runbook.hosts.executions.execution import ExecutionLog
from runbook.run.live import markup
from runbook.run.live.state import LiveState

INTERVAL = 0.25
"""Seconds between two updates. A section that ends sooner is not shown live."""


class _CellOutput:
    """An output of the cell whose content can be replaced."""

    def __init__(self) -> None:
        self._id = secrets.token_hex(8)
        self._html = ""
        self.shown = False

    def show(self, html: str, text: str) -> None:
        """Show HTML; `text` is the fallback for frontends that cannot display HTML."""
        if html != self._html:
            content = {"text/html": html, "text/plain": text}
            display(content, raw=True, display_id=self._id, update=self.shown)
            self._html, self.shown = html, True


class LiveView:
    """A context manager that shows the events of a section in its cell: live for a person, and in batch at the end.

    The status changes several times a second. The table of steps is a separate output that is redrawn only when a
    result arrives, so that an expanded diff stays open. At the end, static HTML replaces both. It shows only what
    the section's return value does not already show.

    `executions` are the scripts and requests of the section. Those that no result shows are added.
    """

    def __init__(self, mode: Mode = Mode.APPLY, executions: ExecutionLog | None = None) -> None:
        self._executions = executions or ExecutionLog()
        self._active = is_interactive()
        self._is_shown = self._active or is_kernel()
        self._state = LiveState(mode=mode)
        self._version = 0
        self._lock = threading.Lock()
        self._status, self._parts = _CellOutput(), _CellOutput()
        self._results: list[object] = []
        self._ended = threading.Event()

    def returns[Result](self, result: Result) -> Result:
        """Remember and return the section's result. The notebook displays it, so this view does not repeat it."""
        self._results.append(result)
        return result

    def __enter__(self) -> Self:
        """Subscribe to events in a kernel, and start the redrawing thread if a person runs the notebook."""
        self._began = time.monotonic()
        if self._is_shown:
            self._unsubscribe = events.subscribe(self._add_event)
        if self._active:
            # ipykernel finds the cell to which an output belongs in the context
            self._thread = threading.Thread(
                target=copy_context().run, args=(self._redraw_until_end,), name="live", daemon=True
            )
            self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        if self._is_shown:
            self._show_final_state(error)
        if is_kernel():
            self._show_other_executions()

    def _show_other_executions(self) -> None:
        """Display in the cell the section's scripts and requests that belong to no result shown."""
        results = [*self._results, *(call.result for call in self._state.calls)]
        executions = (other for result in results if isinstance(result, ApplyResult) for other in result.executions)
        shown = {(execution.host, execution.step, execution.key) for execution in executions}
        if others := [other for other in self._executions.all if (other.host, other.step, other.key) not in shown]:
            text = "\n".join(f"{script.execution.step}: {script.verdicts}" for script in execution_views.shared(others))
            display({"text/html": str(execution_views.for_notebook(others)), "text/plain": text}, raw=True)

    def _show_final_state(self, error: BaseException | None) -> None:
        """Stop following events, and replace the live outputs with the results that the cell will not show.

        Sets `error.displayed` if the view has the error's results.
        """
        self._ended.set()
        if self._active:
            self._thread.join()
        self._unsubscribe()
        unshown = self._state.not_in(self._results)
        if isinstance(error, ResultError) and error.result is not None:
            error.displayed = len(self._state.not_in([error.result])) < len(self._state.parts)
        if unshown or self._parts.shown:
            is_folded = isinstance(error, RunbookError) and not isinstance(error, DriftFound)
            self._parts.show(markup.final(unshown, is_folded=is_folded) if unshown else "", markup.final_text(unshown))
        if self._status.shown:
            text = f"{'stopped after' if error else 'finished in'} {duration(time.monotonic() - self._began)}"
            self._status.show(markup.ended(text), text)

    def _add_event(self, event: events.Event) -> None:
        with self._lock:
            self._state.add(event)

    def _redraw_until_end(self) -> None:
        """Redraw the status every `INTERVAL` seconds, and the table of steps after a new result, until the end."""
        while not self._ended.wait(INTERVAL):
            with self._lock:
                if not (self._state.parts or self._state.active or self._state.waiting):
                    continue
                status = markup.status(self._state, time.monotonic() - self._began)
                changed, self._version = self._version != self._state.version, self._state.version
                parts = markup.parts(self._state) if changed else ""
            self._status.show(status, "running")
            if changed:
                self._parts.show(parts, "running")
