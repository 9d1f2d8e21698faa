"""Restore tables beside the live ones: into a new database, with their rows and indexes and nothing else.

The tables are loaded and checked under a name of the staging. So the new database appears with all of them, or not.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from runbook._util.wording import first, plural
from runbook.engine.checks import Precondition
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError, RunbookError, StepFailed
from runbook.events import Note
from runbook.operations.backup.database.part import ROOM, DatabasePart
from runbook.operations.backup.database.plan import DatabasePlan, row_difference, selected
from runbook.operations.backup.database.staging import large_packets, load_table
from runbook.operations.backup.part import Clearance, Difference, RestorePlan
from runbook.operations.backup.selection import BackupSelection
from runbook.services.mysql.binary_log import LogPosition, has_position
from runbook.services.mysql.catalog import SYSTEM, list_items, referring_keys
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.items import NAME, ItemState, ItemStates, SqlItem, identifier
from runbook.services.mysql.leftovers import staged
from runbook.store import Backup

_NEXT_VALUE = re.compile(rf" DEFAULT nextval\({NAME}\.{NAME}\)")
"""With this default of MariaDB, an INSERT into the copy would advance the live sequence."""
_COLUMN = re.compile(rf"(?m)^  {NAME} ")
"""The line of a column in SHOW CREATE TABLE."""


def objection_to_name(name: str) -> str | None:
    """Return why a new database cannot have this name; None if it can."""
    if not re.fullmatch(r"\w{1,64}", name, re.ASCII):
        return "the name of the new database must have 1 to 64 letters, digits and underscores"
    if name.lower() in SYSTEM or name.lower().startswith("runbook_restore_"):
        return "that name belongs to the server or to the restore"
    return None


class DatabaseBeside(DatabasePart):
    """Loads the selected tables, which are of one database, into the database `into`. It changes no other."""

    summarizes_state = False

    def __init__(self, hosts: Hosts, selection: BackupSelection, into: str) -> None:
        super().__init__(hosts, selection)
        self._into = SqlItem("database", into)

    def plan(self, backup: Backup) -> DatabasePlan:
        """Plan to load each selected table into the new database. Raises BackupError if its name is in use."""
        tables = self._select_tables(backup)
        with SqlConsole(self._server) as console:
            self._require_unused(console, backup)
            notes = tuple(self._list_notes(console, backup))
        differences = tuple(self._build_difference(state, _describe_load(state)) for state in tables.values())
        return DatabasePlan(differences, notes=notes, created=tables)

    def compare(self, backup: Backup) -> Sequence[Difference]:
        """Return a row for each selected table whose copy in the new database is missing, or has other rows."""
        differences = []
        with SqlConsole(self._server) as console:
            present = list_items(console)
            for state in self._select_tables(backup).values():
                copy = present.get(self._name_copy(state.item))
                if copy is None:
                    differences.append(self._build_difference(state, "missing"))
                    continue
                assert state.total is not None
                console.announce(f"compare {copy.item}")
                if text := row_difference(state.total, self._load_saved(backup).measure(console, copy)):
                    differences.append(self._build_difference(state, text))
        return differences

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        assert isinstance(plan, DatabasePlan)
        return [Precondition(ROOM, lambda: self._check_room(self._load_saved(backup), plan))]

    def restore_in_use(self, backup: Backup, plan: RestorePlan, clearance: Clearance) -> Mapping[str, str]:
        """Create the new database with all planned tables, or none. Raises StepFailed if a table does not load."""
        assert isinstance(plan, DatabasePlan)
        staging = staged(self._into)
        moves = (f"{staged(self._name_copy(item)).sql} TO {self._name_copy(item).sql}" for item in plan.loaded)
        with SqlConsole(self._server, changes=True, whole_requests=True) as console:
            try:
                console.rows(staging.drop)  # what an interrupted run has left
                self._load_into_staging(console, backup, plan.loaded)
                # CREATE fails if someone has taken the name meanwhile, and then nothing is renamed.
                console.rows(f"CREATE DATABASE {self._into.sql};\nRENAME TABLE {', '.join(moves)};")
            except RunbookError:
                with suppress(RunbookError):  # the first error is the cause, and the next restore tidies up too
                    console.rows(staging.drop)
                raise
            console.rows(staging.drop)
        return {}

    def _load_into_staging(self, console: SqlConsole, backup: Backup, tables: ItemStates) -> None:
        """Load `tables` from the backup into the staging database. Raises StepFailed at the first that fails."""
        saved = self._load_saved(backup)
        with large_packets(console, saved, tables):
            console.close()  # only one script at a time changes a host
            with SqlConsole(self._server, changes=True) as loader:
                for item, state in tables.items():
                    detached = replace(state, statement=_NEXT_VALUE.sub("", state.statement))
                    if reason := load_table(loader, saved, detached, staged(self._name_copy(item))):
                        message = f"{item} does not load as it was saved, so {self._into} is not created: {reason}"
                        raise StepFailed(message, "select the other tables with --tables, or use another backup")

    def _select_tables(self, backup: Backup) -> ItemStates:
        """Return the selected saved tables that store rows. Raises BackupError if there is none."""
        tables = {
            item: state for item, state in selected(self._load_saved(backup), self.selection).items() if state.has_rows
        }
        if not tables:
            raise BackupError(
                "--into copies only tables that store rows, and none is selected", "name such tables with --tables"
            )
        return tables

    def _require_unused(self, console: SqlConsole, backup: Backup) -> None:
        """Raise BackupError if the server, the backup or a foreign key already uses the new database's name.

        Under the name of a lost database, its clients would write to tables without keys and triggers.
        """
        name = self._into.database.lower()  # a server may ignore the case
        hint = "give --into a new name"
        if existing := self._describe_namesake(database for (database,) in console.rows("SHOW DATABASES;")):
            raise BackupError(f"{existing} exists, and --into overwrites nothing", hint)
        if saved := self._describe_namesake(item.database for item in self._load_saved(backup).items):
            raise BackupError(
                f"--into cannot use this name: {saved} is in the backup, and its clients could write to the copy",
                f"{hint}; to get that database back, restore without --into",
            )
        for parent, keys in referring_keys(console).items():
            if parent.database.lower() == name:
                raise BackupError(
                    f"--into cannot use this name: a foreign key of {keys[0].child.path} refers to {parent.path}", hint
                )

    def _describe_namesake(self, databases: Iterable[str]) -> str | None:
        """Describe the one of `databases` that is named like `into`, ignoring case; None if there is none."""
        name = self._into.database
        alike = sorted(database for database in databases if database.lower() == name.lower())
        if name in alike:
            return str(self._into)
        if alike:
            return f"{SqlItem('database', alike[0])}, which differs from {name} only in case,"
        return None

    def _list_notes(self, console: SqlConsole, backup: Backup) -> Iterator[str]:
        """Yield the plan's notes: what the copy lacks, how to copy rows back, and the position in the binary log."""
        saved, tables = self._load_saved(backup), self._select_tables(backup)
        yield f"{self._into.path} gets rows and indexes, and no foreign keys, triggers, views, routines or events"
        chosen = selected(saved, self.selection)
        if others := [str(item) for item in chosen if item.kind in ("table", "view") and item not in tables]:
            yield f"left out, because they store no rows: {first(others, 10)}"
        if lacking := [item for item in saved.catalog.spared if self.selection.selects(self.name, item)]:
            yield Note.warning(f"left out, because they could not be saved: {first(lacking, 10)}")
        yield from saved.limits(list(tables.values()))
        for item, state in tables.items():
            if len(_COLUMN.findall(state.statement)) > len(state.columns):
                columns = ", ".join(identifier(name) for name, _ in state.columns)
                statement = (
                    f"INSERT INTO {item.sql} ({columns}) SELECT {columns} FROM {self._name_copy(item).sql} WHERE …"
                )
                yield f"{item.path} has generated columns; to copy rows back: {statement}"
        if children := _find_referring_tables(console, tables):
            yield Note.warning(
                f"a cascade may have changed these referring tables, which are not selected: "
                f"{first(children, 10)}; add them to --tables, or load them afterwards with another name for --into"
            )
        if recorded := backup.manifest.parts[self.name].get("binary_log"):
            position = LogPosition(**recorded)
            if has_position(console, position):
                yield f"later changes are in the binary log from {position}"
            else:
                yield Note.warning(
                    f"later changes cannot be replayed: the server no longer has the binary log from {position}"
                )

    def _name_copy(self, table: SqlItem) -> SqlItem:
        return table._replace(database=self._into.database)

    def _build_difference(self, state: ItemState, summary: str) -> Difference:
        return Difference("mysql", str(self._name_copy(state.item)), summary, overwrites=False)


def _find_referring_tables(console: SqlConsole, tables: ItemStates) -> list[str]:
    """Return the other live tables whose foreign keys lead to one of `tables`, directly or not."""
    keys, reached, waiting = referring_keys(console), set(tables), list(tables)
    while waiting:
        children = {key.child for key in keys[waiting.pop()]} - reached
        reached |= children
        waiting += children
    return sorted(table.path for table in reached - set(tables))


def _describe_load(state: ItemState) -> str:
    assert state.total is not None
    return f"load {plural(state.total.rows, 'row')} of {state.item.path}"
