"""Save MySQL: the rows of all tables and the server's checksums of them, from one snapshot.

A snapshot covers neither names nor definitions. So the transaction first locks every table against DDL, and only then
takes its snapshot: in the other order, a RENAME in between would put the rows of one moment under the names of another.
The catalog is read before the locks and again after the snapshot. If they differ, or if a table fails, which ends the
session, the backup begins again.

Sources: 'Metadata Locking' and 'Consistent Nonlocking Reads' of MySQL 5.7.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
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
    """Return the line for a summary."""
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
        """Add the entries, and return the summary (`Part.save`)."""
        while True:
            states = self._listed()
            before = {item: state.described for item, state in states.items()}
            for item, state in states.items():
                state.problem = state.problem or self._problems.get(item, "")
                self._reader.read(self._console, state)
            if not may_lock:
                for state in without_transactions(states.values()):
                    state.problem = f"its engine is {state.engine}, which has no snapshots: {_LOCK_HINT}"
            lock = bool(without_transactions(states.values()))
            is_saved = self._save_tables(states, before, lock)
            for item, state in states.items():
                if item.kind == "table" and (state.problem or not is_saved):
                    self._writer.entries.pop(entry_of(item), None)
            if is_saved and self._scope is None:
                # Under the locks: a table that a waiting RENAME moves afterwards can look as if it had lost its file.
                self._never_saved = list(never_saved(self._console))
            self._console.rows("ROLLBACK;\nUNLOCK TABLES;")
            if is_saved:
                return self._finish(states, lock)

    def _listed(self) -> ItemStates:
        states = list_items(self._console, self._scope or ())
        if self._scope is None:
            return states
        wanted = {*self._scope, *(SqlItem("database", item.database) for item in self._scope)}
        return {item: state for item, state in states.items() if item in wanted}

    def _save_tables(self, states: ItemStates, before: dict[SqlItem, str], lock: bool) -> bool:
        """Return whether all were saved from one snapshot, at which the catalog was as `before`."""
        console = self._console
        sizes = table_sizes(console)
        console.announce("lock MySQL's tables" if lock else "take a snapshot of MySQL")
        if lock:
            console.rows(_LOCK)
        else:
            console.rows(_LIMIT_SILENCE)
        console.rows(_BEGIN)
        altered: list[SqlItem] = []

        def hold(state: ItemState) -> None:
            if not hold_definition(console, state):
                altered.append(state.item)

        # In the order of their names, in which DDL locks tables too, so that the two do not deadlock.
        tables = [state for state in states.values() if state.has_rows]
        transactional = [state for state in tables if state.engine == "InnoDB" and not state.problem]
        return (
            self._for_each(tables, hold)
            and self._take_snapshot(transactional[:1], lock)
            and self._is_steady(states, before, altered)
            and self._for_each(tables, lambda state: self._save_table(state, sizes.get(state.item, 0)))
        )

    def _take_snapshot(self, tables: Collection[ItemState], lock: bool) -> bool:
        """Read from `tables`, which fixes the snapshot, and note the position of the binary log. Like `_for_each`."""
        console = self._console

        def read(state: ItemState) -> None:
            console.rows(f"SELECT 1 FROM {state.item.sql} LIMIT 1;")

        self._position, self._no_position = None, ""
        if self._scope is not None or not is_logging(console):
            return self._for_each(tables, read)
        if lock:
            self._position = read_position(console)
            return self._for_each(tables, read)
        is_taken = True
        try:
            with paused_commits(console) as position:
                is_taken = self._for_each(tables, read)
        except PositionUnknown as error:
            self._no_position = f"position in the binary log: {error}"
            return is_taken and self._for_each(tables, read)
        self._position = position
        return is_taken

    def _for_each(self, tables: Iterable[ItemState], action: Callable[[ItemState], None]) -> bool:
        """Call `action` for the tables without a problem. Return False if one fails, which ends the transaction."""
        for state in tables:
            if state.problem:
                continue
            try:
                action(state)
            except SqlFailed as error:
                if error.number in _TRANSIENT and self._retries:
                    self._retries = 0 if error.number in LOST else self._retries - 1  # it may crash the server
                else:
                    self._problems[state.item] = error.reason
                return False
        return True

    def _save_table(self, state: ItemState, on_disk: int) -> None:
        item, console = state.item, self._console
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

    def _is_steady(self, states: ItemStates, before: dict[SqlItem, str], altered: list[SqlItem]) -> bool:
        """Return whether the catalog is as `before`. At the last try, the items that have changed fail instead."""
        after = self._listed()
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

    def _finish(self, states: ItemStates, lock: bool) -> dict[str, Any]:
        console, writer = self._console, self._writer
        for item, state in states.items():
            if state.engine == SEQUENCE:  # it must be ahead of the numbers in the rows
                self._reader.read(console, state)
            for outer in (SqlItem("database", item.database), state.owner):
                if not state.problem and (outer not in states or states[outer].problem) and self._is_wanted(outer):
                    state.problem = f"{outer} is not saved"
        self.saved = saved = {item: state for item, state in states.items() if not state.problem}
        problems = {str(item): state.problem for item, state in states.items() if state.problem}
        uncovered = [f"{item}: {text}" for item, text in problems.items() if text == INVALID]
        uncovered += [f"{item}: {text}" for item, state in saved.items() for text in state.uncovered]
        accounts: Accounts = {}
        if self._scope is None:
            accounts, unread = read_accounts(console)
            problems |= {f"account {name}": reason for name, reason in unread.items()}
            uncovered += self._never_saved
            proxies = (name for name, lines in accounts.items() if any(line.startswith(PROXY) for line in lines))
            uncovered += [f"account {name}: its PROXY grant, which root@localhost must give" for name in proxies]
        scope = None if self._scope is None else sorted(self._scope)
        catalog = SavedCatalog(server_version(console), list(saved.values()), sorted(problems), uncovered, scope)
        writer.add_json(CATALOG, asdict(catalog))
        writer.add_json(ACCOUNTS, accounts if scope is None else self._grantees(saved))
        writer.uncovered += [f"MySQL's {text}" for text in (*uncovered, self._no_position) if text]
        return {
            "text": described(saved, lock),
            "databases": [item.database for item in saved if item.kind == "database"],
            "locked": lock,
            "rows": {item.path: state.total.rows for item, state in saved.items() if state.total},
            "binary_log": self._position and asdict(self._position),
            "holds": sorted([*map(str, saved), *(f"account {name}" for name in accounts)]),
            "empty": sorted(str(item) for item, state in saved.items() if state.total and not state.total.rows),
            "lacks": {item: text for item, text in problems.items() if text != INVALID},
            "unfinished": bool(RestoreLeftovers.read(console).items),
            "joined": {"dump.sql": self._save_scripts(saved)},
        }

    def _grantees(self, saved: ItemStates) -> Accounts:
        """Return the accounts that lose a grant when the saved routines are dropped."""
        routines = [item for item in saved if item.kind in ("function", "procedure")]
        accounts = read_accounts(self._console)[0] if routines else {}
        return {
            name: lines for name, lines in accounts.items() if any(grants_on(item, {name: lines}) for item in routines)
        }

    def _is_wanted(self, item: SqlItem) -> bool:
        return self._scope is None or item in self._scope or item.kind == "database"

    def _save_scripts(self, saved: ItemStates) -> list[str]:
        """Add the entries that a load by hand needs besides the tables, and return all in the order of that load."""
        names, programs = [], [SETTINGS]
        databases = {item.database: state for item, state in saved.items() if item.kind == "database"}
        for name, database in databases.items():
            tables = [state for item, state in saved.items() if item[:2] == ("table", name)]
            creation = database.statement.replace("DATABASE", "DATABASE IF NOT EXISTS", 1)
            without_rows = "".join(state.script("") for state in tables if not state.has_rows)
            text = f"{SETTINGS}{creation};\nUSE {identifier(name)};\n{without_rows}"
            self._writer.add(entry_of(database.item), [encoded(text)])
            names += [entry_of(database.item), *(entry_of(state.item) for state in tables if state.has_rows)]
        for state in creation_order(saved.values()):
            if state.item.kind not in ("database", "table"):
                programs.append(state.script(databases[state.item.database].collation))
        self._writer.add(PROGRAMS, map(encoded, programs))
        return [*names, PROGRAMS]
