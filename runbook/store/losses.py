"""Notice that a backup was made after a loss: a server that has lost its data is saved without an error."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from runbook._util.wording import first
from runbook.store.manifest import BackupManifest

_STATEFUL = ("apps", "data", "database", "registry", "znodes")


@dataclass(frozen=True)
class ContentLoss:
    """Items of a part that have content in an `earlier` backup, and are empty or missing in a `later` one.

    is_major: the later one has at most half as many items with content. Not only none: a rollout deploys MySQL again,
    and an app fills its table of migrations.
    """

    part: str
    earlier: BackupManifest
    later: BackupManifest
    items: frozenset[str]
    is_major: bool

    def __str__(self) -> str:
        items = first(sorted(self.items), 5) if self.items else f"the part {self.part}"
        return f"missing or empty in {self.later.id}, but not in {self.earlier.id}: {items}"


def losses(manifests: Iterable[BackupManifest], later: BackupManifest, part: str) -> Iterator[ContentLoss]:
    """Yield the losses of a part, the newest first, up to a major one.

    Of the others, emptied items count, and the tables that were dropped last: apps and images are removed routinely.
    """
    now = later.health(part)
    if part not in _STATEFUL or now.unlisted or not now.is_usable:
        return
    empty = now.empty
    has_dropped = False
    for earlier in sorted(manifests, key=lambda manifest: manifest.started, reverse=True):
        if earlier.site != later.site or earlier.before_restore or earlier.started >= later.started:
            continue
        then = earlier.health(part)
        if not then.is_usable:
            continue
        # Data directories are saved on request, so one that is missing was not asked for.
        expected = then.content & now.holds if part == "data" else then.content.difference(now.lacks)
        if (expected or then.unlisted) and 2 * len(now.content) <= len(expected):
            yield ContentLoss(part, earlier, later, expected - now.content, is_major=True)
            return
        lost = expected & empty
        empty -= lost
        if not has_dropped:
            dropped = {item for item in then.holds.difference(now.holds, now.lacks) if item.startswith("table ")}
            has_dropped = bool(dropped)
            lost |= dropped
        if lost:
            yield ContentLoss(part, earlier, later, lost, is_major=False)
