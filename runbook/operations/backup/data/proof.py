"""Prove the databases of SQLite in a backup: each is unpacked on this machine with its journal, and checked."""

import sqlite3
import tarfile
import tempfile
from collections.abc import Collection, Iterator
from contextlib import closing
from itertools import chain
from pathlib import Path, PurePosixPath

from runbook._util.chunks import ChunkReader
from runbook._util.hashing import sha256
from runbook._util.wording import first, plural
from runbook.engine.checks import CheckOutcome
from runbook.errors import BackupError
from runbook.operations.backup.archives import extents, members
from runbook.operations.backup.data.volumes import DataOrigin
from runbook.places.files import SQLITE, name_databases, split_journal
from runbook.store import Backup

_PIECE = 1 << 20


def prove_sqlite(backup: Backup) -> CheckOutcome:
    """Check every database of SQLite in the part `data`, except those for which a dump stands. Raises BackupError."""
    summary = backup.manifest.parts["data"]
    verdicts: dict[str, CheckOutcome] = {}
    replaced: list[str] = []
    for entry in backup.names("data/"):
        origin = DataOrigin.of(backup, entry)
        item = origin.name.item
        dumped = [] if item in summary.get("lacks", {}) else summary.get("changed", {}).get(item, [])
        replaced += name_databases(dumped)
        if origin.is_file and dumped:
            continue
        try:
            with tempfile.TemporaryDirectory(prefix="runbook-proof-", dir="/var/tmp") as directory:
                for path, file in _unpack_databases(backup, entry, Path(directory), dumped).items():
                    verdicts[str(origin.name) if origin.is_file else f"{origin.name}/{path}"] = _check_database(file)
        except (OSError, sqlite3.OperationalError) as error:
            message = f"the databases of {origin.name} could not be checked in /var/tmp: {error}"
            raise BackupError(message, "check that this machine has room there") from error
    unchecked = [f"{name} ({item.text})" for name, item in verdicts.items() if not item.evaluated]
    if faults := [f"{name}: {item.text}" for name, item in verdicts.items() if item.evaluated and not item.holds]:
        hint = "repair the database in its app, or give the app an entry in backups.before_copy or backups.pause"
        return CheckOutcome(False, f"corrupt: {first(faults, 5)}", hint=hint, final=True)
    text = f"{plural(len(verdicts) - len(unchecked), 'database')} of SQLite passed the integrity check"
    if unchecked:
        text += f"; only its app can check {first(unchecked, 3)}"
    if replaced:
        text += f"; not checked, because a dump stands for it: {first(replaced, 3)}"
    return CheckOutcome(True, text)


def _unpack_databases(
    backup: Backup, entry: str, directory: Path, skipped: Collection[str]
) -> dict[PurePosixPath, Path]:
    """Write an archive's databases and journals into `directory`. Return the file of each database by its path."""
    skipped = name_databases(skipped)
    databases = {}
    for path, member, content in members(backup.chunks(entry), entry):
        stem, ending = split_journal(str(path))
        if content is None or stem in skipped:
            continue
        head = next(content, b"")
        file = directory / (sha256(stem.encode(errors="surrogateescape")) + ending)
        if ending or head.startswith(SQLITE):
            _write_member(file, member, chain([head], content))
        if head.startswith(SQLITE):
            databases[path] = file
    return databases


def _write_member(file: Path, member: tarfile.TarInfo, content: Iterator[bytes]) -> None:
    reader = ChunkReader(content)
    with file.open("xb") as target:
        for start, length in extents(member):
            target.seek(start)
            while data := reader.read(min(start + length - target.tell(), _PIECE)):
                target.write(data)
        target.truncate(int(member.pax_headers.get("GNU.sparse.size", member.size)))


def _check_database(file: Path) -> CheckOutcome:
    """Check a database. Raises OperationalError for a fault of this machine, such as a full disk."""
    try:
        with closing(sqlite3.connect(file)) as database:
            database.executescript("PRAGMA trusted_schema = OFF; PRAGMA ignore_check_constraints = ON")
            (verdict,) = database.execute("PRAGMA integrity_check(1)").fetchone()
    except sqlite3.OperationalError as error:
        if not error.sqlite_errorname.startswith("SQLITE_ERROR"):
            raise
        return CheckOutcome.not_evaluated(str(error))  # an index needs a collation or a function of the app
    except sqlite3.DatabaseError as error:
        verdict = str(error)
    return CheckOutcome(verdict == "ok", " ".join(verdict.split()))
