"""Steps, checks and gates that a cell runs outside the sections. They count for the chapter's outcome too."""

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from IPython.core.getipython import get_ipython

from runbook import events
from runbook._util.hashing import sha256
from runbook._util.interactive import is_interactive
from runbook.engine import changing
from runbook.engine.applying.safe_point import Aborted
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import TypedEvent
from runbook.errors import DriftFound
from runbook.records.failure_parts import failure_parts
from runbook.records.section_history import SectionHistory, last_runs
from runbook.run.open_chapter.sections import SectionLog, emit_end
lazy from runbook.run.chapter import Chapter

TITLE = "own cell"
_COUNTED = frozenset({"step", "check", "gate", "gate_expected", "would_send", changing.EVENT})
"""The events that begin a section for their cell."""


class OwnCells:
    """Gathers such events in a section without a number, one for each run of a cell.

    A rerun of the cell replaces its earlier section in the outcome. In a program, all code counts as one cell.
    `was_interrupted`: whether the last cell ended with KeyboardInterrupt. `was_aborted`: whether any cell was ended
    before its safe point. `is_in_cell`: whether a cell is running. `on_cell` is called before each cell.
    """

    def __init__(self, chapter: Chapter, sections: SectionLog) -> None:
        self.on_cell: Callable[[], None] = lambda: None
        self.was_interrupted = self.was_aborted = False
        self._chapter = chapter
        self._sections = sections
        self._running: SectionHistory | None = None
        self._began = 0.0
        self._cell = "opening"
        self._numbers = itertools.count(1)
        self._parts = 0  # a section of the chapter splits the cell's own steps into two parts
        self.is_counting = self.is_in_cell = False
        self._turn = threading.RLock()  # hosts emit their events from several threads

    def start_counting(self) -> None:
        """Follow the cells from now on."""
        self.is_counting = self.is_in_cell = True
        if shell := get_ipython():
            shell.events.register("pre_run_cell", self._begin_cell)
            shell.events.register("post_run_cell", self._end_cell)

    def stop_counting(self) -> None:
        """Count no further event: what follows is the chapter's own rollback. A running section gets no end."""
        self._running = None
        if self.is_counting and (shell := get_ipython()):
            shell.events.unregister("pre_run_cell", self._begin_cell)
            shell.events.unregister("post_run_cell", self._end_cell)
        self.is_counting = False

    def add(self, event: TypedEvent) -> None:
        """Add an event to the running cell's section. A step, check, gate or change begins one; others are dropped."""
        with self._turn:
            if self.is_counting and self._running is None and event.stored["event"] in _COUNTED:
                self._begin_section()
            if self._running is not None:
                self._running.add(event)

    def end_section(self, error: BaseException | None = None) -> None:
        """Emit the end of the running cell's section, if any, with the outcome that the cell's `error` implies."""
        with self._turn:
            section, self._running = self._running, None
        if section is None:
            return
        seconds = time.monotonic() - self._began
        if error is None:
            emit_end(section, section.worst, seconds)
        elif isinstance(error, DriftFound):
            section.error = section.drift = error.message
            emit_end(section, Outcome.DRIFT, seconds)
        elif isinstance(error, Exception):  # after an interrupt or sys.exit, no end is recorded, as for any section
            section.error, self._sections.last_error = str(error) or type(error).__name__, error
            parts = failure_parts(error, self._chapter.site, self._sections.started)
            emit_end(section, Outcome.FAILED, seconds, failure=parts)

    @contextmanager
    def titled(self, title: str) -> Iterator[SectionHistory]:
        """Record the `with` block as a section of its own within the running cell, and yield its history."""
        self.end_section()
        section = self._begin_section(title)
        try:
            yield section
        except BaseException as error:
            self.end_section(error)
            raise
        self.end_section()

    def _begin_section(self, title: str = TITLE) -> SectionHistory:
        """Start a section without a number for the current cell, add it to the chapter's log, and emit its start."""
        self._parts += 1
        self._began = time.monotonic()
        self._running = SectionHistory("", title, self._chapter.mode, call=f"cell {self._cell}, part {self._parts}")
        self._sections.started.append(self._running)
        events.emit(event="section_started", title=title, call=self._running.call)
        return self._running

    def _begin_cell(self, info: Any) -> None:
        """Call `on_cell`, reset the state of the previous cell, and store the id of the one that starts."""
        self.on_cell()
        self.is_in_cell = True
        self._parts = 0
        self.was_interrupted = False
        if is_interactive():  # JupyterLab sends the id of the cell, which outlasts an edit
            self._cell = info.cell_id or sha256(info.raw_cell.encode())[:12]
        else:  # no cell is rerun, so each one counts
            self._cell = str(next(self._numbers))

    def _end_cell(self, result: Any) -> None:
        """Store whether the cell was interrupted, and end its section. On success, supersede its earlier failures."""
        self.is_in_cell = False
        error = result.error_in_exec if result else None
        self.was_interrupted = isinstance(error, KeyboardInterrupt)
        self.was_aborted |= isinstance(error, Aborted)
        self.end_section(error)
        if error is None:
            self._replace_failed_parts()

    def _replace_failed_parts(self) -> None:
        """After a clean rerun, record an empty section for each failed or drifted part that the cell no longer has."""
        ran = self._parts
        for section in last_runs(self._sections.started):
            cell, _, part = section.call.rpartition(", part ")
            is_unresolved = section.outcome.is_failure or section.outcome is Outcome.DRIFT
            if cell == f"cell {self._cell}" and int(part) > ran and is_unresolved:
                self._parts = int(part) - 1
                self._begin_section()
                self.end_section()
