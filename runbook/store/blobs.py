"""The files of a store. Each is named by the SHA-256 of its bytes, so `sha256sum` checks it without any key."""

from __future__ import annotations

import hashlib
import os
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import msgspec

from runbook.errors import BackupError
from runbook.events import emit
from runbook.paths import open_regular, read_regular
from runbook.records.files import sync_directory
from runbook.store.encryption import Identities, Recipients
from runbook.store.manifest import Digest, Entry
from runbook.wording import size

CHUNK = 1 << 20
REPORT_INTERVAL = 1.0
"""Seconds between two progress events while a file is read."""
_SMALL = 1 << 16


@dataclass(frozen=True)
class Blobs:
    """The files below `root`. Threads may add files at the same time.

    Encryption gives other bytes each time. So an index remembers the file of each content, per set of recipients.
    """

    root: Path

    @property
    def temporary(self) -> Path:
        """The directory of files that are being written."""
        return self.root / "tmp"

    def path(self, stored: str) -> Path:
        """Return the path of a file by its digest."""
        return self.root / "files" / stored[:2] / stored

    def find(self, sha256: str, recipients: Recipients) -> Entry | None:
        """Return the entry of a content that is stored for these recipients. The file is read: it may have decayed."""
        try:
            entry = msgspec.json.decode(read_regular(self._index(sha256, recipients), CHUNK), type=Entry)
        except (OSError, msgspec.MsgspecError):
            return None
        return entry if entry.sha256 == sha256 and self.fault(entry.stored) is None else None

    def add(self, chunks: Iterable[bytes], recipients: Recipients, expected: str | None = None) -> tuple[Entry, bool]:
        """Store a content, and return its entry and whether it is new. Nothing stays if `chunks` raises an error.

        Raises BackupError if it cannot be written, or if its SHA-256 is not `expected`.
        """
        content, stored, length = hashlib.sha256(), hashlib.sha256(), 0

        def measured() -> Iterator[bytes]:
            nonlocal length
            for chunk in _gathered(chunks):
                content.update(chunk)
                length += len(chunk)
                yield chunk

        def write(data: bytes) -> None:
            if recipients.keys:
                stored.update(data)
            with writing(self.root):
                _write_all(handle, data)

        with self._staged() as (handle, name):
            recipients.encrypt(measured(), write)
            sha256 = content.hexdigest()
            if expected not in (None, sha256):
                raise BackupError(f"a content arrived with SHA-256 {sha256}, not {expected}", "examine its source")
            if known := self.find(sha256, recipients):
                return known, False
            entry = Entry(sha256, length, stored.hexdigest() if recipients.keys else sha256)
            self._publish(handle, name, self.path(entry.stored))
        with self._staged() as (handle, name), writing(self.root):
            _write_all(handle, msgspec.json.encode(entry))
            self._publish(handle, name, self._index(sha256, recipients), durable=False)  # it is checked when it is used
        return entry, True

    def read(self, entry: Entry, identities: Identities | None, name: str = "") -> Iterator[bytes]:
        """Yield a content; with `identities`, the file is decrypted. `name` is shown with the progress.

        Raises BackupError if it is damaged, at the latest in place of the last chunk.
        """
        path, content, previous = self.path(entry.stored), hashlib.sha256(), b""
        try:
            with open_regular(path) as file:
                chunks = identities.decrypt(file) if identities else iter(partial(file.read, CHUNK), b"")
                for chunk in _reported(chunks, f"read {name or entry.stored[:12]}", entry.size):
                    content.update(chunk)
                    if previous:
                        yield previous
                    previous = chunk
        except OSError as error:
            raise BackupError(f"{path}: {error.strerror}", "use another backup") from error
        except BackupError as error:  # damage also makes the decryption fail, but no other key would help
            if fault := self.fault(entry.stored):
                raise BackupError(f"{path}: {fault}", "use another backup") from error
            raise
        if content.hexdigest() != entry.sha256:
            raise BackupError(f"{path}: damaged: its content has another SHA-256", "use another backup")
        if previous:
            yield previous

    def fault(self, stored: str, name: str = "") -> str | None:
        """Read a file, and return what is wrong with it; None if it has its digest. `name` as in `read`."""
        digest = hashlib.sha256()
        try:
            with open_regular(self.path(stored)) as file:
                chunks, total = iter(partial(file.read, CHUNK // 4), b""), os.fstat(file.fileno()).st_size
                for chunk in _reported(chunks, f"check {name or stored[:12]}", total):
                    digest.update(chunk)
        except OSError as error:
            return str(error.strerror)
        return None if digest.hexdigest() == stored else "damaged: it has another SHA-256"

    def unused(self, used: Iterable[str]) -> list[Path]:
        """Return the files whose digests are not among `used`."""
        names = set(used)
        return sorted(path for path in self.root.glob("files/??/*") if path.name not in names)

    def tidy_index(self) -> None:
        """Remove what the index has about files that are gone."""
        for path in self.root.glob("index/*/??/*"):
            with suppress(msgspec.MsgspecError):
                if self.path(msgspec.json.decode(path.read_bytes(), type=Entry).stored).exists():
                    continue
            path.unlink()

    def _index(self, sha256: str, recipients: Recipients) -> Path:
        return self.root / "index" / recipients.id / sha256[:2] / msgspec.convert(sha256, Digest)

    @contextmanager
    def _staged(self) -> Iterator[tuple[int, str]]:
        with writing(self.root):
            handle, name = tempfile.mkstemp(dir=self.temporary)
        try:
            yield handle, name
        finally:
            os.close(handle)
            Path(name).unlink(missing_ok=True)

    def _publish(self, handle: int, name: str, path: Path, *, durable: bool = True) -> None:
        with writing(self.root):
            if durable:
                os.fsync(handle)
            path.parent.mkdir(parents=True, exist_ok=True)
            os.replace(name, path)
            if durable:
                sync_directory(path.parent)


def _reported(chunks: Iterable[bytes], step: str, total: int) -> Iterator[bytes]:
    """Yield the chunks, and emit progress meanwhile, so that a large file does not count as silence."""
    done, last = 0, time.monotonic()
    for chunk in chunks:
        done += len(chunk)
        if time.monotonic() - last >= REPORT_INTERVAL:
            emit(event="progress", host="", step=f"{step}: {size(done)}", done=done, total=total, unit="bytes")
            last = time.monotonic()
        yield chunk


def _gathered(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the chunks with small ones joined, such as lines: each costs a system call."""
    pending, length = [], 0
    for chunk in chunks:
        pending.append(chunk)
        length += len(chunk)
        if length >= _SMALL:
            yield b"".join(pending)
            pending, length = [], 0
    yield b"".join(pending)


def _write_all(handle: int, data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(handle, rest) :]


@contextmanager
def writing(root: Path) -> Iterator[None]:
    """Turn an OSError into a BackupError, in a block that writes to the store at `root`."""
    try:
        yield
    except OSError as error:
        hint = "make room or correct the permissions, then run this again: what is stored is not transferred again"
        raise BackupError(f"{root}: cannot be written: {error.strerror}", hint) from error
