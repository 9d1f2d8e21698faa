"""Detect that a backup was made after a loss: a server that has lost its data is saved without an error."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta

from runbook._util.wording import first
from runbook.store.manifest import BackupManifest
from runbook.store.sizes import find_shrunk, read_sizes

STATEFUL = ("apps", "data", "database", "registry", "znodes")
REPORTED = timedelta(days=7)
"""How long the loss of small tables and directories is a warning."""


@dataclass(frozen=True)
class ContentLoss:
    """Items of a part that have content in an `earlier` backup, and are empty or missing in a `later` one.

    shrunk: how much each item has lost, if they are still there with less than half of their size.
    """

    part: str
    earlier: BackupManifest
    later: BackupManifest
    items: frozenset[str]
    shrunk: Mapping[str, str] = field(default_factory=dict)

    def limit_to(self, selects: Callable[[str], bool]) -> ContentLoss | None:
        """Return the loss of the selected items; None if it has only others."""
        items = frozenset(filter(selects, self.items))
        if self.items and not items:
            return None
        return replace(self, items=items, shrunk={item: text for item, text in self.shrunk.items() if item in items})

    def __str__(self) -> str:
        if self.shrunk:
            sizes = first([f"{item} ({text})" for item, text in self.shrunk.items()], 5)
            return f"much smaller in {self.later.id} than in {self.earlier.id}: {sizes}"
        items = first(sorted(self.items), 5) if self.items else f"the part {self.part}"
        return f"missing or empty in {self.later.id}, but not in {self.earlier.id}: {items}"


def losses(manifests: Iterable[BackupManifest], later: BackupManifest, part: str) -> Iterator[ContentLoss]:
    """Compare a part of `later` with ever older backups of its site, and yield its losses, up to a major one.

    In a major loss, the later one has at most half as many items with content. Not only none: a rollout deploys MySQL
    again, and an app fills its table of migrations.

    Of the others, these count: items that were emptied, those that shrank from one backup to the next and are still
    small, and the tables that were dropped last. Apps and images are removed routinely.
    """
    after = later.health(part)
    if part not in STATEFUL or after.unlisted or not after.is_usable:
        return
    empty = after.empty
    has_dropped = False
    later_sizes = read_sizes(later, part)
    next_backup_sizes = dict(later_sizes)
    for earlier in sorted(manifests, key=lambda manifest: manifest.started, reverse=True):
        if earlier.site != later.site or earlier.before_restore or earlier.started >= later.started:
            continue
        before = earlier.health(part)
        if not before.is_usable:
            continue
        # A data directory that is not listed was excluded, or its app was retired.
        expected = before.content & after.holds if part == "data" else before.content.difference(after.lacks)
        if (expected or before.unlisted) and 2 * len(after.content) <= len(expected):
            yield ContentLoss(part, earlier, later, expected - after.content)
            return
        sizes = read_sizes(earlier, part)
        has_shrunk = find_shrunk(sizes, next_backup_sizes)
        next_backup_sizes |= sizes
        if shrunk := {item: text for item, text in find_shrunk(sizes, later_sizes).items() if item in has_shrunk}:
            later_sizes = {item: amounts for item, amounts in later_sizes.items() if item not in shrunk}
            empty -= shrunk.keys()
            yield ContentLoss(part, earlier, later, frozenset(shrunk), shrunk=shrunk)
        lost = expected & empty
        empty -= lost
        if not has_dropped:
            dropped = {item for item in before.holds.difference(after.holds, after.lacks) if item.startswith("table ")}
            has_dropped = bool(dropped)
            lost |= dropped
        if lost:
            yield ContentLoss(part, earlier, later, lost)
