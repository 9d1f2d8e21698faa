"""The names in the directory of a store. Other programs leave files there too, which are neither read nor removed."""

import re
from pathlib import Path

from runbook.errors import BackupError

MARKER = "store.json"
MANIFEST = "manifest.json"
STATEMENT = "manifest.dsse.json"
DAMAGED = "damaged"
LARGEST = 1 << 30
"""The size in bytes up to which the marker and a note are read."""

TIME = "%Y%m%dT%H%M%SZ"
BACKUP_NAME = re.compile(r"(?P<time>\d{8}T\d{6}Z)-(?P<site>.+)-[0-9a-f]{6}")

_STRAY = ("._", ".DS_Store", ".Spotlight-", ".Trash", ".fseventsd", ".snapshot", ".nfs", ".@", "@", "#", "lost+found")
_STRAY_OF_WINDOWS = ("Thumbs.db", "desktop.ini", "$RECYCLE.BIN", "System Volume Information")


def is_stray(name: str) -> bool:
    """Return whether a file system, a NAS or a file manager creates files of this name by itself."""
    return name.startswith(_STRAY) or name in _STRAY_OF_WINDOWS


def list_paths(directory: Path, pattern: str) -> list[Path]:
    """Return the paths in a directory of the store whose names match, sorted; none if it is missing.

    Raises BackupError. `Path.glob` would report an unreadable directory as empty, and all files as unused.
    """
    try:
        return sorted(path for path in directory.iterdir() if path.match(pattern))
    except FileNotFoundError, NotADirectoryError:
        return []
    except OSError as error:
        message = f"{directory}: cannot be read: {error.strerror}"
        raise BackupError(message, "check its disk and its permissions, then repeat this command") from error
