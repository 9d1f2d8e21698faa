"""Attempts: a record that was closed as failed or died, and then continued.

The journal goes on after its entry `record_closed` with an entry `attempt_started`. The closing files (`CLOSING`) of
the earlier attempt N move to `attempts/N/`. Before a chapter runs again, its executed notebook moves there too. The
earlier `record.json` can still be verified: it contains the hash of the journal up to the end of that attempt, and the
hash of every file, even if the file was moved. So can the link that a later record has to it.
"""

import os
from pathlib import Path

from runbook.records import files, journal
from runbook.records.record import RECORD, REPORT, SEAL
from runbook.records.statement import STATEMENTS

DIRECTORY = "attempts"
CLOSING = (RECORD, SEAL, REPORT, *STATEMENTS)
"""The files that are written when a record is closed."""


def journals(text: bytes) -> list[bytes]:
    """Return the content that the journal had when each earlier attempt was closed, oldest first.

    `text` is the content of the journal. Raises ValueError if an attempt starts where no earlier one was closed.
    """
    earlier: list[bytes] = []
    if b'"attempt_started"' not in text:  # most journals: do not parse them again
        return earlier
    end, closed = 0, 0  # offsets after this line, and after the last `record_closed`
    for line in text.split(b"\n")[:-1]:
        end += len(line) + 1
        (event,) = [entry["event"] for entry in journal.entries(line + b"\n")] or ["torn_line"]
        if event == "record_closed":
            closed = end
        elif event == "attempt_started":
            if not closed:
                raise ValueError("an attempt starts, but the one before it was not closed")
            earlier.append(text[:closed])
            closed = 0
        elif event != "torn_line":
            closed = 0
    return earlier


def last_start(text: bytes) -> int:
    """Return the offset in the journal at which the last attempt begins; 0 for the first one."""
    earlier = journals(text)
    return len(earlier[-1]) if earlier else 0


def is_just_started(text: bytes) -> bool:
    """Return whether the last entry of the journal is `attempt_started`, ignoring torn lines.

    If the process was killed then, the closing files of the attempt before may not have been moved yet.
    """
    events = (entry["event"] for entry in journal.backwards(text) if entry["event"] != "torn_line")
    return next(events, None) == "attempt_started"


def move_closing_files(directory: Path, attempt: int) -> None:
    """Move the `CLOSING` files of an attempt to its directory. Files that were already moved are skipped."""
    for name in CLOSING:
        if os.path.lexists(directory / name):
            move(directory, name, attempt)


def move(directory: Path, name: str, attempt: int) -> None:
    """Move a file of a record to the directory of an attempt. Raises RecordError if that is not possible."""
    target = directory / DIRECTORY / str(attempt)
    with files.writing(target):
        target.mkdir(parents=True, exist_ok=True)
        os.replace(directory / name, target / name)
        for path in (target, target.parent, directory):
            files.sync_directory(path)


def directories(directory: Path) -> list[Path]:
    """Return the directories of the earlier attempts of a record, oldest first."""
    if not os.path.lexists(os.path.join(directory, DIRECTORY)):  # most records: a glob costs several times as much
        return []
    numbered = (path for path in (directory / DIRECTORY).glob("*") if path.name.isdecimal())
    return sorted(numbered, key=lambda path: int(path.name))


def place(directory: Path, name: str, attempt: int) -> Path:
    """Return where an attempt's file is: in the first `attempts/N/` from `attempt` on that has it, or in the record."""
    later = (path / name for path in directories(directory) if int(path.name) >= attempt)
    return next((path for path in later if os.path.lexists(path)), directory / name)
