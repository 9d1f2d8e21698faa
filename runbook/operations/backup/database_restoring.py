"""Carry out a plan for MySQL: load the tables aside, check them, and only then put them in place.

A present table is dropped, not renamed: foreign keys of other tables would follow it, its triggers forbid a move to
another database, and a corrupt table may not be renamed at all. For the same reasons a table is loaded without foreign
keys and triggers, and gets them in its place.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import chain

from runbook.errors import RunbookError, StepFailed
from runbook.operations.backup.database_plan import DatabasePlan, row_difference
from runbook.operations.backup.database_saved import SavedDatabase
from runbook.services.mysql.accounts import grant, grants_on, read_accounts
from runbook.services.mysql.catalog import ReferringKey, list_items, referring_keys
from runbook.services.mysql.console import LOCKED, SqlConsole, SqlFailed
from runbook.services.mysql.definitions import float_defaults
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.items import (
    SEQUENCE,
    UNFINISHED,
    ItemState,
    SqlItem,
    creation_order,
    dependency_order,
    encoded,
    identifier,
)
from runbook.services.mysql.leftovers import drop_staging, mark_unfinished, staged
from runbook.services.mysql.orphans import make_droppable, orphaned_tables
from runbook.services.mysql.rows import LARGEST_PACKET, row_sum


class DatabaseRestore:
    """One restore. After a failure or a kill, the next plan finds what is left to do."""

    def __init__(self, find: Callable[[], ContainedServer], saved: SavedDatabase, plan: DatabasePlan) -> None:
        self._find = find
        self._saved = saved
        self._plan = plan
        self._console = SqlConsole(find, changes=True, whole_requests=True)
        self._tables = {item: state for item, state in plan.created.items() if state.has_rows}
        self._failures: dict[SqlItem, str] = {}
        self._placed: set[SqlItem] = set()
        self._stranded: set[SqlItem] = set()  # dropped, while the loaded table is still aside
        self._extra = [item for item in plan.dropped if item.kind in ("table", "view")]  # not dropped so far
        self._ungranted: set[SqlItem] = set()  # accounts that were created, and lack a grant

    def carry_out(self) -> dict[SqlItem, str]:
        """Return the reason for each item that failed. Raises what `SqlConsole` does."""
        plan = self._plan
        with self._console as console, self._lifted_limits():
            drop_staging(console)
            self._create_missing_containers()
            console.close()  # only one script at a time changes a host
            with SqlConsole(self._find, changes=True) as loader:
                for state in self._tables.values():
                    self._note(state.item, self._load(loader, state))
            self._try_tables_without_rows()
            pending = {state.owner for state in plan.created.values() if state.item.kind != "database"}
            pending |= {SqlItem("account", "", name) for name in plan.accounts}
            mark_unfinished(console, plan.marked | (pending - self._failures.keys()))
            self._switch_tables()
            self._create_accounts()
            self._create_programs()
            self._finish_accounts()
            if not self._stranded:
                drop_staging(console)
            still_half = plan.marked & self._failures.keys() & self._tables.keys()
            mark_unfinished(console, plan.unfinished | self._stranded | self._ungranted | still_half)
        return self._failures

    def _note(self, item: SqlItem, reason: str) -> None:
        if reason:
            self._failures[item] = reason

    @contextmanager
    def _lifted_limits(self) -> Iterator[None]:
        """Lift two global limits: a row is longer as SQL, and with a binary log most functions are refused."""
        query = "SELECT @@GLOBAL.max_allowed_packet, @@log_bin > @@log_bin_trust_function_creators;"
        [[packet, refuses]] = self._console.rows(query)
        longest = max(map(self._saved.longest, self._tables), default=0)
        needed = min(longest + (2 << 20), LARGEST_PACKET)  # statements of mariadb-dump have 1 MB before that line
        values = {"max_allowed_packet": (needed, int(packet))} if needed > int(packet) else {}
        if refuses == "1" and any(item.kind == "function" for item in self._plan.created):
            values["log_bin_trust_function_creators"] = (1, 0)
        reset = "".join(f"SET GLOBAL {name} = {usual};\n" for name, (_, usual) in values.items())
        try:
            self._console.rows("".join(f"SET GLOBAL {name} = {lifted};\n" for name, (lifted, _) in values.items()))
            yield
        except BaseException:
            if reset:
                with suppress(RunbookError):  # the first error is the cause; a restart of the server resets them too
                    self._console.rows(reset)
            raise
        self._console.rows(reset)

    # tables

    def _create_missing_containers(self) -> None:
        """Create the databases and sequences that are missing: the default of a column may name a sequence."""
        for state in creation_order(self._plan.created.values()):
            if state.item in self._plan.current:
                continue
            if state.item.kind == "database":
                self._note(state.item, self._console.attempt(f"{state.statement};"))
            elif state.engine == SEQUENCE:
                self._note(state.item, self._console.attempt(state.script("")))

    def _load(self, loader: SqlConsole, state: ItemState) -> str:
        """Load a table aside, and return what is wrong with it; empty if it is as saved."""
        aside = staged(state.item)
        database = identifier(aside.database)
        head = f"CREATE DATABASE IF NOT EXISTS {database};\nUSE {database};\n{state.without_foreign_keys};\n"
        assert state.total is not None
        try:
            loader.announce(f"load {state.item}")
            list(loader.output(chain([encoded(head)], self._saved.rows(state.item))))
            loader.announce(f"check {state.item}")
            reason = row_difference(state.total, row_sum(loader, aside, state.columns), values=self._saved.is_exact)
        except SqlFailed as error:
            reason = error.reason
        if not reason:
            return ""
        loader.attempt(aside.drop)
        return f"it does not load as it was saved, and is left as it is: {reason}"

    def _try_tables_without_rows(self) -> None:
        """Create aside those that replace a table with rows: the server may lack their engine."""
        for item, state in self._plan.created.items():
            if not state.has_rows and self._plan.current.get(item, state).has_rows:
                aside = replace(state, item=staged(item))
                script = f"CREATE DATABASE IF NOT EXISTS {identifier(aside.item.database)};\n{aside.script('')}"
                if reason := self._console.attempt(script):
                    self._note(item, f"it cannot be created, and the present one is kept: {reason}")

    def _switch_tables(self) -> None:
        console = self._console
        keys = referring_keys(console)
        loaded = [item for item in self._tables if item not in self._failures]
        # Children come first: a server refuses a table that does not fit the foreign keys that refer to it.
        waiting = dependency_order({item: [key.child for key in keys[item]] for item in loaded})
        while waiting:
            item = waiting.pop(0)
            console.announce(f"replace {item}")
            replaced = {item, *waiting, *self._placed, *self._stranded} if keys[item] else set()
            self._note(item, self._place(item, [key for key in keys[item] if key.child not in replaced]))
        for item in sorted(self._stranded):  # such as in a cycle of foreign keys
            del self._failures[item]
            self._note(item, self._switch(item))
        self._drop_extra_tables()  # they may hold the names of foreign keys
        for item in sorted(self._placed):
            console.announce(f"add the foreign keys of {item}")
            for clause in self._tables[item].foreign_keys:
                clauses = ", ".join([f"ADD {clause}", *float_defaults(self._tables[item])])
                if reason := console.attempt(f"USE {identifier(item.database)};\nALTER TABLE {item.sql} {clauses};"):
                    self._note(item, f"its rows are restored, but a foreign key is not: {reason}")

    def _drop_extra_tables(self) -> None:
        is_restored = not self._failures
        kept = "it is kept, because a table of the backup is not restored, whose rows it may have"
        for item in self._extra:
            self._note(item, self._console.attempt(item.drop) if is_restored else kept)

    def _place(self, table: SqlItem, keys: list[ReferringKey]) -> str:
        """Switch a table unless another one is in its way and has to stay. Return why it was not switched."""
        misfits = [key.child for key in keys if not self._fits(table, *key)]
        if staying := [child for child in misfits if child not in self._extra]:
            return f"it is left as it is, because a foreign key of {staying[0]} would not fit: restore both together"
        checks = self._tables[table].check_names
        obstacles = [
            item
            for item in self._extra
            if item in misfits or (item.database == table.database and checks & self._plan.current[item].check_names)
        ]
        if obstacles and self._failures.keys() - self._stranded:
            return f"it is left as it is, because it conflicts with a constraint of {obstacles[0]}, which is kept"
        return self._switch(table, obstacles)

    def _fits(self, table: SqlItem, child: SqlItem, columns: str, referenced: str) -> bool:
        """Try a foreign key of another table on an empty copy of that table."""
        copy = staged(table)._replace(name="runbook_child")
        if self._console.attempt(f"CREATE TABLE {copy.sql} LIKE {child.sql};"):
            return True  # an unreadable child must not keep its parent from being restored
        key = f"FOREIGN KEY ({columns}) REFERENCES {staged(table).sql} ({referenced})"
        reason = self._console.attempt(f"ALTER TABLE {copy.sql} ADD {key};")
        self._console.rows(copy.drop)
        return not reason

    def _switch(self, table: SqlItem, obstacles: Collection[SqlItem] = ()) -> str:
        """Put a loaded table in place, and drop the extra tables in its way, in one request. Return why that failed."""
        aside, view = staged(table), table._replace(kind="view")
        present = self._plan.current.get(table)
        dropped = [table, *obstacles] if present else obstacles
        drop = f"DROP TABLE IF EXISTS {', '.join(item.sql for item in dropped)};\n" if dropped else ""
        if view in self._extra:
            drop += view.drop
        try:
            if present and present.problem and (reason := self._drop_unreadable(table)):
                self._stranded.add(table)
                return f"its saved rows are in {aside.path}, because InnoDB keeps its name: {reason}"
            self._console.rows(f"{drop}RENAME TABLE {aside.sql} TO {table.sql};")
        except SqlFailed as error:
            if not present or table in list_items(self._console):
                hint = "; end the transactions that use it, and restore again" if error.number in LOCKED else ""
                return f"it is left as it is: {error.reason}{hint}"
            self._stranded.add(table)
            return f"it is dropped, and its saved rows are in {aside.path}, which cannot be renamed: {error.reason}"
        self._stranded.discard(table)
        self._placed.add(table)
        self._extra = [item for item in self._extra if item != view and item not in obstacles]
        return ""

    def _drop_unreadable(self, table: SqlItem) -> str:
        """Drop a table. If InnoDB keeps it, prepare a second DROP, and return why that failed. Raises SqlFailed."""
        console, model = self._console, staged(table)
        console.rows(table.drop)
        if table not in orphaned_tables(console):
            return ""
        if self._tables[table].engine != "InnoDB":
            model = model._replace(name="runbook_model")
            console.rows(f"CREATE TABLE IF NOT EXISTS {model.sql} (a INT) ENGINE = InnoDB;")
        try:
            make_droppable(console, table, model)
        except StepFailed as error:
            return error.message
        return ""

    # all else

    def _create_accounts(self) -> None:
        """Views need their definers, with the grants on what exists so far."""
        if not self._plan.accounts:
            return
        existing, _ = read_accounts(self._console)
        missing = [SqlItem("account", "", name) for name in self._plan.accounts if name not in existing]
        self._in_any_order(missing, lambda item: self._console.attempt(f"{self._plan.accounts[item.name][0]};"))
        self._grant()

    def _grant(self) -> dict[SqlItem, str]:
        # Up to 5.7, a grant would create an account that is missing, without a password.
        accounts = {SqlItem("account", "", name): lines[1:] for name, lines in self._plan.accounts.items()}
        failed = self._failures.keys() - self._placed
        return {item: grant(self._console, lines, failed) for item, lines in accounts.items() if item not in failed}

    def _create_programs(self) -> None:
        plan, console = self._plan, self._console
        unchanged = self._failures.keys() - self._placed
        for item in plan.dropped:
            if item.kind not in ("table", "view") and plan.current[item].owner not in unchanged:
                self._note(item, console.attempt(item.drop))
        states = [state for state in creation_order(plan.created.values()) if not state.has_rows]
        for state in states:
            if state.item.kind == "database" and state.item in plan.current:
                self._note(state.item, console.attempt(f"ALTER{state.statement.removeprefix('CREATE')};"))
            elif state.table and state.owner in unchanged:
                self._note(state.item, f"it is left as it is, like {state.owner}")
        programs = [state.item for state in states if state.item.kind != "database" and state.owner not in unchanged]
        routines = [item for item in programs if item.kind in ("function", "procedure")]
        existing = read_accounts(console)[0] if routines else {}
        saved = {name: lines for name, lines in self._saved.accounts.items() if name in existing}

        def create(item: SqlItem) -> str:
            reason = self._replace(item)
            had_grants = item in plan.current and item not in plan.marked
            refused = grant(console, grants_on(item, existing if had_grants else saved))
            return reason or refused

        for item in programs:
            self._note(item, create(item))
        if views := [item for item in programs if item.kind == "view" and item in self._failures]:
            self._grant()
            self._in_any_order(views, create)

    def _finish_accounts(self) -> None:
        """Give the remaining grants. An account that lacks one stays marked, so that the next restore continues."""
        for item, reason in self._grant().items():
            if reason:
                self._ungranted.add(item)
                self._note(item, f"{reason}; restore again, or accept that with DROP DATABASE {UNFINISHED}")

    def _replace(self, item: SqlItem) -> str:
        """Create an item without rows. If that fails, put back the present one, and return the reason."""
        console, database = self._console, identifier(item.database)
        console.announce(f"create {item}")
        try:
            [[collation]] = console.rows(f"USE {database};\nSELECT @@collation_database;")
        except SqlFailed as error:
            return error.reason
        reason = self._execute(self._plan.created[item], collation)
        present = self._plan.current.get(item)
        if reason and present and present.statement and not present.has_rows and not self._execute(present, collation):
            return f"it cannot be created, and the present one is kept: {reason}"
        return reason and f"it cannot be created: {reason}"

    def _execute(self, state: ItemState, collation: str) -> str:
        reason = self._console.attempt(state.script(collation))
        if reason and state.collation not in ("", collation):
            self._console.rows(f"ALTER DATABASE {identifier(state.item.database)} COLLATE {collation};")
        return reason

    def _in_any_order(self, items: Collection[SqlItem], create: Callable[[SqlItem], str]) -> None:
        """Create items that may need each other: try again while any succeeds."""
        for item in items:
            self._failures.pop(item, None)
            self._note(item, create(item))
        failed = [item for item in items if item in self._failures]
        if 0 < len(failed) < len(items):
            self._in_any_order(failed, create)
