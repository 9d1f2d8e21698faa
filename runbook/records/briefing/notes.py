"""The warnings and notes of a run."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.events import NoteLevel
from runbook.records.briefing.shown import ShownRecord
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield the notes, then the warnings, each once. Details are left to `--verbose`."""
    history = record.history
    notes, warnings = [], []
    for text in dict.fromkeys(history.notes):
        level = history.note_levels.get(text)
        origin = "in an earlier attempt: " if text in history.earlier_notes else ""
        if level == NoteLevel.WARNING:
            warnings.append(origin + text.removeprefix("warning: "))
        elif record.verbose or level != NoteLevel.DETAIL:
            notes.append(origin + text)
    yield from (Line(f"note: {text}") for text in notes)
    yield from (Line(f"⚠ {text}", style="yellow") for text in warnings)
