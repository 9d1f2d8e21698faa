"""The invariant `planned` for services: an apply sends no writing request about something that its plan did not name.

The simulation's servers and those of the lab report what they receive as `Write`s. No code of the product judges them.
"""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

Entry = Mapping[str, Any]

_BOOKKEEPING = re.compile(r"/runbook|/runbook/records(/.*)?")
"""The only exception: the znodes in which every apply anchors its record."""


@dataclass(frozen=True)
class Write:
    """A writing `request` that a `service` has received about a `subject`: an app, task, host, role, znode, table or
    repository. A plan may also name a host by its `address`."""

    service: str
    subject: str
    request: str
    address: str | None = None

    def __str__(self) -> str:
        return f"'{self.request}' about {self.subject}, which {self.service} received"

    def is_declared_by(self, entry: Entry) -> bool:
        """Return whether an entry declares this write as that of a test."""
        if entry["event"] != "active_check" or entry["service"] != self.service:
            return False
        return entry["subject"] in self._list_names()

    def is_named_by(self, entry: Entry) -> bool:
        """Return whether the label of a step, or what a gate shows, has the subject as a whole word."""
        text = json.dumps([entry.get(key) for key in ("host", "step", "question", "table")])
        return any(re.search(rf"(?<![\w.-]){re.escape(name)}(?![\w/-])", text) for name in self._list_names())

    def _list_names(self) -> list[str]:
        """Return the subject and its address; for a znode, also those above it."""
        if self.service != "zookeeper":
            return [self.subject, self.address] if self.address else [self.subject]
        parts = self.subject.split("/")
        return ["/".join(parts[:count]) for count in range(2, len(parts) + 1)]


def is_shown(write: Write, plan: Iterable[Entry]) -> bool:
    """Return whether the journal of a plan has a write: as a test, as a step that would change, or at a gate."""
    if write.service == "zookeeper" and _BOOKKEEPING.fullmatch(write.subject):
        return True
    for entry in plan:
        is_change = entry["event"] == "step" and entry["status"] == "would change"
        if write.is_declared_by(entry) or (
            (is_change or entry["event"] == "gate_expected") and write.is_named_by(entry)
        ):
            return True
    return False
