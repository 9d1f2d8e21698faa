"""Decide, for each part by itself, which backups must stay, and which have the last copy of an item."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook._util.wording import first
from runbook.errors import BackupError
from runbook.store import choosing
from runbook.store.attempts import RestoreAttempt
from runbook.store.backup import Backup
from runbook.store.directory import StoreDirectory
from runbook.store.health import PartHealth
from runbook.store.ledger import LossLedger, read_ledgers
from runbook.store.manifest import BackupManifest
from runbook.store.proofs import ProofResult, proofs_of, refuted
from runbook.store.ranges import RECENT
from runbook.store.rotation import LaterItems, name_place
from runbook.store.sizes import ItemSizes, find_lost_unit, find_shrunk, read_sizes


@dataclass(frozen=True)
class Retention:
    """What the removal of each backup would cost, by its name. A backup that is in neither mapping is replaced.

    protected: the reason for each backup that is never removed.
    last_copies: the items that a backup holds and no later one does. It is removed only with consent to their loss.
        The newest proved copy of a part counts as such an item.
    """

    protected: dict[str, str]
    last_copies: dict[str, list[str]]

    @classmethod
    def of(
        cls,
        backups: Sequence[Backup],
        attempts: Iterable[RestoreAttempt],
        ledgers: Mapping[str, LossLedger | BackupError] | None = None,
    ) -> Retention:
        """Return which of a store's backups (oldest first) must stay and why, and which have an item's last copy.

        `ledgers`: for each site its ledger, or why that cannot be read. By default, the stored ones.
        """
        if not backups:
            ledgers = {}
        elif ledgers is None:
            ledgers = read_ledgers(StoreDirectory(backups[0].blobs.root), backups, {})
        protected = {}
        last_copies: dict[str, list[str]] = {}
        for site in {backup.manifest.site for backup in backups}:
            own = [backup for backup in backups if backup.manifest.site == site]
            ledger = ledgers[site]
            if isinstance(ledger, BackupError):
                reason = f"the losses of its site are unknown: {ledger.message}"
                protected.update({backup.id: reason for backup in own})
                continue
            history = _SiteHistory(own, ledger)
            protected.update(history.protected())
            protected.update(history.protected_by_losses())
            for part in history.parts:
                for name, items in history.last_copies(part):
                    last_copies.setdefault(name, []).extend(items)
                if proved := history.last_proved(part):
                    text = f"{part} that is proved; prove a later one with `runbook backup verify --restore`"
                    last_copies.setdefault(proved, []).append(text)
        for backup in backups:
            if backup.manifest.is_future:
                protected[backup.id] = "it is dated in the future, so its age is unknown; it replaces no other backup"
        for attempt in attempts:
            protected[attempt.backup] = "its restore has not finished"
            for name in attempt.saved:
                protected[name] = f"it undoes the restore of {attempt.backup}, which has not finished"
        return cls(protected, last_copies)


class _SiteHistory:
    """The backups of one site, the oldest first."""

    def __init__(self, backups: Sequence[Backup], ledger: LossLedger) -> None:
        self._ledger = ledger
        self._backups = backups
        self._refuted = {backup.id: refuted(backup) for backup in backups}
        self.parts = sorted({part for backup in backups for part in backup.manifest.parts})

    def protected(self) -> dict[str, str]:
        """Return the reason for each backup that has the newest good copy of a part, or of several parts together."""
        reasons = dict.fromkeys(
            self._find_widest_backups(), "no later backup has all its parts, and a restore reads one backup"
        )
        parts: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
        for part in self.parts:
            for name, kind in self._find_newest_copies(part).items():
                parts[name][kind].append(part)
        for name, kinds in parts.items():
            reasons[name] = "it has " + "; ".join(kind.format(", ".join(own)) for kind, own in kinds.items())
        return reasons

    def protected_by_losses(self) -> dict[str, str]:
        """Return the reason for the backups before and after each unaccepted loss.

        With the one after it, the loss is found again in a copy of the store that lacks the ledger.
        """
        before, after = defaultdict(list), defaultdict(list)
        for loss in self._ledger.unaccepted:
            for backup in loss.find_copies(self._backups):
                before[backup.id].append(loss.name)
                after[loss.found_in].append(loss.name)
        reasons = {}
        for role, items in (("it is the first backup after", after), ("it has the copy from before", before)):
            for name, names in items.items():
                reasons[name] = f"{role} the loss of {first(sorted(set(names)), 5)}; see --accept-loss"
        return reasons

    def last_copies(self, part: str) -> Iterator[tuple[str, list[str]]]:
        """Yield each backup that has items of a part which no later routine backup has, with these items.

        A copy whose proof failed, or that is unfinished, replaces only other such copies. What a restore has saved
        counts as older than all routine backups: the operator chose to replace it. An item that ordinary work has
        deleted counts only while its backup is at most `RECENT` older than the newest copy.
        """
        in_any, in_trusted = _HeldItems(part), _HeldItems(part)
        copies = sorted(self._list_copies(part), key=lambda copy: bool(copy[0].manifest.before_restore))
        newest = next((backup.manifest for backup, _ in copies if backup.manifest.is_routine), None)
        for backup, health in copies:
            is_doubtful = health.unfinished or part in self._refuted[backup.id]
            later = in_any if is_doubtful else in_trusted
            sizes = read_sizes(backup.manifest, part)
            is_old = newest and backup.manifest.is_routine and backup.manifest.started < newest.started - RECENT
            items = [
                f"{part}: {item}{change}"
                for item, change in later.find_missing(health, sizes).items()
                if not self._ledger.is_dispensable(backup.manifest, part, item)
                if not (change and backup.manifest.is_routine and self._ledger.is_volatile(item))
                if not (newest and is_old and self._is_ordinary_deletion(item, later, newest, part))
                if not (newest and is_old and part == "data" and _is_outdated_data(item, backup.manifest, newest))
            ]
            if items:
                yield backup.id, items
            if backup.manifest.is_routine:
                in_any.add(health, sizes)
                if not is_doubtful:
                    in_trusted.add(health, sizes)

    def _is_ordinary_deletion(self, item: str, later: _HeldItems, newest: BackupManifest, part: str) -> bool:
        """Return whether an item is gone by ordinary work. The `newest` copy must neither lack nor need it."""
        health = newest.health(part)
        if item in health.lacks or item in newest.parts.get(part, {}).get("needed", ()) or item in health.holds:
            return False
        if any(lack.startswith(("database ", "repository ")) for lack in health.lacks):  # their items are unknown
            return False
        return self._ledger.is_volatile(item) or later.items.explain_deletion(item)

    def last_proved(self, part: str) -> str | None:
        """Return the newest routine backup whose copy of a part has passed its proof."""
        for backup, _ in self._list_copies(part):
            proof = proofs_of(backup).get(part)
            if backup.manifest.is_routine and proof and proof.result is ProofResult.EQUAL:
                return backup.id
        return None

    def _list_copies(self, part: str) -> Iterator[tuple[Backup, PartHealth]]:
        """Yield the copies of a part, unfinished ones too, the newest first."""
        for backup in reversed(self._backups):
            if not (health := backup.manifest.health(part)).failure:
                yield backup, health

    def _find_newest_copies(self, part: str) -> dict[str, str]:
        """Return the backups with a part's newest copy of each kind, each with a text that has `{}` for the part."""
        seen_kinds: set[str] = set()
        newest = {}
        for backup, health in self._list_copies(part):
            if not (backup.manifest.is_routine and health.is_usable):
                continue
            is_trusted = part not in self._refuted[backup.id]
            is_filled = is_trusted and health.has_content
            kinds = {
                "the newest whole copy of {}": health.is_whole,
                "the newest copy of {}": True,
                "the newest whole copy of {} whose proof has not failed": is_trusted and health.is_whole,
                "the newest copy of {} whose proof has not failed": is_trusted,
                "the newest whole copy of {} that is not empty": is_filled and health.is_whole,
                "the newest copy of {} that is not empty": is_filled,
            }
            if new := [kind for kind, applies in kinds.items() if applies and kind not in seen_kinds]:
                newest[backup.id] = new[0]
                seen_kinds.update(new)
        if last := choosing.last(self._backups, [part], {}):
            newest.setdefault(last.id, "the copy of {} that a restore takes")
        return newest

    def _find_widest_backups(self) -> Iterator[str]:
        """Yield the id of each routine backup whose set of usable parts, or of whole parts, no later one covers."""
        usable_later: list[set[str]] = [set()]
        whole_later: list[set[str]] = [set()]
        for manifest in (backup.manifest for backup in reversed(self._backups) if backup.manifest.is_routine):
            healths = {part: manifest.health(part) for part in manifest.parts.keys() - self._refuted[manifest.id]}
            usable = {part for part, health in healths.items() if health.is_usable}
            whole = {part for part, health in healths.items() if health.is_whole}
            for parts, later in ((usable, usable_later), (whole, whole_later)):
                if not any(parts <= others for others in later):
                    later.append(parts)
                    yield manifest.id


def _is_outdated_data(item: str, earlier: BackupManifest, newest: BackupManifest) -> bool:
    """Return whether a data directory that `newest` neither holds nor lacks was empty, is retired, or has a successor.

    A successor belongs to the same app, on another host or for another task, and is not much smaller.
    """
    health = newest.health("data")
    if item in health.holds or item in health.lacks:
        return False
    if item in earlier.health("data").empty or item in newest.parts["data"].get("retired", ()):
        return True
    apps, size = _map_apps(earlier).get(item, set()), read_sizes(earlier, "data").get(item, {})
    sizes = read_sizes(newest, "data")
    successors = (
        other for other, own in _map_apps(newest).items() if apps & own and name_place(other) == name_place(item)
    )
    return any(other in health.filled and not find_lost_unit(size, sizes[other]) for other in successors)


def _map_apps(manifest: BackupManifest) -> dict[str, set[str]]:
    """Return the apps of each data directory in a backup, by its item."""
    entries = (entry.facts for name, entry in manifest.entries.items() if name.startswith("data/"))
    return {f"data {facts.get('host')}:{facts.get('path')}": set(facts.get("apps", ())) for facts in entries}


class _HeldItems:
    """The items that any of several copies of a part holds."""

    def __init__(self, part: str) -> None:
        self.items = LaterItems(part)
        self._holds: set[str] = set()
        self._filled: set[str] = set()
        self._unlisted: set[str] = set()
        self._largest: ItemSizes = {}

    def add(self, health: PartHealth, sizes: ItemSizes) -> None:
        """Add the items of one more copy, and keep the largest size of each."""
        self.items.add(health.holds - self._holds)
        self._holds |= health.holds
        self._filled |= health.filled
        self._unlisted.add(health.unlisted)
        for item, amounts in sizes.items():
            largest = self._largest.setdefault(item, {})
            largest |= {unit: max(amount, largest.get(unit, 0)) for unit, amount in amounts.items()}

    def find_missing(self, health: PartHealth, sizes: ItemSizes) -> dict[str, str]:
        """Return the items of an earlier copy that none of these holds, or that all hold empty or much smaller.

        The value of the latter is a remark on the change.
        """
        items = dict.fromkeys(sorted(health.holds - self._holds), "")
        for item in sorted(health.filled - self._filled):
            items.setdefault(item, " (empty in later backups)")
        for item, text in find_shrunk(sizes, self._largest).items():
            items.setdefault(item, f" (shrunk {text} since)")
        if health.unlisted and health.unlisted not in self._unlisted:
            items["possibly items that a manifest of format 1 does not name"] = ""
        return items
