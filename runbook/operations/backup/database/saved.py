"""Read the part `database` of a backup: a catalog and one file per table, or in format 1 the output of mysqldump."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from runbook._util.decoding import from_builtins
from runbook._util.wording import first
from runbook.errors import BackupError, HostDiskFull, StepFailed
from runbook.events import Note
from runbook.services.mysql.accounts import Accounts
from runbook.services.mysql.console import SqlConsole, SqlFailed
from runbook.services.mysql.dump_contents import DumpContents
from runbook.services.mysql.items import ItemState, RowSum, SqlItem, encoded
from runbook.services.mysql.rows import row_sum
from runbook.store import Backup

CATALOG = "database/catalog.json"
ACCOUNTS = "database/accounts.json"
PROGRAMS = "database/programs.sql"
DUMP = "database/dump.sql"
"""The entry of format 1."""


@dataclass
class SavedCatalog:
    """The content of `CATALOG`.

    spared: the items that the server had and the backup has not, which a restore leaves as they are.
    uncovered: what the backup does not carry, for the operator.
    scope: the items that a backup for undoing covers. None: all in its databases.
    """

    version: str
    items: list[ItemState]
    spared: list[str] = field(default_factory=list)
    uncovered: list[str] = field(default_factory=list)
    scope: list[SqlItem] | None = None


def entry_of(item: SqlItem) -> str:
    """Return the entry of a database or a table. Characters other than letters, digits, `_` and `-` become `%XX`."""
    database, name = _escape_file_name(item.database), _escape_file_name(item.name)
    return f"database/{database}/tables/{name}.sql" if name else f"database/{database}/database.sql"


def _escape_file_name(name: str) -> str:
    return re.sub(r"[^\w-]", lambda match: "%" + encoded(match[0]).hex("%").upper(), name)


class SavedDatabase:
    """The MySQL items, rows and accounts of one backup. Methods raise BackupError."""

    is_exact = True
    """Whether its checksums come from the server that was saved."""

    def __init__(self, backup: Backup, catalog: SavedCatalog) -> None:
        self.backup = backup
        self.catalog = catalog
        self.items = {state.item: state for state in catalog.items}
        self.accounts: Accounts = backup.json(ACCOUNTS)
        self._spared = set(catalog.spared)
        self._scope = set(catalog.scope or ())

    @staticmethod
    def of(backup: Backup) -> SavedDatabase:
        """Read the catalog, or all of a dump of format 1."""
        if CATALOG not in backup.manifest.entries:
            return _SavedDump(backup)
        try:
            return SavedDatabase(backup, from_builtins(backup.json(CATALOG), SavedCatalog))
        except ValueError as error:
            raise BackupError(f"backup {backup.id} is damaged: {CATALOG}: {error}", "use another backup") from error

    def covers(self, item: SqlItem) -> bool:
        """Return whether the backup has the item, or shows that it did not exist."""
        if str(item) in self._spared:
            return False
        if self.catalog.scope is not None:
            return item in self._scope
        return SqlItem("database", item.database) in self.items

    def entry(self, table: SqlItem) -> str:
        """Return the entry with the rows of a table."""
        return entry_of(table)

    def rows(self, table: SqlItem) -> Iterator[bytes]:
        """Yield the INSERT statements of a table. Ask for the tables in the order of `items`."""
        skipped = self._get_table_fact(table, "rows_at")
        for chunk in self.backup.chunks(self.entry(table)):
            yield chunk[skipped:]
            skipped = max(0, skipped - len(chunk))

    def room(self, table: SqlItem) -> int:
        """Return an estimate of the bytes that the table takes in a server."""
        return max(self._get_table_fact(table, "on_disk"), self.backup.entry(self.entry(table)).size)

    def longest(self, table: SqlItem) -> int:
        """Return the approximate size in bytes of the table's longest INSERT statement."""
        return self._get_table_fact(table, "longest")

    def measure(self, console: SqlConsole, state: ItemState) -> RowSum:
        """Return a table's row count and checksum on a server, comparable with the saved ones. Raises SqlFailed."""
        return row_sum(console, state.item, state.columns)

    def server_sum(self, state: ItemState) -> RowSum | None:
        """Return the `row_sum` of a table at its last `measure`."""
        return state.total

    def limits(self, states: list[ItemState]) -> list[str]:
        """Describe what a comparison of these items leaves out."""
        limits = []
        if names := _name_matching_tables(states, r"` json\b"):
            limits.append(f"JSON is saved and compared as text, without SQL types such as DATE inside it: {names}")
        if names := _name_matching_tables(states, r" GENERATED ALWAYS "):
            limits.append(Note.detail(f"generated columns are computed again, and not compared: {names}"))
        return limits

    def _get_table_fact(self, table: SqlItem, name: str) -> int:
        return int(self.backup.entry(self.entry(table)).facts[name])


class _SavedDump(SavedDatabase):
    """Format 1 has no checksums of the server, so rows can only be compared as mysqldump prints them."""

    is_exact = False

    def __init__(self, backup: Backup) -> None:
        self._dump = dump = DumpContents(backup.chunks(DUMP))
        invalid = re.findall(r"^MySQL's (view .*): it is invalid$", "\n".join(backup.manifest.uncovered), re.MULTILINE)
        super().__init__(backup, SavedCatalog(dump.version, list(dump.items.values()), invalid, dump.uncovered))
        self._chunks: Iterator[bytes] | None = None
        self._chunk = b""
        self._offset = 0  # of `_chunk`
        self._server_sums: dict[SqlItem, RowSum] = {}

    def entry(self, table: SqlItem) -> str:
        return DUMP

    def rows(self, table: SqlItem) -> Iterator[bytes]:
        """Yield a table's INSERT statements from the dump. Reading goes on from the last table, or else restarts."""
        span = self._dump.spans.get(table)
        if span is None:
            return
        if self._chunks is None or span.start < self._offset:
            self._chunks, self._chunk, self._offset = self.backup.chunks(DUMP), b"", 0
        while True:
            yield self._chunk[max(0, span.start - self._offset) : span.stop - self._offset]
            if self._offset + len(self._chunk) >= span.stop:
                return
            self._offset += len(self._chunk)
            self._chunk = next(self._chunks)

    def room(self, table: SqlItem) -> int:
        return 2 * len(self._dump.spans.get(table, ()))  # for the indexes

    def longest(self, table: SqlItem) -> int:
        return self._dump.longest

    def measure(self, console: SqlConsole, state: ItemState) -> RowSum:
        """Run mysqldump on a table, and return the count and checksum of its output. Store the server's own sum."""
        # This also raises the server's own error for a corrupt table.
        self._server_sums[state.item] = row_sum(console, state.item, state.columns)
        try:
            dumped = DumpContents(console.server.dump(state.item), state.item.database).items.get(state.item)
        except HostDiskFull:
            raise
        except StepFailed as error:
            raise SqlFailed(str(state.item), 0, error.message) from error
        if dumped is None or dumped.total is None:
            raise SqlFailed(str(state.item), 0, "it is missing from the output of mysqldump")
        return dumped.total

    def server_sum(self, state: ItemState) -> RowSum | None:
        return self._server_sums.get(state.item)

    def limits(self, states: list[ItemState]) -> list[str]:
        limits = [
            "this backup has format 1, without checksums of the server: rows are compared as mysqldump prints them, "
            "which hides characters that Unicode lacks, and emoji or bytes in defaults"
        ]
        if names := _name_matching_tables(states, r"` float\b"):
            limits.append(Note.warning(f"it has only six digits of each FLOAT, and a restore rounds them: {names}"))
        return limits


def _name_matching_tables(states: list[ItemState], pattern: str) -> str:
    return first([state.item.path for state in states if state.has_rows and re.search(pattern, state.statement)], 10)
