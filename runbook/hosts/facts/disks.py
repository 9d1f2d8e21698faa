"""The space of file systems. Sources: df(1) and du(1) of coreutils 8.22; xfs_info(8)."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Self

from runbook.hosts.facts.fact import Fact, FactAnswer, Fetched, Found, Missing, SingleFact
from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.host import HostFacts

MOUNTS = "/proc/mounts"
_NETWORK = re.compile(r"nfs4?|cifs|smb3|ceph|lustre|fuse\.glusterfs")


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
class Disk(Fact[DiskSpace]):
    """The file system of a path; if that does not exist yet, of its nearest parent that does."""

    path: str

    program = "df"
    hangs_by_subject = True  # at the mount of a dead NFS server
    script = """\
for path; do
  case $path in (/*) ;; (*) path=$PWD/$path;; esac
  while [ -n "$path" ] && [ ! -e "$path" ]; do path=${path%/*}; done
  shift; set -- "$@" "${path:-/}"
done
exec df -B 1 --output=fstype,size,used,avail,itotal,iavail,target -- "$@\""""

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[DiskSpace]]:
        """Return each path's file system from its row of `df`; no answers if df failed."""
        if fetched.status:
            return {}
        _, *rows = fetched.out.splitlines()  # a row for each argument, also if they share a file system
        return {fact: Found(_parse_df_row(row)) for fact, row in zip(asked, rows, strict=True)}


def _parse_df_row(row: str) -> DiskSpace:
    kind, *numbers, mount = row.split(maxsplit=6)
    return DiskSpace(mount, kind, *(0 if number == "-" else int(number) for number in numbers))


def read_mounts(host: HostFacts) -> dict[str, list[str]]:
    """Return the options of each mount point; of mounts at one place, the last counts. Raises FactUnknown."""
    lines = (line.split() for line in (text_of(host, MOUNTS) or "").splitlines())
    return {unescape_mount(words[1]): words[3].split(",") for words in lines}


def locate_on_server(host: HostFacts, path: str) -> str | None:
    """Return `SERVER:PATH` for a real path on a network file system; None for a local one. Raises FactUnknown."""
    rows = [line.split() for line in (text_of(host, MOUNTS) or "").splitlines()]
    mounts = {PurePosixPath(unescape_mount(row[1])): row for row in rows}
    inner = PurePosixPath(path)
    top = next((above for above in (inner, *inner.parents) if above in mounts), None)
    if top is None or not _NETWORK.fullmatch(mounts[top][2]):
        return None
    source, _, kind, options, *_ = mounts[top]
    server, _, export = unescape_mount(source).partition(":/")
    if kind.startswith("nfs") and (address := re.search(r"(?:^|,)addr=([^,]+)", options)):
        server = address[1]  # hosts may call one server by different names
    if kind != "fuse.glusterfs" and re.fullmatch(r"(//)?(localhost|127\.[\d.]+|::1)(/.*)?", server):
        return None  # each host is its own server
    return f"{server}:{PurePosixPath('/', export, inner.relative_to(top))}"


def unescape_mount(path: str) -> str:
    """Return a path of /proc/mounts or /etc/fstab without its octal escapes. Source: getmntent(3)."""
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), path)


@dataclass(frozen=True)
class DiskUsage(SingleFact[int]):
    """The bytes that a directory takes on its own file system."""

    path: str

    program = "du"
    script = '[ -d "$1" ] || { echo none; exit; }\nexec du -skx -- "$1"'
    statuses = (0, 1)  # files may be removed meanwhile
    seconds = 600

    def read(self, fetched: Fetched) -> int | Missing:
        """Return the bytes that du counted; Missing if the path is no directory."""
        if fetched.out.strip() == "none":
            return Missing()
        kilobytes, _ = fetched.out.split("\t", 1)
        return int(kilobytes) * 1024


class QuickUsage(DiskUsage):
    """The bytes that a directory takes, if du can count them within 20 seconds."""

    seconds = 20


@dataclass(frozen=True)
class LargeFiles(SingleFact[Mapping[str, int]]):
    """The bytes that each file longer than `kilobytes` takes, by path; as far as a search of 3 s finds them.

    The `directories` are searched in their order, each on its own file system.
    """

    kilobytes: int
    directories: tuple[str, ...]

    program = "du"
    script = """\
least=$1; shift
timeout 3 find -H "$@" -xdev -type f -size "+${least}k" ! -path '*[[:cntrl:]]*' -exec du -k -- {} ';'
case $? in (0|124) exit 0;; (*) exit 1;; esac"""
    statuses = (0, 1)  # a directory may be missing, and files may be removed meanwhile

    @property
    def arguments(self) -> Sequence[str]:
        return [str(self.kilobytes), *self.directories]

    def read(self, fetched: Fetched) -> Mapping[str, int]:
        """Return the bytes of each listed file by its path. Raises ValueError if none is listed."""
        rows = [row.split("\t", 1) for row in fetched.out.split("\n") if row]
        if not rows:  # the search may have been cut short, so this proves nothing
            raise ValueError(f"find listed no file larger than {self.kilobytes} kB within 3 s")
        return {path: int(kilobytes) * 1024 for kilobytes, path in rows}


@dataclass(frozen=True)
class HeldFile:
    """A deleted file that takes `size` bytes while the process `pid` keeps it open. `link` leads to it."""

    path: str
    size: int
    pid: int
    link: str


@dataclass(frozen=True)
class DeletedFiles(SingleFact[tuple[HeldFile, ...]]):
    """The deleted files of a file system that are still open, as far as a search of 3 s finds them. Source: proc(5)."""

    mount: str

    program = "stat"
    script = """\
stat -c 'device %d' -- "$1" || exit
timeout 3 find /proc/[0-9]*/fd -lname '* (deleted)' -exec stat -L -c '%d %i %b %n' {} ';' -printf '%l\\n' 2>/dev/null
exit 0"""

    def read(self, fetched: Fetched) -> tuple[HeldFile, ...]:
        """Return each file once. The device decides, because a process in a container has other paths."""
        device = re.findall(r"^device (\d+)\n", fetched.out)[0]
        rows = re.findall(rf"(?m)^{device} (\d+) (\d+) (/proc/(\d+)/fd/\d+)\n(.*) \(deleted\)$", fetched.out)
        by_inode = {inode: HeldFile(path, int(blocks) * 512, int(pid), link) for inode, blocks, link, pid, path in rows}
        return tuple(by_inode.values())


@dataclass(frozen=True)
class XfsHasFileTypes(SingleFact[bool]):
    """Whether the XFS at a mount point has `ftype=1`, which overlay needs. CentOS 7.2 creates it without."""

    mount: str

    program = "xfs_info"
    script = 'exec xfs_info "$1"'

    def read(self, fetched: Fetched) -> bool:
        return bool(int(re.findall(r"\bftype=([01])", fetched.out)[0]))
