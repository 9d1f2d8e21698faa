"""Read the directory of backups, as docs/backup-format.md describes it."""

import functools
import gzip
import hashlib
import json
import re
from pathlib import Path

import pyrage

from .observations import Saved
from .stores import runs_of

_AGE = b"age-encryption.org/v1\n"
_INSERT = re.compile(r"(?m)^INSERT INTO `(soak_\d+)` (?:\(`number`\) )?VALUES([^;]*);")


def read(root: Path, key: pyrage.x25519.Identity) -> dict[str, Saved]:
    """Return the backups by name, the oldest first. Every byte of them is read."""

    def path(stored: str) -> Path:
        return root / "files" / stored[:2] / stored

    @functools.cache
    def is_intact(stored: str) -> bool:
        if not path(stored).exists():
            return False
        with path(stored).open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() == stored

    def is_encrypted(stored: str) -> bool:
        with path(stored).open("rb") as file:
            return file.read(len(_AGE)) == _AGE

    def content(entry: dict[str, str]) -> bytes:
        data = path(entry["stored"]).read_bytes()
        if is_encrypted(entry["stored"]):
            data = pyrage.decrypt(data, [key])
        return gzip.decompress(data) if entry.get("compression") == "gzip" else data

    backups = {}
    for directory in root.glob("backups/*"):
        try:
            text = (directory / "manifest.json").read_bytes()
            manifest = json.loads(text)
        except OSError, ValueError:
            backups["", directory.name] = Saved(damaged=["manifest.json"])
            continue
        entries, parts = manifest["entries"], manifest["parts"]
        intact = {name: entry for name, entry in entries.items() if is_intact(entry["stored"])}
        whole = sorted(name for name, part in parts.items() if not (part.get("lacks") or part.get("unfinished")))
        apps, images = map(intact.get, ("apps/apps.json", "registry/images.json"))
        dump = b"\n".join(content(entry) for name, entry in intact.items() if name.startswith("database/"))
        backups[manifest["started"], directory.name] = Saved(
            digest=hashlib.sha256(text).hexdigest(),
            complete=not manifest["failures"] and len(whole) == len(parts),
            before_restore=manifest.get("before_restore", ""),
            parts=whole,
            damaged=sorted(entries.keys() - intact.keys()),
            unencrypted=sorted(name for name, entry in intact.items() if not is_encrypted(entry["stored"])),
            instances=apps and _instances(content(apps)),
            tags=images and json.loads(content(images)),
            rows=_rows(dump) if dump else None,
        )
    return {name: backups[started, name] for started, name in sorted(backups)}


def _instances(text: bytes) -> dict[str, int]:
    apps = json.loads(text)["apps"]
    return {name.lstrip("/"): app["definition"]["instances"] for name, app in apps.items()}


def _rows(dump: bytes) -> dict[str, list[tuple[int, int]]]:
    """Return the numbers in each table of an observer."""
    tables: dict[str, list[int]] = {}
    for table, values in _INSERT.findall(dump.decode(errors="replace")):
        tables.setdefault(table, []).extend(map(int, re.findall(r"\d+", values)))
    return {table: runs_of(numbers) for table, numbers in tables.items()}
