"""The runbook's own directory on a host, and the files that are uploaded into it."""

from dataclasses import dataclass
from pathlib import Path

from runbook._util.shell_text import Sh

STATE_DIR = "/var/lib/runbook"


def state_path(*names: str) -> str:
    """Return a path in the runbook's own directory on a host."""
    return "/".join([STATE_DIR, *names])


@dataclass(frozen=True)
class Upload:
    """A large local file that must be on the host before a script runs.

    `remote` is its path on the host, in a directory that is named by its hash.
    """

    local: Path
    sha256: str
    remote: str


def artifact_path(sha256: str, name: str) -> str:
    """Return the path of an uploaded file on a host, in a directory that is named by its hash."""
    return state_path("artifacts", sha256, name)


# `sync FILE` needs coreutils 8.24; 8.22 syncs all disks instead (its sync.c). dd opens the file and calls fsync(2).
FSYNC = Sh("dd if=/dev/null conv=notrunc,fsync status=none")
"""The command that writes a file to the disk; `of=FILE` must follow.

It runs before a file is renamed: otherwise the file may be empty after a power failure.
"""
