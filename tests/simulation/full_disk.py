"""Scenarios in which the disk of the records fills up during an apply that must be rolled back (subject `full`).

The product's `Recording` runs. The model replaces the files of the record, and the operator's command.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from runbook.engine.modes import Mode
from runbook.records import closing, notification, record
from runbook.records.history import History
from runbook.run import anchors
from runbook.run.open_chapter.record import ChapterRecord
from runbook.run.recording import Recording
from runbook.site import Site

from . import bad_values
from .invariants import require
from .moves import Command, Move
from .seams import World

if TYPE_CHECKING:
    from .commands import Run
    from .simulation import Simulation

ENTRIES = {"1": 115, "2": 185, "3": 110}
"""About how many entries a chapter writes to the journal if it meets a bad value."""


def turn(choose: Callable[[Sequence[Any]], Any], simulation: Simulation) -> Iterator[Move]:
    """Yield a bad value, and an apply for whose journal there is only so much room."""
    subject = simulation.setup.subject
    yield choose(bad_values.EDITS[subject])
    yield Command(full=choose(range(1, ENTRIES[subject])))


def check_notified(run: Run) -> None:
    """The operator hears once of an apply whose record has met a full disk."""
    if run.judge.is_disk_full:
        require(run.notified == ["failed"], "notified", f"the disk is full, and the operator is told {run.notified}")


def _close(directory: Path, note: Callable[[str], None]) -> History:
    World.process.require_room()
    return World.process.record.history


def install(patch: pytest.MonkeyPatch) -> None:
    in_memory = Recording.open

    def closable(site: Site, mode: Mode, *arguments: object, **options: object) -> Recording:
        recording = in_memory(site, mode, *arguments, **options)
        if not World.process.fills_record_disk:
            return recording
        return Recording(site, mode, recording.directory, True, None, print)

    def open_journal(directory: Path) -> SimpleNamespace:
        return SimpleNamespace(append=World.process.append, close=lambda: None)

    patch.setattr(Recording, "open", closable)
    patch.setattr(record, "journal_of", open_journal)
    patch.setattr(closing, "close", _close)
    patch.setattr("runbook.run.open_chapter.record.write_to_terminal", print)
    patch.setattr(anchors, "publish", lambda *arguments: None)
    patch.setattr(notification, "send", lambda directory, outcome, *more: World.process.notified.append(outcome))


# defects


def no_event_waits(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ChapterRecord, "_may_wait", lambda record, event: False)


def every_event_waits(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ChapterRecord, "_may_wait", lambda record, event: True)


def no_failure_is_sent(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(notification, "send_failure", lambda *arguments: None)
