"""The journal of a run: one JSON line per event, appended, synced and never changed.

It lies in the run's *record*, a directory below `outputs/`. An *entry* is an event as one line stores it.

Each line contains its number (`seq`), its time (`time`, UTC) and the SHA-256 of the line before it (`prev`; 64 zeros in
the first line). Modifying, removing or inserting a line breaks this chain, and `verify` reports where.

Several processes write to one journal: the rollout and its Jupyter kernels. Each append holds an exclusive `flock`
while it finds the last line and writes the next one.

After a power loss the last line may be torn (incomplete). The fragment is kept: the next append terminates it with a
newline and adds a `torn_line` entry, in which `prev` is the hash of the fragment and `before` the hash of the line
before the fragment. A fragment without such an entry is a fault.

    with Journal(path) as journal:
        journal.append({"event": "note", "text": "node2 was skipped"})
    read(path)  # the entries: each event with its `seq`, `time` and `prev`
    verify(path)  # the faults; empty if the chain is intact
"""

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
from runbook._util.ownership import choose_file_mode, give_to_owner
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
    """Return the current time as the journal writes it, such as `2016-05-01T12:00:00.000Z`."""
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


class Journal:
    """A journal that is open for appending. Threads and processes may share the file.

    Raises RecordError if the file cannot be written, or was truncated while it was open.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._thread_lock = threading.Lock()
        try:
            is_new = not os.path.lexists(path)
            self._file = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600)
            if is_new:  # at once: if this process is killed, the directory's owner or group closes the record
                os.fchmod(self._file, choose_file_mode(path.parent))
                give_to_owner(path)
        except OSError as error:
            raise self._build_write_error(error) from error
        # The position in the chain: how far this object has read or written the file.
        self._end = 0  # the offset in bytes after the last known line
        self._lines = 0  # the number of lines up to there
        self._last = GENESIS  # the hash of the last of them

    def append(self, event: Mapping[str, Any], prepare: Callable[[bytes], None] | None = None) -> Entry:
        """Append an event, sync it to the disk, and return the complete entry.

        `prepare` is called before the write with the content that the journal will have afterwards, while no other
        process can write to it. If `prepare` raises an error, the event is not written.
        """
        with self._lock_file():
            fragment = self._read_new_lines()
            if fragment:
                self._repair_torn_line(fragment)
            return self._write_entry(event, prepare=prepare)

    def close(self) -> None:
        """Close the file. A second call does nothing."""
        with self._thread_lock:
            if self._file >= 0:
                os.close(self._file)
                self._file = -1

    def __enter__(self) -> Journal:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    @contextmanager
    def _lock_file(self) -> Iterator[None]:
        """Keep other threads and processes from writing during the `with` block. An OSError becomes a RecordError."""
        with self._thread_lock:
            try:
                fcntl.flock(self._file, fcntl.LOCK_EX)
                try:
                    yield
                finally:
                    fcntl.flock(self._file, fcntl.LOCK_UN)
            except OSError as error:
                raise self._build_write_error(error) from error

    def _read_new_lines(self) -> bytes:
        """Move the position past the lines that others have appended. Return the incomplete last line, if any.

        Raises RecordError if the file has become shorter.
        """
        size = os.fstat(self._file).st_size
        if size < self._end:
            raise RecordError(
                f"{self.path}: the journal was truncated from {self._end} to {size} bytes while it was in use",
                "keep the directory as it is, find out what truncated the file, and start a new rollout",
            )
        *lines, fragment = _read_range(self._file, self._end, size).split(b"\n")
        for line in lines:
            self._advance_position(line)
        return fragment

    def _repair_torn_line(self, fragment: bytes) -> None:
        """Terminate the incomplete last line `fragment` with a newline, and move the position past it.

        Unless the fragment is a whole entry, a `torn_line` entry follows it. If the write fails, the position is
        restored.
        """
        position = self._end, self._lines, self._last
        hash_before = self._last
        self._advance_position(fragment)
        try:
            if _parse_entry(fragment) is None:
                torn = {"event": "torn_line", "line": self._lines, "bytes": len(fragment), "before": hash_before}
                self._write_entry(torn, first=b"\n")
            else:  # only the newline is missing
                self._append_bytes(b"\n")
        except BaseException:
            self._end, self._lines, self._last = position
            raise

    def _write_entry(
        self, event: Mapping[str, Any], first: bytes = b"", prepare: Callable[[bytes], None] | None = None
    ) -> Entry:
        """Append an event as the next entry of the chain, move the position past it, and return the entry.

        `first` is written before the line, in the same write. For `prepare` see `append`.
        """
        entry: Entry = {"seq": self._lines + 1, "time": utc_now(), "prev": self._last, **event}
        line = json.dumps(entry, ensure_ascii=False, default=str).encode()
        if prepare is not None:
            prepare(_read_range(self._file, 0, self._end) + line + b"\n")
        self._append_bytes(first + line + b"\n")
        self._advance_position(line)
        return entry

    def _append_bytes(self, content: bytes) -> None:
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

    def _advance_position(self, line: bytes) -> None:
        """Move the position past `line`, which is given without its newline. The file is not touched."""
        self._end += len(line) + 1
        self._lines += 1
        self._last = sha256(line)

    def _build_write_error(self, error: OSError) -> RecordError:
        return RecordError(
            f"{self.path}: cannot write the journal: {error.strerror or error}",
            "free disk space or correct the permissions, then repeat this command; no change is made without a record",
        )


class Tail:
    """A reader that follows a journal while other processes write to it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._end = 0

    def read(self) -> list[Entry]:
        """Return the entries that were appended since the last call. An incomplete line is left for the next call."""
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
        self.parsed = [_parse_entry(line) for line in self.lines]
        self.entries = [entry for entry in self.parsed if entry is not None]


def entries(text: bytes) -> list[Entry]:
    """Return the entries in the text of a journal. Lines that are torn or not an entry are skipped."""
    return ParsedJournal(text).entries


def backwards(text: bytes) -> Iterator[Entry]:
    """Yield the same entries as `entries`, the last one first. A line is parsed only when its entry is asked for."""
    end = text.rfind(b"\n")
    while end >= 0:
        before = text.rfind(b"\n", 0, end)
        if (entry := _parse_entry(text[before + 1 : end])) is not None:
            yield entry
        end = before


def verify(path: Path, last: object = None, text: bytes | None = None) -> list[Fault]:
    """Return the faults of a journal, as `faults_of` does.

    `text` is the content of the file, if it was already read. Raises the same errors as `files.read`.
    """
    return faults_of(path, ParsedJournal(files.read(path) if text is None else text), last)


def faults_of(path: Path, content: ParsedJournal, last: object = None) -> list[Fault]:
    """Check the hash chain of the journal `path`, whose text is `content`. Return its faults in the order of lines.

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
                messages[number] = _describe_broken_link(number, entry["seq"], follower["seq"]) if entry else "modified"
        elif number == len(lines) and last not in (None, sha256(line)):
            messages[number] = "modified, or the lines after it were removed"
    faults = []
    for number, message in messages.items():
        line_with_hash = number + 2 if number + 1 in torn else number + 1
        if line_with_hash not in messages:
            faults.append(Fault(path, number, message))
    first = parsed[0] if parsed else None
    if not faults and first and (first.get("prev"), first["seq"]) != (GENESIS, 1):
        faults.append(Fault(path, 1, "the lines before it were removed"))
    return [*faults, *torn_end(path, content.text)]


def torn_end(path: Path, text: bytes) -> list[Fault]:
    """Return a fault for an incomplete last line, else an empty list. The next append adds a `torn_line` entry."""
    fragment = text[text.rfind(b"\n") + 1 :]
    message = f"torn: {len(fragment)} bytes without a newline, as after a power loss"
    return [Fault(path, text.count(b"\n") + 1, message)] if fragment else []


def _describe_broken_link(number: int, seq: int, following: int) -> str:
    """Return why the line after line `number` lacks its hash: a line was modified, or lines were inserted or removed.

    `seq` and `following` are the sequence numbers that these two lines state.
    """
    if seq != number or following == number + 1:
        return "modified"
    if following <= number:
        return "lines were inserted after it"
    if following == number + 2:
        return f"line {number + 1} was removed after it"
    return f"lines {number + 1} to {following - 1} were removed after it"


def _parse_entry(line: bytes) -> Entry | None:
    """Return the entry in a line; None unless it is a JSON object with `seq` and `event`."""
    try:
        entry = fast_json.loads(line)
    except ValueError, RecursionError:  # incomplete, not UTF-8, or nested more deeply than any entry
        return None
    is_entry = isinstance(entry, dict) and isinstance(entry.get("seq"), int) and isinstance(entry.get("event"), str)
    return entry if is_entry else None


def _read_range(file: int, start: int, end: int) -> bytes:
    """Return the bytes from offset `start` up to `end` of an open file, without moving its file offset."""
    pieces = []
    while start < end and (piece := os.pread(file, end - start, start)):
        pieces.append(piece)
        start += len(piece)
    return b"".join(pieces)
