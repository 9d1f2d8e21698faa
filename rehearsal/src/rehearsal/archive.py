"""Tar archives for images and containers. The same content always gives the same bytes."""

import hashlib
import io
import tarfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Entry:
    """An entry of a tar archive: a symbolic link if `link` is set, a directory if `data` is None, else a file.

    `owner` is both the uid and the gid.
    """

    data: bytes | None
    mode: int
    owner: int = 0
    link: str = ""


def tree(root: Path) -> dict[str, Entry]:
    """Return the files and directories below `root`, keyed by relative path, without `__pycache__`.

    Scripts (files that start with `#!`) and directories get mode 0755, other files 0644. Their modes on disk are
    ignored: in a checkout, they depend on the umask.
    """
    entries = {}
    for path in sorted(root.rglob("*")):
        if "__pycache__" in path.parts:
            continue
        if path.is_dir():
            entry = Entry(None, 0o755)
        else:
            data = path.read_bytes()
            entry = Entry(data, 0o755 if data.startswith(b"#!") else 0o644)
        entries[path.relative_to(root).as_posix()] = entry
    return entries


def pack(entries: Mapping[str, Entry]) -> bytes:
    """Return a tar archive of `entries`, in their order, without timestamps and user names."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, entry in entries.items():
            info = tarfile.TarInfo(name)
            info.mode, info.uid, info.gid = entry.mode, entry.owner, entry.owner
            if entry.link:
                info.type, info.linkname = tarfile.SYMTYPE, entry.link
            elif entry.data is None:
                info.type = tarfile.DIRTYPE
            else:
                info.size = len(entry.data)
            tar.addfile(info, io.BytesIO(entry.data or b""))
    return buffer.getvalue()


def digest(parts: Iterable[bytes]) -> str:
    """Return twelve hex digits that identify `parts`. The same bytes, split into other parts, give another digest."""
    total = hashlib.sha256()
    for part in parts:
        total.update(hashlib.sha256(part).digest())
    return total.hexdigest()[:12]
