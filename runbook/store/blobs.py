"""The files of a store. Each is named by the SHA-256 of its bytes, so `sha256sum` checks it without any key."""

import errno
import hashlib
import io
import os
import shutil
from collections.abc import Collection, Generator, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path
from typing import IO

import msgspec

from runbook._util.decoding import from_builtins, from_json
from runbook._util.ownership import give_to_owner
from runbook._util.paths import is_present, open_regular, read_regular
from runbook._util.wording import size
from runbook.errors import BackupError, RecordError, StoreFull
from runbook.events import reported
from runbook.records.files import stage_file, sync_directory, sync_file
from runbook.store.compression import SAMPLE, compressed, decompress_piece, decompressed, is_worthwhile
from runbook.store.encryption import Identities, Recipients
from runbook.store.layout import DAMAGED, is_stray, list_paths
from runbook.store.manifest import Compression, Digest, Entry

CHUNK = 1 << 20
RESERVE = 32 << 20
"""The bytes that pieces leave free on the disk, for the manifest and the ledger."""
_DIGEST_PATH = f"{'[0-9a-f]' * 2}/{'[0-9a-f]' * 64}"
"""The pattern of the store's own files, which no stray file matches."""
_INDEX_SUFFIXES: dict[Compression, str] = {"gzip": ".gz", "": ""}
"""A writer of format 1 finds only names without a suffix, and so never takes a compressed file for its content."""
_OTHER_DIGEST = "damaged: it has another SHA-256"
_SPANS = ".spans"
"""The suffix of the index files that describe the content of a piece."""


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
        return self.root / "files" / stored[:2] / stored

    def find(self, sha256: str, recipients: Recipients, forms: Iterable[Compression] = _INDEX_SUFFIXES) -> Entry | None:
        """Return the entry of a content that is stored for these recipients. The file is read: it may have decayed."""
        for compression in forms:
            entry = _read_index_entry(self._build_index_path(sha256, recipients, compression))
            if entry and (entry.sha256, entry.compression) == (sha256, compression) and not self.fault(entry.stored):
                return entry
        return None

    def add(self, chunks: Iterable[bytes], recipients: Recipients, expected: str | None = None) -> tuple[Entry, bool]:
        """Store a content, and return its entry and whether it is new. Nothing stays if `chunks` raises an error.

        Raises BackupError if it cannot be written, or if its SHA-256 is not `expected`.
        """
        pieces = _join_small_chunks(chunks)
        head = next(pieces)
        if len(head) < SAMPLE:  # that is all of it, so an unchanged small table needs no temporary file
            known = self.find(hashlib.sha256(head).hexdigest(), recipients)
            if known and expected in (None, known.sha256):
                return known, False
        return self._write_content(chain([head], pieces), recipients, "gzip" if is_worthwhile(head) else "", expected)

    def add_piece(self, content: bytes, tag: str, spans: bytes, recipients: Recipients) -> tuple[str, bool]:
        """Store a piece, always compressed, and index its `spans`. `tag` stands for its SHA-256 in the index.

        Return its stored digest, and whether no file had that name. Raises BackupError; StoreFull if it would leave
        less than `RESERVE`. The piece is then not stored.
        """
        if known := self.find(tag, recipients, ["gzip"]):
            self._write_spans(known.stored, spans, recipients)
            return known.stored, False
        packed = bytearray()
        recipients.encrypt(compressed([content]), packed.extend)
        with writing(self.root):
            free = shutil.disk_usage(self.root).free
        if free < len(packed) + RESERVE:
            raise StoreFull(f"{self.root} has only {size(free)} free", "make room on that disk")
        entry = Entry(tag, len(content), hashlib.sha256(packed).hexdigest(), compression="gzip")
        with writing(self.root):
            is_new = not is_present(self.path(entry.stored))
        self._write_file(self._build_index_path(tag, recipients, "gzip"), msgspec.json.encode(entry), durable=False)
        self._write_spans(entry.stored, spans, recipients)
        self._write_file(self.path(entry.stored), bytes(packed), durable=True)
        return entry.stored, is_new

    def remove_pieces(self, pieces: Iterable[str]) -> None:
        """Delete pieces that no backup uses, and their index files. Raises BackupError."""
        with writing(self.root):
            for stored in pieces:
                self.path(stored).unlink()
            self.tidy_index()

    def find_spans(self, stored: str, recipients: Recipients) -> bytes:
        """Return the spans of a piece; nothing if it has other recipients, or its index is missing or damaged."""
        try:
            indexed = read_regular(self._build_spans_path(stored, recipients), CHUNK)
        except OSError:
            return b""
        seal, spans = indexed[:32], indexed[32:]
        return spans if seal == _seal_spans(stored, spans) else b""

    def read_piece(self, stored: str, identities: Identities | None, limit: int) -> bytes:
        """Return the content of a piece, which has up to `limit` bytes. Raises BackupError."""
        path = self.path(stored)
        try:
            data = read_regular(path, 2 * limit)
        except OSError as error:
            raise BackupError(f"{path}: {self.fault(stored) or error.strerror}", "use another backup") from error
        if hashlib.sha256(data).hexdigest() != stored:
            raise BackupError(f"{path}: {self._mark_damaged(stored, _OTHER_DIGEST)}", "use another backup")
        if identities:
            data = b"".join(identities.decrypt(io.BytesIO(data)))
        return decompress_piece(data, limit)

    def _write_content(
        self, chunks: Iterable[bytes], recipients: Recipients, compression: Compression, expected: str | None
    ) -> tuple[Entry, bool]:
        """Compress, encrypt and store a content, and index it. Return its entry, and whether the content is new.

        Raises BackupError if it cannot be written, or if its SHA-256 is not `expected`.
        """
        content, stored, length = hashlib.sha256(), hashlib.sha256(), 0
        is_verbatim = not (recipients.keys or compression)

        def measured() -> Iterator[bytes]:
            nonlocal length
            for chunk in chunks:
                content.update(chunk)
                length += len(chunk)
                yield chunk

        def write(data: bytes) -> None:
            if not is_verbatim:
                stored.update(data)
            with writing(self.root):
                file.write(data)

        with self._open_temporary_file() as file:
            recipients.encrypt(compressed(measured()) if compression else measured(), write)
            sha256 = content.hexdigest()
            if expected not in (None, sha256):
                raise BackupError(
                    f"a file for the backup arrived with SHA-256 {sha256}, not {expected}",
                    "check whether the original is damaged or was changed during the backup, then repeat this command",
                )
            if known := self.find(sha256, recipients):
                return known, False
            entry = Entry(sha256, length, sha256 if is_verbatim else stored.hexdigest(), compression=compression)
            self._move_into_place(file, self.path(entry.stored))
        index = self._build_index_path(sha256, recipients, compression)
        self._write_file(index, msgspec.json.encode(entry), durable=False)  # checked on use
        return entry, True

    def _write_spans(self, stored: str, spans: bytes, recipients: Recipients) -> None:
        self._write_file(self._build_spans_path(stored, recipients), _seal_spans(stored, spans) + spans, durable=False)

    def _write_file(self, path: Path, data: bytes, *, durable: bool) -> None:
        with self._open_temporary_file() as file, writing(self.root):
            file.write(data)
            self._move_into_place(file, path, durable=durable)

    def sync(self) -> None:
        """Make the names of the files durable, as their contents are. Raises OSError and BackupError."""
        for directory in list_paths(self.root / "files", "[0-9a-f][0-9a-f]"):
            sync_directory(directory)
        sync_directory(self.root / "files")

    def read(self, entry: Entry, identities: Identities | None, name: str = "") -> Iterator[bytes]:
        """Yield a content; with `identities`, the file is decrypted. `name` is shown with the progress.

        Raises BackupError if it is damaged, at the latest in place of the last chunk.
        """
        path, content, previous = self.path(entry.stored), hashlib.sha256(), b""
        try:
            with open_regular(path) as file, closing(_read_decrypted(file, identities)) as plain:
                chunks = decompressed(plain, entry.size) if entry.compression else plain
                for chunk in reported(chunks, f"read {name or entry.stored[:12]}", entry.size):
                    content.update(chunk)
                    if previous:
                        yield previous
                    previous = chunk
        except OSError as error:
            raise BackupError(f"{path}: {self.fault(entry.stored) or error.strerror}", "use another backup") from error
        except BackupError as error:  # damage also makes the decryption fail, but no other key would help
            if fault := self.fault(entry.stored):
                raise BackupError(f"{path}: {fault}", "use another backup") from error
            raise
        if content.hexdigest() != entry.sha256:
            self.fault(entry.stored)
            raise BackupError(f"{path}: damaged: its content has another SHA-256", "use another backup")
        if previous:
            yield previous

    def fault(self, stored: str, name: str = "") -> str | None:
        """Read a stored file, and describe and mark its damage; None if it is intact. `name` is shown as progress."""
        digest = hashlib.sha256()
        try:
            with open_regular(self.path(stored)) as file:
                chunks, total = iter(partial(file.read, CHUNK // 4), b""), os.fstat(file.fileno()).st_size
                for chunk in reported(chunks, f"check {name or stored[:12]}", total):
                    digest.update(chunk)
        except OSError as error:
            return self._mark_damaged(stored, str(error.strerror))
        return None if digest.hexdigest() == stored else self._mark_damaged(stored, _OTHER_DIGEST)

    def _mark_damaged(self, stored: str, fault: str) -> str:
        """Leave a mark by which later runs know of a damaged file (`damage.py`), and return its `fault`."""
        marks = self.root / DAMAGED
        with suppress(OSError):  # the store may be read-only; the caller reports the fault in any case
            marks.mkdir(exist_ok=True)
            (marks / stored).touch()
            give_to_owner(marks)
        return fault

    def list_marked(self) -> list[str]:
        """Return the digests of the files that were found damaged. They may be repaired since. Raises BackupError."""
        return [path.name for path in list_paths(self.root / DAMAGED, "[0-9a-f]" * 64)]

    def forget_marks(self, used: Collection[str]) -> None:
        """Delete the marks of the damaged files that are not among `used`. Raises OSError."""
        for stored in self.list_marked():
            if stored not in used:
                (self.root / DAMAGED / stored).unlink()

    def unused(self, used: Iterable[str]) -> list[Path]:
        """Return the files whose digests are not among `used`."""
        names = set(used)
        return sorted(path for path in self.root.glob(f"files/{_DIGEST_PATH}") if path.name not in names)

    def tidy_index(self) -> None:
        """Delete the index files that are damaged, or whose stored file is gone."""
        for suffix in _INDEX_SUFFIXES.values():
            for path in self.root.glob(f"index/*/{_DIGEST_PATH}{suffix}"):
                entry = _read_index_entry(path)
                if entry is None or not is_present(self.path(entry.stored)):
                    path.unlink()
        for path in self.root.glob(f"index/*/{_DIGEST_PATH}{_SPANS}"):
            if not is_present(self.path(path.stem)):
                path.unlink()

    def clear_temporary(self) -> None:
        """Create the directory `temporary`, or remove what earlier commands have left in it. Raises OSError."""
        self.temporary.mkdir(exist_ok=True)
        if self.temporary.is_symlink():  # the files at its target may be another program's
            return
        for path in self.temporary.iterdir():
            if is_stray(path.name):
                continue
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path, ignore_errors=True)
            else:
                path.unlink()

    def _build_index_path(self, sha256: str, recipients: Recipients, compression: Compression) -> Path:
        name = f"{from_builtins(sha256, Digest)}{_INDEX_SUFFIXES[compression]}"
        return self.root / "index" / recipients.id / sha256[:2] / name

    def _build_spans_path(self, stored: str, recipients: Recipients) -> Path:
        return self.root / "index" / recipients.id / stored[:2] / f"{stored}{_SPANS}"

    @contextmanager
    def _open_temporary_file(self) -> Iterator[IO[bytes]]:
        """Yield a staged file. An OSError of the `with` block, which may be that of a source, passes unchanged."""
        with ExitStack() as stack:
            with writing(self.root):
                file = stack.enter_context(stage_file(self.temporary))
            yield file

    def _move_into_place(self, file: IO[bytes], path: Path, *, durable: bool = True) -> None:
        """Rename a staged file to `path`, creating its directory. With `durable`, sync it first."""
        with writing(self.root):
            if durable:
                sync_file(file)
            file.close()
            path.parent.mkdir(parents=True, exist_ok=True)
            os.replace(file.name, path)


def _seal_spans(stored: str, spans: bytes) -> bytes:
    """Return the checksum of a piece's index. A wrong offset in it would go unnoticed until a restore."""
    return hashlib.sha256(stored.encode() + spans).digest()


def _read_index_entry(path: Path) -> Entry | None:
    """Return the entry in a file of the index; None if it is missing or damaged."""
    try:
        return from_json(read_regular(path, SAMPLE), Entry)
    except OSError, ValueError, msgspec.MsgspecError:
        return None


def _read_decrypted(file: IO[bytes], identities: Identities | None) -> Generator[bytes]:
    yield from identities.decrypt(file) if identities else iter(partial(file.read, CHUNK), b"")


def _join_small_chunks(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the chunks joined so that only the last has fewer than `SAMPLE` bytes: each costs a system call."""
    pending, length = [], 0
    for chunk in chunks:
        pending.append(chunk)
        length += len(chunk)
        if length >= SAMPLE:
            yield b"".join(pending)
            pending, length = [], 0
    yield b"".join(pending)


@contextmanager
def writing(root: Path) -> Iterator[None]:
    """Turn an OSError into a BackupError, or a StoreFull, in a block that writes to the store at `root`."""
    try:
        yield
    except RecordError as error:  # of `records.files`, which also writes the small files of a store
        _raise_if_full(root, error.__cause__)
        raise
    except OSError as error:
        _raise_if_full(root, error)
        hint = "check its disk and its permissions, then repeat this command: what is stored is not transferred again"
        if isinstance(error, PermissionError):
            hint = f"if a run as root has left it, run: sudo chown -R --reference={root} {root}; otherwise {hint}"
        raise BackupError(f"{error.filename or root}: cannot be written: {error.strerror}", hint) from error


def _raise_if_full(root: Path, error: BaseException | None) -> None:
    """Raise StoreFull if `error` is a full disk or an exceeded quota; otherwise do nothing."""
    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
        hint = f"make room on that disk of this machine ({os.uname().nodename}), as with `runbook backup prune`"
        raise StoreFull(f"{root}: cannot be written: {error.strerror}", f"{hint}, then repeat this command") from error
