"""Write the files of a backup to a directory."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from runbook.errors import BackupError
from runbook.store.store import Backup


def extract(backup: Backup, part: str, target: Path) -> int:
    """Write the entries of a part to a new directory that only its owner can enter, and return their number.

    The directory appears whole or not at all. Raises BackupError.
    """
    if part not in backup.manifest.parts:
        raise BackupError(f"backup {backup.id} has no {part}", f"it has {', '.join(backup.manifest.parts)}")
    if os.path.lexists(target):
        raise BackupError(f"{target} exists", "name a new directory")
    names = backup.names(f"{part}/")
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=target.absolute().parent) as place:
            staged = Path(place, "files")
            staged.mkdir(0o700)
            for name in names:
                path = staged / name.removeprefix(f"{part}/")  # a manifest has no name that leaves a directory
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("xb") as file:
                    file.writelines(backup.chunks(name))
            staged.rename(target)
    except OSError as error:
        raise BackupError(f"{target}: cannot be written: {error.strerror}", "name another directory") from error
    return len(names)
