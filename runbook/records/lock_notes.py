"""Notes about a lock in ZooKeeper, which journals up to 0.8.0 have. Their `record.json` depends on this."""

from __future__ import annotations

_TAKEN = "the lock in ZooKeeper was taken later; until then only lock files were held: "
_MISSING = "no lock in ZooKeeper: {}; rollouts on other machines are not locked out"


def add(notes: list[str], text: str) -> None:
    """Append `text` to `notes`. If it says that the lock was taken, first remove the last note that it was missing."""
    outdated = _MISSING.format(text.removeprefix(_TAKEN))
    if text.startswith(_TAKEN) and outdated in notes:
        del notes[max(position for position, note in enumerate(notes) if note == outdated)]
    notes.append(text)
