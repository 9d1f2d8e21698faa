"""Remove backups from a locked store. All checks run before the first backup is removed."""

from collections.abc import Collection, Mapping, Sequence

from runbook._util.paths import is_present
from runbook._util.wording import first
from runbook.errors import BackupError, StoreFull
from runbook.records import files
from runbook.store.attempts import unfinished_restores
from runbook.store.backup import Backup
from runbook.store.blobs import writing
from runbook.store.directory import StoreDirectory
from runbook.store.layout import BACKUP_NAME, TIME
from runbook.store.ledger import LossLedger, VolatileBySite, read_ledgers
from runbook.store.readers import IN_USE, is_in_use
from runbook.store.retention import Retention


def remove(
    store: StoreDirectory,
    names: Collection[str],
    losing: Mapping[str, Collection[str]],
    volatile: VolatileBySite | None = None,
    then_store: Sequence[LossLedger] = (),
) -> int:
    """Delete the backups `names` and their unshared files, update the ledgers, and return the bytes freed.

    The caller holds the store's lock. `then_store`: further ledgers to write once there is room.
    See `Store.remove` for the arguments and errors.
    """
    readable, damaged = store.backups()
    if unknown := set(names) - set(store.ids()):
        raise BackupError(
            f"{store.root}: no backup {min(unknown)}", f"list the backups with `runbook backup list {store.root}`"
        )
    if unreadable := damaged.keys() - set(names):
        hint = f"remove it too, with `runbook backup prune {store.root} --damaged`: its files cannot be determined"
        raise BackupError(damaged[min(unreadable)].message, hint)
    ledgers = read_ledgers(store, readable, volatile or {})
    retention = Retention.of(readable, unfinished_restores(store), ledgers)
    for name in names:
        _require_removable(name, retention, losing.get(name, ()))
    kept = [backup for backup in readable if backup.id not in names]
    for name in damaged:  # the error may be temporary, and its files may be intact
        if not _has_later_copies(name, readable):
            hint = f"make a new backup, then prune again; or delete {store.root / 'backups' / name} yourself"
            raise BackupError(f"{name} cannot be read, and may be the last complete backup of its site", hint)
        _require_no_loss_after(name, ledgers, readable)
    if names:
        needed = [backup for backup in kept if backup.id in retention.protected or backup.id in retention.last_copies]
        _require_intact([backup for backup in needed if backup.manifest.is_routine])
    leaving = [backup for backup in readable if backup.id in names]
    if used := [backup.id for backup in leaving if is_in_use(backup)]:
        raise BackupError(f"backup {used[0]} cannot be removed: {IN_USE}", "prune again when it has ended")
    affected = (ledgers[site] for site in {backup.manifest.site for backup in leaving})
    try:
        # The backups that go are the evidence of the ranges. A kill loses no loss: the backups around it stay.
        unwritten = store_ledgers(store, [ledger for ledger in affected if isinstance(ledger, LossLedger)])
        freed = _delete_backups(store, names, kept)
        for ledger in (*unwritten, *then_store):
            ledger.keep(store)
    except StoreFull as error:
        error.hint = "delete another file on that disk, or enlarge it; then repeat this command"
        raise
    return freed


def store_ledgers(store: StoreDirectory, ledgers: Sequence[LossLedger]) -> list[LossLedger]:
    """Write the ledgers, and return those for which the disk has no room."""
    unwritten = []
    for ledger in ledgers:
        try:
            ledger.keep(store)
        except StoreFull:
            unwritten.append(ledger)
    return unwritten


def _require_no_loss_after(
    name: str, ledgers: Mapping[str, LossLedger | BackupError], others: Sequence[Backup]
) -> None:
    """Raise BackupError if a backup that cannot be read may be the copy from before an unaccepted loss."""
    match = BACKUP_NAME.fullmatch(name)
    if match is None:
        return
    ledger = ledgers[match["site"]]
    if isinstance(ledger, BackupError):
        raise ledger
    own = [other for other in others if other.manifest.site == ledger.site]
    for loss in ledger.unaccepted:
        is_replaced = any(copy.id > name for copy in loss.find_copies(own))
        if name < loss.found_in and not is_replaced:
            message = f"{name} cannot be read, and may have the copy from before the loss of {loss.name}"
            raise BackupError(
                message, "repair that backup, or accept the loss with `runbook backup prune --accept-loss`"
            )


def _require_removable(name: str, retention: Retention, losing: Collection[str]) -> None:
    """Raise BackupError if a backup is protected, or has the last copy of an item that is not in `losing`."""
    hint = "nothing was removed; run `runbook backup prune` again"
    if name in retention.protected:
        raise BackupError(f"backup {name} cannot be removed: {retention.protected[name]}", hint)
    if items := sorted(set(retention.last_copies.get(name, ())).difference(losing)):
        raise BackupError(f"backup {name} has the last copy of {first(items, 5)}, so it is kept", hint)


def _has_later_copies(name: str, others: Sequence[Backup]) -> bool:
    """Return whether `others` have a whole copy of each of the site's parts that is later than the backup `name`."""
    match = BACKUP_NAME.fullmatch(name)
    if match is None:
        return False
    routine = [other.manifest for other in others if other.manifest.site == match["site"] and other.manifest.is_routine]
    later = [manifest for manifest in routine if f"{manifest.started:{TIME}}" > match["time"]]
    whole = {part for manifest in later for part in manifest.parts if manifest.health(part).is_whole}
    return bool(later) and all(whole.issuperset(manifest.attempted) for manifest in routine)


def _require_intact(backups: Sequence[Backup]) -> None:
    """Read all files of these backups, a shared one once, and raise BackupError if any is damaged."""
    intact: set[str] = set()
    for backup in backups:
        unread = {entry.stored: name for name, entry in backup.manifest.entries.items() if entry.stored not in intact}
        if faults := backup.faults(unread.values()):
            message = f"no later backup can replace {backup.id}, and it is damaged: {first(sorted(faults), 3)}"
            raise BackupError(
                message, f"make a new backup, then prune again; if that does not help, delete {backup.directory}"
            )
        intact.update(unread)


def _delete_backups(store: StoreDirectory, names: Collection[str], kept: Sequence[Backup]) -> int:
    """Delete the backups `names`, and every file that no backup in `kept` uses. Return the bytes freed."""
    blobs = store.blobs
    used = {digest for backup in kept for digest in backup.stored_files()}
    with writing(store.root):
        blobs.clear_temporary()
        if not is_present(store.root / "backups"):  # no backup was ever begun
            return 0
        for name in names:  # first out of sight, so that no backup is listed with files missing
            (store.root / "backups" / name).rename(blobs.temporary / name)
        files.sync_directory(store.root / "backups")
        blobs.clear_temporary()
        unused = blobs.unused(used)
        freed = sum(path.stat().st_size for path in unused)
        for path in unused:
            path.unlink()
        blobs.tidy_index()
        blobs.forget_marks(used)
    return freed
