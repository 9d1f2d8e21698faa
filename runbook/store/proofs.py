"""The result of loading a backup into scratch servers. It is kept beside the backup, and is not signed."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated

import msgspec

from runbook.store.store import Backup

_NAME = "proof"


class RestoreProof(msgspec.Struct, frozen=True):
    """When these `parts` were loaded, whether all of them were equal afterwards, and the `record` of that run."""

    time: Annotated[datetime, msgspec.Meta(tz=True)]
    record: str
    parts: tuple[str, ...]
    holds: bool

    @classmethod
    def of(cls, backup: Backup) -> RestoreProof | None:
        """Return the last proof of a backup; None if there is none that can be read."""
        try:
            return msgspec.convert(backup.annotation(_NAME), cls)
        except msgspec.ValidationError:
            return None

    def keep(self, backup: Backup) -> None:
        """Write it beside a backup. Raises RecordError."""
        backup.annotate(_NAME, msgspec.to_builtins(self))

    def __str__(self) -> str:
        return f"{'proved' if self.holds else 'proof failed'} {self.time:%Y-%m-%d}"
