"""The names in the directory of a store. Other programs leave files there too, which are neither read nor removed."""

import re

MARKER = "store.json"
MANIFEST = "manifest.json"
STATEMENT = "manifest.dsse.json"
LARGEST = 1 << 30
"""The size in bytes up to which the marker and a note are read."""

TIME = "%Y%m%dT%H%M%SZ"
BACKUP_NAME = re.compile(r"(?P<time>\d{8}T\d{6}Z)-(?P<site>.+)-[0-9a-f]{6}")

_STRAY = ("._", ".DS_Store", ".Spotlight-", ".Trash", ".fseventsd", ".snapshot", ".nfs", ".@", "@", "#", "lost+found")
_STRAY_OF_WINDOWS = ("Thumbs.db", "desktop.ini", "$RECYCLE.BIN", "System Volume Information")


def is_stray(name: str) -> bool:
    """Return whether a file system, a NAS or a file manager creates files of this name by itself."""
    return name.startswith(_STRAY) or name in _STRAY_OF_WINDOWS
