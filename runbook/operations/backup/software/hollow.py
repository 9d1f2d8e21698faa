"""Find the rebuilt packages that lack their files. Up to 0.6.0, a backup did not count the files that arrived."""

import stat
from collections.abc import Iterable

from runbook.errors import BackupError
from runbook.operations.backup.software.harvest import COUNT, entry_name
from runbook.operations.backup.software.parsing import read_header
from runbook.operations.backup.software.rebuilding import paths_in
from runbook.steps.rpm_header import GHOST, RpmHeader, Tag
from runbook.store import Backup, Entry

_OPTIONAL = 1 << 1 | 1 << 3 | 1 << 7 | 1 << 8
"""The flags of files that a host may lack although `rpm -V` is silent: %doc, missingok, %license and %readme."""


class UncountedPackages:
    """Judges the packages of a store that were rebuilt without a count. `backups` may have counted ones to compare."""

    def __init__(self, backups: Iterable[Backup]) -> None:
        entries = (entry for backup in backups for entry in _list_rebuilt_packages(backup).values())
        self._counted_sizes = {entry.facts["identity"]: entry.size for entry in entries if COUNT in entry.facts}
        self._verdicts: dict[str, bool | None] = {}

    def require_files(self, backup: Backup) -> list[str]:
        """Raise BackupError if a package of a backup is hollow. Return those that cannot be judged without a key."""
        uncounted = {name: entry for name, entry in _list_rebuilt_packages(backup).items() if COUNT not in entry.facts}
        for name, entry in uncounted.items():
            if entry.stored not in self._verdicts:  # backups share most of their files
                self._verdicts[entry.stored] = self._is_hollow(backup, name)
        if hollow := [name for name, entry in uncounted.items() if self._verdicts[entry.stored]]:
            message = f"backup {backup.id} has packages without their files: {', '.join(hollow)}"
            raise BackupError(
                message, "do not install the software of this backup; make a new one, which rebuilds them"
            )
        return [name for name, entry in uncounted.items() if self._verdicts[entry.stored] is None]

    def _is_hollow(self, backup: Backup, name: str) -> bool | None:
        """Return whether a rebuilt package lacks its files, by its size or its header; None if that needs a key."""
        entry = backup.entry(name)
        if counted_size := self._counted_sizes.get(entry.facts["identity"]):
            # The same files give the same package, except that another zlib compresses them a little differently.
            if entry.size < 0.9 * counted_size:
                return True
            if entry.size == counted_size:
                return False
        if backup.manifest.recipients and not backup.identities.keys:
            return None
        try:
            header = read_header(backup.chunks(name))
        except ValueError as error:
            raise BackupError(f"backup {backup.id}: {name} is no RPM file: {error}", "use another backup") from error
        return _has_lost_all_files(header, entry.facts["verify"])


def _list_rebuilt_packages(backup: Backup) -> dict[str, Entry]:
    entries = {name: backup.entry(name) for name in backup.names(entry_name("packages/"))}
    return {name: entry for name, entry in entries.items() if "verify" in entry.facts}


def _has_lost_all_files(header: RpmHeader, changes: Iterable[str]) -> bool:
    """Return whether a package installs no regular file, although its host had one. `changes`: lines of `rpm -V`."""
    changed = {line[line.find("/") :] for line in changes}
    columns = (header.numbers(tag) for tag in (Tag.FILEMODES, Tag.FILEFLAGS, Tag.FILESIZES))
    rows = zip(paths_in(header), *columns, strict=True)
    files = [(path, flags, size) for path, mode, flags, size in rows if stat.S_ISREG(mode)]
    if not all(flags & GHOST for _, flags, _ in files):
        return False
    return any(size and not flags & _OPTIONAL and path not in changed for path, flags, size in files)
