"""Compare the tables of a restore a last time, and copy them for undoing, while one session has locked them.

Only that session can read their rows, and it can read no other table. A second one reads the catalog.
"""

from collections.abc import Collection
from copy import deepcopy
from typing import Any

from runbook.operations.backup.database.plan import DatabasePlan
from runbook.operations.backup.database.reading import ItemReader, Measure
from runbook.operations.backup.database.saved import SavedDatabase
from runbook.operations.backup.database.saving import DatabaseSaver
from runbook.services.mysql.catalog import list_items, table_sizes
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.items import SEQUENCE, ItemState, ItemStates, RowSum, SqlItem
from runbook.services.mysql.rows import row_sum
from runbook.store import BackupWriter


class HeldTables:
    """`holder` has locked the tables of `plan`; `side` is another session. Methods raise what `SqlConsole` does."""

    def __init__(self, holder: SqlConsole, side: SqlConsole, plan: DatabasePlan) -> None:
        self.holder = holder
        self.side = side
        self.plan = plan
        self._sums: dict[SqlItem, RowSum] = {}

    def outdated(self, saved: SavedDatabase, reader: ItemReader) -> list[SqlItem]:
        """Query the server, and return items that clients have changed since the plan; [] if the plan still holds. It
        returns at the first kind of change: definitions, then tables that became readable, then rows.
        """
        plan = self.plan
        now = list_items(self.side)
        watched = {*plan.selected, *plan.touched, *plan.held}
        watched |= {item for item, state in now.items() if item not in plan.listed and state.owner in watched}
        watched |= {item for item in now.keys() - plan.listed.keys() if item.database in plan.whole_databases}
        changed = []
        for item in sorted(watched):
            state = now.get(item, ItemState(item))
            is_container = item.kind == "database" or state.engine == SEQUENCE  # the staging creates those
            if state.described != plan.listed.get(item, "") and not is_container:
                changed.append(item)
        if changed:
            return changed
        # A table that a client was just renaming looked unreadable. It is not locked, and would go without a copy.
        for item in sorted((plan.touched - plan.held) & now.keys()):
            if now[item].has_rows and not now[item].problem:
                reader.read(self.side, now[item], saved.measure)
                if not now[item].problem:
                    return [item]
        equal = sorted((plan.held & plan.selected) - plan.touched)
        return [item for item in equal if self._checksum_rows(item) != saved.server_sum(plan.current[item])]

    def is_copied(self, copy: ItemStates, scope: Collection[SqlItem]) -> bool:
        """Return whether `copy`, the copy for undoing, has every item of `scope` in its current state."""
        return all(self._is_item_copied(item, copy.get(item)) for item in scope if item.kind != "database")

    def _is_item_copied(self, item: SqlItem, copied: ItemState | None) -> bool:
        """Return whether `copied` equals the item's current state, or the item cannot be copied at all."""
        state = self.plan.current.get(item)
        if state is None:
            return copied is None
        if state.problem or self.plan.current.get(state.owner, state).problem:
            return True  # no copy can have it
        if copied is None or (copied.described, copied.printed) != (state.described, state.printed):
            return False
        return item not in self.plan.held or copied.total == self._checksum_rows(item)

    def _checksum_rows(self, table: SqlItem) -> RowSum:
        """Return a locked table's row count and checksum, which the server computes once; the result is cached."""
        if table not in self._sums:
            self.holder.announce(f"compare {table} under its lock")
            self._sums[table] = row_sum(self.holder, table, self.plan.current[table].columns)
        return self._sums[table]


class HeldSaver(DatabaseSaver):
    """Saves held tables. The locks stand in for a snapshot, and the definitions are those of the plan."""

    def __init__(self, held: HeldTables, writer: BackupWriter, scope: Collection[SqlItem]) -> None:
        super().__init__(held.side, _OnceReader(), writer, scope)
        self._held = held

    def save(self, *, may_lock: bool) -> dict[str, Any]:
        """Add the items in scope to the writer, reading rows through the locking session. Return the summary."""
        held = self._held
        wanted = {*(self._scope or ()), *(SqlItem("database", item.database) for item in self._scope or ())}
        states = {item: deepcopy(state) for item, state in held.plan.current.items() if item in wanted}
        sizes = table_sizes(held.side)
        for state in states.values():
            self._reader.read(held.side, state)
        self._console = held.holder
        for item, state in states.items():
            if state.has_rows and not state.problem:
                self._save_table(state, sizes.get(item, 0))
        self._console = held.side
        return self._finish_backup(states, True)


class _OnceReader(ItemReader):
    """A reader that skips the items that the plan has read: a second session would wait for their locks."""

    def read(self, console: SqlConsole, state: ItemState, measure: Measure | None = None) -> None:
        if not state.statement:
            super().read(console, state, measure)
