"""The lock of a cluster: one `apply` at a time.

The lock belongs to the cluster, whatever name a parameter file gives to the site. It consists of two locks: lock files
exclude other rollouts on the same machine from the start (`lock_files.py`); a znode excludes other machines as soon as
the ensemble is running (`ensemble_lock.py`). docs/reference/limits.md has what happens if a holder is killed, a
session is lost, or ZooKeeper does not answer. `plan` and `verify` change nothing and take no lock; they note who is
applying.

A rollout holds the lock until its last chapter ends. A chapter in JupyterLab or papermill holds it until `finish()` or
the end of its kernel. The board and the console take it for each action.
"""

from __future__ import annotations

import json
import os
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Self

from runbook._util.stdio import print_note
from runbook.events import Note
from runbook.records import lock_notes
from runbook.rollout.locks.ensemble_lock import NOT_SET_UP, SESSION, EnsembleLock
from runbook.rollout.locks.holder import Holder
from runbook.rollout.locks.lock_files import LockFiles, addresses, lock_file, read_holder
from runbook.site import Site

VARIABLE = "RUNBOOK_LOCK"
"""Environment variable that passes the holder and the directory of the lock files to a rollout's kernels, as JSON."""


class SiteLock:
    """The lock of a site's cluster, as a context manager.

    `note` is called with messages for the operator: that the lock of a killed process was removed or is being waited
    for, why there is no lock in ZooKeeper, or that it was taken later. Taking the lock raises LockHeld if another
    process holds it, and LockUnavailable if ZooKeeper refuses it, or is out of reach and not known to be down.
    """

    def __init__(self, site: Site, holder: Holder, note: Callable[[str], None] | None = None) -> None:
        self.holder = holder
        self.note = note or print_note
        self._last_note = ""
        self._missing_reason: str | None = None  # the reason that was noted since the lock was last in ZooKeeper
        self._checking = threading.Lock()
        self._retry_at = 0.0
        self._files = LockFiles(site, holder)
        self.ensemble = EnsembleLock(site, holder, self._send_note_once)

    def __enter__(self) -> Self:
        self.take()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self.release()

    def take(self) -> None:
        """Take the lock files and, if an ensemble is available, the lock in ZooKeeper. On an error, release both."""
        try:
            self._files.take()
            self.renew()
        except BaseException:
            self.release()
            raise

    def renew(self) -> bool:
        """Take the lock in ZooKeeper unless it is held already. Return False if no ensemble is available to hold it.

        The operator gets one note when the lock goes missing, and one when it is back. Only the first reason is noted:
        an ensemble that is being started gives several in turn. In the first rollout of a cluster a missing lock is
        expected, so the note is no warning. Raises LockHeld and LockUnavailable.
        """
        if self.ensemble.is_held():
            return True
        reason = self.ensemble.take()
        if reason is None and self._missing_reason:
            was_expected = self._missing_reason == NOT_SET_UP
            self._send_note_once(Note.detail(lock_notes.taken(self._missing_reason), at_once=not was_expected))
            self._missing_reason = None
        elif reason and not self._missing_reason:
            self._missing_reason = reason
            text = lock_notes.missing(reason)
            if reason == NOT_SET_UP:
                self._send_note_once(Note.detail(text))
            else:
                self._send_note_once(Note.warning(text, at_once=True))
        return reason is None

    def check(self) -> None:
        """Before a change, check that the lock in ZooKeeper is still held, unless a retry is pending. Thread-safe.

        A lost lock is taken again. If the ensemble does not answer, the next attempt is `SESSION` seconds later: each
        takes seconds, and the change may be the repair. Raises LockHeld and LockUnavailable.
        """
        with self._checking:
            if time.monotonic() < self._retry_at:
                return
            if not self.renew():
                self._retry_at = time.monotonic() + SESSION

    def is_held(self) -> bool:
        """Return whether this process holds the lock in ZooKeeper. The lock files are not considered."""
        return self.ensemble.is_held()

    def release(self) -> None:
        """Release both locks. A second call does nothing."""
        self.ensemble.release()
        self._files.release()

    def environment(self) -> dict[str, str]:
        """Return the environment variable by which a kernel of this rollout recognises the lock (`is_inherited`)."""
        return {VARIABLE: json.dumps({"holder": self.holder.data(), "directory": str(self._files.directory)})}

    def _send_note_once(self, text: str) -> None:
        """Pass a message to `note`, unless it repeats the previous one."""
        if text != self._last_note:  # the reason is often the same before each chapter
            self._last_note = text
            self.note(text)


def is_inherited(site: Site) -> bool:
    """Return whether this process is a Jupyter kernel of a rollout that holds the lock of all hosts of the site.

    The environment variable alone is no proof: the process of the rollout must be running, and the lock files must name
    it.
    """
    try:
        inherited = json.loads(os.environ[VARIABLE])
        holder, directory = Holder.of(inherited["holder"]), Path(inherited["directory"])
    except (KeyError, TypeError, ValueError):
        return False
    if holder is None or not holder.running:
        return False
    return all(read_holder(lock_file(directory, host, port)) == holder for host, port in addresses(site))
