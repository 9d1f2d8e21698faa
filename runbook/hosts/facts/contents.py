"""What large files and directories contain, without fetching them. Sources: head(1), grep(1)."""

import base64
from collections.abc import Sequence
from dataclasses import dataclass, field

from runbook.hosts.facts.fact import Fetched, Missing, SingleFact, Unknown
from runbook.hosts.facts.paths import FILE_SYSTEM, errors_of, is_gone


@dataclass(frozen=True)
class Bytes:
    """A part of a file."""

    data: bytes = field(repr=False)


@dataclass(frozen=True)
class FileStart(SingleFact[Bytes]):
    """The first `size` bytes of a file."""

    path: str
    size: int

    program = FILE_SYSTEM
    script = 'head -v -c "$2" -- "$1" | base64'  # the heading tells an empty file from no answer

    def read(self, fetched: Fetched) -> Bytes | Missing | Unknown:
        """Return the bytes after the heading of `head`; Missing without the file, Unknown after another error."""
        if "No such file or directory" in fetched.err:
            return Missing()
        if fetched.err:
            return fetched.failure(self.program)
        _, data = base64.b64decode(fetched.out).split(b" <==\n", 1)
        return Bytes(data)


@dataclass(frozen=True)
class FilesContaining(SingleFact[tuple[str, ...]]):
    """The files below `directory` that contain a line of one of the files `needles`. No content leaves the host."""

    directory: str
    needles: tuple[str, ...]

    program = FILE_SYSTEM
    script = 'exec grep -rlF "$@"'
    statuses = (0, 1, 2)

    @property
    def arguments(self) -> Sequence[str]:
        return (*(f"--file={path}" for path in self.needles), "--", self.directory)

    def read(self, fetched: Fetched) -> tuple[str, ...] | Missing | Unknown:
        """Return the paths that grep listed; Missing without the directory, Unknown if the search was incomplete."""
        paths, errors = tuple(fetched.out.splitlines()), errors_of(fetched)
        if is_gone(errors.get(self.directory)):
            return Missing()
        # A file below the directory may be removed while grep reads the others.
        vanished = [path for path, reason in errors.items() if is_gone(reason) and path not in self.needles]
        is_whole = len(vanished) == len(fetched.err.splitlines()) and (
            vanished or fetched.status == (0 if paths else 1)
        )
        if not is_whole or not all(path.startswith(self.directory) for path in paths):
            return fetched.failure(self.program)
        return paths
