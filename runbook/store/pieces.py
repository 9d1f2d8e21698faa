"""Store a tar archive in pieces that later backups reuse, without any private key.

The archive is cut into *spans*: one for each small file with its header, and one for each MiB of a large file. The
spans that the previous backup lacks are joined into new *pieces*, which are stored files. The archive's own stored
file is a list, which is not encrypted: each line has a piece's digest, and an offset and a length in its content.
"""

import hashlib
import hmac
import re
import sqlite3
import struct
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from typing import NamedTuple

from runbook.errors import BackupError, StoreFull
from runbook.events import reported
from runbook.store.blobs import CHUNK, Blobs
from runbook.store.encryption import Identities, Recipients
from runbook.store.manifest import Entry, PieceList

SPAN = 1 << 20
PIECE = 8 << 20
"""A piece ends when it has this size."""
STRETCH = 64 << 20
"""A piece also ends with each such stretch of the archive. A reader assembles that much at a time in memory."""
SMALLEST = STRETCH // 256
"""A smaller piece is not reused: its spans join the next new one, so that pieces do not multiply."""
_MOST_READ = 8 * STRETCH
"""The size of the earlier pieces that one stretch may use. It bounds a reader's work if files change their order."""

_BLOCK = 512
_RECORD = struct.Struct("!16sI")
"""A span in the index: the beginning of its HMAC, and its length."""
_LINE = re.compile(rb"([0-9a-f]{64}) (\d{1,8}) (\d{1,8})")


class Extent(NamedTuple):
    """A line of the list."""

    piece: str
    offset: int
    length: int


def read_list(blobs: Blobs, entry: Entry) -> Iterator[Extent]:
    """Yield the lines of an archive's list. Raises BackupError if it is damaged."""
    listed = entry.pieces
    assert listed is not None
    path, rest = blobs.path(entry.stored), b""
    if fault := blobs.fault(entry.stored):
        raise BackupError(f"{path}: {fault}", "use another backup")
    for chunk in blobs.read(Entry(listed.sha256, listed.size, entry.stored, compression=listed.compression), None):
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            if not (match := _LINE.fullmatch(line)):
                raise BackupError(f"{path}: damaged: not a list of pieces", "use another backup")
            yield Extent(match[1].decode(), int(match[2]), int(match[3]))


def read_archive(blobs: Blobs, entry: Entry, identities: Identities | None, name: str) -> Iterator[bytes]:
    """Yield an archive from its pieces. Raises BackupError for damage, at the latest in place of the last chunk."""
    content, previous = hashlib.sha256(), b""
    for chunk in reported(_assemble(blobs, read_list(blobs, entry), identities), f"read {name}", entry.size):
        content.update(chunk)
        if previous:
            yield previous
        previous = chunk
    if content.hexdigest() != entry.sha256:
        raise BackupError(f"{name}: damaged: its pieces have another SHA-256", "use another backup")
    yield previous


def _assemble(blobs: Blobs, extents: Iterable[Extent], identities: Identities | None) -> Iterator[bytes]:
    """Yield the bytes of the extents. Each piece is read once for each stretch that needs it."""
    for length, wanted in _group_by_stretch(extents):
        stretch = bytearray(length)
        for piece, places in wanted.items():
            data = blobs.read_piece(piece, identities, PIECE + 2 * SPAN)
            for start, extent in places:
                stretch[start : start + extent.length] = data[extent.offset : extent.offset + extent.length]
        for start in range(0, length, CHUNK):
            yield bytes(stretch[start : start + CHUNK])
        del stretch


def _group_by_stretch(extents: Iterable[Extent]) -> Iterator[tuple[int, dict[str, list[tuple[int, Extent]]]]]:
    """Yield the length of each stretch, and by piece its extents with their offsets in the stretch."""
    length, wanted = 0, defaultdict(list)
    for extent in extents:
        wanted[extent.piece].append((length, extent))
        length += extent.length
        if length >= STRETCH:
            yield length, wanted
            length, wanted = 0, defaultdict(list)
    yield length, wanted


@dataclass
class ArchiveWriter:
    """Stores one archive. `new_bytes`: the size of the pieces that the store did not have.

    `key`: that of the HMACs by which the index names spans and pieces.
    """

    blobs: Blobs
    recipients: Recipients
    key: bytes = field(repr=False)
    new_bytes: int = 0
    _created: list[str] = field(default_factory=list)

    def add(self, chunks: Iterable[bytes], previous: Entry | None) -> Entry:
        """Store an archive with the pieces of `previous`, and return its entry.

        Raises like `Blobs.add`. Before StoreFull it deletes its new pieces, so that the backup can still be finished.
        """
        content, length = hashlib.sha256(), 0

        def measured() -> Iterator[bytes]:
            nonlocal length
            for span in split_archive(chunks):
                content.update(span)
                length += len(span)
                yield span

        try:
            with closing(sqlite3.connect("")) as known:  # a temporary file, because there may be millions of spans
                known.execute("CREATE TABLE spans (digest PRIMARY KEY, piece, start, piece_size) WITHOUT ROWID")
                known.executemany("INSERT OR IGNORE INTO spans VALUES (?, ?, ?, ?)", self._list_reusable(previous))
                extents = self._store_spans(measured(), known)
                lines = (f"{piece} {offset} {count}\n".encode() for piece, offset, count in extents)
                listed, _ = self.blobs.add(lines, Recipients())
        except StoreFull:
            self.blobs.remove_pieces(self._created)
            raise
        except sqlite3.OperationalError as error:
            raise BackupError(f"a temporary index cannot be written: {error}", "make room in /var/tmp") from error
        return Entry(
            content.hexdigest(), length, listed.stored, pieces=PieceList(listed.sha256, listed.size, listed.compression)
        )

    def _list_reusable(self, previous: Entry | None) -> Iterator[tuple[bytes, str, int, int]]:
        """Yield the digest, piece, offset and piece's size of each span in the intact pieces of `previous`.

        A piece of which less than half was used is left out, so that `prune` can free it in time.
        """
        used: Counter[str] = Counter()
        try:
            for extent in read_list(self.blobs, previous) if previous and previous.pieces else ():
                used[extent.piece] += extent.length
        except BackupError:
            return  # all is stored again
        for piece, amount in used.items():
            records = list(_RECORD.iter_unpack(self.blobs.find_spans(piece, self.recipients)))
            size, offset = sum(length for _, length in records), 0
            if self.blobs.fault(piece) or not SMALLEST <= size <= 2 * amount:
                continue
            for digest, length in records:
                yield digest, piece, offset, size
                offset += length

    def _store_spans(self, spans: Iterable[bytes], known: sqlite3.Connection) -> Iterator[Extent]:
        """Store the spans that are not `known`, and yield the extents of all. Neighbours are merged."""
        data, records = bytearray(), bytearray()
        pending: list[Extent] = []  # those of the piece in `data` have no name yet
        reused: set[str] = set()
        passed = to_read = 0
        for span in spans:
            digest = hmac.digest(self.key, span, "sha256")[:16]
            row = known.execute("SELECT piece, start, piece_size FROM spans WHERE digest = ?", (digest,)).fetchone()
            if row and row[0] not in reused and to_read < _MOST_READ:
                reused.add(row[0])
                to_read += row[2]
            if row and row[0] in reused:
                _append_extent(pending, Extent(row[0], row[1], len(span)))
            else:
                _append_extent(pending, Extent("", len(data), len(span)))
                data += span
                records += _RECORD.pack(digest, len(span))
            passed += len(span)
            if len(data) >= PIECE or passed >= STRETCH:
                yield from self._store_piece(data, records, pending)
                data, records, pending = bytearray(), bytearray(), []
            if passed >= STRETCH:
                reused, passed, to_read = set(), 0, 0
        yield from self._store_piece(data, records, pending)

    def _store_piece(self, data: bytearray, records: bytearray, extents: list[Extent]) -> list[Extent]:
        """Store `data` as a piece, unless it is empty. Return the extents with its name filled in."""
        if not data:
            return extents
        tag = hmac.digest(self.key, data, "sha256").hex()
        name, is_new = self.blobs.add_piece(bytes(data), tag, bytes(records), self.recipients)
        if is_new:
            self._created.append(name)
            self.new_bytes += len(data)
        return [extent._replace(piece=extent.piece or name) for extent in extents]


def _append_extent(extents: list[Extent], new: Extent) -> None:
    if extents and (last := extents[-1]).piece == new.piece and last.offset + last.length == new.offset:
        extents[-1] = Extent(last.piece, last.offset, last.length + new.length)
    else:
        extents.append(new)


def split_archive(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the spans of a tar archive. They add up to the input even if that is no archive.

    Source: pax(1) of POSIX, 'ustar Interchange Format' and 'pax Extended Header'.
    """
    source, buffer = iter(chunks), bytearray()

    def take(count: int) -> bytes:
        while len(buffer) < count and (chunk := next(source, None)) is not None:
            buffer.extend(chunk)
        taken = bytes(buffer[:count])
        del buffer[:count]
        return taken

    while head := take(_BLOCK):
        size = _parse_size(head)
        if head[156:157] == b"x" and size < SPAN // 2:  # the file's own header follows
            extended, header = take(_round_up(size)), take(_BLOCK)
            head += extended + header
            large = re.search(rb"(?m)^\d+ size=(\d{1,20})$", extended)
            size = int(large[1]) if large else _parse_size(header)
        left = _round_up(size)
        if left <= SPAN // 16:
            yield head + take(left)
            continue
        yield head  # apart, so that a new name or time does not store the content again
        while left and (span := take(min(left, SPAN))):
            left -= len(span)
            yield span


def _parse_size(header: bytes) -> int:
    digits = re.match(rb"[0-7]+", header[124:136])
    return int(digits[0], 8) if digits else 0


def _round_up(size: int) -> int:
    return -(-size // _BLOCK) * _BLOCK
