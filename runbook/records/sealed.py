"""The sealed bytes of each notebook, in a place where no viewer writes. The notebook is a copy of them.

A file is named by the SHA-256 that `record.json` lists for its notebook. So it stays in place when the notebook moves
to an attempt's directory. Its suffix keeps Jupyter from running or saving it.
"""

from contextlib import suppress
from pathlib import Path

from runbook._util.hashing import sha256
from runbook._util.ownership import make_private_directory
from runbook.errors import RecordError
from runbook.records import files

DIRECTORY = "sealed"


def store(directory: Path, content: bytes) -> None:
    """Add the bytes of a notebook to an open record, unless it has them. Raises RecordError."""
    path = _locate_file(directory, sha256(content))
    if path.exists():
        return
    with files.writing(path.parent):
        make_private_directory(path.parent, exist_ok=True)
    files.replace(path, content)


def read(directory: Path, digest: str) -> bytes | None:
    """Return a record's sealed bytes with this SHA-256; None if they are missing, as up to format 8, or modified."""
    with suppress(OSError, ValueError, RecordError):  # verification reports the file
        content = files.read(_locate_file(directory, digest))
        if sha256(content) == digest:
            return content
    return None


def _locate_file(directory: Path, digest: str) -> Path:
    return directory / DIRECTORY / f"{digest}.json"
