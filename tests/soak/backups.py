"""Read the directory of backups, as docs/backup-format.md describes it. The soak does not encrypt them."""

from __future__ import annotations

import functools
import hashlib
import json
import re
from pathlib import Path

from .observations import Saved
from .stores import runs_of


def read(root: Path) -> dict[str, Saved]:
    """Return the backups by name, the oldest first. Every byte of them is read."""

    def path(stored: str) -> Path:
        return root / "files" / stored[:2] / stored

    @functools.cache
    def is_intact(stored: str) -> bool:
        if not path(stored).exists():
            return False
        with path(stored).open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() == stored

    backups = {}
    for directory in root.glob("backups/*"):
        try:
            text = (directory / "manifest.json").read_bytes()
            manifest = json.loads(text)
        except (OSError, ValueError):
            backups["", directory.name] = Saved(damaged=["manifest.json"])
            continue
        files = {name: entry["stored"] for name, entry in manifest["entries"].items()}
        intact = {name: path(stored) for name, stored in files.items() if is_intact(stored)}
        apps, images, dump = map(intact.get, ("apps/apps.json", "registry/images.json", "database/dump.sql"))
        backups[manifest["started"], directory.name] = Saved(
            digest=hashlib.sha256(text).hexdigest(),
            complete=not manifest["failures"],
            before_restore=manifest.get("before_restore", ""),
            parts=sorted(manifest["parts"]),
            damaged=sorted(files.keys() - intact.keys()),
            instances=apps and _instances(apps),
            tags=images and json.loads(images.read_bytes()),
            rows=dump and _rows(dump),
        )
    return {name: backups[started, name] for started, name in sorted(backups)}


def _instances(file: Path) -> dict[str, int]:
    apps = json.loads(file.read_bytes())["apps"]
    return {name.lstrip("/"): app["definition"]["instances"] for name, app in apps.items()}


def _rows(dump: Path) -> dict[str, list[tuple[int, int]]]:
    """Return the numbers in each table of an observer."""
    tables: dict[str, list[int]] = {}
    for table, values in re.findall(r"(?m)^INSERT INTO `(soak_\d+)` VALUES([^;]*);", dump.read_text(errors="replace")):
        tables.setdefault(table, []).extend(map(int, re.findall(r"\d+", values)))
    return {table: runs_of(numbers) for table, numbers in tables.items()}
