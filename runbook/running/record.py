"""An open chapter's part of a record, and its hold on the lock of the cluster."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path

from runbook import events, output, workspace
from runbook._util.interactive import is_interactive
from runbook._util.paths import upwards
from runbook._util.stdio import print_note
from runbook.outcomes import Outcome
from runbook.records import record
from runbook.records.process import ProcessIdentity
from runbook.records.stored_scripts import StoredScripts
from runbook.rollout.progress import Channel
from runbook.rollout.recording import Recording
from runbook.running.protocol import Runnable
from runbook.site.effects import partly_without_effect

RENEWAL = 30.0
"""Seconds between two attempts to take the lock in ZooKeeper while the ensemble does not answer."""


class ChapterRecord:
    """Writes a chapter's events to the journal, and keeps the display of its rollout up to date.

    Creating it takes the lock, opens the record that RUNBOOK_RECORD names or else a new one, and subscribes `observe`
    to all events. Raises LockHeld, LockUnavailable and RecordError.
    """

    def __init__(self, chapter: Runnable, observe: Callable[[events.Event], None]) -> None:
        output.keep_all()
        self._chapter = chapter
        self._opened_at = time.monotonic()
        continued = Path(os.environ[record.VARIABLE]) if record.VARIABLE in os.environ else None
        self._workspace = workspace.chapters(continued) if continued and is_interactive() else None
        self._recording = Recording.open(
            chapter.site,
            chapter.mode,
            upwards("outputs"),
            print_note,
            continued=continued,
            takes_lock=chapter.takes_lock,
            chapter=f"{chapter.number} {chapter.title}",
        )
        self.directory = self._recording.directory
        if continued is None:
            print(f"record: {self.directory}")
        self._channel = Channel.of_environment()
        self._scripts = StoredScripts(self.directory)
        self._unsubscribe = events.subscribe(observe)

    def write_start(self) -> None:
        """Record that the chapter has started, and in which process."""
        chapter = self._chapter
        is_repeated = self._workspace and self._workspace.was_run(chapter.number)
        more = {"again": True} if is_repeated else {}
        process = ProcessIdentity.here().row()
        events.emit(event="chapter_started", title=chapter.title, mode=chapter.mode, process=process, **more)

    def note_missing_chapters(self) -> None:
        """In a workspace, note the earlier chapters that have not passed."""
        if self._workspace is None:
            return
        if note := self._workspace.missing_before(self._chapter.number, self._chapter.mode):
            self._recording.note(note)

    def note_parameter_warnings(self) -> None:
        """Warn of each parameter that looks like a secret, or has no effect: its edit would otherwise pass as `ok`."""
        site = self._chapter.site
        notes = [
            events.Note.warning(f"{problem.place}: {problem.field}: {problem.message}; {problem.hint}")
            for problem in site.warnings()
        ]
        if not self._chapter.is_operation:
            notes += map(events.Note, partly_without_effect(site, site.source))
        for note in notes:
            events.emit_note(note)
            if is_interactive():  # a rollout shows its notes at the end
                print_note(note.marked)

    def append(self, event: events.Event) -> None:
        """Write an event to the journal. Raises RecordError, except for that of a script."""
        self._scripts.append(event, self._recording.journal)
        self._channel.wake()

    def show_progress(self, event: events.Event) -> None:
        """Send an event to the rollout's display alone."""
        self._channel.send(event)

    def renew_lock(self) -> None:
        """Take the lock in ZooKeeper, if that has not been possible so far."""
        self._recording.renew_lock(RENEWAL)

    def check_lock(self) -> None:
        """Raise LockHeld if another apply has taken the lock."""
        self._recording.check_lock()

    def write_end(self, outcome: Outcome, **more: object) -> None:
        """Record the chapter's outcome, with those of the further fields that are not None."""
        chapter = self._chapter
        seconds = round(time.monotonic() - self._opened_at, 3)
        fields = {name: value for name, value in more.items() if value is not None}
        events.emit(
            event="chapter_finished", title=chapter.title, mode=chapter.mode, outcome=outcome, seconds=seconds, **fields
        )

    def close(self) -> None:
        """Close the journal, and release the lock. Raises RecordError."""
        output.report_cut()
        self._unsubscribe()
        self._channel.close()
        self._recording.close(self._chapter.number)
