"""What a backup is about, read from the model and from the directory of backups, with no code of the product.

Both give a value for each place. A place is the host and the subject under which a restore records its result.
The directory is read as docs/backup-format.md describes it.
"""

import base64
import functools
import gzip
import hashlib
import io
import json
import os
import shutil
import tarfile
import tempfile
import weakref
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .invariants import require
from .model import MYID, STATE, ZOO_CFG, Cluster

Place = tuple[str, str]
Contents = dict[Place, Any]

PARTS = ("parameters", "configuration", "mesos", "znodes", "apps")
"""The parts that the model can carry."""
TREE = ("zookeeper", "znodes")
"""The place of all znodes of Marathon."""


def part_of(place: Place) -> str:
    return {"marathon": "apps", "mesos": "mesos", "zookeeper": "znodes"}.get(place[0], "configuration")


def contents_of(cluster: Cluster, hosts: Iterable[str]) -> Contents:
    """Return what a backup of these hosts would have to save now."""
    contents: Contents = {TREE: tree} if (tree := dict(cluster.znodes())) else {}
    contents |= {("marathon", f"app {name}"): {"ports": [10000]} | app.definition for name, app in cluster.apps.items()}
    contents |= _windows(cluster.windows)
    contents |= {("mesos", f"quota of {role}"): cpus for role, cpus in cluster.quotas.items()}
    for name in hosts:
        files = cluster.hosts[name].files.items()
        contents |= {(name, path): text for path, text in files if path.startswith("/etc/") or path == MYID}
        if MYID not in cluster.hosts[name].files:  # it is no member, so no override names its conf_dir
            contents.pop((name, ZOO_CFG), None)
    return contents


def _windows(windows: list[dict[str, Any]]) -> Contents:
    machines = ((machine, window) for window in windows for machine in window["machine_ids"])
    return {("mesos", f"maintenance of {machine['ip']}"): window["unavailability"] for machine, window in machines}


@dataclass(frozen=True)
class Saved:
    """A backup as it was when it appeared. `files`: the digest of each entry."""

    name: str
    manifest: bytes
    parts: frozenset[str]
    complete: bool
    before_restore: str
    files: dict[str, str]
    contents: Contents
    lacks: frozenset[str]

    @property
    def is_regular(self) -> bool:
        return self.complete and not self.before_restore


class Shelf:
    """A real directory of backups, which is removed with this object. `backups` has those seen, the oldest first."""

    def __init__(self, parent: Path) -> None:
        self.root = Path(tempfile.mkdtemp(dir=parent))
        weakref.finalize(self, shutil.rmtree, self.root, ignore_errors=True)
        self.backups: dict[str, Saved] = {}
        self._decayed: set[str] = set()

    def look(self) -> list[Saved]:
        """Return the backups that have appeared since the last look. Each must be whole from that moment on."""
        directory = self.root / "backups"
        names = os.listdir(directory) if directory.exists() else []
        require(self.backups.keys() <= set(names), "backup", "an earlier backup is gone")
        new = [self._read(name) for name in names if name not in self.backups]
        self.backups |= {saved.name: saved for saved in new}
        return new

    def audit(self) -> None:
        """Nothing but decay has changed a backup since it appeared."""
        self._decayed = {digest for digest in self._decayed if self._content(digest) is None}  # a backup mends them
        for name, saved in self.backups.items():
            require(self._manifest(name) == saved.manifest, "backup", "the manifest of an earlier backup has changed")
        for digest in {digest for saved in self.backups.values() for digest in saved.files.values()} - self._decayed:
            require(self._content(digest) is not None, "backup", "a file of an earlier backup is damaged")

    def decay(self, number: int) -> None:
        """Damage one of the files, if there are any."""
        if paths := sorted(self.root.glob("files/*/*")):
            path = paths[number % len(paths)]
            path.write_bytes(b"?" + path.read_bytes()[1:])
            self._decayed.add(path.name)

    def damaged(self, saved: Saved) -> set[str]:
        """Return the entries of a backup that have decayed."""
        decayed = {digest for digest in self._decayed if self._content(digest) is None}
        return {entry for entry, digest in saved.files.items() if digest in decayed}

    def _manifest(self, name: str) -> bytes | None:
        path = self.root / "backups" / name / "manifest.json"
        return path.read_bytes() if path.exists() else None

    def _content(self, digest: str) -> bytes | None:
        try:
            with open(f"{self.root}/files/{digest[:2]}/{digest}", "rb") as file:
                content = file.read()
        except FileNotFoundError:
            return None
        return content if hashlib.sha256(content).hexdigest() == digest else None

    def _read(self, name: str) -> Saved:
        text = self._manifest(name)
        require(text, "backup", "a backup is listed before it has a manifest")
        manifest, contents = json.loads(text), {}
        files = {entry: facts["stored"] for entry, facts in manifest["entries"].items()}
        for entry, digest in files.items():
            content = self._content(digest)
            require(content is not None, "backup", f"a new backup is listed, and its {entry} is missing or damaged")
            is_compressed = manifest["entries"][entry].get("compression")
            contents |= _parsed(entry, gzip.decompress(content) if is_compressed else content)
        summaries = manifest["parts"]
        lacks = frozenset(item for summary in summaries.values() for item in summary.get("lacks", ()))
        parts = frozenset(part for part, summary in summaries.items() if not summary.get("unfinished"))
        complete = not manifest["failures"] and not lacks and parts == summaries.keys()
        return Saved(name, text, parts, complete, manifest["before_restore"], files, contents, lacks)


@functools.lru_cache(500)
def _parsed(entry: str, content: bytes) -> Contents:
    return dict(_places(entry, content))


def _places(entry: str, content: bytes) -> Iterator[tuple[Place, Any]]:
    match entry.split("/"):
        case ["apps", "apps.json"]:
            for name, app in json.loads(content)["apps"].items():
                yield ("marathon", f"app {name}"), app["definition"]
        case ["mesos", "settings.json"]:
            settings = json.loads(content)
            yield from _windows(settings["windows"]).items()
            for role, quota in settings["quotas"].items():
                yield ("mesos", f"quota of {role}"), quota["guarantees"]["cpus"]["value"]
        case ["znodes", "znodes.jsonl"] if content:
            znodes = map(json.loads, content.splitlines())
            yield TREE, {STATE + znode["path"]: base64.b64decode(znode["data"]) for znode in znodes}
        case ["configuration", file]:
            with tarfile.open(fileobj=io.BytesIO(content)) as archive:
                for member in archive:
                    yield (file.removesuffix(".tar"), f"/{member.name}"), archive.extractfile(member).read().decode()
