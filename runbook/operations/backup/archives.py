"""Read tar archives as streams. Nothing is unpacked on this machine."""

from __future__ import annotations

import io
import re
import tarfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import PurePosixPath
from typing import Self, cast

from runbook.errors import BackupError, BecomeFailed, HostUnreachable, StepFailed

ARCHIVE_ERRORS = (BackupError, BecomeFailed, HostUnreachable, StepFailed)
"""The errors with which the archive of one host or directory fails, while others may succeed."""
_PIECE = 1 << 16
_LOG = re.compile(r"(^|/)(logs?/|std(out|err)\b)|[._](log|out|err)([.-][^/]*)?$")

Member = tuple[PurePosixPath, tarfile.TarInfo, Iterator[bytes] | None]


def members(chunks: Iterable[bytes], name: str) -> Iterator[Member]:
    """Yield each member of the archive `name` with its relative path and, for a regular file, its content.

    The content must be read before the next member. That of a sparse file is its `extents`, without the holes.
    Raises what `chunks` do, and BackupError if the archive is malformed or cut, or if a member could be written outside
    of the archive's directory.
    """
    source = ChunkReader(iter(chunks))
    links: set[PurePosixPath] = set()
    try:
        with tarfile.open(fileobj=source, mode="r|", bufsize=_PIECE, tarinfo=_StrictHeader) as archive:
            while member := archive.next():
                archive.members.clear()  # type: ignore[attr-defined]  # it would remember every member
                path = PurePosixPath(member.name)
                through_link = bool(links) and not links.isdisjoint((path, *path.parents))
                if path.is_absolute() or ".." in path.parts or member.islnk() or through_link:
                    raise BackupError(f"{name}: {member.name!r} may lead out of its directory", "use another backup")
                if member.issym():
                    links.add(path)
                yield path, member, _pieces(archive, member, name) if member.isreg() else None
            while rest := cast("io.RawIOBase", archive.fileobj).read(_PIECE):  # a source reports its failure at its end
                if rest.strip(b"\0"):
                    raise tarfile.ReadError("data follows its end")
    except tarfile.TarError as error:
        raise BackupError(f"{name}: not a whole tar archive: {error}", "use another backup") from error


def checked(
    chunks: Iterable[bytes], name: str, observe: Callable[[tarfile.TarInfo], None] = lambda member: None
) -> Iterator[bytes]:
    """Yield an archive unchanged while it is parsed, and call `observe` with each member. Raises like `members`."""
    pending: list[bytes] = []

    def tapped() -> Iterator[bytes]:
        for chunk in chunks:
            pending.append(chunk)
            yield chunk

    for _, member, content in members(tapped(), name):
        observe(member)
        while True:
            yield from pending
            pending.clear()
            if not (content and next(content, b"")):
                break
    yield from pending


def is_log(path: str) -> bool:
    """Return whether a file is named like a log, rotated or not."""
    return bool(_LOG.search(path))


def extents(member: tarfile.TarInfo) -> list[tuple[int, int]]:
    """Return the offset and length of each piece of a file that is not a hole."""
    return [(0, member.size)] if member.sparse is None else cast("list[tuple[int, int]]", member.sparse)


def _pieces(archive: tarfile.TarFile, member: tarfile.TarInfo, name: str) -> Iterator[bytes]:
    """Yield the bytes after a header. `extractfile` would fill the holes, and raise errors of its own in the caller."""
    left = sum(length for _, length in extents(member))
    while left:
        piece = cast("io.RawIOBase", archive.fileobj).read(min(left, _PIECE))
        if not piece:
            raise BackupError(f"{name}: not a whole tar archive: it ends within a file", "use another backup")
        left -= len(piece)
        yield piece


class _StrictHeader(tarfile.TarInfo):
    """tarfile takes a header that is missing, cut or damaged for the end of the archive."""

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> Self:
        try:
            return super().fromtarfile(archive)
        except tarfile.EOFHeaderError:  # type: ignore[attr-defined]  # the block of zeros that ends an archive
            raise
        except (tarfile.HeaderError, ValueError) as error:
            raise tarfile.ReadError(str(error)) from error


class ChunkReader(io.RawIOBase):
    """Chunks as a file."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self.chunks, self._rest = chunks, memoryview(b"")

    def read(self, size: int = -1) -> bytes:
        """Return at most the rest of one chunk; tarfile asks again for more."""
        self._rest = self._rest or memoryview(next(filter(None, self.chunks), b""))
        piece = self._rest[:size] if size >= 0 else self._rest
        self._rest = self._rest[len(piece) :]
        return bytes(piece)
