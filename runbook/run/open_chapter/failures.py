"""Show a failure in its cell, in place of a traceback: with links for a person, and as text under papermill."""

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Any, ClassVar

from IPython.core.getipython import get_ipython
from IPython.display import display
from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.interactive import is_interactive, is_kernel
from runbook.engine.modes import Mode
from runbook.errors import (
    ChapterFailed,
    DriftFound,
    LockHeld,
    LockUnavailable,
    ParameterError,
    RecordError,
    RunbookError,
    SecretError,
)
lazy from runbook.records import journal
lazy from runbook.records.briefing.failures import reading, text
lazy from runbook.records.briefing.failures.failure import Failure
lazy from runbook.records.briefing.failures.state import describe_state
lazy from runbook.records.briefing.shown import ShownRecord
lazy from runbook.records.history import ChapterHistory, History
lazy from runbook.run.open_chapter.advice import NotebookAdvice
lazy from runbook.run.open_chapter.run import ChapterRun
lazy from runbook.views.failure import UNCHANGED, ShownFailure, describe_error
lazy from runbook.views.lines import plain

STOPPED = "The cell has stopped here."
"""Takes the place of the traceback below a failure. An empty one would make JupyterLab repeat the message."""
_OF_OPENING = (ParameterError, LockHeld, LockUnavailable, SecretError)
_UNWRAPPED = 10_000
_REVEAL = Markup(
    "<script>(box => requestAnimationFrame(() => document.activeElement?.isContentEditable"
    ' || box.scrollIntoView({block: "center"})))(document.currentScript.parentElement)</script>'
)
"""Scrolls to the failure, unless the person is typing. Run All has left the view at the last cell."""


class FailureDisplay:
    """Shows the failures of one run, as its journal has them. `last` belongs to the run that was opened last."""

    last: ClassVar[FailureDisplay | None] = None

    def __init__(self, run: ChapterRun) -> None:
        self._run = run
        self._entries: list[journal.Entry] = []
        self._tail: journal.Tail | None = None
        self._shown: dict[str, str] = {}  # the section that has shown each failure

    def show_section(self, error: RunbookError) -> None:
        """Display why the last section of a plan or a verify has failed. The notebook goes on."""
        failures = self.describe(error)
        if is_interactive() and not self._run.chapter.is_page:
            self.display(failures)
        else:
            print(_format_text(failures), file=sys.stderr, flush=True)

    def display(self, failures: Sequence[ShownFailure]) -> None:
        """Display failures to a person. One that another cell of a plan or a verify has shown gets only a line."""
        chapter, started = self._run.chapter, self._run.sections.started
        place = started[-1].name if started and self._run.is_open else ""
        is_first = not self._shown or place in self._shown.values()
        if chapter.mode is not Mode.APPLY:
            failures = [self._shorten_repetition(failure, place) for failure in failures]
        holds_lock = self._run.is_open and chapter.takes_lock and chapter.mode is Mode.APPLY
        _display(failures, reveals=is_first, holds_lock=holds_lock)

    def _shorten_repetition(self, failure: ShownFailure, place: str) -> ShownFailure:
        earlier = self._shown.setdefault(failure.what.rpartition(" (")[0] or failure.what, place)
        return failure if earlier == place else ShownFailure(f"{failure.what}: see section {earlier} above")

    def describe(self, error: RunbookError | KeyboardInterrupt) -> list[ShownFailure]:
        """Return the failures that an error stands for, with the state of the run and the way on."""
        now: Sequence[str] = ()
        with suppress(RecordError, OSError, *journal.MALFORMED):  # the error itself must still be shown
            record = self._read_record()
            chapter = next(run for run in reversed(record.history.chapters) if run.number == self._run.chapter.number)
            if failures := text.describe(record, self._list_occurrences(record, chapter, error)):
                return failures
            now = describe_state(record)
        return describe_error(error, now) if isinstance(error, RunbookError) else [ShownFailure("interrupted")]

    def _list_occurrences(
        self, record: ShownRecord, chapter: ChapterHistory, error: RunbookError | KeyboardInterrupt
    ) -> list[Failure]:
        if isinstance(error, KeyboardInterrupt):
            return [Failure("the cell was interrupted")]
        if isinstance(error, ChapterFailed):
            return list(reading.read_chapter_failures(record, chapter))
        if error is self._run.sections.last_error and chapter.last_section and not isinstance(error, DriftFound):
            return reading.read_section_failures(record, chapter, chapter.last_section)
        return []

    def _read_record(self) -> ShownRecord:
        """Read what was appended to the journal since the last failure, and return the record so far."""
        directory = self._run.chapter.directory
        self._tail = self._tail or journal.Tail(directory / journal.NAME)
        self._entries += self._tail.read()
        return ShownRecord(directory, History.of(self._entries))

    def end_cell(self, error: RunbookError | KeyboardInterrupt) -> bool:
        """End the section of a cell of the user's own with `error`. Return whether the error concerns this run."""
        run = self._run
        run.own_cells.end_section(error)
        return run.is_open or error is run.sections.last_error or error is run.ending


def install() -> None:
    """Let this kernel show the runbook's errors and interruptions as failures. Does nothing without a kernel."""
    if is_kernel() and (shell := get_ipython()):
        shell.set_custom_exc((RunbookError, KeyboardInterrupt), _handle_error)


def _handle_error(
    shell: Any, kind: type, error: RunbookError | KeyboardInterrupt, trace: TracebackType, tb_offset: int | None = None
) -> None:
    """Display the error that has ended a cell, and let IPython send it to the frontend without a traceback."""
    last = FailureDisplay.last
    if last is not None and last.end_cell(error):
        _replace_traceback(error, last.describe(error), last.display)
    elif isinstance(error, RunbookError):
        now = [UNCHANGED] if isinstance(error, _OF_OPENING) else []
        _replace_traceback(error, describe_error(error, now), partial(_display, reveals=True, holds_lock=False))
    shell.showtraceback((kind, error, trace), tb_offset=tb_offset)


def _replace_traceback(
    error: BaseException, failures: Sequence[ShownFailure], show: Callable[[Sequence[ShownFailure]], None]
) -> None:
    """Show the failures to a person, or else make them the traceback, which is all that papermill prints."""
    display_result(error)
    if is_interactive():
        show(failures)
    rows = [STOPPED if is_interactive() else _format_text(failures)]
    vars(error)["_render_traceback_"] = lambda: rows


def display_result(error: BaseException) -> None:
    """Display the `result` that an error carries, unless it has none or it was displayed before."""
    result = getattr(error, "result", None)
    if result is not None and not getattr(error, "displayed", False):
        display(result)


def _format_text(failures: Sequence[ShownFailure]) -> str:
    return "\n".join(plain((line for failure in failures for line in failure.lines()), _UNWRAPPED))


def _display(failures: Sequence[ShownFailure], *, reveals: bool, holds_lock: bool) -> None:
    advice = NotebookAdvice.here(holds_lock=holds_lock)
    boxes = [failure.render(advice) for failure in failures]
    content = html(t"<div>{boxes}{_REVEAL if reveals else ''}</div>")
    display({"text/html": content, "text/plain": _format_text(failures)}, raw=True)
