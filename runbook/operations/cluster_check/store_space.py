"""Report a store of backups whose disk is filling up, before a backup fails."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import timedelta

from runbook._util.wording import plural, size
from runbook.errors import BackupError
from runbook.store import Backup, Store
from runbook.views.findings import Finding, Severity

_WEEK = timedelta(days=7)
_NEARLY_FULL = 0.05
"""With less than this share of the disk free, other programs may take the rest."""


def report_space(store: Store, backups: Sequence[Backup]) -> Iterator[Finding]:
    """Yield a warning if the disk is nearly full, or lacks the room for another week like the last one.

    `backups`: those of all sites, the oldest first. What `prune` will free is not counted on.
    """
    disk = shutil.disk_usage(store.root)
    needed = _measure_last_week(store, backups)
    if disk.free >= max(needed, _NEARLY_FULL * disk.total):
        return
    evidence = (
        f"{store.root}: {size(disk.free)} of {size(disk.total)} free, with {plural(len(backups), 'backup')}; "
        f"those of the last week added {size(needed)}"
    )
    hint = (
        "enlarge the disk, or lower `backups.keep`; `runbook backup prune SITE --dry-run` shows why each backup stays"
    )
    yield Finding(
        "", "the disk of the backups is filling up", evidence, hint, Severity.WARNING, id="backup.store-filling"
    )


def _measure_last_week(store: Store, backups: Sequence[Backup]) -> int:
    """Return the bytes on disk of the files that the last week has added. A site's first backup is no growth."""
    dated = [backup for backup in backups if not backup.manifest.is_future]
    sites: set[str] = set()
    earlier: set[str] = set()
    added: set[str] = set()
    for backup in dated:
        manifest = backup.manifest
        is_recent = manifest.site in sites and manifest.started > dated[-1].manifest.started - _WEEK
        files = added if is_recent else earlier
        with suppress(BackupError):  # a damaged list only lowers the estimate; `verify` and `prune` report it
            files.update(backup.stored_files())
        sites.add(manifest.site)
    paths = map(store.blobs.path, added - earlier)
    return sum(path.stat().st_size for path in paths if path.exists())
