"""Summarize a data directory's archive for comparison, ignoring the order of files, their times, and holes."""

import hashlib
import tarfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from itertools import groupby

from runbook._util.chunks import ChunkReader
from runbook._util.wording import plural, size
from runbook.operations.backup.archives import extents, members

ATTRIBUTES = ("user.*", "trusted.*", "security.capability", "system.posix_acl_*")
"""The extended attributes that are restored. In this form an ACL names users by number, unlike with `tar --acls`."""

_BLOCK = 1 << 16
_ZEROS = bytes(_BLOCK)


@dataclass(frozen=True)
class TreeSummary:
    """The files of an archive. Both hashes hold within one process.

    fingerprint: of names, kinds, modes, owners and contents. attributes: of the `ATTRIBUTES`; `==` leaves it out.
    """

    files: int
    size: int
    fingerprint: int
    attributes: int = field(compare=False)

    @classmethod
    def read(cls, chunks: Iterable[bytes], name: str) -> TreeSummary:
        """Read an archive, and return the summary of its files. Raises like `archives.members`."""
        files = total = fingerprint = attributes = 0
        for path, member, content in members(chunks, name):
            if member.isdir() and str(path) == "lost+found":  # it comes with a file system; its files count
                continue
            # From 8 GiB of data on, `member.size` of a sparse file leaves out the holes.
            length = int(member.pax_headers.get("GNU.sparse.size", member.size))
            digest = _hash_content(member, content, length) if content else member.linkname
            fingerprint += hash(repr((path, member.type, member.mode, member.uid, member.gid, length, digest)))
            attributes += sum(hash(repr((path, attribute))) for attribute in _list_attributes(member))
            files += not member.isdir()
            total += length
        return cls(files, total, fingerprint, attributes)

    def __str__(self) -> str:
        return f"{plural(self.files, 'file')}, {size(self.size)}"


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
