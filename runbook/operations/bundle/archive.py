"""The file of a bundle: a plain tar archive, or its parts `FILE.001-of-003`, …, which `cat` joins."""

import glob
import os
import re
import tarfile
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from pathlib import Path

from runbook._util import wording
from runbook._util.hashing import file_sha256, sha256
from runbook._util.paths import open_regular
from runbook.errors import BackupError, NoSuchBackups
from runbook.operations.bundle.contents import COPY_AGAIN
from runbook.records.files import stage_file, sync_directory, sync_file

CHUNK = 1 << 20
_PART = re.compile(r"(.+)\.\d{3,}-of-(\d{3,6})")


@dataclass(frozen=True)
class Member:
    """A file of a bundle, and how to read it."""

    name: str
    sha256: str
    size: int
    chunks: Callable[[], Iterable[bytes]]

    @classmethod
    def of_file(cls, name: str, path: Path) -> Member:
        """Return the member for a file of this machine. Raises OSError."""
        return cls(name, file_sha256(path), path.stat().st_size, partial(chunks_of, path))

    @classmethod
    def of_bytes(cls, name: str, content: bytes) -> Member:
        return cls(name, sha256(content), len(content), lambda: [content])


def chunks_of(*paths: Path) -> Generator[bytes]:
    """Yield the contents of files. Raises BackupError."""
    for path in paths:
        try:
            with open_regular(path) as file:
                yield from iter(partial(file.read, CHUNK), b"")
        except OSError as error:
            raise BackupError(f"{path}: cannot be read: {error.strerror}", "correct the path") from error


def tar_of(members: Iterable[Member]) -> Iterator[bytes]:
    """Yield a tar archive of regular files that only their owner can read."""
    for member in members:
        yield _build_header(member.name, member.size)
        yield from member.chunks()
        yield bytes(-member.size % tarfile.BLOCKSIZE)
    yield bytes(2 * tarfile.BLOCKSIZE)


def tar_size(sizes: Mapping[str, int]) -> int:
    """Return the bytes that `tar_of` yields for members with these names and sizes."""
    members = sum(len(_build_header(name, size)) + size + -size % tarfile.BLOCKSIZE for name, size in sizes.items())
    return members + 2 * tarfile.BLOCKSIZE


def _build_header(name: str, size: int) -> bytes:
    header = tarfile.TarInfo(name)
    header.size, header.mode = size, 0o600
    return header.tobuf(tarfile.PAX_FORMAT)


def wrong_sizes(parts: Sequence[Path], total: int, part_size: int) -> dict[str, str]:
    """Return a fault for each part that is too short or too long.

    total: the bytes that all should have. part_size: those of each but the last; if 0, the largest part counts.
    """

    def fault(excess: int) -> str:
        return f"{wording.plural(abs(excess), 'byte')} too {'long' if excess > 0 else 'short'}: copy it again"

    sizes = [part.stat().st_size for part in parts]
    if sum(sizes) == total:
        return {}
    if not part_size and len(parts) == 2:  # neither has another to be compared with
        return {f"{parts[0]} or {parts[1]}": fault(sum(sizes) - total)}
    expected = [part_size or max(sizes)] * (len(parts) - 1)
    expected.append(total - sum(expected))
    compared = zip(parts, sizes, expected, strict=True)
    return {str(part): fault(size - right) for part, size, right in compared if size != right}


def existing(path: Path) -> list[Path]:
    """Return the file of a bundle, or those of its parts that exist."""
    candidates = sorted(path.parent.glob(f"{glob.escape(path.name)}.*-of-*"))
    return [path] if os.path.lexists(path) else [part for part in candidates if _PART.fullmatch(part.name)]


def parts_of(path: Path) -> list[Path]:
    """Return the files of a bundle, given its name or that of a part. Raises BackupError, with each missing part."""
    if named := _PART.fullmatch(path.name):
        path, count = path.with_name(named[1]), int(named[2])
    elif not (files := existing(path)):
        raise NoSuchBackups(
            f"{path}: no such bundle", "name the file that `runbook bundle make` wrote, or one of its parts"
        )
    elif files == [path]:
        return files
    else:
        return parts_of(files[0])
    parts = _list_part_paths(path, count)
    if missing := [part.name for part in parts if not part.exists()]:
        raise BackupError(f"{path}: parts are missing: {', '.join(missing)}", f"put all parts there, or {COPY_AGAIN}")
    return parts


def write(path: Path, chunks: Iterable[bytes], part_size: int | None) -> list[Path]:
    """Write a bundle, in parts of `part_size` bytes if it is larger, and return its files. They appear at the end.

    Raises OSError, and what `chunks` do.
    """
    with ExitStack() as stack:
        staged = []
        for _, pieces in groupby(_split_into_parts(chunks, part_size), key=lambda piece: piece[0]):
            file = stack.enter_context(stage_file(path.parent, f".{path.name}."))
            file.writelines(data for _, data in pieces)
            sync_file(file)
            file.close()
            staged.append(Path(file.name))
        names = [path] if len(staged) == 1 else _list_part_paths(path, len(staged))
        for part, name in zip(staged, names, strict=True):
            part.rename(name)
    sync_directory(path.parent)
    return names


def _split_into_parts(chunks: Iterable[bytes], part_size: int | None) -> Iterator[tuple[int, memoryview]]:
    """Yield the chunks, cut at the ends of the parts, each with the number of its part."""
    done = 0
    for chunk in chunks:
        rest = memoryview(chunk)
        while rest:
            number, used = divmod(done, part_size) if part_size else (0, 0)
            piece = rest[: part_size - used] if part_size else rest
            yield number, piece
            done, rest = done + len(piece), rest[len(piece) :]


def _list_part_paths(path: Path, count: int) -> list[Path]:
    width = max(3, len(str(count)))
    return [path.with_name(f"{path.name}.{number:0{width}}-of-{count:03}") for number in range(1, count + 1)]
