"""Files of a record: written atomically, and read only if they are regular files of limited size."""

import errno
import os
import stat
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from io import BufferedReader
from pathlib import Path
from typing import IO

from runbook._util.hashing import stream_sha256
from runbook._util.ownership import choose_file_mode, give_to_owner
from runbook.errors import RecordError

TEMPORARY = ".unfinished-"
"""Prefix of the names of files that are still being written."""
LARGEST = 256 * 2**20
"""Maximum size in bytes of a file for `read`; a rollout of 300 hosts writes less than a tenth of this."""
LARGEST_HASHED = 4 * 2**30
"""Maximum size in bytes of a file for `digest`."""


class NotAFile(RecordError):
    """The path of a file leads to a directory, a symbolic link or a pipe."""


def create(path: Path, content: bytes) -> None:
    """Write a new file and sync it. Raises FileExistsError if the path exists, RecordError if it cannot be written."""
    with staged({path: content}) as names, writing(path):
        os.link(names[path], path)
        sync_directory(path.parent)


def replace(path: Path, content: bytes) -> None:
    """Write a file atomically and sync it: readers see the old or the new content. Raises RecordError."""
    with staged({path: content}) as names:
        publish(names)


def append(path: Path, content: bytes) -> None:
    """Add to the end of an existing file, and sync it. Raises RecordError; a part may have been written then."""
    with writing(path), open(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_NOFOLLOW), "wb") as file:
        file.write(content)
        sync_file(file)


@contextmanager
def staged(contents: Mapping[Path, bytes]) -> Iterator[dict[Path, str]]:
    """Write files under temporary names, so that a full disk is detected before any of them appears.

    Yields the temporary name for each path, in the same directory, to be passed to `publish`; files that were not
    published are removed. Raises RecordError if a file cannot be written.
    """
    with ExitStack() as stack:
        names = {}
        for path, content in contents.items():
            with writing(path):
                file = stack.enter_context(stage_file(path.parent))
                file.write(content)
                os.fchmod(file.fileno(), choose_file_mode(path.parent))
                sync_file(file)
                file.close()
                give_to_owner(Path(file.name))
                names[path] = file.name
        yield names


@contextmanager
def stage_file(directory: Path, prefix: str = TEMPORARY) -> Iterator[IO[bytes]]:
    """Yield a new file of mode 600 in `directory`, and remove it afterwards unless it was renamed. Raises OSError.

    Its path is `file.name`. Flush or sync it before you rename it.
    """
    file = tempfile.NamedTemporaryFile(prefix=prefix, dir=directory, delete=False)  # noqa: SIM115 (closed below)
    try:
        yield file
    finally:
        with suppress(OSError):  # only a file that is given up has bytes left to write
            file.close()
        Path(file.name).unlink(missing_ok=True)


def publish(names: Mapping[Path, str]) -> None:
    """Rename staged files to their final paths, in the given order. Existing files are replaced."""
    for path, name in names.items():
        with writing(path):
            os.replace(name, path)
            sync_directory(path.parent)


def read(path: Path) -> bytes:
    """Return the content of a regular file of at most `LARGEST` bytes.

    Raises FileNotFoundError, NotAFile for anything but a regular file (without waiting for a pipe), and RecordError if
    the file is too large or cannot be read.
    """
    with _open_regular_file(path, LARGEST) as file:
        content = file.read(os.fstat(file.fileno()).st_size)  # `read(LARGEST)` would allocate that much for each file
        return content + file.read(LARGEST - len(content)) if file.peek(1) else content  # a journal may have grown


def read_lines(path: Path) -> Iterator[bytes]:
    """Yield the lines of a regular file of at most `LARGEST_HASHED` bytes. Raises the same errors as `read`."""
    with _open_regular_file(path, LARGEST_HASHED) as file:
        yield from file


def digest(path: Path) -> str:
    """Return the SHA-256 of a regular file of at most `LARGEST_HASHED` bytes. Raises the same errors as `read`."""
    with _open_regular_file(path, LARGEST_HASHED) as file:
        return stream_sha256(file)


def names(directory: Path) -> list[str]:
    """Return the files and empty directories below a directory: relative paths, sorted.

    Symbolic links are not followed. Raises RecordError if a directory cannot be read.
    """

    def raise_unless_missing(error: OSError) -> None:
        if not isinstance(error, FileNotFoundError | NotADirectoryError):
            raise error

    paths: list[Path] = []
    with _translate_read_errors(directory):
        for parent, directories, others in directory.walk(on_error=raise_unless_missing):
            paths += [parent / name for name in others]
            if not (directories or others) and parent != directory:
                paths.append(parent)
    return sorted(path.relative_to(directory).as_posix() for path in paths)


def sync_file(file: IO[bytes]) -> None:
    file.flush()
    os.fsync(file.fileno())


def sync_directory(directory: Path) -> None:
    """Flush a directory to the disk, so that the names created or renamed in it survive a power loss."""
    handle = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)


@contextmanager
def _open_regular_file(path: Path, largest: int) -> Iterator[BufferedReader]:
    """Open a regular file of at most `largest` bytes for reading, without following a link. Raises as `read` does."""
    flags = os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    with _translate_read_errors(path), open(path, "rb", opener=lambda name, mode: os.open(name, mode | flags)) as file:
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode):
            raise NotAFile(f"{path}: not a regular file", "restore the original file")
        if status.st_size > largest:
            raise RecordError(f"{path}: its size of {status.st_size} bytes exceeds the limit of {largest}")
        yield file


@contextmanager
def _translate_read_errors(path: Path) -> Iterator[None]:
    """Turn an OSError in the `with` block, except FileNotFoundError, into NotAFile or RecordError."""
    try:
        yield
    except FileNotFoundError:
        raise
    except IsADirectoryError as error:
        raise NotAFile(f"{path}: not a regular file", "restore the original file") from error
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise NotAFile(f"{path}: a symbolic link", "restore the original file") from error
        raise RecordError(f"{path}: cannot be read: {error.strerror or error}", "check its permissions") from error


@contextmanager
def writing(path: Path) -> Iterator[None]:
    """Turn an OSError, except FileExistsError, into a RecordError in a `with` block that writes `path`."""
    try:
        yield
    except FileExistsError:
        raise
    except OSError as error:
        raise RecordError(
            f"{path}: cannot be written: {error.strerror or error}",
            "free disk space or correct the permissions, then repeat this command; journal.jsonl has the events so far",
        ) from error
