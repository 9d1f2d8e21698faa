"""Streams in the format of age (https://age-encryption.org/v1), by pyrage. The program `age` reads them."""

import io
import queue
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

import pyrage
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from runbook._util import public_keys
from runbook._util.chunks import ChunkReader
from runbook._util.hashing import sha256
from runbook._util.paths import NotText, decode, read_regular
from runbook.errors import BackupError

_LARGEST_KEY_FILE = 1 << 20
_AHEAD = 32
"""How many pieces (of 64 KiB, in age) are decrypted ahead of their reader."""


@dataclass(frozen=True)
class Recipients:
    """The public keys to which files are encrypted, sorted and without comments. Without any, files are plain."""

    keys: tuple[str, ...] = ()

    @classmethod
    def of(cls, given: Iterable[str | Path]) -> Recipients:
        """Return the recipients from public keys (`age1…`, `ssh-ed25519 …`, `ssh-rsa …`) and files of such lines.

        Raises BackupError for a key or file that cannot be used.
        """
        keys = set()
        for item in map(str, given):
            literal = item.startswith(("age1", "ssh-")) and not Path(item[:200]).exists()
            lines = [item] if literal else _list_key_lines(_read_key_file(Path(item).expanduser()))
            if not lines:
                raise BackupError(f"{item} contains no public key", "name a file such as ~/.ssh/id_ed25519.pub")
            for line in lines:
                key = public_keys.without_comment(line)
                try:
                    public_keys.parse(key)
                except ValueError as error:
                    raise BackupError(f"{'a recipient' if literal else item}: {error}", public_keys.HINT) from None
                keys.add(key)
        return cls(tuple(sorted(keys)))

    @property
    def id(self) -> str:
        """A name for this set of keys."""
        return sha256("\n".join(self.keys).encode())[:16] if self.keys else "plain"

    def encrypt(self, chunks: Iterable[bytes], write: Callable[[bytes], object]) -> None:
        """Pass the stream to `write`, encrypted if there are keys. Errors of `chunks` and `write` pass unchanged."""
        if not self.keys:
            for chunk in chunks:
                write(chunk)
            return
        source, sink = _Source(iter(chunks)), _Sink(write)
        try:
            pyrage.encrypt_io(source, sink, [public_keys.parse(key) for key in self.keys])
        except BaseException:
            if cause := source.error or sink.error:
                raise cause from None
            raise
        if sink.error:  # the last piece is written when pyrage drops its buffer, which ignores errors
            raise sink.error


@dataclass(frozen=True, repr=False)
class Identities:
    keys: tuple[Any, ...] = ()

    @classmethod
    def of(cls, paths: Iterable[str | Path]) -> Identities:
        """Return the keys in files of age-keygen and private SSH keys. Raises BackupError."""
        keys: list[Any] = []
        for path in paths:
            text = _read_key_file(Path(path).expanduser())
            try:
                if "PRIVATE KEY-----" in text:
                    keys.append(pyrage.ssh.Identity.from_buffer(_convert_to_openssh(text.encode())))
                else:
                    keys += [pyrage.x25519.Identity.from_str(line) for line in _list_key_lines(text) or [""]]
            except pyrage.IdentityError, ValueError, TypeError, UnsupportedAlgorithm:
                hint = "use a file of age-keygen, or a copy of the SSH key without a passphrase (ssh-keygen -p)"
                raise BackupError(f"{path}: not a private key that can decrypt", hint) from None
        return cls(tuple(keys))

    def require_fitting(self, recipients: Recipients) -> None:
        """Raise BackupError unless these keys decrypt what is encrypted to `recipients`."""
        sample = io.BytesIO()
        recipients.encrypt([b"sample"], sample.write)
        try:
            pyrage.decrypt(sample.getvalue(), list(self.keys))
        except pyrage.DecryptError:
            hint = "name the private key of a recipient; `age-keygen -y FILE` prints the public key of a file"
            raise BackupError(
                "the private key belongs to none of the recipients to which backups are encrypted", hint
            ) from None

    def decrypt(self, file: IO[bytes]) -> Iterator[bytes]:
        """Yield the content of an encrypted file. Raises BackupError for a wrong key or a damaged file."""
        if not self.keys:
            raise BackupError("the backup is encrypted, and no key was given", "name the private key with --identity")
        pieces: queue.Queue[bytes | Exception | None] = queue.Queue(_AHEAD)
        abandoned = threading.Event()

        def put(piece: bytes) -> None:
            """Queue a decrypted piece; raise EOFError to end the decryption once the reader has stopped."""
            if abandoned.is_set():
                raise EOFError
            pieces.put(piece)

        def run() -> None:
            """Decrypt the file into the queue, and end it with None or with the error."""
            try:
                pyrage.decrypt_io(file, _Sink(put), list(self.keys))
            except Exception as error:  # noqa: BLE001 (raised by the reader)
                pieces.put(error)
            else:
                pieces.put(None)

        thread = threading.Thread(target=run, name="decrypt", daemon=True)
        thread.start()
        try:
            while isinstance(piece := pieces.get(), bytes):
                yield piece
        finally:
            abandoned.set()
            with suppress(queue.Empty):  # make room for what the thread is about to put
                while True:
                    pieces.get_nowait()
            thread.join()
        if piece is not None:
            wrong_key = "no matching keys" in str(piece).lower()
            message = "none of the given keys decrypts the backup" if wrong_key else f"cannot be decrypted: {piece}"
            hint = "pass --identity with the private key of a recipient that the backup's manifest.json lists"
            raise BackupError(message, hint) from piece


class _Source(ChunkReader):
    """A reader that stores the exception of its chunks in `error`, because pyrage would turn it into text."""

    error: BaseException | None = None

    def read(self, size: int = -1) -> bytes:
        try:
            return super().read(size)
        except BaseException as error:
            self.error = error
            raise


class _Sink(io.RawIOBase):
    """A writable file that calls a function. It stores the function's first exception in `error`."""

    def __init__(self, write: Callable[[bytes], object]) -> None:
        self._write = write
        self.error: BaseException | None = None

    def write(self, data: Any) -> int:
        """Pass `data` to the function, and return its length. Store and raise any exception."""
        try:
            self._write(bytes(data))
        except BaseException as error:
            self.error = self.error or error
            raise
        return len(data)


def _convert_to_openssh(key: bytes) -> bytes:
    """Convert a private key in PKCS #8, which ssh and age read and pyrage does not. Return any other unchanged."""
    if b"BEGIN PRIVATE KEY" not in key:
        return key
    return load_pem_private_key(key, None).private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())


def _read_key_file(path: Path) -> str:
    """Return the text of a key file. Raises BackupError if it is unreadable, or `path` is itself a private key."""
    if any(mark in str(path) for mark in ("AGE-SECRET-KEY-", "PRIVATE KEY-----")):  # the other messages quote it
        hint = "give --recipient the public key, and --identity the name of a file with the private one"
        raise BackupError("the text of a private key was given instead of a file's path", hint)
    try:
        return decode(read_regular(path, _LARGEST_KEY_FILE))
    except (OSError, NotText) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise BackupError(f"{path}: cannot be read: {reason}", "name a file with a key") from error


def _list_key_lines(text: str) -> list[str]:
    return [line for line in map(str.strip, text.splitlines()) if line and not line.startswith("#")]
