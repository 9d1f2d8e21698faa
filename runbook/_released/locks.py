"""The locks of the first release, named after the site. An apply takes them too, so that both exclude each other."""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from pathlib import Path

ROOT = "/runbook"


def znodes(site: str, lock_path: str | None) -> list[str]:
    """Return the old znode of a site's lock, unless its parameters keep the runbook out of that part of ZooKeeper."""
    return [f"{ROOT}/lock-{site}"] if lock_path == ROOT else []


class SiteNameLock:
    """The old lock file, held as a shared lock: that excludes the first release, but no other cluster of this name."""

    def __init__(self, directory: Path, site: str) -> None:
        self.path = directory / f"runbook-{site}.lock"
        self._descriptor: int | None = None

    def take(self) -> None:
        """Raises BlockingIOError if the first release holds the lock, and OSError if the file cannot be opened."""
        while self._descriptor is None:
            with suppress(FileExistsError):  # Linux may refuse O_CREAT alone for the file of another user
                created = os.open(self.path, os.O_CREAT | os.O_EXCL | os.O_RDONLY)
                os.fchmod(created, 0o666)
                os.close(created)
            with suppress(FileNotFoundError):  # filelock removes the file when it releases the lock
                self._descriptor = os.open(self.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
                try:
                    fcntl.flock(self._descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
                except OSError:
                    self.release()
                    raise
                if not os.fstat(self._descriptor).st_nlink:
                    self.release()

    def release(self) -> None:
        """Release the lock. A second call does nothing."""
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
