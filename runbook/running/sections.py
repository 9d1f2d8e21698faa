"""The start, the events and the end of each section, and what an error in it leads to."""

from __future__ import annotations

import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime

from IPython.display import display

from runbook import events, outcomes
from runbook.errors import DriftFound, RecordError, RunbookError
from runbook.facts.cache import cache
from runbook.outcomes import Outcome
from runbook.records.failure_parts import failure_parts
from runbook.records.history import SectionHistory, last_runs
from runbook.remote.modes import Mode
from runbook.running.protocol import Runnable


class ChapterMisused(RuntimeError):
    """The methods of a chapter were called in an order that it does not allow. Ends the chapter in every mode."""

    def _render_traceback_(self) -> list[str]:
        """Return what IPython shows instead of a traceback: running a cell again after the last one is no bug."""
        return [f"{type(self).__name__}: {self}"]


class SectionLog:
    """The sections of one chapter. `started` has each run of a section in order, `running` the one in progress."""

    def __init__(self, chapter: Runnable) -> None:
        self.started: list[SectionHistory] = []
        self.running: SectionHistory | None = None
        self._chapter = chapter
        self._began = 0.0
        self._adding = threading.Lock()
        self._before_rollback: list[SectionHistory] = []

    def refuse_nesting(self, number: str) -> None:
        """Raise ChapterMisused if section `number` would start inside another one."""
        if self.running is not None:
            raise ChapterMisused(f"section {number} inside section {self.running.number}: sections do not nest")

    @contextmanager
    def recording(self, section: SectionHistory, before_raising: Callable[[], None]) -> Iterator[None]:
        """Record what happens inside as `section`. `Chapter.section` states which errors are raised."""
        self._start(section)
        try:
            yield
        except DriftFound as drift:
            section.error = section.drift = drift.message
            _show_result(drift)
            self._end(section, Outcome.DRIFT)
        except Exception as error:
            section.error = str(error) or type(error).__name__
            self._end(section, Outcome.FAILED, failure=failure_parts(error, self._chapter.site, self.started))
            if self._chapter.mode is Mode.APPLY or isinstance(error, RecordError | ChapterMisused):
                before_raising()
                raise
            _show(section, error)
        except BaseException:  # interrupted, or sys.exit: the section did not reach its end, so none is recorded
            self.running = None
            if self._chapter.mode is Mode.APPLY:
                before_raising()
            raise
        else:
            self._end(section, section.worst)

    def add(self, section: SectionHistory, event: events.Event) -> None:
        """Add an event to a section. Hosts emit theirs from several threads."""
        with self._adding:
            section.add(event)

    def note_rollback(self) -> None:
        """Note that a rollback may take back what the sections so far have changed."""
        self._before_rollback = list(self.started)

    def undone(self) -> list[str]:
        """Return the numbers of the sections that are due again after a rollback, in order.

        These are the ones that began a change before it. They must run again in their order: a file, then its restart.
        """
        earlier = self._before_rollback
        due = last_runs(section for section in earlier if section.begun)
        for section in self.started[len(earlier) :]:
            if due and section.repeats(due[0]):
                del due[0]
        return list(dict.fromkeys(section.name for section in due))

    def _start(self, section: SectionHistory) -> None:
        is_rerun = any(earlier.number == section.number and earlier.call == section.call for earlier in self.started)
        if is_rerun:
            cache.close()
        cache.used.clear()
        self.running = section
        self.started.append(section)
        self._began = time.monotonic()
        events.emit(event="section_started", title=section.title, call=section.call)

    def _end(self, section: SectionHistory, outcome: Outcome, **more: object) -> None:
        emit_end(section, outcome, time.monotonic() - self._began, **more, **_time_of_readings())
        self.running = None
        if section.outcome.is_failure and self._chapter.mode is not Mode.APPLY:  # an apply has emptied it already
            cache.close()


def emit_end(section: SectionHistory, outcome: Outcome, seconds: float, **more: object) -> None:
    """Record the end of a section. Its outcome is the worse of `outcome` and that of its events."""
    section.seconds = seconds
    section.outcome = outcomes.worst((section.worst, outcome))
    omissions = {"omissions": section.omissions} if section.omissions else {}
    events.emit(
        event="section_finished",
        title=section.title,
        outcome=section.outcome,
        error=section.error,
        drift=section.drift,
        seconds=round(seconds, 3),
        **omissions,
        **more,
    )


def _time_of_readings() -> dict[str, str]:
    """Return the field `read_at` of a section that used the cache: the time of its oldest fact."""
    if not cache.used:
        return {}
    oldest = datetime.fromtimestamp(min(cache.used), UTC)
    return {"read_at": oldest.isoformat(timespec="milliseconds").replace("+00:00", "Z")}


def _show(section: SectionHistory, error: Exception) -> None:
    """Show the error of a failed section without ending the notebook. An unexpected error gets its traceback."""
    _show_result(error)
    lines = [str(error)] if isinstance(error, RunbookError) else traceback.format_exception(error)
    print(f"section {section.number} failed: {''.join(lines).rstrip()}", file=sys.stderr, flush=True)


def _show_result(error: Exception) -> None:
    result = getattr(error, "result", None)
    if result is not None and not getattr(error, "displayed", False):
        display(result)
