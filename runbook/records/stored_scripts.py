"""Append to a journal so that each script is stored once, and so that no script's entry can interrupt a change."""

from __future__ import annotations

import threading
from collections import deque
from pathlib import Path

from runbook.errors import RecordError
from runbook.records import journal
from runbook.records.journal import Entry, Journal, Tail
from runbook.remote.executions.execution import PLANNED, RETURNED, SENT


class StoredScripts:
    """Appends events to a record's journal, and stores each script's text once. Reads it at the first script.

    A change may consist of several scripts or requests, such as a deletion and a creation. A full disk must not end it
    between them. So their entries wait, and go before the next other entry, which raises the error if it lasts.
    """

    def __init__(self, directory: Path) -> None:
        self._path = directory / journal.NAME
        self._keys: set[str] | None = None
        self._waiting: deque[Entry] = deque()
        self._appending = threading.RLock()

    def append(self, event: Entry, to: Journal) -> None:
        """Append an event to the journal `to`. Raises RecordError, except for a script's event, which then waits."""
        with self._appending:
            if event["event"] not in (PLANNED, SENT, RETURNED):
                self._append_waiting(to)
                to.append(event)
                return
            self._waiting.append(event)
            try:
                self._append_waiting(to)
            except RecordError:
                return

    def _append_waiting(self, to: Journal) -> None:
        """Append the waiting events to `to`, without the text of a script that is stored. Raises RecordError."""
        while self._waiting:
            event = self._waiting[0]
            if self._keys is None:
                self._keys = {entry["script"] for entry in Tail(self._path).read() if "script" in entry}
            if event["script"] in self._keys:
                event = {name: value for name, value in event.items() if name != "text"}
            to.append(event)
            self._keys.add(event["script"])
            self._waiting.popleft()
