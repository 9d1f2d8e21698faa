"""Restores that have begun to change a cluster and have not ended. Each is a file in `restores/` of a store."""

from datetime import datetime
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import msgspec

from runbook._util.decoding import from_json
from runbook._util.ownership import give_to_owner
from runbook.errors import BackupError, RecordError
from runbook.records import files
from runbook.store.blobs import writing
from runbook.store.directory import StoreDirectory
from runbook.store.layout import list_paths

FORMAT = 2
"""Format 1 has neither `format` nor `items`."""


class ItemChange(StrEnum):
    """What a restore has done to an item. `UNKNOWN` is stored before a change, and the result after it."""

    UNCHANGED = "unchanged"
    UNKNOWN = "unknown"
    REPLACED = "replaced"
    CREATED = "created"
    DROPPED = "dropped"
    GRANTED = "granted"


class RestoreAttempt(msgspec.Struct, frozen=True):
    """A run that restores `backup` to `site`.

    parts: those that it has begun, each with the names to which it was limited, if any.
    saved: the backups that it made of what it overwrites, the oldest first.
    ended: those of `parts` that it or a later run has brought to their end.
    items: what it has done to each item of the part `database` that differed. None if that is not known.
    selected: all parts that it was to restore, like `parts`. Earlier releases did not store them.
    cleanup: the SQL statements that remove its working data from MySQL. None if they are not known.
    """

    site: Annotated[str, msgspec.Meta(pattern=r"\A[^/\x00]+\Z")]
    backup: str
    started: Annotated[datetime, msgspec.Meta(tz=True)]
    parts: dict[str, tuple[str, ...]]
    saved: tuple[str, ...] = ()
    ended: tuple[str, ...] = ()
    items: dict[str, ItemChange] | None = None
    format: Annotated[int, msgspec.Meta(ge=1, le=FORMAT)] = 1
    selected: dict[str, tuple[str, ...]] = {}
    cleanup: tuple[str, ...] | None = None

    @property
    def wanted(self) -> dict[str, tuple[str, ...]]:
        """The parts that it is known to have been meant to restore."""
        return self.selected | self.parts

    @property
    def open_parts(self) -> list[str]:
        """The parts that it has begun, and that have not ended."""
        return [part for part in self.parts if part not in self.ended]

    def list_items(self, change: ItemChange) -> list[str]:
        return sorted(item for item, done in (self.items or {}).items() if done is change)

    def has_changed(self, part: str) -> bool:
        if part not in self.parts:
            return False
        if part != "database" or self.items is None:
            return True
        return any(change is not ItemChange.UNCHANGED for change in self.items.values())

    def path(self, store: StoreDirectory) -> Path:
        return store.root / "restores" / f"{self.started:%Y%m%dT%H%M%S.%fZ}-{self.site}.json"

    def keep(self, store: StoreDirectory) -> None:
        """Write this attempt's file, or remove it if no part is left. Raises BackupError and RecordError."""
        path = self.path(store)
        with writing(store.root):
            if self.parts:
                path.parent.mkdir(exist_ok=True)
                files.sync_directory(store.root)
                files.replace(path, msgspec.json.encode(self) + b"\n")
                give_to_owner(path.parent)
            else:
                path.unlink(missing_ok=True)


def unfinished_restores(store: StoreDirectory) -> list[RestoreAttempt]:
    """Return the unfinished restores of all sites, oldest first. Raises BackupError if a file cannot be read."""
    attempts = []
    for path in list_paths(store.root / "restores", "[0-9]*Z-*.json"):
        try:
            attempt = from_json(files.read(path), RestoreAttempt)
        except (OSError, RecordError, msgspec.MsgspecError) as error:
            hint = "delete this file; `runbook backup list` shows what that restore saved"
            raise BackupError(f"{path}, the entry of an interrupted restore, cannot be read", hint) from error
        if attempt.path(store) == path:  # not a copy that a file manager has made
            attempts.append(attempt)
    return attempts
