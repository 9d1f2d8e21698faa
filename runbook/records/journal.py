"""The journal of a record: one JSON line per event, appended, synced and never changed.

Each line contains its number (`seq`), its time (`time`, UTC) and the SHA-256 of the line before it (`prev`; 64 zeros in
the first line). Modifying, removing or inserting a line breaks this chain, and `verify` reports where.

Several processes write to one journal: the rollout and its Jupyter kernels. Each append holds an exclusive `flock`
while it finds the last line and writes the next one.

After a power loss the last line may be torn (incomplete). The fragment is kept: the next append terminates it with a
newline and adds a `torn_line` entry, in which `prev` is the hash of the fragment and `before` the hash of the line
before the fragment. A fragment without such an entry is a fault.
"""

from __future__ import annotations

import fcntl
import json
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from runbook._util.hashing import sha256
from runbook.errors import RecordError
from runbook.records import fast_json, files

GENESIS = "0" * 64
NAME = "journal.jsonl"
MALFORMED = (LookupError, TypeError, ValueError, AttributeError, RecursionError)
"""Errors that malformed data can raise when it is processed as part of a record."""

Entry = dict[str, Any]


@dataclass(frozen=True)
class Fault:
    """Something wrong in a record. `line` counts from 1; 0 stands for the file as a whole."""

    file: Path
    line: int
    message: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line}: {self.message}" if self.line else f"{self.file}: {self.message}"


def utc_now() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


class Journal:
    """A journal that is open for appending. Threads and processes may share the file.

    Raises RecordError if the file cannot be written, or was truncated while it was open.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._one_thread = threading.Lock()
        try:
            self._file = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise self._unwritable(error) from error
        self._end = 0  # offset in bytes after the last counted line
        self._lines = 0
        self._last = GENESIS

    def append(self, event: Mapping[str, Any], prepare: Callable[[bytes], None] | None = None) -> Entry:
        """Append an event, sync it to the disk, and return the complete entry.

        `prepare` is called before the write with the content that the journal will have afterwards, while no other
        process can write to it. If `prepare` raises an error, the event is not written.
        """
        with self._exclusive():
            fragment = self._catch_up()
            if fragment:
                self._end_fragment(fragment)
            return self._write(event, prepare=prepare)

    def close(self) -> None:
        """Close the file. A second call does nothing."""
        with self._one_thread:
            if self._file >= 0:
                os.close(self._file)
                self._file = -1

    def __enter__(self) -> Journal:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    @contextmanager
    def _exclusive(self) -> Iterator[None]:
        with self._one_thread:
            try:
                fcntl.flock(self._file, fcntl.LOCK_EX)
                try:
                    yield
                finally:
                    fcntl.flock(self._file, fcntl.LOCK_UN)
            except OSError as error:
                raise self._unwritable(error) from error

    def _catch_up(self) -> bytes:
        """Count the lines that were added since the last call; return the fragment after the last complete line."""
        size = os.fstat(self._file).st_size
        if size < self._end:
            raise RecordError(
                f"{self.path}: the journal was truncated from {self._end} to {size} bytes while it was in use",
                "keep the directory as it is, find out what truncated the file, and start a new rollout",
            )
        *lines, fragment = _read(self._file, self._end, size).split(b"\n")
        for line in lines:
            self._count(line)
        return fragment

    def _end_fragment(self, fragment: bytes) -> None:
        counted = self._end, self._lines, self._last
        self._count(fragment)
        try:
            if _parse(fragment) is None:
                torn = {"event": "torn_line", "line": self._lines, "bytes": len(fragment), "before": counted[2]}
                self._write(torn, first=b"\n")
            else:  # only the newline is missing
                self._put(b"\n")
        except BaseException:
            self._end, self._lines, self._last = counted
            raise

    def _write(
        self, event: Mapping[str, Any], first: bytes = b"", prepare: Callable[[bytes], None] | None = None
    ) -> Entry:
        entry: Entry = {"seq": self._lines + 1, "time": utc_now(), "prev": self._last, **event}
        line = json.dumps(entry, ensure_ascii=False, default=str).encode()
        if prepare is not None:
            prepare(_read(self._file, 0, self._end) + line + b"\n")
        self._put(first + line + b"\n")
        self._count(line)
        return entry

    def _put(self, content: bytes) -> None:
        """Append `content` and sync the file. If that fails, remove what was written."""
        size = os.fstat(self._file).st_size
        data = memoryview(content)
        try:
            while data:  # a write may end early, for instance on a full disk
                data = data[os.write(self._file, data) :]
            os.fsync(self._file)
        except OSError:
            with suppress(OSError):  # if this fails, the next append handles the torn line
                os.ftruncate(self._file, size)
            raise

    def _count(self, line: bytes) -> None:
        self._end += len(line) + 1
        self._lines += 1
        self._last = sha256(line)

    def _unwritable(self, error: OSError) -> RecordError:
        return RecordError(
            f"{self.path}: cannot write the journal: {error.strerror or error}",
            "free disk space or correct the permissions, then run again; no change is made without a record",
        )


class Tail:
    """A reader that follows a journal while other processes write to it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._end = 0

    def read(self) -> list[Entry]:
        """Return the new entries in order. A line that is not complete yet is left for the next call."""
        try:
            with self.path.open("rb") as file:
                file.seek(self._end)
                text = file.read()
        except FileNotFoundError:
            return []
        text = text[: text.rfind(b"\n") + 1]
        self._end += len(text)
        return entries(text)


def read(path: Path) -> list[Entry]:
    """Return all entries of a journal in order, without verifying them. Raises the same errors as `files.read`."""
    return entries(files.read(path))


class ParsedJournal:
    """The text of a journal, parsed once for all its readers. It is not verified.

    `lines` are the complete lines. `parsed` has the entry of each, or None if the line is torn or not an entry.
    """

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.lines = text.split(b"\n")[:-1]
        self.parsed = [_parse(line) for line in self.lines]
        self.entries = [entry for entry in self.parsed if entry is not None]


def entries(text: bytes) -> list[Entry]:
    """Return the entries in the text of a journal. Lines that are torn or not an entry are skipped."""
    return ParsedJournal(text).entries


def backwards(text: bytes) -> Iterator[Entry]:
    """Yield the same entries as `entries`, the last one first. A line is parsed only when its entry is asked for."""
    end = text.rfind(b"\n")
    while end >= 0:
        before = text.rfind(b"\n", 0, end)
        if (entry := _parse(text[before + 1 : end])) is not None:
            yield entry
        end = before


def verify(path: Path, last: object = None, text: bytes | None = None) -> list[Fault]:
    """Return the faults of a journal, as `faults_of` does.

    `text` is the content of the file, if it was already read. Raises the same errors as `files.read`.
    """
    return faults_of(path, ParsedJournal(files.read(path) if text is None else text), last)


def faults_of(path: Path, content: ParsedJournal, last: object = None) -> list[Fault]:
    """Return the faults in the content of the journal `path`, in the order of its lines.

    The hash of each line is in the next line or, if the next line is torn, in the `torn_line` entry after it. If the
    line that holds the hash is itself faulty, it proves nothing about the earlier line, and only the later fault is
    reported.

    `last` is the hash of the last line according to a closed record; without it, a change or removal of the last line
    cannot be detected.
    """
    lines, parsed = content.lines, content.parsed
    torn = {
        number - 1
        for number, entry in enumerate(parsed, 1)
        if entry and entry["event"] == "torn_line" and entry.get("line") == number - 1
    }
    messages: dict[int, str] = {}
    for number, (line, entry) in enumerate(zip(lines, parsed, strict=True), 1):
        follower = parsed[number] if number < len(lines) else None
        if entry is None and number not in torn:
            messages[number] = "modified: not an entry, and no torn_line entry accounts for it"
        elif number + 1 in torn:
            if (parsed[number + 1] or {}).get("before") != sha256(line):
                messages[number] = "modified"
        elif follower is not None:
            if follower.get("prev") != sha256(line):
                messages[number] = _broken_after(number, entry["seq"], follower["seq"]) if entry else "modified"
        elif number == len(lines) and last not in (None, sha256(line)):
            messages[number] = "modified, or the lines after it were removed"
    witness = {number: number + 2 if number + 1 in torn else number + 1 for number in messages}
    faults = [Fault(path, number, message) for number, message in messages.items() if witness[number] not in messages]
    if not faults and parsed and parsed[0] and (parsed[0].get("prev"), parsed[0]["seq"]) != (GENESIS, 1):
        faults.append(Fault(path, 1, "the lines before it were removed"))
    return [*faults, *torn_end(path, content.text)]


def torn_end(path: Path, text: bytes) -> list[Fault]:
    """Return a fault for an incomplete last line, else an empty list. The next append adds a `torn_line` entry."""
    fragment = text[text.rfind(b"\n") + 1 :]
    message = f"torn: {len(fragment)} bytes without a newline, as after a power loss"
    return [Fault(path, text.count(b"\n") + 1, message)] if fragment else []


def _broken_after(number: int, seq: int, following: int) -> str:
    """Describe how the journal is damaged at line `number`. `seq`, `following`: `seq` of that line and the next."""
    if seq != number or following == number + 1:
        return "modified"
    if following <= number:
        return "lines were inserted after it"
    missing = f"line {number + 1} was" if following == number + 2 else f"lines {number + 1} to {following - 1} were"
    return f"{missing} removed after it"


def _parse(line: bytes) -> Entry | None:
    try:
        entry = fast_json.loads(line)
    except (ValueError, RecursionError):  # incomplete, not UTF-8, or nested more deeply than any entry
        return None
    is_entry = isinstance(entry, dict) and isinstance(entry.get("seq"), int) and isinstance(entry.get("event"), str)
    return entry if is_entry else None


def _read(file: int, start: int, end: int) -> bytes:
    pieces = []
    while start < end and (piece := os.pread(file, end - start, start)):
        pieces.append(piece)
        start += len(piece)
    return b"".join(pieces)
