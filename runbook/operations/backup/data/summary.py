"""Summarize a data directory's archive for comparison, ignoring the order of files, their times, and holes."""

import hashlib
import sqlite3
import tarfile
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from itertools import groupby
from pathlib import PurePosixPath

from runbook._util.chunks import ChunkReader
from runbook._util.wording import plural, size
from runbook.errors import BackupError
from runbook.operations.backup.archives import extents, members

ATTRIBUTES = ("user.*", "trusted.*", "security.capability", "system.posix_acl_*")
"""The extended attributes that are restored. In this form an ACL names users by number, unlike with `tar --acls`."""

_BLOCK = 1 << 16
_ZEROS = bytes(_BLOCK)


@dataclass(frozen=True)
class TreeSummary:
    """The files of an archive. Both hashes hold within one process.

    fingerprint: of names, kinds, modes, owners and contents. attributes: of the `ATTRIBUTES`. links: the number of
    further names that files have. `==` leaves out the last two, which backups of earlier formats lack.
    """

    files: int
    size: int
    fingerprint: int
    attributes: int = field(compare=False)
    links: int = field(compare=False)

    @classmethod
    def read(cls, chunks: Iterable[bytes], name: str) -> TreeSummary:
        """Read an archive, and return the summary of its files. Raises like `archives.members`."""
        files = total = fingerprint = attributes = links = 0
        # Which name of a file has its content depends on the order, so each hard link counts as the file itself.
        with closing(sqlite3.connect("")) as seen:  # a temporary file, because there may be millions of files
            seen.execute("CREATE TABLE files (path INTEGER PRIMARY KEY, length, own, extended)")
            for path, member, content in members(chunks, name):
                if member.isdir() and str(path) == "lost+found":  # it comes with a file system; its files count
                    continue
                if member.islnk():
                    query = "SELECT length, own, extended FROM files WHERE path = ?"
                    row = seen.execute(query, (hash(PurePosixPath(member.linkname)),)).fetchone()
                    if row is None:
                        raise BackupError(f"{name}: {member.name!r} links to no file in it", "use another backup")
                else:
                    row = _summarize_member(member, content)
                    seen.execute("INSERT OR REPLACE INTO files VALUES (?, ?, ?, ?)", (hash(path), *row))
                length, own, extended = row
                fingerprint += hash(repr((path, own)))
                attributes += hash(repr((path, extended)))
                files += not member.isdir()
                links += member.islnk()
                total += length
        return cls(files, total, fingerprint, attributes, links)

    def __str__(self) -> str:
        return f"{plural(self.files, 'file')}, {size(self.size)}"


def _summarize_member(member: tarfile.TarInfo, content: Iterator[bytes] | None) -> tuple[int, int, int]:
    """Return the length of a member, the hash of all but its name and attributes, and the hash of those."""
    # From 8 GiB of data on, `member.size` of a sparse file leaves out the holes.
    length = int(member.pax_headers.get("GNU.sparse.size", member.size))
    digest = _hash_content(member, content, length) if content else member.linkname
    own = hash(repr((member.type, member.mode, member.uid, member.gid, length, digest)))
    return length, own, hash(repr(sorted(_list_attributes(member))))


def _list_attributes(member: tarfile.TarInfo) -> Iterator[tuple[str, str]]:
    for key, value in member.pax_headers.items():
        if any(fnmatchcase(key, f"SCHILY.xattr.{pattern}") for pattern in ATTRIBUTES):
            yield key, value


def _hash_content(member: tarfile.TarInfo, content: Iterator[bytes], length: int) -> str:
    """Hash the blocks that are not all zeros, with their numbers. So a hole costs no time, and equals written zeros."""
    digest = hashlib.sha256()
    for number, pieces in groupby(_split_at_blocks(member, content), key=lambda piece: piece[0] // _BLOCK):
        block = bytearray(_ZEROS[: length - number * _BLOCK])
        for offset, data in pieces:
            start = offset % _BLOCK
            block[start : start + len(data)] = data
        if not _ZEROS.startswith(block):
            digest.update(number.to_bytes(8))
            digest.update(block)
    return digest.hexdigest()


def _split_at_blocks(member: tarfile.TarInfo, content: Iterator[bytes]) -> Iterator[tuple[int, bytes]]:
    """Yield the data of a file with its offsets, in pieces that each lie within one block."""
    reader = ChunkReader(content)
    for start, length in extents(member):
        offset, end = start, start + length
        while data := reader.read(min(end - offset, _BLOCK - offset % _BLOCK)):
            yield offset, data
            offset += len(data)
