"""Which entries of the journal get a line while a rollout runs. All others are left to its briefing."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial

from rich.text import Text

from runbook._util.wording import chapter_ending, chapter_name, duration
from runbook.engine import outcomes
from runbook.engine.modes import Status, Verdict
from runbook.engine.outcomes import Outcome
from runbook.events import NoteLevel
from runbook.records.briefing.shown import name_hosts
from runbook.records.journal import Entry
from runbook.run.rollout.progress.channel import PAUSED
from runbook.views.marks import MARKS

HELD = 60.0
"""Seconds after which a log stops waiting for further hosts with the same change."""

Describe = Callable[[Entry], Iterable[Text]]
"""Returns the lines to print when an entry is appended to the journal."""


class UrgentLines:
    """Gives a line to the notes that cannot wait for the end: those marked so, and all before a gate's question."""

    def __init__(self) -> None:
        self._waiting: list[Entry] = []

    def __call__(self, entry: Entry) -> Iterator[Text]:
        """Yield an `at_once` note now. Store other notes, except details, and yield them at the next `PAUSED`."""
        if entry["event"] == PAUSED:
            while self._waiting:
                yield from verbose_lines(self._waiting.pop(0))
        elif entry["event"] == "note" and entry.get("at_once"):
            yield from verbose_lines(entry)
        elif entry["event"] == "note" and entry.get("level") != NoteLevel.DETAIL:
            self._waiting.append(entry)


class BriefLines:
    """Gives a line to each chapter and to each change. The hosts with the same change share a line."""

    def __init__(self, hosts: Sequence[str]) -> None:
        self._hosts = hosts
        self._held: dict[str, list[Entry]] = {}  # by the label of the step
        self._held_since = 0.0
        self._urgent = UrgentLines()

    def __call__(self, entry: Entry) -> Iterator[Text]:
        """Yield the lines that are due. Changes are held until a section's end, a pause, or `HELD` seconds."""
        event = entry["event"]
        if event == "step" and entry["status"] == Status.CHANGED:
            self._hold_step(entry)
        is_break = event in ("section_finished", "chapter_finished", "stopped", PAUSED)
        if is_break or time.monotonic() - self._held_since >= HELD:
            yield from self._flush_held_steps()
        if event == "chapter_finished":
            yield coloured(Outcome(entry["outcome"]), _describe_chapter_end(entry))
        yield from self._urgent(entry)

    def _hold_step(self, step: Entry) -> None:
        if not self._held:
            self._held_since = time.monotonic()
        self._held.setdefault(step["step"], []).append(step)

    def _flush_held_steps(self) -> Iterator[Text]:
        """Yield one line per held step label, with all hosts that it changed, and empty the buffer."""
        held, self._held = self._held, {}
        for label, steps in held.items():
            parts = ["changed", name_hosts((step["host"] for step in steps), self._hosts), label]
            summaries = {step.get("summary", "").partition("\n")[0] for step in steps}
            if len(summaries) == 1:
                parts += filter(None, summaries)
            yield Text(f"  {': '.join(parts)}")


def verbose_lines(entry: Entry) -> Iterator[Text]:
    """Yield a line for each chapter, section, check, gate and note, and for each step that is not `ok` or skipped."""
    if line := line_of(entry):
        yield line


def line_of(entry: Entry) -> Text | None:
    """Return the log line for an entry of the journal; None for entries that are not shown."""
    match entry["event"]:
        case "chapter_started":
            return Text(f"{chapter_name(entry['chapter'], entry['title'])} ({entry['mode']})", style="bold")
        case "chapter_finished":
            outcome = Outcome(entry["outcome"])
            reason = f": {entry['reason']}" if outcome is Outcome.DIED else ""  # a failure was shown with its section
            remarks = f" ({'; '.join(entry['remarks'])})" if entry.get("remarks") else ""
            return coloured(outcome, f"{_describe_chapter_end(entry)}{reason}{remarks}")
        case "section_finished":
            outcome = Outcome(entry["outcome"])
            text = f"  {section_heading(entry)}: {_describe_section_end(entry)} ({duration(entry['seconds'])})"
            return coloured(outcome, text)
        case "section_skipped":
            return Text(f"  {entry['section']} {entry['title']}: {entry['reason']}", style="dim")
        case "step" if Status(entry["status"]) not in (Status.OK, Status.SKIPPED):
            return Text(f"    {entry['status']}: {outcomes.describe(entry)}")
        case "check":
            verdict = outcomes.verdict(entry)
            word = verdict.upper() if verdict is Verdict.FAILS else outcomes.verdict_text(entry)
            return Text(f"    {word}: {outcomes.describe(entry)}")
        case "gate":
            return Text(f"    gate {entry['name']}: {entry['answer']} {entry.get('how', entry['by'])}".rstrip())
        case "note" if entry.get("level") in (NoteLevel.WARNING, NoteLevel.UNFINISHED):
            return Text(f"⚠ {entry['text']}", style="yellow")
        case "note":
            return Text(f"note: {entry['text']}")
        case "stopped":
            return Text(f"stopped: {entry['reason']}", style="bold red")
    return None


def section_heading(entry: Entry) -> str:
    """Return the number and the title of a section's entry. A cell's section has only a title."""
    return " ".join(filter(None, [entry["section"], entry["title"]]))


def chapter_outcome(entry: Entry) -> str:
    """Return the outcome of a `chapter_finished` entry as it is shown."""
    if entry["outcome"] == Outcome.DIED and entry.get("interruption"):
        return outcomes.INTERRUPTED
    return str(entry["outcome"])


def _describe_chapter_end(entry: Entry) -> str:
    return chapter_ending(entry["chapter"], entry.get("title", ""), chapter_outcome(entry))


def _describe_section_end(entry: Entry) -> str:
    """Return the outcome of a `section_finished` entry, with its error or what it left out."""
    outcome: str = entry["outcome"]
    omissions: str = entry.get("omissions", "")
    if entry.get("error"):
        return f"{outcome}: {entry['error']}"
    if not omissions:
        return outcome
    if outcome == Outcome.NOT_EVALUATED:  # the omissions also state whether its checks apply
        return omissions
    return f"{outcome}, {omissions}"


def coloured(outcome: Outcome, text: str | None = None) -> Text:
    """Return a text, by default the outcome itself, in the colour of the outcome."""
    return Text(text or outcome, style=MARKS[outcome].tone.style)


class InOrder:
    """Holds back the entries of the chapters with these numbers until those that started earlier have ended."""

    def __init__(self, numbers: Collection[str] = ()) -> None:
        self._numbers = numbers
        self._held: dict[str, list[Callable[[], None]]] = {}  # by chapter, in the order of their start
        self._ended: set[str] = set()

    def add(self, entry: Entry, show: Callable[[Entry], None]) -> None:
        """Call `show` with the entry now, or, for a held chapter, once all earlier chapters have ended."""
        if entry["event"] == "stopped":
            self.close()
        if (number := entry.get("chapter", "")) not in self._numbers:
            show(entry)
            return
        self._held.setdefault(number, []).append(partial(show, entry))
        if entry["event"] == "chapter_finished":
            self._ended.add(number)
        self._show_due_entries()

    def close(self) -> None:
        """Show all held entries. On a full disk the end of a chapter is never recorded."""
        self._ended.update(self._held)
        self._show_due_entries()

    def _show_due_entries(self) -> None:
        """Show and remove the held entries, chapter by chapter, up to and including the first that still runs."""
        for number, held in self._held.items():
            while held:
                held.pop(0)()
            if number not in self._ended:
                break
