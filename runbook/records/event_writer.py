"""Append to a journal so that each script is stored once, and so that a full disk interrupts no change or rollback."""

import threading
from collections import deque
from pathlib import Path

from runbook.errors import RecordError
from runbook.hosts.executions.execution import PLANNED, RETURNED, SENT
from runbook.records import journal
from runbook.records.journal import Entry, Journal, Tail

_OF_SCRIPTS = (PLANNED, SENT, RETURNED)


class EventWriter:
    """Appends events to a record's journal, and stores each script's text once. Reads it at the first script.

    A change that has begun must be completed, checked, and rolled back if it fails. A full disk must not end it midway.
    So its events are `waiting`, and go before the next one that may not wait, which raises the error if it lasts.
    """

    def __init__(self, directory: Path) -> None:
        self.waiting: deque[Entry] = deque()
        self._path = directory / journal.NAME
        self._keys: set[str] | None = None
        self._appending = threading.RLock()

    def append(self, event: Entry, to: Journal, *, may_wait: bool = False) -> None:
        """Append an event to the journal `to`. Raises RecordError, unless it `may_wait` or is that of a script."""
        with self._appending:
            if may_wait or event["event"] in _OF_SCRIPTS:
                self.waiting.append(event)
                self.catch_up(to)
            else:
                self._append_waiting(to)
                to.append(event)

    def catch_up(self, to: Journal) -> bool:
        """Append the waiting events to `to`. Return False if it still cannot be written."""
        with self._appending:
            try:
                self._append_waiting(to)
            except RecordError:
                return False
            return True

    def _append_waiting(self, to: Journal) -> None:
        """Append the waiting events to `to`, without the text of a script that is stored. Raises RecordError."""
        while self.waiting:
            event = self.waiting[0]
            if event["event"] in _OF_SCRIPTS:
                self._append_script(event, to)
            else:
                to.append(event)
            self.waiting.popleft()

    def _append_script(self, event: Entry, to: Journal) -> None:
        if self._keys is None:
            self._keys = {entry["script"] for entry in Tail(self._path).read() if "script" in entry}
        if event["script"] in self._keys:
            event = {name: value for name, value in event.items() if name != "text"}
        to.append(event)
        self._keys.add(event["script"])
