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
from runbook.places.files import JOURNALS, SQLITE
from runbook.store import Backup

_PIECE = 1 << 20


def prove_sqlite(backup: Backup) -> CheckOutcome:
    """Check every database of SQLite in the part `data`, except those for which a dump stands. Raises BackupError."""
    summary = backup.manifest.parts["data"]
    faults, count = [], 0
    for entry in backup.names("data/"):
        origin = DataOrigin.of(backup, entry)
        item = origin.name.item
        dumped = [] if item in summary.get("lacks", {}) else summary.get("changed", {}).get(item, [])
        if origin.is_file and dumped:
            continue
        try:
            with tempfile.TemporaryDirectory(prefix="runbook-proof-", dir="/var/tmp") as directory:
                for path, file in _unpack_databases(backup, entry, Path(directory), dumped).items():
                    count += 1
                    if fault := _check_database(file):
                        faults.append(f"{origin.name}{'' if origin.is_file else f'/{path}'}: {fault}")
        except (OSError, sqlite3.OperationalError) as error:
            message = f"the databases of {origin.name} could not be checked in /var/tmp: {error}"
            raise BackupError(message, "check that this machine has room there") from error
    if faults:
        hint = "repair the database in its app, or give the app an entry in backups.before_copy or backups.pause"
        return CheckOutcome(False, f"corrupt: {first(faults, 5)}", hint=hint, final=True)
    return CheckOutcome(True, f"{plural(count, 'database')} of SQLite passed the integrity check")


def _unpack_databases(
    backup: Backup, entry: str, directory: Path, skipped: Collection[str]
) -> dict[PurePosixPath, Path]:
    """Write an archive's databases and journals into `directory`. Return the file of each database by its path."""
    skipped = {_split_journal(path)[0] for path in skipped}
    databases = {}
    for path, member, content in members(backup.chunks(entry), entry):
        stem, ending = _split_journal(str(path))
        if content is None or stem in skipped:
            continue
        head = next(content, b"")
        file = directory / (sha256(stem.encode(errors="surrogateescape")) + ending)
        if ending or head.startswith(SQLITE):
            _write_member(file, member, chain([head], content))
        if head.startswith(SQLITE):
            databases[path] = file
    return databases


def _split_journal(path: str) -> tuple[str, str]:
    """Return the path of the database to which a file belongs, and the ending by which it is a journal, if any."""
    ending = next((ending for ending in JOURNALS if path.endswith(ending)), "")
    return path.removesuffix(ending), ending


def _write_member(file: Path, member: tarfile.TarInfo, content: Iterator[bytes]) -> None:
    reader = ChunkReader(content)
    with file.open("xb") as target:
        for start, length in extents(member):
            target.seek(start)
            while data := reader.read(min(start + length - target.tell(), _PIECE)):
                target.write(data)
        target.truncate(int(member.pax_headers.get("GNU.sparse.size", member.size)))


def _check_database(file: Path) -> str:
    """Return what is wrong with a database; empty if it is intact. Raises OperationalError if it cannot be checked."""
    try:
        with closing(sqlite3.connect(file)) as database:
            database.execute("PRAGMA trusted_schema = OFF")
            try:
                (verdict,) = database.execute("PRAGMA integrity_check(1)").fetchone()
            except sqlite3.OperationalError:  # an index needs a collation or function of the app, so check the rest
                (verdict,) = database.execute("PRAGMA quick_check(1)").fetchone()
    except sqlite3.OperationalError:
        raise
    except sqlite3.DatabaseError as error:
        return str(error)
    return "" if verdict == "ok" else " ".join(verdict.split())
