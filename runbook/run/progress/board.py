"""Progress on a terminal: a table that disappears when the rollout ends."""

import contextlib
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from types import TracebackType
from typing import Any, Self

from rich.console import Console, Group
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.spinner import Spinner
from rich.table import Table
from rich.text import Text

from runbook._util.wording import chapter_heading, clock, plural
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import (
    ChapterFinished,
    ChapterStarted,
    SectionFinished,
    SectionStarted,
    StepEvent,
    TypedEvent,
)
from runbook.run.progress.lines import (
    Describe,
    InOrder,
    chapter_outcome,
    coloured,
    verbose_lines,
)

HOSTS = 8
"""Maximum number of rows for hosts. What is higher than the screen cannot be erased."""


@dataclass
class _Chapter:
    number: str
    title: str
    began: float
    ended: float | None = None
    outcome: Outcome | None = None
    outcome_text: str = ""
    section: str = ""


@dataclass
class Board:
    """A table of the chapters with their times and outcomes, and the current step of each host."""

    console: Console
    describe: Describe = field(default=verbose_lines, kw_only=True)
    order: InOrder = field(default_factory=InOrder, kw_only=True)
    _chapters: list[_Chapter] = field(default_factory=list)
    _hosts: dict[str, dict[str, Any]] = field(default_factory=dict)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def entry(self, entry: TypedEvent) -> None:
        """Update the rows of chapters and hosts from a journal entry, and pass the entry to `order` for printing.

        Its lines, if it has any, appear above the table: at once, or when the chapters that started earlier have ended.
        """
        with self._lock:
            chapter = next((row for row in reversed(self._chapters) if row.number == entry.chapter), None)
            match entry:
                case ChapterStarted():
                    title = chapter_heading(entry.chapter, entry.title)
                    self._chapters.append(_Chapter(entry.chapter, title, time.monotonic()))
                    self._clear_hosts(entry)  # removes the row that showed the start of its kernel
                case ChapterFinished():
                    self._clear_hosts(entry)
                    if chapter:
                        chapter.ended, chapter.outcome = time.monotonic(), Outcome(entry.outcome)
                        chapter.outcome_text = chapter_outcome(entry)
                case SectionStarted() if chapter:
                    chapter.section = entry.heading
                case SectionFinished():
                    self._clear_hosts(entry)
                    if chapter:
                        chapter.section = ""
                case StepEvent():
                    self._hosts.pop(entry.host, None)
        self.order.add(entry, self._print_entry)

    def _clear_hosts(self, entry: TypedEvent) -> None:
        """Remove the host rows that belong to the chapter of `entry`, or to no chapter."""
        own = (None, entry.chapter)
        self._hosts = {name: event for name, event in self._hosts.items() if event.get("chapter") not in own}

    def _print_entry(self, entry: TypedEvent) -> None:
        for line in self.describe(entry):
            self.console.print(line, soft_wrap=True)

    def progress(self, event: dict[str, Any]) -> None:
        """Store `event` as the row of its host. An event with `stage` first removes the rows of all hosts."""
        with self._lock:
            if event.get("stage"):
                self._hosts.clear()
            self._hosts[event["host"]] = event

    def __rich__(self) -> Group:
        with self._lock:
            return Group(self._build_chapter_table(), self._build_host_table())

    def _build_chapter_table(self) -> Table:
        """Return a table with each chapter's title, elapsed time, and outcome or running section."""
        table = Table.grid(padding=(0, 2))
        for chapter in self._chapters:
            elapsed = (chapter.ended or time.monotonic()) - chapter.began
            state: Text | Spinner = Spinner("dots", Text(chapter.section))
            if chapter.outcome:
                state = coloured(chapter.outcome, chapter.outcome_text)
            table.add_row(Text(chapter.title), clock(elapsed), state)
        return table

    def _build_host_table(self) -> Table:
        """Return a table with the current step and progress bar of up to `HOSTS` hosts."""
        table = Table.grid(padding=(0, 2))
        for name, event in sorted(self._hosts.items())[:HOSTS]:
            total = event.get("total") or 0
            bar = ProgressBar(total=total, completed=event.get("done", 0), width=30) if total else ""
            table.add_row("  ", Text(name), Text(event["step"]), bar)
        if len(self._hosts) > HOSTS:
            table.add_row("", "", f"and {plural(len(self._hosts) - HOSTS, 'more host')}")
        return table


class Screen:
    """Keeps a board at the bottom of its terminal; a context manager."""

    def __init__(self, board: Board) -> None:
        self._board = board

    def __enter__(self) -> Self:
        # A `Live` that is started again erases as many lines as it had before.
        self._live = Live(self._board, console=self._board.console, refresh_per_second=8, transient=True)
        self._live.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._live.stop()

    @contextlib.contextmanager
    def cleared(self) -> Iterator[None]:
        """Remove the board from the terminal during the `with` block."""
        self._live.stop()
        try:
            yield
        finally:
            self.__enter__()
