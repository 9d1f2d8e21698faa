"""Keep `prune` from removing a backup that a restore is reading. The mark is a shared lock, so it ends with a kill."""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager

from runbook.errors import BackupError
from runbook.store.backup import Backup
from runbook.store.layout import MANIFEST

IN_USE = "a restore is reading it"


@contextmanager
def reading(backup: Backup) -> Iterator[None]:
    """Mark a backup as in use within the context. Writes nothing. Raises BackupError if it was removed."""
    try:
        manifest = open(backup.directory / MANIFEST, "rb")  # noqa: SIM115
    except OSError as error:
        raise BackupError(f"backup {backup.id} cannot be read: {error.strerror}", "use another backup") from error
    with manifest:
        fcntl.flock(manifest, fcntl.LOCK_SH)
        yield


def is_in_use(backup: Backup) -> bool:
    """Return whether a process has marked the backup. Where no lock can be tried, nothing can be removed either."""
    try:
        with open(backup.directory / MANIFEST, "r+b") as manifest:  # NFS locks only a file that is open for writing
            fcntl.flock(manifest, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False
