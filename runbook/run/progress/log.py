"""Progress for logs and pipes."""

import threading
import time
from typing import Any

from rich.console import Console
from rich.text import Text

from runbook._util.wording import chapter_name, clock
from runbook.engine.typed_events import (
    ChapterFinished,
    ChapterStarted,
    CheckEvent,
    SectionFinished,
    SectionStarted,
    StepEvent,
    TypedEvent,
)
from runbook.run.progress.channel import Paused
from runbook.run.progress.lines import Describe, InOrder, verbose_lines
from runbook.views.reminder import Reminder


class PlainProgress:
    """Prints the lines of the entries of a journal, each with the elapsed time.

    While `reminder` is entered, a silent run gets a line with the latest work of its first running chapter.
    """

    def __init__(self, console: Console, describe: Describe = verbose_lines, order: InOrder | None = None) -> None:
        self._console = console
        self._describe = describe
        self._order = order or InOrder()
        self._began = time.monotonic()
        self._places: dict[str, str] = {}  # the section or the name of each running chapter, by its number
        self._work: dict[str, str] = {}  # the latest progress in that place
        self._is_asking = False
        self._lock = threading.Lock()
        self.reminder = Reminder(
            self._describe_work, lambda text: self._print_with_time(Text(f"  {text} ...", style="dim"))
        )

    def entry(self, entry: TypedEvent) -> None:
        """Track the running section for reminders. Print the entry's lines now, or once earlier chapters have ended."""
        with self._lock:
            self._track_entry(entry)
        self._order.add(entry, self._print_entry)

    def progress(self, event: dict[str, Any]) -> None:
        """Keep the progress of a step for the next reminder."""
        text = ": ".join(filter(None, [event.get("host"), event["step"]]))
        if event.get("total"):
            text += f" ({event['done'] / event['total']:.0%})"
        with self._lock:
            self._work[event.get("chapter") or ""] = text

    def _track_entry(self, entry: TypedEvent) -> None:
        """Update the stored section and progress of the entry's chapter, and whether a person is being asked."""
        chapter = entry.chapter
        self._is_asking = isinstance(entry, Paused)
        match entry:
            case ChapterStarted():
                self._places[chapter] = chapter_name(entry.chapter, entry.title)
            case SectionStarted():
                self._places[chapter] = entry.heading
                self._work.pop(chapter, None)
            case StepEvent() | CheckEvent() | SectionFinished():
                self._work.pop(chapter, None)
            case ChapterFinished():
                self._places.pop(chapter, None)
                self._work.pop(chapter, None)

    def _describe_work(self) -> str:
        """Return the place and the latest progress of a running chapter; nothing while a person is asked."""
        with self._lock:
            if self._is_asking:
                return ""
            for chapter, place in self._places.items():
                if work := self._work.get(chapter):
                    return f"{place}: {work}"
            return next(iter(self._places.values()), self._work.get("", "between chapters"))

    def _print_entry(self, entry: TypedEvent) -> None:
        for line in self._describe(entry):
            self._print_with_time(line)

    def _print_with_time(self, line: Text) -> None:
        self.reminder.note_output()
        self._console.print(Text(f"{clock(time.monotonic() - self._began)} ") + line, soft_wrap=True)
