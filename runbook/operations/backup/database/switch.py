"""Put loaded tables in place, so that no client can write to one that is about to go, or to one that is not complete.

MySQL 5.7 and MariaDB refuse RENAME TABLE under LOCK TABLES, and ALTER TABLE … RENAME leaves the new name unlocked. So:

1. Under the locks, all present tables are dropped. From here on, their clients get an error.
2. The loaded tables get their foreign keys, and the locks end.
3. A table with triggers cannot move to another database. So it moves under a hidden name first, and gets them there.
4. One RENAME TABLE gives all tables their names at once.

MySQL 8 keeps the locks to the end. There and in MariaDB, a RENAME would wait for the transactions on a table's parents.

A present table is dropped, not renamed: foreign keys of other tables would follow it, and a corrupt table may not be
renamed at all. The steps are sent as one request, so that they take little time and do not depend on this machine.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Literal

from runbook.errors import StepFailed
from runbook.operations.backup.database.plan import DatabasePlan
from runbook.services.mysql.console import SqlConsole, SqlFailed
from runbook.services.mysql.definitions import float_defaults, on_table
from runbook.services.mysql.items import ItemState, SqlItem, creation_order, identifier
from runbook.services.mysql.leftovers import hidden, staged
from runbook.services.mysql.orphans import make_droppable, orphaned_tables
from runbook.services.mysql.references import key_clauses, raised_counter


@dataclass(frozen=True)
class _Step:
    """Statements that fail together. `item`: the table, view or trigger that they are for, if it is a single one."""

    kind: Literal["drop", "unlock", "key", "trigger", "clear", "hide", "rename"]
    sql: str
    item: SqlItem | None = None


_UNLOCK = _Step("unlock", "UNLOCK TABLES;")


class TableSwitch:
    """The switch of all tables of a plan, on the `console` that holds them.

    failures: the reason for each item that failed. placed: the tables that are in place.
    unplaced: the tables that are neither as in the backup nor as before. triggers: those that are created or dropped.
    """

    def __init__(self, console: SqlConsole, plan: DatabasePlan) -> None:
        self._console = console
        self._plan = plan
        self._places = {item: staged(item) for item in plan.loaded}
        self._collations: dict[str, str] = {}
        self._renames_under_locks = False
        self._incomplete: set[SqlItem] = set()  # tables that lack a trigger
        self.failures: dict[SqlItem, str] = {}
        self.placed: set[SqlItem] = set()
        self.unplaced: set[SqlItem] = set()
        self.triggers: set[SqlItem] = set()

    def prepare(self, side: SqlConsole) -> None:
        """Advance the staged tables' AUTO_INCREMENT past ids in use, and store the collations. Raises SqlFailed."""
        plan = self._plan
        self._renames_under_locks = side.rows("SELECT 0 /*!80013 + 1 */;") == [["1"]]
        for item, state in plan.loaded.items():
            self._console.announce(f"keep the counter of {item}")
            keys = [key for key in plan.keys.get(item, ()) if key.child in plan.held - plan.touched]
            if counter := raised_counter(self._console, state, keys, is_present=item in plan.held):
                self._console.rows(_build_alter_statement(state, f"AUTO_INCREMENT = {counter}"))
        for database in {item.database for item in plan.created if item.kind == "trigger"}:
            [[collation]] = side.rows(f"USE {identifier(database)};\nSELECT @@collation_database;")
            self._collations[database] = collation

    def run(self) -> None:
        """Drop the present tables, rename the staged ones into place, and record the results in the attributes. Raises
        SqlFailed if the present ones cannot be dropped, and what `SqlConsole` does.
        """
        plan = self._plan
        self._console.announce("replace the tables")
        steps = list(self._build_locked_steps())
        if unreadable := [item for item in plan.loaded if item in plan.current and plan.current[item].problem]:
            self._run_steps([*steps, _UNLOCK])
            for table in unreadable:
                self._drop_unreadable(table)
            self._run_steps(list(self._build_placing_steps()))
        else:
            placing = list(self._build_placing_steps())
            if self._allows_locks(placing):
                self._run_steps([*steps, *placing, _UNLOCK])
            else:
                self._run_steps([*steps, _UNLOCK, *placing])
        self.triggers -= {state.item for state in self._list_saved_triggers() if state.owner in self._incomplete}

    def _allows_locks(self, placing: list[_Step]) -> bool:
        """Return whether these steps can run under the locks, which forbid other DROPs and ALTER DATABASE."""
        if not self._renames_under_locks or any(step.kind == "clear" for step in placing):
            return False
        return all(
            state.collation in ("", self._collations[state.item.database]) for state in self._list_saved_triggers()
        )

    def _build_locked_steps(self) -> Iterator[_Step]:
        """Yield the steps that need the locks: drop current tables, add foreign keys, change kept tables' triggers."""
        plan = self._plan
        if present := sorted(plan.held & plan.touched):
            # Under locks, MySQL 8.4 reports an error for one statement that drops a parent and then its child.
            yield _Step("drop", "\n".join(f"DROP TABLE {item.sql};" for item in present))
        else:
            yield _Step("drop", "DO 0;")  # it fails if the session has ended, and with it the locks
        yield from self._build_key_steps()
        for item in plan.dropped:
            if item.kind == "trigger" and plan.current[item].owner in plan.held - plan.touched:
                yield _Step("trigger", item.drop, item)
        for state in self._list_saved_triggers():
            if state.owner in plan.held - plan.touched:
                yield _Step("trigger", state.build_sql(self._collations[state.item.database]), state.item)

    def _build_key_steps(self) -> Iterator[_Step]:
        """Yield the steps that add foreign keys to the staged tables. Record a failure if a key's name is taken.

        A key to a staged table follows that table when it is renamed. A database allows each key name once.
        """
        plan = self._plan
        staying = (key for keys in plan.keys.values() for key in keys if key.child not in plan.touched)
        taken = {(key.child.database, key.name.lower()): key.child for key in staying}
        for item, state in plan.loaded.items():
            for clause in key_clauses(state):
                if other := taken.get((item.database, clause.name.lower())):
                    self._record_missing_key(item, f"{other} already has a key named {clause.name}")
                else:
                    parent = self._places.get(clause.parent, clause.parent)
                    yield _Step("key", _build_alter_statement(state, f"ADD {clause.referring_to(parent)}"), item)

    def _build_placing_steps(self) -> Iterator[_Step]:
        """Yield the steps that drop unlocked items, add triggers, and rename the staged tables. Updates `_places`."""
        plan = self._plan
        for item in sorted(plan.touched - plan.held):
            is_replaced = item in plan.loaded and item in plan.current
            is_extra = item in plan.dropped and item.kind in ("table", "view")
            if (is_replaced or is_extra) and item not in self.unplaced:
                yield _Step("clear", item.drop, item)
        triggers = [state for state in self._list_saved_triggers() if state.owner in self._places]
        for table in sorted({state.owner for state in triggers}):
            yield _Step("hide", f"RENAME TABLE {staged(table).sql} TO {hidden(table).sql};", table)
            self._places[table] = hidden(table)
        for state in triggers:
            moved = replace(state, statement=on_table(state.statement, hidden(state.owner).name))
            yield _Step("trigger", moved.build_sql(self._collations[state.item.database]), state.item)
        if self._places:
            yield _Step("rename", f"RENAME TABLE {', '.join(map(self._format_rename_clause, self._places))};")

    def _list_saved_triggers(self) -> list[ItemState]:
        return creation_order(state for state in self._plan.created.values() if state.table)

    def _format_rename_clause(self, table: SqlItem) -> str:
        return f"{self._places[table].sql} TO {table.sql}"

    def _run_steps(self, steps: list[_Step]) -> None:
        """Run the steps, and record each result. Continue after a failure, but raise SqlFailed if `drop` fails."""
        while steps:
            done, error = self._console.until_failure([step.sql for step in steps])
            for step in steps[:done]:
                self._record_success(step)
            if error is None:
                return
            if steps[done].kind == "drop":
                raise error
            self._console.is_pinned = False
            self._handle_failure(steps[done], error.reason)
            steps = steps[done + 1 :]

    def _record_success(self, step: _Step) -> None:
        """Record a finished step: `drop` lets the console reconnect, `trigger` and `rename` fill their sets."""
        if step.kind == "drop":
            self._console.is_pinned = False
        elif step.kind == "trigger" and step.item:
            self.triggers.add(step.item)
        elif step.kind == "rename":
            self.placed = set(self._places)

    def _handle_failure(self, step: _Step, reason: str) -> None:
        """Record a failed step. After `rename`, rename the tables singly; after `trigger`, reset the collation."""
        item = step.item
        if item is None:
            if step.kind == "rename":
                self._rename_each()
        elif step.kind == "key":
            self._record_missing_key(item, reason)
        elif step.kind == "hide":
            self._places[item] = staged(item)
        elif step.kind == "clear":
            self.unplaced.add(item)
            self.failures[item] = f"it cannot be dropped: {reason}"
        elif state := self._plan.created.get(item):
            self._incomplete.add(state.owner)
            collation = self._collations[item.database]
            if state.collation not in ("", collation):
                self._console.rows(f"ALTER DATABASE {identifier(item.database)} COLLATE {collation};")

    def _record_missing_key(self, table: SqlItem, reason: str) -> None:
        self.failures.setdefault(table, f"its rows are restored, but a foreign key is not: {reason}")

    def _rename_each(self) -> None:
        """Rename the staged tables into place one by one, and record each result. The former tables are gone."""
        for table, place in self._places.items():
            if table in self.unplaced:
                continue
            if reason := self._console.attempt(f"RENAME TABLE {self._format_rename_clause(table)};"):
                self.unplaced.add(table)
                self.failures[table] = f"its saved rows are in {place.path}, which cannot be renamed: {reason}"
            else:
                self.placed.add(table)

    def _drop_unreadable(self, table: SqlItem) -> None:
        """Drop a table that could not be locked. If InnoDB keeps it, prepare a second DROP. Record any failure."""
        console, model = self._console, staged(table)
        try:
            console.rows(table.drop)
            if table not in orphaned_tables(console):
                return
            if self._plan.loaded[table].engine != "InnoDB":
                model = model._replace(name="runbook_model")
                console.rows(f"CREATE TABLE IF NOT EXISTS {model.sql} (a INT) ENGINE = InnoDB;")
            make_droppable(console, table, model)
        except StepFailed as error:
            reason = error.reason if isinstance(error, SqlFailed) else error.message
            self.unplaced.add(table)
            self.failures[table] = f"its saved rows are in {staged(table).path}, because it cannot be dropped: {reason}"


def _build_alter_statement(table: ItemState, clause: str) -> str:
    return f"ALTER TABLE {staged(table.item).sql} {', '.join([clause, *float_defaults(table)])};"
