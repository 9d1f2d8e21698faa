"""Read tar archives as streams. Nothing is unpacked on this machine."""

import io
import posixpath
import sqlite3
import tarfile
from collections.abc import Callable, Collection, Generator, Iterable, Iterator
from contextlib import closing
from itertools import chain
from pathlib import PurePosixPath
from typing import Self, cast

from runbook._util.chunks import ChunkReader
from runbook._util.shell_text import Sh, sh
from runbook._util.wording import first, plural
from runbook.errors import BackupError, BecomeFailed, HostUnreachable, StepFailed

ARCHIVE_ERRORS = (BackupError, BecomeFailed, HostUnreachable, StepFailed)
"""The errors with which the archive of one host or directory fails, while others may succeed."""
_PIECE = 1 << 16
_LAST = "/dev/null"
"""The last path of a list shows that `find` ran to its end. Its status does not: it is 1 if a file vanishes."""
_COUNT_HINT = "check the free space, the disks and the programs of that host, and back up again"

Member = tuple[PurePosixPath, tarfile.TarInfo, Iterator[bytes] | None]
Observer = Callable[[tarfile.TarInfo, bytes], None]
"""Is called with each member of an archive, and the first bytes of its content."""


def members(chunks: Iterable[bytes], name: str) -> Iterator[Member]:
    """Yield each member of the archive `name` with its relative path and, for a regular file, its content.

    The content must be read before the next member. That of a sparse file is its `extents`, without the holes.
    Raises what `chunks` do, and BackupError if the archive is malformed or cut, or if a member could be written outside
    of the archive's directory.
    """
    source = ChunkReader(iter(chunks))
    links: set[PurePosixPath] = set()
    try:
        with tarfile.open(
            fileobj=source, mode="r|", bufsize=_PIECE, tarinfo=_StrictHeader, encoding="utf-8"
        ) as archive:
            while member := archive.next():
                archive.members.clear()  # type: ignore[attr-defined]  # it would remember every member
                path = PurePosixPath(member.name)
                target = PurePosixPath(member.linkname) if member.islnk() else None
                if _may_escape(path, links) or path in links or (target and _may_escape(target, links)):
                    raise BackupError(
                        f"{name}: {member.name!r} could be unpacked outside its directory", "use another backup"
                    )
                if member.issym() or target in links:  # a hard link to a symbolic link is one too
                    links.add(path)
                yield path, member, _read_content(archive, member, name) if member.isreg() else None
            while rest := cast("io.RawIOBase", archive.fileobj).read(_PIECE):  # a source reports its failure at its end
                if rest.strip(b"\0"):
                    raise tarfile.ReadError("there is more data after its end marker")
    except tarfile.TarError as error:
        raise BackupError(f"{name}: not a whole tar archive: {error}", "use another backup") from error


def _may_escape(path: PurePosixPath, links: set[PurePosixPath]) -> bool:
    """Return whether a path leads out of the archive's directory, or through one of its symbolic `links`."""
    return path.is_absolute() or ".." in path.parts or (bool(links) and not links.isdisjoint(path.parents))


def checked(chunks: Iterable[bytes], name: str, observe: Observer = lambda member, head: None) -> Iterator[bytes]:
    """Yield an archive unchanged while it is parsed, and call `observe` with each member. Raises like `members`."""
    pending: list[bytes] = []

    def record_chunks() -> Iterator[bytes]:
        for chunk in chunks:
            pending.append(chunk)
            yield chunk

    for _, member, content in members(record_chunks(), name):
        observe(member, next(content, b"") if content else b"")
        while True:
            yield from pending
            pending.clear()
            if not (content and next(content, b"")):
                break
    yield from pending


def list_script(paths: Sh, excluded: Iterable[str] = ()) -> Sh:
    """Return the sh text that lists, for `counted`, all that tar must pack of `paths`, which are words of sh."""
    tests = Sh("").join(sh(t" ! -path {path}") for path in excluded)
    return sh(t"find {paths} {_LAST} ! -type s{tests} -printf '%i,%C@ %p\\0' 2>/dev/null; printf '\\0'\n")


def counted(
    read: Callable[[], Generator[bytes]],
    name: str,
    observe: Observer = lambda member, head: None,
) -> Iterator[bytes]:
    """Yield an archive while it is parsed. Raises like `members`, and StepFailed if it lacks a file of the host.

    `read` starts a script that prints the output of `list_script`, and then the archive. Only if a listed file does not
    arrive is it started again, for its list alone: a file that was deleted, renamed or replaced meanwhile is no lack.
    """
    # A temporary file, because a directory may have millions of files.
    with closing(sqlite3.connect("", check_same_thread=False)) as unseen:
        unseen.execute("CREATE TABLE files (path INTEGER PRIMARY KEY, stamp)")

        def note_arrival(member: tarfile.TarInfo, head: bytes) -> None:
            unseen.execute("DELETE FROM files WHERE path = ?", (hash(posixpath.normpath(member.name)),))
            observe(member, head)

        def is_unseen(path: str, stamp: str) -> bool:
            query = "SELECT 1 FROM files WHERE path = ? AND stamp = ?"
            return bool(unseen.execute(query, (hash(path), hash(stamp))).fetchone())

        with closing(read()) as stream:
            listing = _FileList(stream, name)
            rows = ((hash(path), hash(stamp)) for path, stamp in listing)
            unseen.executemany("INSERT OR REPLACE INTO files VALUES (?, ?)", rows)
            yield from checked(chain([listing.rest], stream), name, note_arrival)
        if unseen.execute("SELECT 1 FROM files").fetchone():
            with closing(read()) as stream:
                require_arrival(name, [path for path, stamp in _FileList(stream, name) if is_unseen(path, stamp)])


def require_arrival(place: str, missing: Collection[str]) -> None:
    """Raise StepFailed if there are `missing` paths: those that were listed on a host, and are not in the copy."""
    if missing:
        message = f"{place}: the copy lacks {plural(len(missing), 'file')} of the host: {first(sorted(missing), 3)}"
        raise StepFailed(message, _COUNT_HINT)


class _FileList:
    """The output of `list_script` at the beginning of a stream. `rest`: what was read beyond its end."""

    def __init__(self, chunks: Iterator[bytes], name: str) -> None:
        self._chunks = chunks
        self._name = name
        self.rest = b""

    def __iter__(self) -> Iterator[tuple[str, str]]:
        """Yield each path, with its inode and time of change. Raises StepFailed if the list is incomplete."""
        path = ""
        for record in self._read_records():
            stamp, _, path = record.decode("utf-8", "surrogateescape").partition(" ")
            if path != _LAST:
                yield posixpath.normpath(path), stamp
        if path != _LAST:
            raise StepFailed(f"{self._name}: `find` did not list its files", _COUNT_HINT)

    def _read_records(self) -> Iterator[bytes]:
        """Yield the NUL-terminated records up to the first empty one. Store the bytes after that in `rest`."""
        for chunk in self._chunks:
            data, start = self.rest + chunk, 0
            while (end := data.find(b"\0", start)) > start:
                yield data[start:end]
                start = end + 1
            if end == start:
                self.rest = data[end + 1 :]
                return
            self.rest = data[start:]


def extents(member: tarfile.TarInfo) -> list[tuple[int, int]]:
    """Return the offset and length of each piece of a file that is not a hole."""
    return [(0, member.size)] if member.sparse is None else cast("list[tuple[int, int]]", member.sparse)


def _read_content(archive: tarfile.TarFile, member: tarfile.TarInfo, name: str) -> Iterator[bytes]:
    """Yield the bytes after a header. `extractfile` would fill the holes, and raise errors of its own in the caller."""
    left = sum(length for _, length in extents(member))
    while left:
        piece = cast("io.RawIOBase", archive.fileobj).read(min(left, _PIECE))
        if not piece:
            raise BackupError(f"{name}: not a whole tar archive: it ends within a file", "use another backup")
        left -= len(piece)
        yield piece


class _StrictHeader(tarfile.TarInfo):
    """A header that raises if it is missing, cut or damaged. tarfile would take that for the end of the archive."""

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> Self:
        try:
            return super().fromtarfile(archive)
        except tarfile.EOFHeaderError:  # type: ignore[attr-defined]  # the block of zeros that ends an archive
            raise
        except (tarfile.HeaderError, ValueError) as error:
            raise tarfile.ReadError(str(error)) from error
