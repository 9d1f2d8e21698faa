"""The script that fetches the status and the content of many paths at once, and its parser.

Sources: find(1) of findutils 4.5.11; grep(1). With -z and -Z, grep prints each part of a file between NULs after the
file's name and a NUL. So no content can pass for a name, and the files of /proc, which have no size, are read too.
"""

import base64
import re
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal, Self

from runbook._util.shell_text import Sh, sh
from runbook.hosts.facts.fact import FactAnswer, FactUnknown, Fetched, Found, Missing, Unknown

LARGEST = 256 * 1024
"""The size in bytes up to which the content of a file is fetched."""

FILE_SYSTEM = "the file system"

LAST = "/proc/uptime"
"""The file that a script prints last. Without it, an empty output would pass for empty files."""

GREP = Sh("grep -azHZ -e ''")

_GONE = ("No such file or directory", "Not a directory", "No such process")
_KINDS: Mapping[str, Kind] = {"f": "file", "d": "directory", "l": "link"}
_STATUS = Sh(r"-printf 'status\0%y:%m:%u:%g:%U:%G:%s:%T@:%C@:%D:%i:%p\0'")
_LINKS = {
    "-L": Sh(r"\( -xtype l -printf 'link\0%p\0target\0\0' -o -true \)"),
    "-P": Sh(r"\( -type l -printf 'link\0%p\0target\0%l\0' -o -true \)"),
}

Kind = Literal["file", "directory", "link", "other"]


def find_script(links: str, depth: int, *, content: bool) -> Sh:
    """Return the script for `FoundPaths`. `links` is `-L` to follow symbolic links, or `-P`."""
    find = sh(t'find {links} "$@" {LAST} -maxdepth {depth} {_STATUS} {_LINKS[links]}')
    files = sh(t"-type f -size -{LARGEST // 1024 + 1}k") if content else sh(t"-path {LAST}")
    return sh(t"{find} {files} -exec {GREP} {{}} + | base64")


@dataclass(frozen=True)
class HostFile:
    """A file, directory or other thing at `path`. Where links are followed, only a dangling one has the kind `link`.

    modified, changed: its mtime and ctime, in seconds since 1970 by the host's clock.
    identity: its device and inode. target: where a link that was not followed points.
    unread: why `data` is not known. seen: the host's uptime just after this was read.
    """

    path: str
    kind: Kind = "file"
    mode: int = 0o644
    owner: str = "root"
    group: str = "root"
    uid: int = 0
    gid: int = 0
    size: int = 0
    modified: float = 0.0
    changed: float = 0.0
    identity: tuple[int, int] = (0, 0)
    is_link: bool = False
    target: str = ""
    content: bytes | None = field(default=None, repr=False)
    unread: str = "its content was not fetched"
    seen: float = field(default=0.0, compare=False)

    @property
    def name(self) -> str:
        """The last part of the path."""
        return self.path.rpartition("/")[2]

    @property
    def data(self) -> bytes:
        """The content. Raises FactUnknown if this is no regular file, is larger than `LARGEST`, or is unreadable."""
        if self.content is None:
            raise FactUnknown(FILE_SYSTEM, f"{self.path}: {self.unread}")
        return self.content

    @property
    def text(self) -> str:
        """`data` as text. Bytes that are not UTF-8 are replaced."""
        return self.data.decode("utf-8", "replace")


@dataclass(frozen=True)
class FoundPaths:
    """The output of `find_script`, or of `GREP` with `LAST` as its last file.

    files: the status of each path. parts: for each file that is not empty, its bytes between NULs.
    errors: for each path that could not be read, the reason.
    """

    files: Mapping[str, HostFile]
    parts: Mapping[str, Sequence[bytes]] = field(repr=False)
    errors: Mapping[str, str]

    @classmethod
    def of(cls, fetched: Fetched) -> Self:
        """Parse the output. Raises ValueError if it is incomplete."""
        *words, _ = base64.b64decode(fetched.out).split(b"\0")
        if words[-2:-1] != [LAST.encode()]:
            raise ValueError(f"the output of find or grep was cut: it does not end with {LAST}")
        parts = defaultdict(list)
        for key, part in zip(words[::2], words[1::2], strict=True):
            parts[_decode_utf8(key)].append(part)
        seen = float(words[-1].split()[0])
        statuses = [_parse_status(_decode_utf8(line), seen) for line in parts.pop("status", ())]
        files = {file.path: file for file in statuses}
        for path, count in Counter(file.path for file in statuses).items():
            if count > 1 and path in parts:  # it is in several of the directories
                del parts[path][len(parts[path]) // count :]
        for path, target in zip(map(_decode_utf8, parts.pop("link", ())), parts.pop("target", ()), strict=True):
            files[path] = replace(files[path], is_link=True, target=_decode_utf8(target))
        return cls(files, dict(parts), errors_of(fetched))

    def texts(self, path: str) -> list[str]:
        """Return the parts of a file, such as the words of a command line."""
        return [_decode_utf8(part) for part in self.parts.get(path, ())]

    def is_missing(self, path: str) -> bool:
        """Return whether the host has stated that a path does not exist."""
        return is_gone(self.errors.get(path))

    def status(self, path: str) -> FactAnswer[HostFile]:
        """Return what is at a path. Raises KeyError if the output shows nothing of it."""
        if self.is_missing(path):
            return Missing()
        if path not in self.files:
            return Unknown(f"{path}: {self.errors[path]}")
        return Found(self.files[path])

    def with_content(self, file: HostFile) -> HostFile:
        """Return a file with its content, or with the reason why that is unknown."""
        if file.kind != "file":
            return replace(file, unread="it is not a regular file")
        if file.size > LARGEST:
            return replace(file, unread=f"it is larger than {LARGEST} bytes")
        if file.path in self.errors:
            return replace(file, unread=self.errors[file.path])
        content = b"\0".join(self.parts.get(file.path, ()))
        if file.path.startswith(("/proc/", "/sys/")):  # their sizes mean nothing
            return replace(file, content=content, unread="")
        if len(content) + 1 == file.size and file.path in self.parts:  # grep does not show a final NUL
            content += b"\0"
        if len(content) != file.size:
            return replace(file, unread="it changed while it was read")
        return replace(file, content=content, unread="")


def errors_of(fetched: Fetched) -> dict[str, str]:
    """Return the error for each path, from the lines `program: path: reason` of stderr."""
    errors = {}
    for path, reason in re.findall(r"(?m)^\S+: (.+): ([^:\n]+)$", fetched.err):
        if quoted := re.fullmatch(r"[`'](.*)'", path):  # find quotes as in C
            path = _decode_utf8(quoted[1].encode().decode("unicode_escape").encode("latin-1"))
        errors[path] = reason
    return errors


def is_gone(reason: str | None) -> bool:
    """Return whether a reason of `errors_of` states that the path does not exist."""
    return reason in _GONE


def _decode_utf8(data: bytes) -> str:
    return data.decode("utf-8", "replace")


def _parse_status(line: str, seen: float) -> HostFile:
    """Return the file that a status line of `find` describes. `seen` is the host's uptime at the reading."""
    # Names of users and groups contain no colon (passwd(5)).
    kind, mode, owner, group, uid, gid, size, modified, changed, device, inode, path = line.split(":", 11)
    return HostFile(
        path,
        _KINDS.get(kind, "other"),
        int(mode, 8),
        owner,
        group,
        int(uid),
        int(gid),
        int(size),
        float(modified),
        float(changed),
        (int(device), int(inode)),
        seen=seen,
    )
