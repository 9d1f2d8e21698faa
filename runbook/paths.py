"""Files of this machine: find them, read them safely and only once, and decode those that people write."""

from __future__ import annotations

import codecs
import errno
import os
import re
import stat
import threading
from collections.abc import Callable
from functools import lru_cache, wraps
from io import BufferedReader
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

RECORD_VARIABLE = "RUNBOOK_RECORD"
"""Environment variable that passes the directory of a rollout's record to its Jupyter kernels."""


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


def cached_until_modified(read: Callable[[Path], T]) -> Callable[[Path], T]:
    """Cache what `read(path)` returns until the size or modification time of the file changes.

    Many hosts need the same key, known_hosts file or artifact at once: the first thread reads it, the others wait.
    """
    reading = threading.Lock()

    @lru_cache(maxsize=256)
    def cached(path: Path, mtime_ns: int, size: int) -> T:
        return read(path)

    @wraps(read)
    def read_once(path: Path) -> T:
        status = path.stat()
        with reading:
            return cached(path, status.st_mtime_ns, status.st_size)

    return read_once


def upwards(path: str | Path) -> Path:
    """Look `path` up in the working directory, then in its parents. Return it unchanged if it is in none of them.

    So `parameters/lab.yml` means the same file at the top of the repository and in JupyterLab, whose kernels start in
    notebooks/.
    """
    relative = Path(path)
    here = Path.cwd()
    for directory in (here, *here.parents):
        if os.path.exists(directory / relative):  # Path.exists() raises an error for a name that is too long
            return relative if directory == here else directory / relative
    return relative


class NotText(ValueError):
    """Bytes whose encoding cannot be known. `line` counts from 1. The message quotes nothing of them."""

    hint = "save the file as UTF-8"

    def __init__(self, message: str, line: int) -> None:
        super().__init__(message, line)
        self.message, self.line = message, line

    def __str__(self) -> str:
        return f"line {self.line}: {self.message}"


_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32"),  # before UTF-16, whose mark it begins with
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


def decode(content: bytes, *, comments: bool = False) -> str:
    """Return the text of a file that a person wrote, without byte order mark, and with each line end as a newline.

    UTF-8 is read, and UTF-16 and UTF-32 as Notepad and PowerShell write them. Other encodings cannot be told apart, so
    none is guessed. If the format has `comments` that begin with `#`, those may have any encoding that extends ASCII;
    their bytes become U+FFFD. Raises NotText.
    """
    encoding = _encoding(content)
    content = content.removeprefix(codecs.BOM_UTF8)
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        if encoding != "utf-8" or not comments:
            line = content[: error.start].decode(encoding, "replace").count("\n") + 1
            raise NotText(f"not {encoding.upper()} text", line) from None
        text = content.decode("ascii", "replace")
        for line, words in enumerate(text.split("\n"), 1):
            if "\ufffd" in re.split(r"(?:^|\s)#", words, maxsplit=1)[0]:
                raise NotText("not UTF-8 text", line) from None
    return re.sub(r"\r\n?", "\n", text)


def _encoding(content: bytes) -> str:
    """Return the encoding that the first bytes show. UTF-16 without a mark has a zero byte in each ASCII character."""
    if re.match(rb"([^\0]\0){2}", content) and not content.startswith(codecs.BOM_UTF16_LE):
        return "utf-16-le"
    if re.match(rb"(\0[^\0]){2}", content):
        return "utf-16-be"
    return next((encoding for mark, encoding in _MARKS if content.startswith(mark)), "utf-8")
