"""Show a failure in its cell, in place of a traceback: with links for a person, and as text under papermill."""

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from importlib.resources import files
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
from runbook.run.open_chapter.own_cells import OwnCells
from runbook.run.open_chapter.sections import SectionLog, display_result
lazy from runbook.records import journal
lazy from runbook.records.briefing.failures import reading, text
lazy from runbook.records.briefing.failures.failure import Failure
lazy from runbook.records.briefing.failures.state import describe_state
lazy from runbook.records.briefing.shown import ShownRecord
lazy from runbook.records.history import ChapterHistory, History
lazy from runbook.run.chapter import Chapter
lazy from runbook.run.open_chapter.advice import NotebookAdvice
lazy from runbook.views.failure import UNCHANGED, ShownFailure, conclude, describe_error
lazy from runbook.views.findings import Finding, Findings, Severity
lazy from runbook.views.lines import UNWRAPPED, plain

STOPPED = "The cell has stopped here."
"""Takes the place of the traceback below a failure. An empty one would make JupyterLab repeat the message."""
_OF_OPENING = (ParameterError, LockHeld, LockUnavailable, SecretError)


class FailureDisplay:
    """Shows the failures of one run, as its journal has them. `last` belongs to the run that was opened last."""

    last: ClassVar[FailureDisplay | None] = None

    def __init__(self, chapter: Chapter, sections: SectionLog, own_cells: OwnCells) -> None:
        self.is_open = False
        self._chapter, self._sections, self._own_cells = chapter, sections, own_cells
        self._entries: list[journal.Entry] = []
        self._tail: journal.Tail | None = None
        self._shown: dict[str, str] = {}  # the section that has shown each failure

    def show_section(self, error: RunbookError) -> None:
        """Display why the last section of a plan or a verify has failed. The notebook goes on."""
        failures = self.describe(error)
        if is_interactive() and not self._chapter.is_page:
            self.display(failures)
        else:
            print(_format_text(failures), file=sys.stderr, flush=True)

    def display(self, failures: Sequence[ShownFailure]) -> None:
        """Display failures to a person. One that another cell of a plan or a verify has shown gets only a line."""
        chapter, started = self._chapter, self._sections.started
        place = started[-1].name if started and self.is_open else ""
        is_first = not self._shown or place in self._shown.values()
        if chapter.mode is not Mode.APPLY:
            failures = [self._shorten_repetition(failure, place) for failure in failures]
        holds_lock = self.is_open and chapter.takes_lock and chapter.mode is Mode.APPLY
        _display(failures, reveals=is_first, holds_lock=holds_lock)

    def _shorten_repetition(self, failure: ShownFailure, place: str) -> ShownFailure:
        earlier = self._shown.setdefault(failure.what.rpartition(" (")[0] or failure.what, place)
        return failure if earlier == place else ShownFailure(f"{failure.what}: see section {earlier} above")

    def describe(self, error: RunbookError | KeyboardInterrupt) -> list[ShownFailure]:
        """Return the failures that an error stands for, with the state of the run and the way on."""
        now: Sequence[str] = ()
        with suppress(RecordError, OSError, *journal.MALFORMED):  # the error itself must still be shown
            record = self._read_record()
            chapter = next(run for run in reversed(record.history.chapters) if run.number == self._chapter.number)
            if failures := text.describe(record, self._list_occurrences(record, chapter, error)):
                return failures
            now = describe_state(record)
            if isinstance(error, DriftFound) and (findings := _list_problems(record)):
                shown = [ShownFailure.of_finding(item, item.evidence.partition("\n")[0]) for item in findings]
                return conclude(shown, f"{len(shown)} problems were found", now, [])
        return describe_error(error, now) if isinstance(error, RunbookError) else [ShownFailure("interrupted")]

    def _list_occurrences(
        self, record: ShownRecord, chapter: ChapterHistory, error: RunbookError | KeyboardInterrupt
    ) -> list[Failure]:
        if isinstance(error, KeyboardInterrupt):
            return [Failure("the cell was interrupted")]
        if isinstance(error, ChapterFailed):
            return list(reading.read_chapter_failures(record, chapter))
        if error is self._sections.last_error and chapter.last_section and not isinstance(error, DriftFound):
            return reading.read_section_failures(record, chapter, chapter.last_section)
        return []

    def _read_record(self) -> ShownRecord:
        """Read what was appended to the journal since the last failure, and return the record so far."""
        directory = self._chapter.directory
        self._tail = self._tail or journal.Tail(directory / journal.NAME)
        self._entries += self._tail.read()
        return ShownRecord(directory, History.of(self._entries))

    def end_cell(self, error: RunbookError | KeyboardInterrupt) -> bool:
        """End the section of a cell of the user's own with `error`. Return whether the error concerns this run."""
        self._own_cells.end_section(error)
        return self.is_open or error is self._sections.last_error


def _list_problems(record: ShownRecord) -> list[Finding]:
    """Return the problems among the findings of an operation."""
    results = (result for result in record.history.results if result["kind"] == "findings")
    findings = (Finding.from_row(row) for result in results for row in result["rows"])
    return list(dict.fromkeys(finding for finding in findings if finding.severity is Severity.PROBLEM))


def _advise(finding: Finding) -> str:
    """Return the next action of a finding as the text of a table's cell, for this place."""
    if not is_interactive():
        return finding.way_out
    content = NotebookAdvice.here(holds_lock=False).render_actions([finding.next_action])
    return Markup(content.replace(Markup("<br>"), " ")).striptags()


def install() -> None:
    """Let this kernel show the runbook's errors and interruptions as failures, and findings with its own advice."""
    if is_kernel() and (shell := get_ipython()):
        shell.set_custom_exc((RunbookError, KeyboardInterrupt), _handle_error)
        Findings.advise = _advise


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


def _format_text(failures: Sequence[ShownFailure]) -> str:
    return "\n".join(plain((line for failure in failures for line in failure.lines()), UNWRAPPED))


def _display(failures: Sequence[ShownFailure], *, reveals: bool, holds_lock: bool) -> None:
    advice = NotebookAdvice.here(holds_lock=holds_lock)
    boxes = [failure.render(advice) for failure in failures]
    if reveals:
        script = Markup(files(__package__).joinpath("reveal.js").read_text(encoding="utf-8"))
        boxes.append(html(t"<script>{script}</script>"))
    content = html(t"<div>{boxes}</div>")
    display({"text/html": content, "text/plain": _format_text(failures)}, raw=True)
