"""Record the start, the events and the end of each section of a chapter, and decide what an error in it leads to.

A *section* is a numbered part of a chapter, usually one cell of its notebook. Each run of a section is collected in a
`SectionHistory`. Events that are emitted here reach the journal through the open chapter. `cache` holds the facts that
were read from the hosts; closing it makes later steps read the hosts again.
"""

import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime

from IPython.display import display

from runbook import events
from runbook.engine import outcomes
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import TypedEvent
from runbook.errors import DriftFound, RecordError, RunbookError
from runbook.hosts.facts.cache import cache
from runbook.hosts.ssh.silence import are_all_silent
from runbook.records.failure_parts import failure_parts
from runbook.records.section_history import SectionHistory, last_runs
lazy from runbook.run.chapter import Chapter


class ChapterMisused(RuntimeError):
    """The methods of a chapter were called in an order that it does not allow. Ends the chapter in every mode."""

    def _render_traceback_(self) -> list[str]:
        """Return what IPython shows instead of a traceback: running a cell again after the last one is no bug."""
        return [f"{type(self).__name__}: {self}"]


class SectionLog:
    """The sections of one chapter. `started` has each run of a section in order, `running` the one in progress.

    `last_error` has ended the last section that did not end well, or the chapter.
    """

    def __init__(self, chapter: Chapter) -> None:
        self.started: list[SectionHistory] = []
        self.running: SectionHistory | None = None
        self.last_error: BaseException | None = None
        self._chapter = chapter
        self._began = 0.0
        self._adding = threading.Lock()
        self._before_rollback: list[SectionHistory] = []

    def refuse_nesting(self, number: str) -> None:
        """Raise ChapterMisused if section `number` would start inside another one."""
        if self.running is not None:
            raise ChapterMisused(
                f"section {number} was called inside section {self.running.number}: sections do not nest"
            )

    @contextmanager
    def recording(
        self, section: SectionHistory, before_raising: Callable[[], None], show: Callable[[RunbookError], None]
    ) -> Iterator[None]:
        """Record the `with` block as `section`: emit its start, and its end with the outcome.

        DriftFound is shown and suppressed. In `plan` and `verify`, so is any other error, by `show`, except RecordError
        and ChapterMisused. In `apply` it is raised, after a call of `before_raising`. An interruption is always raised,
        and no end is recorded for it.
        """
        self._start_section(section)
        try:
            yield
        except DriftFound as drift:
            section.error = section.drift = drift.message
            display_result(drift)
            self._end_section(section, Outcome.DRIFT)
        except Exception as error:
            section.error, self.last_error = str(error) or type(error).__name__, error
            self._end_section(section, Outcome.FAILED, failure=failure_parts(error, self._chapter.site, self.started))
            if self._chapter.mode is Mode.APPLY or isinstance(error, RecordError | ChapterMisused):
                before_raising()
                raise
            _show_section_error(section, error, show)
        except BaseException as stop:  # interrupted, or sys.exit: the section has no end to record
            self.running, self.last_error = None, stop
            if self._chapter.mode is Mode.APPLY:
                before_raising()
            raise
        else:
            self._end_section(section, section.worst)

    def add(self, section: SectionHistory, event: TypedEvent) -> None:
        """Add an event to a section. Hosts emit theirs from several threads."""
        with self._adding:
            section.add(event)

    def note_rollback(self) -> None:
        """Remember the sections that have started so far: a rollback may have undone their changes (see `undone`)."""
        self._before_rollback = list(self.started)

    def undone(self) -> list[str]:
        """Return the sections that must run again because of the last rollback, in order.

        A section is named by its number, and an own cell by its first step.

        These began a change before the rollback, and have not been repeated since. A repetition counts only in the
        original order: first the section that writes a file, then the one that restarts its daemon.
        """
        earlier = self._before_rollback
        due = last_runs(section for section in earlier if section.begun)
        for section in self.started[len(earlier) :]:
            if due and section.repeats(due[0]):
                del due[0]
        return list(dict.fromkeys(section.number or _name_own_cell(section) for section in due))

    def _start_section(self, section: SectionHistory) -> None:
        """Make `section` the running one, and emit `section_started`.

        A rerun closes the fact cache. It has the number of an earlier run, and the same `call`: a hash of the
        section's method and its arguments.
        """
        is_rerun = any(earlier.number == section.number and earlier.call == section.call for earlier in self.started)
        if is_rerun:
            cache.close()
        cache.used.clear()
        self.running = section
        self.started.append(section)
        self._began = time.monotonic()
        events.emit(event="section_started", title=section.title, call=section.call)

    def _end_section(self, section: SectionHistory, outcome: Outcome, **more: object) -> None:
        """Set the outcome of the running section, and emit `section_finished` with `more` fields.

        Afterwards no section is running. A failure closes the fact cache, unless a silent host explains it.
        """
        emit_end(section, outcome, time.monotonic() - self._began, **more, **_build_read_at_field())
        self.running = None
        if self._chapter.mode is Mode.APPLY:  # it has emptied the cache already
            return
        if section.outcome.is_failure and not fails_only_for_silent_hosts(section):
            cache.close()


def _name_own_cell(section: SectionHistory) -> str:
    """Return words by which an operator finds an own cell that has begun a change."""
    _, label = next(iter(section.begun_at))
    return f'your cell with the step "{label}"'


def fails_only_for_silent_hosts(section: SectionHistory) -> bool:
    """Return whether steps or checks have failed, and each of them blames silent hosts alone."""
    failed = [e for e in section.results if outcomes.of_event(e, section.mode) is Outcome.FAILED]
    return bool(failed) and all(are_all_silent(event.blamed) for event in failed)


def emit_end(section: SectionHistory, outcome: Outcome, seconds: float, **more: object) -> None:
    """Set the duration and the outcome of `section`, and emit `section_finished` with `more` fields.

    The outcome is the worse of `outcome` and that of the section's events.
    """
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


def _build_read_at_field() -> dict[str, str]:
    """Return the event field `read_at`: when the oldest cached fact that the section used was read. Empty if none."""
    if not cache.used:
        return {}
    oldest = datetime.fromtimestamp(min(cache.used), UTC)
    return {"read_at": oldest.isoformat(timespec="milliseconds").replace("+00:00", "Z")}


def _show_section_error(section: SectionHistory, error: Exception, show: Callable[[RunbookError], None]) -> None:
    """Show the error of a failed section without ending the notebook. An unexpected error gets its traceback."""
    display_result(error)
    if isinstance(error, RunbookError):
        show(error)
    else:
        text = "".join(traceback.format_exception(error)).rstrip()
        print(f"section {section.number} failed: {text}", file=sys.stderr, flush=True)


def display_result(error: BaseException) -> None:
    """Display the `result` that an error carries, unless it has none or it was displayed before."""
    result = getattr(error, "result", None)
    if result is not None and not getattr(error, "displayed", False):
        display(result)
