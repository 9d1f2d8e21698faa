"""Which entries of the journal get a line while a rollout runs. All others are left to its briefing."""

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial

from rich.text import Text

from runbook._util.wording import chapter_ending, chapter_name, duration
from runbook.engine import outcomes
from runbook.engine.modes import Status, Verdict
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import (
    ChapterFinished,
    ChapterStarted,
    CheckEvent,
    GateEvent,
    NoteEvent,
    SectionFinished,
    SectionSkipped,
    StepEvent,
    Stopped,
    TypedEvent,
)
from runbook.events import NoteLevel
from runbook.records.briefing.shown import name_hosts
from runbook.run.progress.channel import Paused
from runbook.views.marks import MARKS

HELD = 60.0
"""Seconds after which a log stops waiting for further hosts with the same change."""

Describe = Callable[[TypedEvent], Iterable[Text]]
"""Returns the lines to print when an entry is appended to the journal."""


class UrgentLines:
    """Gives a line to the notes that cannot wait for the end: those marked so, and all before a gate's question."""

    def __init__(self) -> None:
        self._waiting: list[TypedEvent] = []

    def __call__(self, event: TypedEvent) -> Iterator[Text]:
        """Yield an `at_once` note now. Store other notes, except details, and yield them at the next `Paused`."""
        if isinstance(event, Paused):
            while self._waiting:
                yield from verbose_lines(self._waiting.pop(0))
        elif isinstance(event, NoteEvent) and event.at_once:
            yield from verbose_lines(event)
        elif isinstance(event, NoteEvent) and event.level != NoteLevel.DETAIL:
            self._waiting.append(event)


class BriefLines:
    """Gives a line to each chapter and to each change. The hosts with the same change share a line."""

    def __init__(self, hosts: Sequence[str]) -> None:
        self._hosts = hosts
        self._held: dict[str, list[StepEvent]] = {}  # by the label of the step
        self._held_since = 0.0
        self._urgent = UrgentLines()

    def __call__(self, event: TypedEvent) -> Iterator[Text]:
        """Yield the lines that are due. Changes are held until a section's end, a pause, or `HELD` seconds."""
        if isinstance(event, StepEvent) and event.status == Status.CHANGED:
            self._hold_step(event)
        is_break = isinstance(event, SectionFinished | ChapterFinished | Stopped | Paused)
        if is_break or time.monotonic() - self._held_since >= HELD:
            yield from self._flush_held_steps()
        if isinstance(event, ChapterFinished):
            yield coloured(Outcome(event.outcome), _describe_chapter_end(event))
        yield from self._urgent(event)

    def _hold_step(self, step: StepEvent) -> None:
        if not self._held:
            self._held_since = time.monotonic()
        self._held.setdefault(step.step, []).append(step)

    def _flush_held_steps(self) -> Iterator[Text]:
        """Yield one line per held step label, with all hosts that it changed, and empty the buffer."""
        held, self._held = self._held, {}
        for label, steps in held.items():
            parts = ["changed", name_hosts((step.host for step in steps), self._hosts), label]
            summaries = {step.summary.partition("\n")[0] for step in steps}
            if len(summaries) == 1:
                parts += filter(None, summaries)
            yield Text(f"  {': '.join(parts)}")


def verbose_lines(event: TypedEvent) -> Iterator[Text]:
    """Yield a line for each chapter, section, check, gate and note, and for each step that is not `ok` or skipped."""
    if line := line_of(event):
        yield line


def line_of(event: TypedEvent) -> Text | None:
    """Return the log line for an entry of the journal; None for entries that are not shown."""
    match event:
        case ChapterStarted():
            return Text(f"{chapter_name(event.chapter, event.title)} ({event.mode})", style="bold")
        case ChapterFinished():
            outcome = Outcome(event.outcome)
            reason = f": {event.reason}" if outcome is Outcome.DIED else ""  # a failure was shown with its section
            remarks = f" ({'; '.join(event.remarks)})" if event.remarks else ""
            return coloured(outcome, f"{_describe_chapter_end(event)}{reason}{remarks}")
        case SectionFinished():
            outcome = Outcome(event.outcome)
            text = f"  {event.heading}: {_describe_section_end(event)} ({duration(event.seconds)})"
            return coloured(outcome, text)
        case SectionSkipped():
            return Text(f"  {event.section} {event.title}: {event.reason}", style="dim")
        case StepEvent() if event.status not in (Status.OK, Status.SKIPPED):
            return Text(f"    {event.status}: {outcomes.describe(event)}")
        case CheckEvent():
            verdict = event.verdict
            word = verdict.upper() if verdict is Verdict.FAILS else event.verdict_text
            return Text(f"    {word}: {outcomes.describe(event)}")
        case GateEvent():
            return Text(f"    gate {event.name}: {event.answer} {event.how or event.by}".rstrip())
        case NoteEvent() if event.level in (NoteLevel.WARNING, NoteLevel.UNFINISHED):
            return Text(f"⚠ {event.text}", style="yellow")
        case NoteEvent():
            return Text(f"note: {event.text}")
        case Stopped():
            return Text(f"stopped: {event.reason}", style="bold red")
    return None


def chapter_outcome(event: ChapterFinished) -> str:
    """Return the outcome of a chapter as it is shown."""
    if event.outcome == Outcome.DIED and event.interruption:
        return outcomes.INTERRUPTED
    return event.outcome


def _describe_chapter_end(event: ChapterFinished) -> str:
    return chapter_ending(event.chapter, event.title, chapter_outcome(event))


def _describe_section_end(event: SectionFinished) -> str:
    """Return the outcome of a section, with its error or what it left out."""
    outcome, omissions = event.outcome, event.omissions
    if event.error:
        return f"{outcome}: {event.error}"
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

    def add(self, event: TypedEvent, show: Callable[[TypedEvent], None]) -> None:
        """Call `show` with the event now, or, for a held chapter, once all earlier chapters have ended."""
        if isinstance(event, Stopped):
            self.close()
        if (number := event.chapter) not in self._numbers:
            show(event)
            return
        self._held.setdefault(number, []).append(partial(show, event))
        if isinstance(event, ChapterFinished):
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
