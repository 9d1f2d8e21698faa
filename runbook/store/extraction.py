"""Write the files of a backup to a directory."""

import os
import tempfile
from pathlib import Path

import msgspec

from runbook._util.decoding import from_builtins
from runbook.errors import BackupError
from runbook.store.backup import Backup
from runbook.store.manifest import EntryName


def extract(backup: Backup, part: str, target: Path) -> int:
    """Write the files of a part to a new directory that only its owner can enter, and return their number.

    The directory appears whole or not at all. Raises BackupError.
    """
    if part not in backup.manifest.parts:
        raise BackupError(
            f"backup {backup.id} has no part {part}",
            f"name one of its parts with --only: {', '.join(backup.manifest.parts)}",
        )
    if os.path.lexists(target):
        raise BackupError(f"{target} exists, and nothing is extracted over it", "name a new directory with --to")
    contents = _map_files_to_entries(backup, part)
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=target.absolute().parent) as place:
            staged = Path(place, "files")
            staged.mkdir(0o700)
            for name, entries in contents.items():
                path = staged / name  # a manifest has no name that leaves a directory
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("xb") as file:
                    for entry in entries:
                        file.writelines(backup.chunks(entry))
            staged.rename(target)
    except OSError as error:
        raise BackupError(f"{target}: cannot be written: {error.strerror}", "name another directory") from error
    return len(contents)


def _map_files_to_entries(backup: Backup, part: str) -> dict[str, list[str]]:
    """Return the entries that make up each extracted file, by its path: one, or several if listed in `joined`."""
    try:
        joined = from_builtins(backup.manifest.parts[part].get("joined", {}), dict[EntryName, list[str]])
    except msgspec.ValidationError as error:
        raise BackupError(f"backup {backup.id} is damaged: {part}: {error}", "use another backup") from error
    single = {name: [name] for name in backup.names(f"{part}/")}
    return {name.removeprefix(f"{part}/"): entries for name, entries in (joined | single).items()}
