"""Files of this machine: find them, read them safely and only once, and decode those that people write."""

import errno
import io
import json
import os
import re
import shlex
import stat
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache, wraps
from importlib.machinery import all_suffixes
from io import BufferedReader
from pathlib import Path

RECORD_VARIABLE = "RUNBOOK_RECORD"
"""Environment variable that passes the directory of a rollout's record to its Jupyter kernels."""
SAFE_VARIABLE = "RUNBOOK_SAFE_DIRECTORIES"
"""Environment variable with the absolute paths, separated by colons, below which files of other users are trusted."""
MANIFEST = ".runbook.json"
"""The file that `runbook init` writes at the top of a working directory."""
_KERNEL_DIRECTORIES = ("notebooks", "outputs")


def open_regular(path: str | Path) -> BufferedReader:
    """Open a regular file for reading; symbolic links are followed.

    Raises OSError, whose `strerror` names the reason, for anything else: reading a FIFO, a socket or a device could
    block or never end.
    """
    more = os.O_NONBLOCK | os.O_NOCTTY
    file = open(path, "rb", opener=lambda name, flags: os.open(name, flags | more))  # noqa: SIM115 (returned)
    if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):  # after opening, so that what is checked is what is read
        file.close()
        raise OSError(errno.EINVAL, "not a regular file", str(path))
    return file


def read_regular(path: str | Path, most: int) -> bytes:
    """Return the content of a regular file of at most `most` bytes. Raises OSError like `open_regular`, or EFBIG."""
    with open_regular(path) as file:
        content = file.read(most + 1)
    if len(content) > most:
        raise OSError(errno.EFBIG, f"longer than {most} bytes", str(path))
    return content


def cached_until_modified[T](read: Callable[[Path], T]) -> Callable[[Path], T]:
    """Cache what `read(path)` returns until the path names another file, or its size or modification time changes.

    Many hosts need the same key, known_hosts file or artifact at once: the first thread reads it, the others wait.
    """
    reading = threading.Lock()

    @lru_cache(maxsize=256)
    def cached(path: Path, device: int, inode: int, mtime_ns: int, size: int) -> T:
        return read(path)

    @wraps(read)
    def read_once(path: Path) -> T:
        status = path.stat()
        with reading:
            return cached(path, status.st_dev, status.st_ino, status.st_mtime_ns, status.st_size)

    return read_once


class NotLocal(ValueError):
    """A text that the file system would accept as a path, but that means something else."""

    def __init__(self, message: str, hint: str) -> None:
        super().__init__(message, hint)
        self.message, self.hint = message, hint

    def __str__(self) -> str:
        return f"{self.message}\n  hint: {self.hint}"


LOCAL_HINT = "name a path on this machine"
STORE_HINT = "name a directory on this machine, and copy it as docs/how-to/nightly-backups.md describes"
_VARIABLE = re.compile(r"\$[A-Z_{(]|(?<![^/])\$[a-z]|%[A-Za-z_]{3,}%|^%[a-z]/|\{\{|`[^`]+`")
"""A variable or command of a shell, Windows, systemd or Jinja."""
_NAME_WITH_COLON = re.compile(
    r"""  (?:[^:@]*[T_ -])? \d\d:\d\d(?!\d) .*              # before-2026-11-30T14:05
        | [^:@]+ : v?\d.* \.(?:tar|tgz|tar\.\w+|rpm)        # mysql:5.7.tar
    """,
    re.VERBOSE,
)


def local_path(text: str, base: Path = Path(), *, is_input: bool = False, hint: str = LOCAL_HINT) -> Path:
    """Return the path that a person wrote, from `base` and with `~` expanded.

    Raises NotLocal for a URL, a place on another machine, or a variable; `hint` is for the first two. If something
    was written to the literal path, the error names it. `is_input`: the path is only read, so one that exists is meant.
    """
    if not text.strip():
        raise NotLocal("the path is empty", hint)
    try:
        path = base / Path(text).expanduser()
    except RuntimeError:
        user = Path(text).parts[0][1:]
        raise NotLocal(f"no user {user} on this machine", "write the full path instead of ~") from None
    error = _detect_remote_place(text, hint)
    if _VARIABLE.search(text) and not (text.startswith(("/", "./")) and os.path.lexists(path)):
        error = error or NotLocal("the path has a variable, which is not expanded here", "write its value, or ~")
    if error is None:
        return path
    if not os.path.lexists(path):
        raise error
    if is_input:
        return path
    raise NotLocal(error.message, f"{error.hint}. {where_written(path)}")


def where_written(path: Path) -> str:
    """Return the sentence that leads to the data below a path that was taken literally."""
    place = shlex.quote(os.path.abspath(path))
    return f"What was written under this name is on this machine, in {place}: give that path to reach it, or move it"


def _detect_remote_place(text: str, hint: str) -> NotLocal | None:
    """Return an error for a URL, a share or `host:path`, lest backups stay here; else None. It quotes no login."""
    if re.match(r"(?://|\\\\)[^/\\]", text):
        return NotLocal("this names a share of another machine", f"{hint}; begin a local path with a single /")
    first = text.partition("/")[0]
    if ":" not in first or _NAME_WITH_COLON.fullmatch(first):
        return None
    message = f"{first.partition(':')[0]}:… is a URL or names another machine"
    return NotLocal(message, f"{hint}; begin a local name that has a colon with ./")


def is_present(path: Path) -> bool:
    """Return whether a path exists. Raises OSError if that is unknown, for which `Path.exists` returns False."""
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError:
        return False
    return True


def upwards(name: str | Path) -> Path:
    """Return the path of a default such as `outputs`: here, or in a parent up to the top of the working directory.

    Outside a working directory no parent is searched. In parents, what belongs to another user is left out.
    Returns `name` unchanged if it is here, or nowhere.
    """
    relative = Path(name)
    if relative.exists():
        return relative
    for directory in _parents_in_working_directory():
        if os.path.exists(directory / relative) and foreign_owner(directory / relative) is None:
            return directory / relative
    return relative


def from_notebook(path: str | Path) -> Path:
    """Return the file that a parameter of a notebook names.

    JupyterLab starts kernels in `notebooks/` or in a record. There `parameters/lab.yml` means the same file as at the
    top of the working directory. Anywhere else the path is taken as it is.
    """
    if os.path.exists(path):
        return Path(path)
    path = os.path.expanduser(path)
    for directory in (Path.cwd(), *_parents_in_working_directory()):
        candidate = directory.parent / path
        if directory.name in _KERNEL_DIRECTORIES and os.path.exists(candidate) and foreign_owner(candidate) is None:
            return candidate
    return Path(path)


def _parents_in_working_directory() -> Sequence[Path]:
    """Return the parents of the current directory up to the top of the working directory; none outside of one."""
    here = Path.cwd()
    below = ""
    for depth, directory in enumerate((here, *here.parents)):
        is_checkout = os.path.isdir(directory / "notebooks") and os.path.isfile(directory / "runbook" / "__init__.py")
        if is_checkout or os.path.isfile(directory / MANIFEST) or below in _KERNEL_DIRECTORIES:
            return here.parents[:depth]
        below = directory.name
    return ()


def foreign_owner(path: Path) -> int | None:
    """Return the id of the user who owns a file or the link to it, if that user is not trusted to run code as this one.

    Trusted are this user, the one who called sudo, root, and the owner of the runbook's own code. So is everything
    below the directories in SAFE_VARIABLE. The model is `safe.directory` of git.
    """
    trusted = {0, os.geteuid(), os.stat(__file__).st_uid}
    if os.geteuid() == 0 and os.environ.get("SUDO_UID", "").isdecimal():
        trusted.add(int(os.environ["SUDO_UID"]))
    place = Path(os.path.realpath(path.parent), path.name)
    safe = filter(os.path.isabs, os.environ.get(SAFE_VARIABLE, "").split(os.pathsep))
    if any(place.is_relative_to(os.path.realpath(directory)) for directory in safe):
        return None
    owners = []
    with suppress(OSError):  # what cannot be examined cannot be read either
        owners.append(path.lstat().st_uid)
        owners.append(path.stat().st_uid)
    return next((owner for owner in owners if owner not in trusted), None)


def may_import_from_here() -> bool:
    """Return whether notebooks may import modules from the current directory.

    Not from one such as /tmp, nor if it has a module of another user, which could take the place of an installed one.
    """
    here = Path.cwd()
    if foreign_owner(here) is not None or here.stat().st_mode & stat.S_IWOTH:
        return False
    modules = (path for name in ("*", "*/__init__") for suffix in all_suffixes() for path in here.glob(name + suffix))
    return all(foreign_owner(path) is None for path in modules)


class NotText(ValueError):
    """Bytes whose encoding cannot be known. `line` counts from 1. The message quotes nothing of them."""

    def __init__(self, message: str, line: int) -> None:
        super().__init__(message, line)
        self.message, self.line = message, line

    def __str__(self) -> str:
        return f"line {self.line}: {self.message}"


def decode(content: bytes, errors: str = "strict") -> str:
    """Return the text of a file that a person wrote, without byte order mark, and with each line end as a newline.

    The encodings are those of `json.loads`: UTF-8, UTF-16 and UTF-32. `errors` is that of `open`. Raises NotText.
    """
    try:
        return io.TextIOWrapper(io.BytesIO(content), json.detect_encoding(content), errors).read()
    except UnicodeDecodeError as error:
        raise NotText(f"not {error.encoding.upper()} text", error.object.count(b"\n", 0, error.start) + 1) from None
