"""Recognise that something failed on a host because a disk is full, and name the directory.

Programs often name no path, or report only a later error. So the host is asked. Source: stat(1) of coreutils 8.22.
"""

import re
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from runbook._util.shell_text import Sh, quote, sh
from runbook._util.wording import size
from runbook.errors import BecomeFailed, HostDiskFull, HostUnreachable, RunbookError, ServiceError, StepFailed
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.shell import Piece
from runbook.hosts.ssh.state_directory import state_path

DOCKER_ROOT = "/var/lib/docker"
NO_SPACE = re.compile(
    r"(?i)no space left on device|disk quota exceeded|wrote only \d+ of \d+ bytes|insufficient space"
    r'|\berr(?:or|code)?"?[: ]+28\b'
)
"""ENOSPC and EDQUOT in the words of the C library, of tar, of yum, of MySQL and of a registry."""

_NEARLY_FULL = 64 << 20
"""Bytes that may be free after a write has failed: InnoDB asks for that much at once."""
_FULL = 1 << 20
# devicemapper is the default on CentOS 7 (moby v1.11.1: daemon/graphdriver/devmapper/deviceset.go).
_OWN_FILE_SYSTEM = "If that disk has room: with devicemapper, a container has only 10 GiB of its own (dm.basesize)"
_TIMEOUT = 15.0
_PATH = re.compile(r"(?<![\w./])/(?!(?:bin|dev|proc|sbin|usr/s?bin)/)\w[\w.+@/-]*")
"""An absolute path in a message, unless it is that of a program or a device."""


@dataclass(frozen=True)
class _Room:
    """The file system of a directory. Sizes are in bytes."""

    directory: str
    total: int
    free: int
    lacks_inodes: bool

    def is_below(self, least: int) -> bool:
        """Return whether it has no inode left, or fewer than `least` bytes and less than a quarter of its size."""
        return self.lacks_inodes or self.free < min(least, self.total / 4)

    def __str__(self) -> str:
        return f"{self.directory} ({'no inode' if self.lacks_inodes else size(self.free)} free now)"


def measure_script(paths: Sequence[str]) -> Sh:
    """Return the sh text that measures the file system of each path, or of its nearest parent that is a directory."""
    return sh(t"""\
for path in {list(paths)}; do
  while [ ! -d "$path" ]; do path=$(dirname "$path"); done
  stat -f -c '%S %b %a %c %d %n' "$path"
done
""")


def require_room(session: SshSession, directories: Sequence[str], cause: str) -> None:
    """Measure the directories on the host, and raise HostDiskFull if one is full. For programs that then hang."""
    if full := [room for room in _measure_free_space(session, directories) if room.is_below(_FULL)]:
        raise _build_disk_full_error(session, full, cause)


def find_full_disk(session: SshSession, cause: str, directories: Sequence[str]) -> HostDiskFull | None:
    """Measure `directories` on the host. Return HostDiskFull if one is nearly full or `cause` says so, else None."""
    rooms = _measure_free_space(session, directories)
    if full := [room for room in rooms if room.is_below(_NEARLY_FULL)]:
        return _build_disk_full_error(session, full, cause)
    if NO_SPACE.search(cause):  # what did not fit has been removed
        return _build_disk_full_error(session, rooms, cause)
    return None


def explain_failure(session: SshSession, error: RunbookError) -> HostDiskFull | None:
    """If `error` reports a lack of space, measure the host's disks, and return an error that names the full one."""
    if not NO_SPACE.search(error.message):
        return None
    in_message = _measure_free_space(session, _PATH.findall(error.message))
    usual = _measure_free_space(session, ("/tmp", "/var/tmp", state_path(), DOCKER_ROOT))
    full = [room for room in (*in_message, *usual) if room.is_below(_NEARLY_FULL)]
    return _build_disk_full_error(session, full or in_message or usual, error.message)


@contextmanager
def writing_to(session: SshSession, directories: Sequence[str]) -> Iterator[None]:
    """Replace the error of a block in which a server writes to `directories`, if a full disk explains it."""
    try:
        yield
    except (ServiceError, StepFailed) as error:
        if not isinstance(error, HostDiskFull) and (full := find_full_disk(session, error.message, directories)):
            raise full from error
        raise


def _measure_free_space(session: SshSession, paths: Sequence[str]) -> list[_Room]:
    """Return the free space at each path of the host; [] if it does not answer, so the caller's error stands."""
    if not paths:
        return []
    try:
        transcript = session.execute([Piece("0", measure_script(paths))], time.monotonic() + _TIMEOUT)
    except BecomeFailed, HostUnreachable, StepFailed:
        return []
    rooms = []
    for *numbers, directory in re.findall(r"(?m)^(\d+) (\d+) (\d+) (\d+) (\d+) (.+)$", transcript.frames["0"].out):
        block, total, free, inodes, free_inodes = map(int, numbers)
        rooms.append(_Room(directory, total * block, free * block, inodes > 0 and free_inodes == 0))
    return rooms


def _build_disk_full_error(session: SshSession, rooms: Sequence[_Room], cause: str) -> HostDiskFull:
    """Return the error for the fullest of these directories."""
    host, cause = session.name, cause.removeprefix(f"{session.name}: ")
    if not rooms:
        return HostDiskFull(
            f"{host}: No space left: {cause}", f"make room on {host} (df -h; df -i), then repeat this command"
        )
    room = min(rooms, key=lambda room: (not room.lacks_inodes, room.free))
    command = f"df {'-i' if room.lacks_inodes else '-h'} {quote(room.directory)}"
    hint = f"make room on that disk of {host} ({command}), then repeat this command"
    if not room.is_below(_NEARLY_FULL) and any(other.directory == DOCKER_ROOT for other in rooms):
        hint += f". {_OWN_FILE_SYSTEM}"
    return HostDiskFull(f"{host}: No space left in {room}: {cause}", hint)
