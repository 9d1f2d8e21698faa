"""The directory of backups: open and lock it, and begin, find and remove backups."""

import json
import os
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path

from filelock import FileLock, Timeout

from runbook._util.ownership import give_to_owner
from runbook._util.paths import read_regular
from runbook.errors import BackupError, NoSuchBackups
from runbook.records import files
from runbook.store import choosing, removal
from runbook.store.attempts import unfinished_restores
from runbook.store.backup import Backup
from runbook.store.blobs import writing
from runbook.store.directory import StoreDirectory
from runbook.store.encryption import Identities, Recipients
from runbook.store.layout import BACKUP_NAME, LARGEST, MARKER, TIME, is_stray
from runbook.store.ledger import VolatileBySite, read_ledgers
from runbook.store.manifest import CLOCK_SKEW, FORMAT, check_format
from runbook.store.retention import Retention
from runbook.store.writer import BackupWriter

_WRITTEN = (MARKER, "backups", "files", "index", "lock", "losses", "restores", "tmp")


@dataclass(frozen=True)
class Store(StoreDirectory):
    """A directory with the backups of any number of sites. Only its owner can enter it."""

    @classmethod
    def open(cls, root: Path, identities: Identities | None = None) -> Store:
        """Return an existing store. Raises BackupError if `root` is not a backup directory, or has a later format."""
        try:
            check_format(read_regular(root / MARKER, LARGEST), root / MARKER)
        except OSError as error:
            hint = "check the path, and that its disk is mounted; if there is no backup yet, run: runbook backup SITE"
            if not os.path.lexists(root):
                raise NoSuchBackups(f"{root} is not a directory of backups: it does not exist", hint) from error
            raise BackupError(
                f"{root} is not a directory of backups: its file {MARKER} cannot be read ({error.strerror})", hint
            ) from error
        return cls(root.absolute(), identities or Identities())

    @classmethod
    def create(cls, root: Path) -> Store:
        """Return the store at `root`, which is created if the directory is missing or empty. Raises BackupError."""
        with writing(root):
            if not (root / MARKER).exists():
                missing = [path for path in (root, *root.parents) if not path.exists()]
                root.mkdir(parents=True, exist_ok=True)
                for path in missing:
                    files.sync_directory(path.parent)
                _require_empty(root)
                root.chmod(0o700)
                _write_format_marker(root)
                give_to_owner(missing[-1] if missing else root / MARKER)
        return cls.open(root)

    @classmethod
    def require_usable(cls, root: Path) -> None:
        """Raise BackupError unless this user can write backups to `root`, which need not exist. Creates nothing."""
        nearest = next(path for path in (root, *root.absolute().parents) if os.path.lexists(path))
        if not (os.path.isdir(nearest) and os.access(nearest, os.R_OK | os.W_OK | os.X_OK)):
            hint = "name another directory for the backups, or let root create it for you"
            raise BackupError(f"{nearest}: not a directory in which you can write", hint)
        if (root / MARKER).exists():
            cls.open(root)
        elif root.exists():
            _require_empty(root)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Keep other commands from writing or pruning. Raises BackupError if another command holds the lock.

        At the end, root gives its files to the store's owner, whose timers could otherwise neither read nor prune them.
        """
        lock = FileLock(self.root / "lock", timeout=0, thread_local=False)
        with writing(self.root):
            try:
                lock.acquire()
            except Timeout:
                raise BackupError(
                    f"{self.root}: another command is using this directory of backups", "wait until it ends"
                ) from None
        with ExitStack() as stack:
            stack.callback(lock.release)
            for name in _WRITTEN:
                stack.callback(give_to_owner, self.root / name)
            yield

    @contextmanager
    def writer(self, site: str, recipients: Recipients) -> Iterator[BackupWriter]:
        """Lock the store, clear its temporary files, upgrade its format, and yield the writer of a new backup.

        Without `finish` the backup never appears, but the next one reuses its files. Raises BackupError, also if it
        would be unencrypted in a directory that others can enter.
        """
        with self.locked():
            with writing(self.root):
                if not recipients.keys and self.root.stat().st_mode & 0o077:
                    message = f"other users could read the unencrypted backup, because they can enter {self.root}"
                    raise BackupError(message, f"run chmod 700 {self.root}, or encrypt the backup with --recipient")
                self.blobs.clear_temporary()
                for name in ("files", "backups"):
                    (self.root / name).mkdir(exist_ok=True)
                if check_format(read_regular(self.root / MARKER, LARGEST), self.root / MARKER) < FORMAT:
                    # An earlier version would take the new backups for damaged, and prune them.
                    _write_format_marker(self.root)
            yield BackupWriter(self, site, recipients, runbook=version("runbook"))

    def find(
        self,
        reference: str = "last",
        site: str | None = None,
        parts: Collection[str] = (),
        wanted: choosing.WantedItems | None = None,
    ) -> Backup:
        """Return a backup by the beginning of its name, or for `last` the newest of `site` in which `parts` are whole.

        `last` is never made by a restore, nor dated in the future unless all are. Without `parts`, all of its own
        parts count. It may lack an item that no earlier backup holds. Of a part in `wanted`, only the selected items
        count, and it must hold one of them.

        Raises BackupError if there is none or several. `last` does not skip a newer backup that is damaged.
        """
        hint = f"choose one from `runbook backup list {shlex.quote(str(self.root))}`"
        if reference != "last":
            matching = [name for name in self.ids() if name.startswith(reference)]
            if not matching:
                raise BackupError(f"{self.root} has no backup whose name begins with {reference!r}", hint)
            if len(matching) > 1:
                raise BackupError(f"{self.root} has {len(matching)} backups whose names begin with {reference!r}", hint)
            return self.backup(matching[0])
        readable, damaged = self.backups()
        of_site = [backup for backup in readable if site in (None, backup.manifest.site)]
        last = choosing.last(of_site, parts, wanted or {})
        if newer := [error for name, error in damaged.items() if _may_be_newer(name, site, last)]:
            raise BackupError(newer[-1].message, hint)
        if last:
            return last
        owner = f" of {site}" if site else ""
        if wanted and choosing.last(of_site, {*parts, *wanted}, {}):
            raise BackupError(
                f"{self.root}: no backup{owner} holds any of the selected items of {', '.join(wanted)}", hint
            )
        having = f" with {', '.join(parts)}" if of_site and parts else ""
        raise BackupError(f"{self.root}: no complete backup{owner}{having}", hint)

    def passed_over(
        self, backup: Backup, parts: Collection[str] = (), wanted: choosing.WantedItems | None = None
    ) -> list[str]:
        """Return a line with the reason for each backup of the same site that has a later date and one of `parts`.

        Warnings follow, such as for an earlier backup with content that this one has lost. Of a part in `wanted`,
        only the selected items count.
        """
        backups = list(self.readable(backup.manifest.site))
        return choosing.passed_over(backups, backup, parts) + choosing.doubts(backups, backup, parts, wanted)

    def retention(self, backups: Sequence[Backup], volatile: VolatileBySite | None = None) -> Retention:
        """Return which of the readable `backups` must stay, and which have last copies. Raises BackupError."""
        return Retention.of(backups, unfinished_restores(self), read_ledgers(self, backups, volatile or {}))

    def remove(
        self,
        names: Sequence[str],
        losing: Mapping[str, Collection[str]] | None = None,
        volatile: VolatileBySite | None = None,
    ) -> int:
        """Remove backups, and the files that no other backup has. Return the number of bytes that were freed.

        `losing`: those `Retention.last_copies` to whose loss the operator has agreed.

        Raises BackupError, before anything is removed, if one of them must stay or has a further last copy, if a
        backup that replaces others is damaged, or if the manifest of a backup that stays cannot be read.
        """
        with self.locked():
            return removal.remove(self, names, losing or {}, volatile)


def _require_empty(root: Path) -> None:
    """Raise BackupError if `root` has anything but temporary files and those of a file system or file manager."""
    if not all(name.startswith(files.TEMPORARY) or is_stray(name) for name in os.listdir(root)):
        raise BackupError(
            f"{root}: is not empty, and is not a directory of backups", "name a new or an empty directory"
        )


def _write_format_marker(root: Path) -> None:
    files.replace(root / MARKER, json.dumps({"format": FORMAT}).encode() + b"\n")


def _may_be_newer(name: str, site: str | None, last: Backup | None) -> bool:
    """Return whether a backup that cannot be read may, by its name, be newer than `last` and of the same site."""
    match = BACKUP_NAME.fullmatch(name)
    if not match or site not in (None, match["site"]):
        return False
    since = f"{last.manifest.started:{TIME}}" if last else ""
    if last and last.manifest.is_future:
        return since <= match["time"]
    return since <= match["time"] <= f"{datetime.now(UTC) + CLOCK_SKEW:{TIME}}"
