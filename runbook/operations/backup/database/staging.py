"""Load saved tables into staging databases, and find every obstacle to their switch before any table is replaced."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from itertools import chain

from runbook.operations.backup.database.plan import DatabasePlan, row_difference
from runbook.operations.backup.database.saved import SavedDatabase
from runbook.services.mysql.catalog import ReferringKey
from runbook.services.mysql.console import SqlConsole, SqlFailed
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.items import SEQUENCE, ItemState, SqlItem, creation_order, encoded, identifier
from runbook.services.mysql.leftovers import lifted, staged
from runbook.services.mysql.rows import LARGEST_PACKET, row_sum


class Staging:
    """The staged tables of one restore. They have no foreign keys and no triggers yet."""

    def __init__(self, find: Callable[[], ContainedServer], saved: SavedDatabase) -> None:
        self._find = find
        self._saved = saved
        self._loads: dict[SqlItem, str] = {}  # why each load failed; empty if it did not

    def prepare(self, plan: DatabasePlan) -> dict[SqlItem, str]:
        """Create missing databases and sequences, and stage the plan's tables. Return why items cannot be restored."""
        with SqlConsole(self._find, changes=True, whole_requests=True) as console:
            reasons = _create_missing_containers(console, plan)
            console.close()  # only one script at a time changes a host
            with SqlConsole(self._find, changes=True) as loader:
                for item, state in plan.loaded.items():
                    if item not in self._loads:
                        self._loads[item] = self._stage_table(loader, state)
            for item in plan.loaded:
                reasons[item] = self._loads[item] or _describe_key_conflict(console, plan, item)
            reasons |= _try_tables_without_rows(console, plan)
        return {item: reason for item, reason in reasons.items() if reason}

    def _stage_table(self, loader: SqlConsole, state: ItemState) -> str:
        """Load a table into its staging database. Return why that failed; empty if the table is as saved."""
        if reason := load_table(loader, self._saved, state, staged(state.item)):
            return f"it does not load as it was saved, and is left as it is: {reason}"
        return ""


def load_table(loader: SqlConsole, saved: SavedDatabase, state: ItemState, aside: SqlItem) -> str:
    """Load a table as `aside`, without foreign keys. If it is not as saved, drop it, and return what was wrong.

    Raises HostDiskFull, because no further table would fit.
    """
    database = identifier(aside.database)
    head = f"CREATE DATABASE IF NOT EXISTS {database};\nUSE {database};\n{aside.drop}"
    head += f"{state.without_foreign_keys};\n"
    assert state.total is not None
    try:
        loader.announce(f"load {state.item}")
        list(loader.output(chain([encoded(head)], saved.rows(state.item))))
        loader.announce(f"check {state.item}")
        reason = row_difference(state.total, row_sum(loader, aside, state.columns), values=saved.is_exact)
    except SqlFailed as error:
        reason = error.reason
    if reason:
        loader.attempt(aside.drop)
        loader.raise_if_full()
    return reason


def large_packets(
    console: SqlConsole,
    saved: SavedDatabase,
    tables: Iterable[SqlItem],
    report: Callable[[Sequence[str]], None] = lambda statements: None,
) -> AbstractContextManager[None]:
    """Return a context in which the server's `max_allowed_packet` fits the longest statement of these tables."""
    longest = max(map(saved.longest, tables), default=0)
    # A row is longer as SQL. Statements of mariadb-dump have 1 MB before their longest line.
    needed = min(longest + (2 << 20), LARGEST_PACKET)
    return lifted(console, "max_allowed_packet", needed - needed % 1024, report)  # as the server would round it


def _create_missing_containers(console: SqlConsole, plan: DatabasePlan) -> dict[SqlItem, str]:
    """Create the missing databases and sequences, which a column default may name. Return each one's error, if any."""
    reasons = {}
    for state in creation_order(plan.created.values()):
        if state.item in plan.current:
            continue
        if state.item.kind == "database":
            reasons[state.item] = console.attempt(f"{state.statement};")
        elif state.engine == SEQUENCE:
            reasons[state.item] = console.attempt(state.build_sql(""))
    return reasons


def _try_tables_without_rows(console: SqlConsole, plan: DatabasePlan) -> dict[SqlItem, str]:
    """Stage each rowless item that replaces a table with rows: its engine may be missing. Return the failures."""
    reasons = {}
    for item, state in plan.created.items():
        if not state.has_rows and plan.current.get(item, state).has_rows:
            aside = replace(state, item=staged(item))
            script = f"CREATE DATABASE IF NOT EXISTS {identifier(aside.item.database)};\n{aside.build_sql('')}"
            if reason := console.attempt(script):
                reasons[item] = f"it cannot be created, and the present one is kept: {reason}"
    return reasons


def _describe_key_conflict(console: SqlConsole, plan: DatabasePlan, table: SqlItem) -> str:
    """Describe a foreign key of a kept table that does not fit the staged `table`; empty if all fit.

    The server would refuse such a table.
    """
    for key in plan.keys.get(table, ()):
        if key.child not in plan.touched and not _try_foreign_key(console, table, key):
            return f"it is left as it is, because a foreign key of {key.child} would not fit: restore both together"
    return ""


def _try_foreign_key(console: SqlConsole, table: SqlItem, key: ReferringKey) -> bool:
    """Return whether a foreign key fits the staged `table`. Try it on an empty copy of its child, which is dropped."""
    copy = staged(table)._replace(name="runbook_child")
    if console.attempt(f"CREATE TABLE {copy.sql} LIKE {key.child.sql};"):
        return True  # an unreadable child must not keep its parent from being restored
    clause = f"FOREIGN KEY ({key.columns}) REFERENCES {staged(table).sql} ({key.referenced})"
    reason = console.attempt(f"ALTER TABLE {copy.sql} ADD {clause};")
    console.rows(copy.drop)
    return not reason
