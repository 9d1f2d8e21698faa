"""Store the text of each script once: in the first entry of a journal that has its key."""

from __future__ import annotations

import threading
from pathlib import Path

from runbook.records import journal
from runbook.records.journal import Entry, Journal, Tail


class StoredScripts:
    """The texts that the journal of a record has. It is read when the first script comes, so an idle run is spared."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / journal.NAME
        self._keys: set[str] | None = None
        self._appending = threading.Lock()

    def append(self, event: Entry, to: Journal) -> None:
        """Append the event of a script, without a text that is there already. Raises RecordError."""
        with self._appending:
            if self._keys is None:
                self._keys = {entry["script"] for entry in Tail(self._path).read() if "script" in entry}
            if event["script"] in self._keys:
                event = {name: value for name, value in event.items() if name != "text"}
            to.append(event)
            self._keys.add(event["script"])
