"""List and read the backups in a directory."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from runbook._util.paths import is_present
from runbook.errors import BackupError
from runbook.store.backup import Backup
from runbook.store.blobs import Blobs
from runbook.store.encryption import Identities
from runbook.store.layout import BACKUP_NAME, MANIFEST, list_paths
from runbook.store.manifest import Entry


@dataclass(frozen=True)
class StoreDirectory:
    """Read access to the backups of a `Store`. It needs no lock."""

    root: Path
    identities: Identities = field(default_factory=Identities)

    @property
    def blobs(self) -> Blobs:
        return Blobs(self.root)

    def ids(self) -> list[str]:
        """Return the names of all backups, damaged ones too, sorted by the second in which they began.

        Stray files are left out. A backup that was renamed is not: its files must not be taken for unused.
        Raises BackupError.
        """
        paths = list_paths(self.root / "backups", "*")
        return [path.name for path in paths if BACKUP_NAME.fullmatch(path.name) or _may_have_manifest(path)]

    def backup(self, name: str) -> Backup:
        """Return a backup by its name. Raises BackupError if its manifest is not the one that was written."""
        return Backup.load(self.root / "backups" / name, self.blobs, self.identities)

    def readable(self, site: str) -> Iterator[Backup]:
        """Yield the backups of a site whose manifests can be read. Only one at a time is kept in memory."""
        for name in self.ids():
            if f"-{site}-" not in name:
                continue
            try:
                backup = self.backup(name)
            except BackupError:
                continue
            if backup.manifest.site == site:
                yield backup

    def newest_entries(self, site: str, prefix: str) -> dict[str, Entry]:
        """Return, for each name that begins with `prefix`, the entry in the site's newest backup that has it."""
        return {name: backup.entry(name) for backup in self.readable(site) for name in backup.names(prefix)}

    def backups(self) -> tuple[list[Backup], dict[str, BackupError]]:
        """Return the backups, the oldest first, and the error of each whose manifest cannot be read."""
        readable, damaged = [], {}
        for name in self.ids():
            try:
                readable.append(self.backup(name))
            except BackupError as error:
                damaged[name] = error
        return sorted(readable, key=lambda backup: backup.manifest.started), damaged


def _may_have_manifest(path: Path) -> bool:
    try:
        return is_present(path / MANIFEST)
    except OSError:  # it then counts as a damaged backup, which stops pruning
        return True
