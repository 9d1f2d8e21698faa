"""Derive the health of a part from a manifest of format 1, which describes it in sentences.

These sentences no longer change. Tables, apps and images are named only inside entries, which may be encrypted: such a
part is `unlisted`, and may hold any item that it is not known to lack.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING

from runbook.store.health import PartHealth

if TYPE_CHECKING:
    from runbook.store.manifest import BackupManifest

_LOST_IMAGE = re.compile(r"(?P<item>images? .+?): (?P<reason>.*)")
_LOST_SOFTWARE = re.compile(
    r".*: (?P<item>package \S+|ZooKeeper's \S+|Java), which (?P<reason>(?:is not|belongs to no) .*)"
)


def health(manifest: BackupManifest, part: str) -> PartHealth:
    """Return the health of a part that the manifest has."""
    return _READERS[part](manifest) if part in _READERS else PartHealth()


def _apps(manifest: BackupManifest) -> PartHealth:
    return PartHealth(unlisted=_digest(manifest, "apps/apps.json") if _counts_any(manifest, "apps") else "")


def _configuration(manifest: BackupManifest) -> PartHealth:
    return PartHealth(frozenset(f"host {name}" for name in manifest.parts["configuration"].get("hosts", ())))


def _data(manifest: BackupManifest) -> PartHealth:
    archives = (re.fullmatch(r"data/([^/]+)(/.*)\.tar", name) for name in manifest.entries)
    return PartHealth(frozenset(f"data {match[1]}:{match[2]}" for match in archives if match))


def _database(manifest: BackupManifest) -> PartHealth:
    databases = frozenset(f"database {name}" for name in manifest.parts["database"].get("databases", ()))
    dump = _digest(manifest, "database/dump.sql") if _counts_any(manifest, "database") else ""
    return PartHealth(databases, unlisted=dump)


def _registry(manifest: BackupManifest) -> PartHealth:
    has_images = any(name.startswith("registry/manifests/") for name in manifest.entries)
    images = _digest(manifest, "registry/images.json") if has_images else ""
    return PartHealth(lacks=_lacks(manifest, _LOST_IMAGE), unlisted=images)


def _software(manifest: BackupManifest) -> PartHealth:
    return PartHealth(lacks=_lacks(manifest, _LOST_SOFTWARE), unlisted=_digest(manifest, "software/contents.json"))


def _znodes(manifest: BackupManifest) -> PartHealth:
    items = frozenset({"znodes"})
    empty = frozenset() if _digest(manifest, "znodes/znodes.jsonl") else items
    return PartHealth(items, empty, unfinished=bool(manifest.parts["znodes"].get("unfinished")))


def _digest(manifest: BackupManifest, name: str) -> str:
    """Return the SHA-256 of an entry; empty if it is missing or has no content."""
    entry = manifest.entries.get(name)
    return entry.sha256 if entry and entry.size else ""


def _counts_any(manifest: BackupManifest, part: str) -> bool:
    """Return whether the summary, which begins with the number of apps or tables, counts any."""
    return not str(manifest.parts[part].get("text")).startswith("0 ")


def _lacks(manifest: BackupManifest, sentence: re.Pattern[str]) -> dict[str, str]:
    return {match["item"]: match["reason"] for text in manifest.uncovered if (match := sentence.match(text))}


_READERS: dict[str, Callable[[BackupManifest], PartHealth]] = {
    "apps": _apps,
    "configuration": _configuration,
    "data": _data,
    "database": _database,
    "registry": _registry,
    "software": _software,
    "znodes": _znodes,
}
