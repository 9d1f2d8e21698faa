"""Decide which backup is `last`, for each part by itself."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from runbook._util.wording import first
from runbook.events import Note, NoteLevel
from runbook.store.backup import Backup
from runbook.store.losses import losses
from runbook.store.manifest import BackupManifest

WantedItems = Mapping[str, Callable[[str], bool]]
"""For a part of which only some items are wanted: the function that returns whether an item is one of them."""


def last(backups: Sequence[Backup], parts: Collection[str], wanted: WantedItems) -> Backup | None:
    """Return the newest of `backups` (oldest first) that is usable for `parts` and the `wanted` items; or None.

    If both are empty, each backup is judged by the parts that it attempted. Backups made by a restore never count, and
    those dated in the future only if all are.
    """
    regular = [backup for backup in backups if not backup.manifest.before_restore]
    # If all are dated in the future, the clock of this machine is the likelier one to be wrong.
    candidates = [backup for backup in regular if not backup.manifest.is_future] or regular
    while candidates:
        backup = candidates.pop()
        manifest = backup.manifest
        earlier = [other.manifest for other in candidates if other.manifest.site == manifest.site]
        needed = {*parts, *wanted} or manifest.attempted
        if all(_is_usable_for(manifest, part, wanted.get(part), earlier) for part in needed):
            return backup
    return None


def _is_usable_for(
    manifest: BackupManifest, part: str, selects: Callable[[str], bool] | None, earlier: Sequence[BackupManifest]
) -> bool:
    """Return whether a backup's part has a selected item, and lacks no selected item that an earlier backup has."""
    health = manifest.health(part)
    if not health.is_usable:
        return False
    if selects and not (health.unlisted or any(map(selects, health.holds))):
        return False
    lacking = [item for item in health.lacks if selects is None or selects(item)]
    if not lacking:
        return True
    return not any(_may_hold_any(other, part, lacking) for other in earlier)


def _may_hold_any(manifest: BackupManifest, part: str, items: Collection[str]) -> bool:
    """Return whether a backup's part is usable, and holds or may hold at least one of `items`."""
    health = manifest.health(part)
    # If the directories of an app cannot be determined, the part `data` lacks the app itself.
    apps = {f"app {name}" for name in manifest.data_apps} if part == "data" else set()
    return health.is_usable and any(health.may_hold(item) or item in apps for item in items)


def passed_over(backups: Iterable[Backup], chosen: Backup, parts: Collection[str]) -> list[str]:
    """Return a note with the reason for skipping each newer backup that has the site of `chosen` and one of `parts`."""
    return [
        Note(
            f"skipped the newer backup {other.id}: {_explain_skip(other, chosen.manifest, parts or other.attempted)}",
            NoteLevel.DETAIL if other.before_restore else NoteLevel.WARNING,
        )
        for other in (backup.manifest for backup in backups)
        if other.site == chosen.manifest.site and other.started > chosen.manifest.started
        if not parts or set(parts).intersection(other.attempted)
    ]


def doubts(
    backups: Sequence[Backup], chosen: Backup, parts: Collection[str], wanted: WantedItems | None = None
) -> list[str]:
    """Return warnings if `chosen` has lost `wanted` items that earlier backups have, or is dated in the future."""
    manifests = [backup.manifest for backup in backups]
    wanted = wanted or {}
    lines: list[str] = []
    for part in sorted(parts or chosen.manifest.parts):
        for loss in losses(manifests, chosen.manifest, part):
            if wanted_loss := loss.limit_to(wanted.get(part, lambda item: True)):
                lines.append(
                    Note.warning(f"warning: {wanted_loss}; if that is a loss, use --backup {wanted_loss.earlier.id}")
                )
    if chosen.manifest.is_future:
        lines.append(Note.warning(f"warning: {chosen.id} is dated in the future; check the clock of this machine"))
    return lines


def _explain_skip(other: BackupManifest, chosen: BackupManifest, parts: Collection[str]) -> str:
    """Return why the newer backup `other` was skipped in favour of `chosen`."""
    if other.is_future and not chosen.is_future:
        return "it is dated in the future"
    if other.before_restore:
        return f"it has only what the restore of {other.before_restore} overwrote"
    shortcomings = {part: other.health(part).shortcoming for part in sorted(parts)}
    if reasons := [f"{part}: {text}" for part, text in shortcomings.items() if text]:
        whole = [part for part, text in shortcomings.items() if not text]
        return "; ".join([*reasons, f"whole in it: {', '.join(whole)}"] if whole else reasons)
    gone = [item for part in parts for item in chosen.health(part).holds - other.health(part).holds]
    return f"it does not hold {first(sorted(gone), 3)}" if gone else "it was not selected"
