"""SHA-256 of data and files, as `sha256sum` prints it."""

import hashlib
from io import BufferedReader
from pathlib import Path

from runbook._util.paths import cached_until_modified, open_regular


def sha256(data: bytes) -> str:
    """Return the SHA-256 of `data` in lower-case hex."""
    return hashlib.sha256(data).hexdigest()


def stream_sha256(file: BufferedReader) -> str:
    """Return the SHA-256 of the rest of an open file."""
    return hashlib.file_digest(file, "sha256").hexdigest()


@cached_until_modified
def file_sha256(path: Path) -> str:
    """Return the SHA-256 of a regular file, cached until the file changes. Raises OSError like `open_regular`."""
    with open_regular(path) as file:
        return stream_sha256(file)
