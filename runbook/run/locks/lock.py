"""The lock of a cluster: one `apply` at a time.

The lock belongs to the hosts, whatever name a parameter file gives to the site. docs/reference/limits.md has what
happens if a holder is killed or cut off. `plan` and `verify` take no lock; they note who is applying.

A rollout holds the lock until its last chapter ends. A chapter in JupyterLab or papermill holds it until `finish()` or
the end of its kernel. The board and the console take it for each action.
"""

import json
import os
from pathlib import Path
from types import TracebackType
from typing import Self

from runbook.run.locks.holder import Holder
from runbook.run.locks.lock_files import LockFiles, addresses, lock_file, read_holder
from runbook.site import Site

VARIABLE = "RUNBOOK_LOCK"
"""Environment variable that passes the holder and the directory of the lock files to a rollout's kernels, as JSON."""


class SiteLock:
    """The lock of a site's cluster, as a context manager.

    Taking it raises LockHeld if another process holds it, and LockUnavailable if no host can be locked.
    """

    def __init__(self, site: Site, holder: Holder) -> None:
        from runbook.run.locks.cluster_lock import (
            ClusterLock,  # imports SSH, which a plan's rollout does not need
        )

        self.holder = holder
        self._files = LockFiles(site, holder)
        self._cluster = ClusterLock(site, holder)

    def __enter__(self) -> Self:
        self.take()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self.release()

    def take(self, *, takes_over: bool = False) -> None:
        """Lock the files of this machine, then the hosts (`ClusterLock.take`). On an error, release both."""
        try:
            self._files.take()
            self._cluster.take(takes_over=takes_over)
        except BaseException:
            self.release()
            raise

    def check(self, host: str = "") -> None:
        """Raise LockHeld or LockUnavailable unless a host or a service may be changed now (`ClusterLock.check`)."""
        self._cluster.check(host)

    def release(self) -> None:
        """Release the hosts and the files. A second call does nothing."""
        try:
            self._cluster.release()
        finally:
            self._files.release()

    def environment(self) -> dict[str, str]:
        """Return the environment variable by which a kernel of this rollout recognises the lock (`is_inherited`)."""
        return {VARIABLE: json.dumps({"holder": self.holder.data(), "directory": str(self._files.directory)})}


def is_inherited(site: Site) -> bool:
    """Return whether this process is a Jupyter kernel of a rollout that holds the lock of all hosts of the site.

    The environment variable alone is no proof: the process of the rollout must be running, and the lock files must name
    it.
    """
    try:
        inherited = json.loads(os.environ[VARIABLE])
        holder, directory = Holder.of(inherited["holder"]), Path(inherited["directory"])
    except KeyError, TypeError, ValueError:
        return False
    if holder is None or not holder.running:
        return False
    return all(read_holder(lock_file(directory, host, port)) == holder for host, port in addresses(site))
