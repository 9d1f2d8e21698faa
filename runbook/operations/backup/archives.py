"""Read tar archives as streams. Nothing is unpacked on this machine."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath
from typing import cast

from runbook.errors import BackupError

Member = tuple[PurePosixPath, tarfile.TarInfo, io.BufferedReader | None]


def members(chunks: Iterable[bytes], name: str) -> Iterator[Member]:
    """Yield each member of the archive `name` with its relative path and, for a regular file, its content.

    The content must be read before the next member. Raises what `chunks` do, and BackupError if the archive is
    malformed, or if a member could be written outside of the archive's directory.
    """
    source = ChunkReader(iter(chunks))
    links: set[PurePosixPath] = set()
    try:
        with tarfile.open(fileobj=source, mode="r|", bufsize=1 << 16) as archive:
            while member := archive.next():
                archive.members.clear()  # type: ignore[attr-defined]  # it would remember every member
                path = PurePosixPath(member.name)
                through_link = bool(links) and not links.isdisjoint((path, *path.parents))
                if path.is_absolute() or ".." in path.parts or member.islnk() or through_link:
                    raise BackupError(f"{name}: {member.name!r} may lead out of its directory", "use another backup")
                if member.issym():
                    links.add(path)
                yield path, member, cast("io.BufferedReader", archive.extractfile(member)) if member.isreg() else None
    except tarfile.TarError as error:
        raise BackupError(f"{name}: not a whole tar archive: {error}", "use another backup") from error
    for _ in source.chunks:  # a source reports its failure at its end
        continue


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
