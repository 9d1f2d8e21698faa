"""Lock files, which prevent concurrent rollouts on one machine.

Each host and each ensemble member has a lock file, named by address and port, so that two parameter files with a common
host share at least one. The operating system releases the locks when their holder ends, even if it is killed.
"""

import contextlib
import ipaddress
import os
import socket
import tempfile
from pathlib import Path

import filelock

from runbook._util.concurrency import poll, run_concurrently
from runbook._util.paths import NotLocal, local_path
from runbook.errors import LockHeld, LockUnavailable, RecordError
from runbook.run.locks.holder import Holder, lock_held
from runbook.site import Site

VARIABLE = "RUNBOOK_LOCKS"
"""Environment variable with a directory to use instead of /run/lock. All users must be able to write to it."""
NAMED = 1.0
"""Seconds to wait for a process that locked a file to write its name into the file."""


class LockFiles:
    """The lock files of a site's cluster. If `take` fails, `release` unlocks those that were already locked."""

    def __init__(self, site: Site, holder: Holder) -> None:
        self._site = site
        self._holder = holder
        paths = lock_files(site)
        self.directory = paths[0].parent
        self._files = [
            # Another thread may release the locks. A soft lock (a file that exists) would outlast a killed holder.
            filelock.FileLock(path, timeout=0, mode=0o666, thread_local=False, fallback_to_soft=False)
            for path in paths
        ]

    def take(self) -> None:
        """Lock all files in order, and write the holder into each.

        Raises LockHeld if another process has locked a file, and RecordError if a file cannot be locked.
        """
        for file in self._files:
            path = Path(file.lock_file)
            try:
                file.acquire()
            except filelock.Timeout as timeout:
                raise self._build_held_error(path) from timeout
            except (OSError, NotImplementedError) as error:  # the latter on filesystems without flock
                reason = getattr(error, "strerror", None) or error
                raise RecordError(
                    f"{path}: cannot lock the file: {reason}", "remove the file if no rollout is running"
                ) from error
            # Without O_CREAT, which Linux may refuse for other users' files in a world-writable directory.
            with path.open("r+", encoding="utf-8") as opened:
                opened.write(self._holder.data())
                opened.truncate()

    def release(self) -> None:
        """Empty and unlock the files that this object has locked. A second call does nothing."""
        for file in reversed(self._files):
            if file.is_locked:
                with contextlib.suppress(FileNotFoundError):  # removed meanwhile: it no longer locks anything
                    os.truncate(file.lock_file, 0)
                file.release()

    def _build_held_error(self, path: Path) -> LockHeld:
        """Return the error for a file that another process has locked, after waiting for the name of that process."""
        holder = poll(
            lambda: read_holder(path),
            until=lambda holder: holder is not None and holder.running is not False,
            seconds=NAMED,
            interval=NAMED / 20,
        )
        if holder is None or holder.running is False:
            message = f"the lock file {path} is held by a process that did not write its name"
            return LockHeld(message, f"find the process with `fuser -v {path}`, and wait until it ends or end it")
        return lock_held(self._site.name, holder, f"lock file {path}")


def lock_files(site: Site) -> tuple[Path, ...]:
    """Return the paths of a site's lock files in locking order. Resolves host names, and creates the directory.

    A host given by name has one file for the name and one for each IP address of that name, so that it shares a lock
    file with a parameter file that gives the address.
    """
    declared = addresses(site)
    hosts = sorted({host for host, _ in declared})
    ips_by_host = dict(zip(hosts, run_concurrently(_resolve_addresses, hosts, name="resolve"), strict=True))
    resolved = {(number, port) for host, port in declared for number in ips_by_host[host]}
    return tuple(lock_file(_ensure_lock_directory(), host, port) for host, port in sorted(declared | resolved))


def holder_of(site: Site) -> Holder | None:
    """Return the holder of a site's lock files; None if no running process holds them."""
    holders = (read_holder(path) for path in lock_files(site))
    return next((holder for holder in holders if holder and holder.may_be_running), None)


def read_holder(path: Path) -> Holder | None:
    """Return the holder named in a lock file, whether its process is running or not; None if there is none."""
    try:
        return Holder.of(path.read_text(encoding="utf-8"))
    except FileNotFoundError:
        return None


def lock_file(directory: Path, host: str, port: int) -> Path:
    return directory / f"runbook-{host}:{port}.lock"


def addresses(site: Site) -> set[tuple[str, int]]:
    """Return the address and port of each host's SSH server and each ensemble member, as given in the parameters."""
    servers = {(_normalize_address(host.address), host.ssh.port) for host in site.hosts}
    return servers | {
        (_normalize_address(host.address), site.zookeeper.client_port) for host in site.having("zookeeper")
    }


def _normalize_address(address: str) -> str:
    """Return an IP address in its standard form, or a host name in lower case without a final dot."""
    try:
        return str(ipaddress.ip_address(address))
    except ValueError:
        return address.lower().rstrip(".")


def _resolve_addresses(host: str) -> set[str]:
    """Return the IP addresses of a host; none if its name cannot be resolved."""
    with contextlib.suppress(ValueError):
        return {str(ipaddress.ip_address(host))}
    try:
        return {str(info[4][0]) for info in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)}
    except OSError:
        return set()


def _ensure_lock_directory() -> Path:
    """Return the directory of the lock files, creating it if necessary. All users of the machine may write to it.

    It has no sticky bit: with one, Linux (fs.protected_regular) and filelock 4 refuse files that another user left.
    """
    try:
        shared = local_path(os.environ.get(VARIABLE) or "/run/lock", is_input=True)
    except NotLocal as error:
        raise LockUnavailable(f"{VARIABLE}: {error.message}", error.hint) from None
    directory = (shared if os.access(shared, os.W_OK) else Path(tempfile.gettempdir())) / "runbook-locks"
    with contextlib.suppress(OSError):  # not ours, or not creatable: locking a file reports it
        directory.mkdir(exist_ok=True)
        if directory.stat().st_uid == os.getuid():
            directory.chmod(0o777)
    return directory
