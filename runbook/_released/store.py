"""The members of a backup's manifest from before each part had its health."""

from __future__ import annotations

import re

from runbook.store.manifest import BackupManifest

_NO_SOFTWARE = re.compile(r"(?:package \S+|ZooKeeper's \S+|Java), which (?:is not|belongs to no) .*")


def _describe_missing_items(manifest: BackupManifest, part: str) -> set[str]:
    """Return what a part lacks, as the sentences that format 1 has in `uncovered`."""
    return {f"{item}: {reason}" for item, reason in manifest.parts.get(part, {}).get("lacks", {}).items()}


def _missed_images(manifest: BackupManifest) -> set[str]:
    uncovered = {text for text in manifest.uncovered if text.startswith(("image ", "images "))}
    return uncovered | _describe_missing_items(manifest, "registry")


def _missed_software(manifest: BackupManifest) -> set[str]:
    uncovered = {match[0] for text in manifest.uncovered if (match := _NO_SOFTWARE.search(text))}
    return uncovered | _describe_missing_items(manifest, "software")


missed_images = property(_missed_images)
missed_software = property(_missed_software)
