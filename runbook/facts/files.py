"""The content of files.

Source: grep(1). With -z and -Z it prints each part of a file between NULs after the file's name and a NUL. So no
content can pass for a name, and the files of /proc, which have no size, are read like others.
"""

from __future__ import annotations

import base64
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self

from runbook.facts.fact import Fact, FactAnswer, Fetched, Found, Missing, Unknown

_LAST = "/proc/uptime"
"""The file that `FETCH_FILES` prints last. Without it, an empty output would pass for empty files."""
FETCH_FILES = f"""grep -azHZ -e '' -- "$@" {_LAST} | head -c 67108864 | base64"""
"""The sh text that prints the files in its arguments, for `FetchedFiles`."""


@dataclass(frozen=True)
class FetchedFiles:
    """The output of `FETCH_FILES`.

    parts: for each file that is not empty, its text between NULs. Bytes that are not UTF-8 are replaced.
    errors: for each file that could not be read, the reason.
    """

    parts: Mapping[str, Sequence[str]] = field(repr=False)
    errors: Mapping[str, str]

    @classmethod
    def of(cls, fetched: Fetched) -> Self:
        """Parse the output. Raises ValueError if it is incomplete."""
        *words, _ = base64.b64decode(fetched.out).decode("utf-8", "replace").split("\0")
        if words[-2:-1] != [_LAST]:
            raise ValueError("the output is incomplete")
        parts = defaultdict(list)
        for path, part in zip(words[:-2:2], words[1:-2:2], strict=True):
            parts[path].append(part)
        complaints = (line.removeprefix("grep: ").rpartition(": ") for line in fetched.err.splitlines())
        return cls(dict(parts), {path: reason for path, _, reason in complaints})

    def is_missing(self, path: str) -> bool:
        """Return whether the host has stated that a file does not exist."""
        return self.errors.get(path) in ("No such file or directory", "Not a directory")


@dataclass(frozen=True)
class FileContent:
    """The text of a file."""

    text: str = field(repr=False)


@dataclass(frozen=True)
class FileText(Fact[FileContent]):
    """A small text file. Symbolic links are followed, and one that leads nowhere is missing."""

    path: str

    program = "the file system"
    script = FETCH_FILES

    @property
    def arguments(self) -> Sequence[str]:
        return (self.path,)

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[FileContent]]:
        files = FetchedFiles.of(fetched)
        answers: dict[Self, FactAnswer[FileContent]] = {}
        for fact in asked:
            if files.is_missing(fact.path):
                answers[fact] = Missing()
            elif fact.path in files.errors:
                answers[fact] = Unknown(f"{fact.path}: {files.errors[fact.path]}")
            else:
                answers[fact] = Found(FileContent("\0".join(files.parts.get(fact.path, ()))))
        return answers
