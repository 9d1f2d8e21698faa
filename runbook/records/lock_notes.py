"""The notes about a lock that was not in ZooKeeper from the start, as in the first rollout of a cluster."""

from __future__ import annotations

_TAKEN = "the lock in ZooKeeper was taken later; until then only lock files were held: "


def missing(reason: str) -> str:
    """Return the note that there is no lock in ZooKeeper."""
    return f"no lock in ZooKeeper: {reason}; rollouts on other machines are not locked out"


def taken(reason: str) -> str:
    """Return the note that the lock, which was missing for this reason, is held now."""
    return f"{_TAKEN}{reason}"


def add(notes: list[str], text: str) -> None:
    """Append `text` to `notes`. If `taken` made it, first remove the last matching note that `missing` made."""
    outdated = missing(text.removeprefix(_TAKEN))
    if text.startswith(_TAKEN) and outdated in notes:
        del notes[max(position for position, note in enumerate(notes) if note == outdated)]
    notes.append(text)
