"""Save MySQL: the rows of all tables and the server's checksums of them, from one snapshot.

A snapshot covers neither names nor definitions. So the transaction first locks every table against DDL, and only then
takes its snapshot: in the other order, a RENAME in between would put the rows of one moment under the names of another.
The catalog is read before the locks and again after the snapshot. If they differ, or if a table fails, which ends the
session, the backup begins again.

Sources: 'Metadata Locking' and 'Consistent Nonlocking Reads' of MySQL 5.7.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import asdict
from itertools import chain
from typing import Any

import msgspec

from runbook._util.wording import first, plural
from runbook.errors import BackupError
from runbook.operations.backup.database.reading import ItemReader
from runbook.operations.backup.database.saved import ACCOUNTS, CATALOG, PROGRAMS, SavedCatalog, entry_of
from runbook.services.mysql.accounts import PROXY, Accounts, grants_on, read_accounts
from runbook.services.mysql.binary_log import LogPosition, PositionUnknown, is_logging, paused_commits, read_position
from runbook.services.mysql.catalog import INVALID, list_items, never_saved, server_version, table_sizes
from runbook.services.mysql.console import LOST, SqlConsole, SqlFailed
from runbook.services.mysql.definitions import hold_definition
from runbook.services.mysql.items import (
    SEQUENCE,
    SETTINGS,
    ItemState,
    ItemStates,
    SqlItem,
    creation_order,
    encoded,
    identifier,
)
from runbook.services.mysql.leftovers import RestoreLeftovers
from runbook.services.mysql.locks import HOLD_SILENCE
from runbook.services.mysql.rows import LARGEST_PACKET, RowDump, row_sum
from runbook.store import BackupWriter

_RETRIES = 2
"""How often a backup begins again because of something that may not happen twice."""
_TRANSIENT = (1054, 1146, 1213, 1412, *LOST)
"""The errors for a table that was altered, dropped or truncated, for a deadlock, and for a session that has ended."""
# If this machine falls silent, the server ends the session, so that clients do not wait for hours.
_LOCK = "SET net_write_timeout = 120, wait_timeout = 120;\nFLUSH LOCAL TABLES;\nFLUSH TABLES WITH READ LOCK;\n"
_LIMIT_SILENCE = f"SET net_write_timeout = {HOLD_SILENCE}, wait_timeout = {HOLD_SILENCE};\n"
_BEGIN = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ;\nSTART TRANSACTION;\n"
_LOCK_HINT = "add --lock-tables, which makes all writers wait during the dump, or convert such tables to InnoDB"


def without_transactions(states: Iterable[ItemState]) -> list[ItemState]:
    """Return the readable tables of which a transaction has no snapshot."""
    return [state for state in states if state.has_rows and not state.problem and state.engine not in ("", "InnoDB")]


def needs_lock(states: ItemStates, may_lock: bool) -> bool:
    """Return whether a backup would lock out writers. Raises BackupError if it would leave out tables instead."""
    names = [f"{state.item.path} ({state.engine})" for state in without_transactions(states.values())]
    if names and not may_lock:
        message = f"the backup would be partial, without these tables that are not InnoDB: {first(names, 10)}"
        raise BackupError(message, _LOCK_HINT)
    return bool(names)


def described(items: Collection[SqlItem], lock: bool) -> str:
    """Return the summary line: the numbers of tables and databases, and whether writers are locked out."""
    tables = plural(sum(item.kind in ("table", "view") for item in items), "table")
    databases = plural(sum(item.kind == "database" for item in items), "database")
    return f"{tables} in {databases}, {'locked against writers during the dump' if lock else 'in one transaction'}"


class DatabaseSaver:
    """Saves all items, or only those in `scope`."""

    def __init__(
        self, console: SqlConsole, reader: ItemReader, writer: BackupWriter, scope: Collection[SqlItem] | None = None
    ) -> None:
        self._console = console
        self._reader = reader
        self._writer = writer
        self._scope = scope
        self._problems: dict[SqlItem, str] = {}
        self._retries = _RETRIES
        self._never_saved: list[str] = []
        self._position: LogPosition | None = None
        self._no_position = ""  # why a server with a binary log gave none
        self.saved: ItemStates = {}

    def save(self, *, may_lock: bool) -> dict[str, Any]:
        """Add the database's entries to the writer, and return the summary (`Part.save`). Retry if a table fails."""
        while True:
            states = self._list_items_in_scope()
            before = {item: state.described for item, state in states.items()}
            self._read_definitions(states, may_lock)
            lock = bool(without_transactions(states.values()))
            is_saved = self._save_tables(states, before, lock)
            self._discard_failed_tables(states, is_saved)
            if is_saved and self._scope is None:
                # Under the locks: a table that a waiting RENAME moves afterwards can look as if it had lost its file.
                self._never_saved = list(never_saved(self._console))
            self._console.rows("ROLLBACK;\nUNLOCK TABLES;")
            if is_saved:
                return self._finish_backup(states, lock)

    def _read_definitions(self, states: ItemStates, may_lock: bool) -> None:
        """Read each item's definition into `states`. Set `problem` if it failed earlier or needs a forbidden lock."""
        for item, state in states.items():
            state.problem = state.problem or self._problems.get(item, "")
            self._reader.read(self._console, state)
        if not may_lock:
            for state in without_transactions(states.values()):
                state.problem = f"its engine is {state.engine}, which has no snapshots: {_LOCK_HINT}"

    def _discard_failed_tables(self, states: ItemStates, is_saved: bool) -> None:
        """Remove the entries of the tables with a problem, or of all tables if the backup begins again."""
        for item, state in states.items():
            if item.kind == "table" and (state.problem or not is_saved):
                self._writer.entries.pop(entry_of(item), None)

    def _list_items_in_scope(self) -> ItemStates:
        """List the server's items: all, or those of the scope and their databases."""
        states = list_items(self._console, self._scope or ())
        if self._scope is None:
            return states
        wanted = {*self._scope, *(SqlItem("database", item.database) for item in self._scope)}
        return {item: state for item, state in states.items() if item in wanted}

    def _save_tables(self, states: ItemStates, before: dict[SqlItem, str], lock: bool) -> bool:
        """Begin a transaction, with a global read lock if `lock`, and add each table to the backup from one snapshot.

        Return False if the backup must begin again: a table failed, or the catalog is no longer as `before`.
        """
        console = self._console
        sizes = table_sizes(console)
        if lock:
            console.announce("lock MySQL's tables")
            console.rows(_LOCK)
        else:
            console.announce("take a snapshot of MySQL")
            console.rows(_LIMIT_SILENCE)
        console.rows(_BEGIN)

        # In the order of their names, in which DDL locks tables too, so that the two do not deadlock.
        tables = [state for state in states.values() if state.has_rows]
        transactional = [state for state in tables if state.engine == "InnoDB" and not state.problem]
        altered = self._hold_definitions(tables)
        if altered is None:
            return False
        if not self._pin_snapshot(transactional[:1], lock):
            return False
        if not self._accept_catalog(states, before, altered):
            return False
        return self._run_for_each_table(tables, lambda state: self._save_table(state, sizes.get(state.item, 0)))

    def _hold_definitions(self, tables: Iterable[ItemState]) -> list[SqlItem] | None:
        """Lock the tables against DDL. Return those altered since they were read; on a failure, record it: None."""
        altered = []
        for state in tables:
            if state.problem:
                continue
            try:
                is_unchanged = hold_definition(self._console, state)
            except SqlFailed as error:
                self._record_failure(state.item, error)
                return None
            if not is_unchanged:
                altered.append(state.item)
        return altered

    def _pin_snapshot(self, tables: Collection[ItemState], lock: bool) -> bool:
        """Pin the transaction's snapshot by reading a row of each table. Return False if a read fails.

        For a full backup, also store the binary log's position, or why it is unknown.
        """
        console = self._console

        def read(state: ItemState) -> None:
            console.rows(f"SELECT 1 FROM {state.item.sql} LIMIT 1;")

        self._position = None
        self._no_position = ""
        if self._scope is not None or not is_logging(console):
            return self._run_for_each_table(tables, read)
        if lock:
            self._position = read_position(console)
            return self._run_for_each_table(tables, read)
        is_taken = True
        try:
            with paused_commits(console) as position:
                is_taken = self._run_for_each_table(tables, read)
        except PositionUnknown as error:
            self._no_position = f"position in the binary log: {error}"
            return is_taken and self._run_for_each_table(tables, read)
        self._position = position
        return is_taken

    def _run_for_each_table(self, tables: Iterable[ItemState], action: Callable[[ItemState], None]) -> bool:
        """Call `action` for the tables without a problem. If one fails, record that, and return False at once."""
        for state in tables:
            if state.problem:
                continue
            try:
                action(state)
            except SqlFailed as error:
                self._record_failure(state.item, error)
                return False
        return True

    def _record_failure(self, table: SqlItem, error: SqlFailed) -> None:
        """Spend a retry on a table that has failed, or leave it out of the next try. Raises HostDiskFull."""
        self._console.raise_if_full()
        if error.number not in _TRANSIENT or not self._retries:
            self._problems[table] = error.reason
        elif error.number in LOST:  # the table may crash the server, so it gets only one more try
            self._retries = 0
        else:
            self._retries -= 1

    def _save_table(self, state: ItemState, on_disk: int) -> None:
        """Add a table's definition and rows to the backup. Store its checksum, and any problem, in `state`."""
        item = state.item
        console = self._console
        console.announce(f"sum up {item}")
        state.total = total = row_sum(console, item, state.columns)
        console.announce(f"save {item}")
        head = encoded(f"{SETTINGS}DROP TABLE IF EXISTS {identifier(item.name)};\n{state.statement};\n")
        rows = RowDump(console, item, state.columns)
        entry = self._writer.add(entry_of(item), chain([head], rows))
        facts = {"rows_at": len(head), "longest": rows.longest, "on_disk": on_disk}
        self._writer.entries[entry_of(item)] = msgspec.structs.replace(entry, facts=facts)
        if rows.rows != total.rows:
            state.problem = f"the server counts {plural(total.rows, 'row')}, and returned {rows.rows:,}"
        elif rows.longest > LARGEST_PACKET:
            state.problem = "a row is longer than the 1 GB that a server can load"
        elif total.inexact:
            state.uncovered.append(f"the exact JSON of {plural(total.inexact, 'row')}, whose text parses differently")

    def _accept_catalog(self, states: ItemStates, before: dict[SqlItem, str], altered: list[SqlItem]) -> bool:
        """Return False, and spend a retry, if the catalog differs from `before` or tables were `altered`.

        With no retry left, set `problem` for the changed items in `states`, and return True.
        """
        after = self._list_items_in_scope()
        changed = [item for item, state in after.items() if state.described != before.get(item)]
        changed += before.keys() - after.keys()
        changed += altered
        if changed and self._retries:
            self._retries -= 1
            return False
        for item in changed:
            if item in after and not (item.kind == "database" and item in states):
                states.setdefault(item, after[item]).problem = "it was created or altered during the backup"
        return True

    def _finish_backup(self, states: ItemStates, lock: bool) -> dict[str, Any]:
        """Add the catalog, the accounts and the scripts to the backup, set `saved`, and return the summary."""
        for state in states.values():
            if state.engine == SEQUENCE:  # it must be ahead of the numbers in the rows
                self._reader.read(self._console, state)
            if not state.problem:
                state.problem = self._describe_unsaved_owner(state, states)
        self.saved = {item: state for item, state in states.items() if not state.problem}
        problems = {str(item): state.problem for item, state in states.items() if state.problem}
        uncovered = _describe_uncovered_items(self.saved, problems)

        accounts: Accounts = {}
        if self._scope is None:
            accounts, unread = read_accounts(self._console)
            problems |= {f"account {name}": reason for name, reason in unread.items()}
            uncovered += self._never_saved
            uncovered += _describe_proxy_grants(accounts)

        self._save_catalog(problems, uncovered)
        self._writer.add_json(ACCOUNTS, accounts if self._scope is None else self._read_routine_grantees(self.saved))
        self._writer.uncovered += [f"MySQL's {text}" for text in (*uncovered, self._no_position) if text]
        summary = self._build_summary(accounts, problems, lock)
        summary["joined"] = {"dump.sql": self._save_scripts(self.saved)}
        return summary

    def _describe_unsaved_owner(self, state: ItemState, states: ItemStates) -> str:
        """Return the problem of an item whose database or table is not saved; empty if both are."""
        for owner in (SqlItem("database", state.item.database), state.owner):
            is_saved = owner in states and not states[owner].problem
            if self._is_wanted(owner) and not is_saved:
                return f"{owner} is not saved"
        return ""

    def _save_catalog(self, problems: Mapping[str, str], uncovered: list[str]) -> None:
        scope = None if self._scope is None else sorted(self._scope)
        version = server_version(self._console)
        catalog = SavedCatalog(version, list(self.saved.values()), sorted(problems), uncovered, scope)
        self._writer.add_json(CATALOG, asdict(catalog))

    def _build_summary(self, accounts: Accounts, problems: Mapping[str, str], lock: bool) -> dict[str, Any]:
        """Return the part's summary for the manifest (`Part.save`)."""
        rows = {item: state.total.rows for item, state in self.saved.items() if state.total}
        return {
            "text": described(self.saved, lock),
            "databases": [item.database for item in self.saved if item.kind == "database"],
            "locked": lock,
            "rows": {item.path: count for item, count in rows.items()},
            "binary_log": asdict(self._position) if self._position else None,
            "holds": sorted([*map(str, self.saved), *(f"account {name}" for name in accounts)]),
            "empty": sorted(str(item) for item, count in rows.items() if not count),
            "lacks": {item: text for item, text in problems.items() if text != INVALID},
            "unfinished": bool(RestoreLeftovers.read(self._console).items),
        }

    def _read_routine_grantees(self, saved: ItemStates) -> Accounts:
        """Return the accounts that lose a grant when the saved routines are dropped."""
        routines = [item for item in saved if item.kind in ("function", "procedure")]
        accounts = read_accounts(self._console)[0] if routines else {}
        return {
            name: lines for name, lines in accounts.items() if any(grants_on(item, {name: lines}) for item in routines)
        }

    def _is_wanted(self, item: SqlItem) -> bool:
        return self._scope is None or item in self._scope or item.kind == "database"

    def _save_scripts(self, saved: ItemStates) -> list[str]:
        """Add the scripts that a manual load needs besides the tables. Return all entry names in loading order."""
        names = []
        programs = [SETTINGS]
        databases = {item.database: state for item, state in saved.items() if item.kind == "database"}
        for name, database in databases.items():
            tables = [state for item, state in saved.items() if item[:2] == ("table", name)]
            creation = database.statement.replace("DATABASE", "DATABASE IF NOT EXISTS", 1)
            without_rows = "".join(state.build_sql("") for state in tables if not state.has_rows)
            text = f"{SETTINGS}{creation};\nUSE {identifier(name)};\n{without_rows}"
            self._writer.add(entry_of(database.item), [encoded(text)])
            names += [entry_of(database.item), *(entry_of(state.item) for state in tables if state.has_rows)]
        for state in creation_order(saved.values()):
            if state.item.kind not in ("database", "table"):
                programs.append(state.build_sql(databases[state.item.database].collation))
        self._writer.add(PROGRAMS, map(encoded, programs))
        return [*names, PROGRAMS]


def _describe_uncovered_items(saved: ItemStates, problems: Mapping[str, str]) -> list[str]:
    """Describe what no backup can hold: invalid items, and parts of saved ones."""
    invalid = [f"{item}: {text}" for item, text in problems.items() if text == INVALID]
    inexact = [f"{item}: {text}" for item, state in saved.items() for text in state.uncovered]
    return invalid + inexact


def _describe_proxy_grants(accounts: Accounts) -> list[str]:
    proxies = (name for name, lines in accounts.items() if any(line.startswith(PROXY) for line in lines))
    return [f"account {name}: its PROXY grant, which root@localhost must give" for name in proxies]
