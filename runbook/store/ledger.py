"""The losses of a site and the ranges of its items. Their file in `losses/` of a store outlasts pruning."""

import shlex
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Annotated

import msgspec

from runbook._util.decoding import from_json
from runbook._util.wording import first
from runbook.errors import BackupError, RecordError
from runbook.records import files
from runbook.store.backup import Backup
from runbook.store.blobs import writing
from runbook.store.directory import StoreDirectory
from runbook.store.layout import is_stray, list_paths
from runbook.store.losses import REPORTED, STATEFUL
from runbook.store.manifest import CLOCK_SKEW, BackupManifest
from runbook.store.proofs import refuted
from runbook.store.ranges import LEVEL, RECENT, AwareTime, ItemRange
from runbook.store.rotation import name_series, rank_in_series
from runbook.store.sizes import ITEMS, ItemSizes, describe_fall, find_lost_unit, name_measured, read_sizes

FORMAT = 1
STORE = "store"
"""The name by which a person accepts that the earlier store is gone."""

VolatileBySite = Mapping[str, Sequence[str]]
"""The patterns of `backups.volatile`. A site that is not named keeps its stored ones."""

_RHYTHM = timedelta(days=7)
"""An item that was known for longer has shown its weekly dips, if it has any."""
_DIP_SHARE = 0.1
"""A fall to less than this share is too deep to be taken for a weekly dip at first sight."""


class StoredLoss(msgspec.Struct, omit_defaults=True):
    """An `item` of a `part` that is far below its range in the backup `found_in`, which began at `time`.

    item: such as `table shop.orders`; or the name of the part, if half of its items are gone.
    before, after: the amount in `unit` that it last had, and the one to which it fell.
    gone: in the loss of a part, the items that are missing or empty.
    is_exception: the fall is no habit of the item, so it stays out of the range.
    is_restored: a restore has answered it, so it makes no habit of a later fall either.
    recovered: when the item had about its former size again. That may be other content.
    accepted: when a person gave up the copy from before it.
    """

    part: str
    item: str
    found_in: str
    time: AwareTime
    unit: str
    before: int
    after: int
    text: str
    gone: tuple[str, ...] = ()
    is_exception: bool = False
    is_restored: bool = False
    recovered: AwareTime | None = None
    accepted: AwareTime | None = None

    @property
    def name(self) -> str:
        """The item without its kind."""
        return self.item.split(" ", 1)[-1]

    def concerns(self, selects: Callable[[str], bool] | None) -> bool:
        """Return whether an item of this loss is selected. None selects the whole part."""
        return selects is None or any(map(selects, self.gone or [self.item]))

    def find_copies(self, backups: Sequence[Backup]) -> list[Backup]:
        """Return the newest of a site's backups (the oldest first) that has the item from before this loss.

        Older ones follow as long as the proof has failed. The list is empty if none is left.
        """
        copies = []
        for backup in reversed(backups):
            if not backup.manifest.is_routine or backup.manifest.started >= self.time:
                continue
            health = backup.manifest.health(self.part)
            has_all = self.item in map(name_measured, health.holds) and self.item not in _list_unmeasured(
                backup.manifest
            )
            if health.is_usable and (self.item == self.part or health.may_hold(self.item) or has_all):
                copies.append(backup)
                if self.part not in refuted(backup):
                    break
        return copies


class VanishedStore(msgspec.Struct, omit_defaults=True):
    """At `time` the store had no backup of the site, although the run of `record` had saved one there."""

    record: str
    time: AwareTime
    accepted: AwareTime | None = None


class LossLedger(msgspec.Struct):
    """The losses and size ranges found in the backups of a `site`, up to the one that began at `until`.

    volatile: the patterns of `backups.volatile`, for commands that have no parameter file.
    ranges: by part and item.
    losses: the oldest first.
    """

    format: Annotated[int, msgspec.Meta(ge=1, le=FORMAT)]
    site: str
    until: AwareTime | None
    volatile: tuple[str, ...]
    ranges: dict[str, dict[str, ItemRange]]
    losses: list[StoredLoss]
    vanished: VanishedStore | None

    @classmethod
    def read(
        cls, store: StoreDirectory, site: str, backups: Iterable[Backup], volatile: Sequence[str] | None = None
    ) -> LossLedger:
        """Return the stored ledger of a site, continued with those of `backups` that it has not seen. Writes nothing.

        `volatile` replaces the stored patterns. Raises BackupError if there is a file that cannot be read.
        """
        path = _build_ledger_path(store, site)
        hint = "repair this file, or use the release that wrote it; or move it away, and it is rebuilt from the backups"
        try:
            ledger = from_json(files.read(path), cls)
        except FileNotFoundError:
            ledger = cls(FORMAT, site, None, (), {}, [], None)
        except (OSError, RecordError, UnicodeError, msgspec.MsgspecError) as error:
            raise BackupError(f"{path}: cannot be read: {getattr(error, 'message', error)}", hint) from error
        if ledger.site != site:
            raise BackupError(f"{path}: belongs to the site {ledger.site}", hint)
        if volatile is not None:
            ledger.volatile = tuple(volatile)
        manifests = [backup.manifest for backup in backups if backup.manifest.site == site]
        ledger._add_new_backups(sorted(manifests, key=lambda manifest: manifest.started))
        return ledger

    def keep(self, store: StoreDirectory) -> None:
        """Write the ledger's file atomically. The caller holds the store's lock. Raises BackupError, RecordError."""
        path = _build_ledger_path(store, self.site)
        with writing(store.root):
            path.parent.mkdir(exist_ok=True)
            files.sync_directory(store.root)
            files.replace(path, msgspec.json.encode(self) + b"\n")

    @property
    def unaccepted(self) -> list[StoredLoss]:
        """The losses whose earlier copies must stay."""
        return [loss for loss in self.losses if not loss.accepted]

    def list_losses_in(self, manifest: BackupManifest) -> list[StoredLoss]:
        """Return the unaccepted losses that preceded a backup, except those that a restore had repaired by then."""
        losses = []
        for loss in self.unaccepted:
            is_repaired = loss.is_restored and loss.recovered and loss.recovered <= manifest.started
            if loss.time <= manifest.started and not is_repaired and not self.is_volatile(loss.item):
                losses.append(loss)
        return losses

    def is_stored(self, store: StoreDirectory, loss: StoredLoss) -> bool:
        """Return whether the ledger's file has this loss. Until then, a new `volatile` pattern can suppress it."""
        try:
            stored = self.read(store, self.site, [])
        except BackupError:
            return False
        return any((other.item, other.found_in) == (loss.item, loss.found_in) for other in stored.losses)

    def is_volatile(self, item: str) -> bool:
        """Return whether a table or data directory matches `volatile`, so that its size is ignored."""
        kind, _, name = item.partition(" ")
        return kind in ("table", "data") and bool(name) and any(matches(name, pattern) for pattern in self.volatile)

    def is_alarming(self, loss: StoredLoss, now: datetime) -> bool:
        """Return whether an unaccepted loss still deserves a warning. Its copy stays either way."""
        if loss.recovered or self.is_volatile(loss.item):
            return False
        is_small = loss.unit == ITEMS and loss.part in ("data", "database")  # no item lost enough rows or files
        return not is_small or loss.time > now - REPORTED

    def is_dispensable(self, manifest: BackupManifest, part: str, item: str) -> bool:
        """Return whether a person has accepted a loss of this item, or of its part, that came after a backup."""
        accepted = (loss for loss in self.losses if loss.accepted and loss.part == part)
        names = {item, name_measured(item)}
        return any(loss.time > manifest.started and names & {loss.item, *loss.gone} for loss in accepted)

    def _add_new_backups(self, manifests: Sequence[BackupManifest]) -> None:
        """Update `ranges`, `losses` and `until` from the manifests (the oldest first) that are newer than `until`.

        Also drop the accepted losses that are no longer needed.
        """
        if self.until and self.until > datetime.now(UTC) + CLOCK_SKEW:  # a wrong clock must not hide later backups
            self.until, self.ranges = None, {}
        previous: dict[str, BackupManifest] = {}
        for manifest in manifests:
            if manifest.is_future:
                continue
            is_new = self.until is None or manifest.started > self.until
            for part in STATEFUL:
                if not manifest.health(part).is_usable:
                    continue
                if manifest.before_restore:
                    if is_new:
                        self._mark_restored_losses(manifest, part)
                    continue
                if is_new:
                    self._add_part(manifest, part, previous.get(part))
                previous[part] = manifest
            if is_new:
                self.until = manifest.started
        if manifests and self.until:
            # An acceptance is needed as long as a backup from before the loss is left.
            needed_since = min(manifests[0].started, self.until - RECENT)
            self.losses = [loss for loss in self.losses if not loss.accepted or loss.time > needed_since]

    def _mark_restored_losses(self, undo: BackupManifest, part: str) -> None:
        """Mark a part's losses that a restore repaired, and forget their dips. `undo` is the backup made before it."""
        holds = undo.health(part).holds
        for loss in self.losses:
            if loss.part != part or loss.recovered:
                continue
            if loss.item in (part, *holds) or not loss.after:  # an undo backup cannot hold a dropped table
                loss.is_exception = loss.is_restored = True
                self._forget_dips(loss)

    def _forget_dips(self, loss: StoredLoss) -> None:
        """Remove a loss, and the dips that followed it, from the range of its item."""
        if known := self.ranges.get(loss.part, {}).get(loss.item):
            known.forget_dips(loss.time)

    def _is_routine_dip(self, loss: StoredLoss, item_range: ItemRange) -> bool:
        """Return whether a new loss counts as a normal dip: it repeats an earlier one, or may be the first weekend.

        One loss alone never hides a later fall to nothing.
        """
        remaining_size = {loss.unit: loss.after}
        for other in self.losses:
            is_same_measure = (other.item, other.unit) == (loss.item, loss.unit)
            is_recent_dip = other.recovered and not other.is_restored and loss.time - RECENT < other.time < loss.time
            if is_same_measure and is_recent_dip and not find_lost_unit({loss.unit: other.after}, remaining_size):
                return True
        is_young = loss.time - item_range.first_seen <= _RHYTHM
        has_more_to_lose = find_lost_unit(remaining_size, {loss.unit: 0}) is not None
        return is_young and has_more_to_lose and loss.after >= _DIP_SHARE * loss.before

    def _add_part(self, manifest: BackupManifest, part: str, previous: BackupManifest | None) -> None:
        """Add a backup's new losses in a part to `losses`, mark recovered ones, and update the part's `ranges`."""
        time = manifest.started
        ranges = self.ranges.setdefault(part, {})
        sizes = self._measure_items(manifest, part)
        rotated = self._settle_rotations(manifest) if part == "database" else set()
        new_losses = []
        for item, size in sizes.items():
            item_range = ranges.setdefault(item, ItemRange(time, time))
            unit = find_lost_unit(item_range.find_low(time), size)
            if unit and not self.is_volatile(item) and item not in rotated:
                before, after = item_range.last[unit], size[unit]
                text = describe_fall(unit, before, after)
                loss = StoredLoss(part, item, manifest.id, time, unit, before, after, text)
                loss.is_exception = not self._is_routine_dip(loss, item_range)
                new_losses.append(loss)
            item_range.add(time, size)
        for loss in self.losses:
            amount = sizes.get(loss.item, {}).get(loss.unit, 0)
            if loss.part == part and not loss.recovered and amount >= LEVEL * loss.before:
                loss.recovered = time
                if loss.is_exception:
                    self._forget_dips(loss)
        for loss in new_losses:
            if loss.item == part and not self._fill_part_loss(loss, manifest, previous, has_others=len(new_losses) > 1):
                continue
            if loss.is_exception:  # at once, because the item may come back only in part
                self._forget_dips(loss)
            if not any((other.item, other.found_in) == (loss.item, loss.found_in) for other in self.losses):
                self.losses.append(loss)
        for item in [
            item for item, item_range in ranges.items() if item not in sizes and item_range.last_seen < time - RECENT
        ]:
            if not any(ranges[item].last.values()):
                del ranges[item]

    def _settle_rotations(self, manifest: BackupManifest) -> set[str]:
        """Return the dated tables that were dropped by habit, and forget the losses with which that habit began.

        The oldest tables of a series are gone, as the time before, and at least as many are new since. So the first
        such drop is a loss, and so is any that takes more tables, or others than the oldest.
        """
        health, ranges = manifest.health("database"), self.ranges["database"]
        by_series = defaultdict(list)
        for item in ranges.keys() | health.holds.union(health.lacks):
            if item.startswith("table ") and (series := name_series(item)):
                by_series[series].append(item)
        rotated = set()
        for items in by_series.values():
            present = {item for item in items if item in health.holds or item in health.lacks}
            gone = {item for item in items if item not in present and ranges[item].last.get("rows")}
            earlier = set(items) - present - gone
            if not (present and gone and earlier):
                continue
            last_drop = max(ranges[item].last_seen for item in earlier)
            new = [item for item in present if item not in ranges or ranges[item].first_seen > last_drop]
            if len(gone) > len(new) or max(map(rank_in_series, gone)) > min(map(rank_in_series, present)):
                continue
            rotated |= gone
            first_drops = [loss for loss in self.losses if loss.item in earlier and loss.time == last_drop]
            is_oldest = all(rank_in_series(loss.item) < min(map(rank_in_series, gone)) for loss in first_drops)
            if is_oldest and len(first_drops) <= len(gone):
                self.losses = [loss for loss in self.losses if loss not in first_drops]
        return rotated

    def _fill_part_loss(
        self, loss: StoredLoss, manifest: BackupManifest, previous: BackupManifest | None, *, has_others: bool
    ) -> bool:
        """Name the items that are gone in the `loss` of a whole part, and return whether to keep that loss.

        It is dropped if single items have losses of their own (`has_others`), or if too little is gone.
        """
        if has_others:
            return False
        if previous is None:
            return True
        earlier, health = previous.health(loss.part), manifest.health(loss.part)
        gone = earlier.content.difference(health.content, health.lacks)
        loss.gone = tuple(sorted(item for item in gone if not self.is_volatile(item)))
        if loss.gone:
            loss.text += f"; missing or empty: {first(loss.gone, 5)}"
        if loss.part == "database" and health.content:
            return len(loss.gone) > 1  # one small table is half of a small database
        return bool(loss.gone or earlier.unlisted)

    def _measure_items(self, manifest: BackupManifest, part: str) -> ItemSizes:
        """Return the sizes of a part's items, and under the part's own name the number of those with content."""
        health = manifest.health(part)
        sizes = {item: size for item, size in read_sizes(manifest, part).items() if item not in health.lacks}
        if part == "data":  # a directory that is not listed was excluded, or its app was retired
            for item in health.holds:
                sizes.setdefault(item, {})[ITEMS] = int(item not in health.empty)
            return self._sum_anonymous_volumes(manifest, sizes)
        if part == "database":
            for item, item_range in self.ranges[part].items():
                is_unread = (
                    item in health.lacks or f"database {item.removeprefix('table ').split('.')[0]}" in health.lacks
                )
                if item_range.last.get("rows") and not (health.may_hold(item) or is_unread):
                    sizes.setdefault(item, {"rows": 0})
        count = len([item for item in health.content.union(health.lacks) if not self.is_volatile(item)])
        is_uncounted = health.unlisted or any(item.startswith(("database ", "repository ")) for item in health.lacks)
        if not is_uncounted:
            sizes[part] = {ITEMS: count}
        elif part not in self.ranges[part]:
            sizes[part] = {ITEMS: max(count, 1)}
        return sizes

    def _sum_anonymous_volumes(self, manifest: BackupManifest, sizes: ItemSizes) -> ItemSizes:
        """Return the sizes of the part `data` by `name_measured`. A sum that would lack a volume is left out."""
        sums: dict[str, Counter[str]] = defaultdict(Counter)
        unmeasured = _list_unmeasured(manifest)
        for item, size in sizes.items():
            name = name_measured(item)
            if name == item or not (name in unmeasured or self.is_volatile(item)):
                sums[name].update(size)
        for size in (size for size in sums.values() if ITEMS in size):
            size[ITEMS] = min(size[ITEMS], 1)  # fewer tasks are no loss by themselves
        return {name: dict(size) for name, size in sums.items()}


def _list_unmeasured(manifest: BackupManifest) -> set[str]:
    """Return the measured items of the part `data` of which a backup lacks a volume, or may lack one."""
    lacks = manifest.health("data").lacks
    unexamined = {item.partition(":mounts of ")[2] for item in lacks}
    entries = (entry.facts for name, entry in manifest.entries.items() if name.startswith("data/"))
    doubtful = (f"data {facts['host']}:{facts['path']}" for facts in entries if unexamined & set(facts.get("apps", ())))
    return set(map(name_measured, (*lacks, *doubtful)))


def read_ledgers(
    store: StoreDirectory, backups: Sequence[Backup], volatile: VolatileBySite
) -> dict[str, LossLedger | BackupError]:
    ledgers: dict[str, LossLedger | BackupError] = {}
    for site in {backup.manifest.site for backup in backups}:
        try:
            ledgers[site] = LossLedger.read(store, site, backups, volatile.get(site))
        except BackupError as error:
            ledgers[site] = error
    return ledgers


def list_sites(store: StoreDirectory, backups: Iterable[Backup]) -> list[str]:
    """Return the names of the sites that have a stored ledger or one of `backups`."""
    stored = {path.stem for path in list_paths(store.root / "losses", "*.json") if not is_stray(path.name)}
    return sorted(stored.union(backup.manifest.site for backup in backups))


def matches(name: str, pattern: str) -> bool:
    """Return whether the name of an item is `pattern`, or fits it as in a shell."""
    return name == pattern or fnmatchcase(name, pattern)


def accepting_command(place: object, loss: StoredLoss | None) -> str:
    """Return the command that accepts a loss, with the earlier ones of its item; for None, the vanished store.

    `place`: the directory of the store, or a parameter file that names it.
    """
    target = STORE
    if loss:
        target = f"{loss.name}@{loss.found_in}"
    return shlex.join(["runbook", "backup", "prune", str(place), "--accept-loss", target])


def _build_ledger_path(store: StoreDirectory, site: str) -> Path:
    return store.root / "losses" / f"{site}.json"
