"""Find the backups that need a file which some run has found damaged.

Whoever reads a stored file and finds it damaged leaves a mark (`Blobs.fault`). Backups share files, so one file can
ruin many, and a run that only stores it anew would otherwise tell nobody.
"""

from dataclasses import dataclass

from runbook._util.wording import first, plural
from runbook.errors import BackupError
from runbook.store.backup import Backup
from runbook.store.directory import StoreDirectory


@dataclass(frozen=True)
class StoreDamage:
    """The marked `files` that are still damaged, each with its fault, and the names of the `backups` that need one."""

    files: dict[str, str]
    backups: tuple[str, ...]

    @classmethod
    def find(cls, store: StoreDirectory, site: str) -> StoreDamage | None:
        """Read the marked files again; return None if no backup of the site needs a damaged one. It needs no key."""
        blobs = store.blobs
        faults = {stored: fault for stored in blobs.list_marked() if (fault := blobs.fault(stored))}
        needed = {backup.id: faults.keys() & _list_files(backup) for backup in store.readable(site)} if faults else {}
        files = {str(blobs.path(stored)): faults[stored] for stored in sorted(set().union(*needed.values()))}
        return cls(files, tuple(name for name in needed if needed[name])) if files else None

    def __str__(self) -> str:
        faults = first([f"{path}: {fault}" for path, fault in self.files.items()], 3)
        return f"{plural(len(self.backups), 'backup')} cannot be restored whole: {first(self.backups, 10)} ({faults})"

    @property
    def hint(self) -> str:
        return "fetch the damaged files from a copy of the store; or delete these backups, once newer ones replace them"


def _list_files(backup: Backup) -> set[str]:
    try:
        return backup.stored_files()
    except BackupError:  # a list of pieces is damaged, and is among these
        return {entry.stored for entry in backup.manifest.entries.values()}
