"""The space of file systems. Source: df(1) of coreutils 8.22."""

from __future__ import annotations

from dataclasses import dataclass

from runbook.facts.fact import Fetched, SingleFact


@dataclass(frozen=True)
class DiskSpace:
    """A file system. Sizes are in bytes; `available` leaves out what is reserved for root."""

    mount: str
    type: str
    size: int
    used: int
    available: int
    inodes: int = 0
    free_inodes: int = 0


@dataclass(frozen=True)
class Disk(SingleFact[DiskSpace]):
    """The file system of a path; if that does not exist yet, of its nearest parent that does."""

    path: str

    program = "df"
    script = """\
path=$1
while [ -n "$path" ] && [ ! -e "$path" ]; do path=${path%/*}; done
exec df -B 1 --output=fstype,size,used,avail,itotal,iavail,target -- "${path:-/}\""""

    def __post_init__(self) -> None:
        if not self.path.startswith("/"):
            raise ValueError(f"{self.path!r} is not an absolute path")

    def read(self, fetched: Fetched) -> DiskSpace:
        kind, *numbers, mount = fetched.out.splitlines()[1].split(maxsplit=6)
        return DiskSpace(mount, kind, *(0 if number == "-" else int(number) for number in numbers))
