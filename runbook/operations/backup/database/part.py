"""The part `database`: all databases of the site's MySQL except its own, and its accounts except root."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import ExitStack
from typing import Any

from runbook._util.wording import first, plural, size
from runbook.engine.checks import CheckOutcome, Precondition, unmet
from runbook.engine.gates.rounds import ROUNDS
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import CheckFailed, StepFailed
from runbook.events import Note, emit_note
from runbook.operations.backup.database.holding import HeldSaver, HeldTables
from runbook.operations.backup.database.plan import DatabaseComparison, DatabasePlan, selected
from runbook.operations.backup.database.reading import ItemReader
from runbook.operations.backup.database.restoring import DatabaseRestore
from runbook.operations.backup.database.saved import ACCOUNTS, CATALOG, DUMP, SavedDatabase
from runbook.operations.backup.database.saving import DatabaseSaver, described, needs_lock
from runbook.operations.backup.part import Clearance, Difference, RestorablePart, RestorePlan
from runbook.operations.backup.selection import BackupSelection
from runbook.services.mysql.catalog import ReferringKey, list_items, referring_keys, table_sizes
from runbook.services.mysql.connections import ClientNames, connections
from runbook.services.mysql.console import LOCKED, SqlConsole, SqlFailed
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.items import STAGING, ItemStates, SqlItem
from runbook.services.mysql.leftovers import RestoreLeftovers
from runbook.services.mysql.locks import VANISHED, blocked, look_for_locks, try_locks
from runbook.services.mysql.references import orphan_count
from runbook.services.mysql.scratch import scratch_server
from runbook.store import Backup, BackupWriter

_MARGIN = 1.25
"""The factor between the estimated size of tables and the disk space that is asked for."""
ROOM = "MySQL's disk has room for the saved tables beside the present ones"
_UNHELD = "the tables to restore can be locked"


class DatabasePart(RestorablePart):
    """A restore replaces what differs in the saved databases, and adds missing accounts and grants. Others stay."""

    name = "database"
    summarizes_state = True
    accumulates_copies = True
    reports_changes = True

    def __init__(self, hosts: Hosts, selection: BackupSelection) -> None:
        super().__init__(hosts, selection)
        self._reader = ItemReader()
        self._backups: dict[str, SavedDatabase] = {}
        self._fresh: dict[str, set[SqlItem]] = {}  # by the id of the backup from which they were created
        self._released: set[SqlItem] = set()  # the tables that a restore has just left with the saved rows
        self._names = ClientNames(self.site)
        self._named: set[tuple[str, str]] = set()  # user and address of the clients that a note has named
        self._held: HeldTables | None = None
        self._copy: ItemStates = {}  # the last copy for undoing
        self._copy_scope: set[SqlItem] = set()

    def applies(self) -> bool:
        return bool(self.site.having("mesos_slave")) and self.site.mysql.image in self.site.images

    def preview(self) -> str:
        with SqlConsole(self._server) as console:
            states = list_items(console)
        return described(states, needs_lock(states, self.selection.lock_tables))

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        with SqlConsole(self._server) as console:
            return DatabaseSaver(console, self._reader, writer).save(may_lock=self.selection.lock_tables)

    def save_overwritten(self, writer: BackupWriter, plan: RestorePlan) -> dict[str, Any]:
        """Save the items that this plan or an earlier one of the run changes, and keep their states in `_copy`.

        Tables without transactions are locked, as the gate states.
        """
        assert isinstance(plan, DatabasePlan)
        self._copy_scope |= plan.touched
        self._copy = {}
        with SqlConsole(self._server) as console:
            saver = DatabaseSaver(console, self._reader, writer, self._copy_scope)
            if self._held:
                saver = HeldSaver(self._held, writer, self._copy_scope)
            summary = saver.save(may_lock=True)
        self._copy = saver.saved
        return summary

    def prove(self, backup: Backup) -> CheckOutcome:
        """Restore the backup into a temporary MySQL server on a host, compare it, and remove that server."""
        saved, everything = self._load_saved(backup), BackupSelection()
        with scratch_server(self.hosts, _estimate_space(saved, saved.items, is_logged=True)) as server:

            def find() -> ContainedServer:
                return server

            with SqlConsole(find) as console:
                plan = DatabaseComparison(console, ItemReader(), saved, everything).plan()
            with DatabaseRestore(find, saved) as restore:
                restore.stage(plan)
                with restore.holding() as held:
                    failures = restore.finish(held)
            with SqlConsole(find) as console:
                fresh = {*plan.created, *_list_account_items(plan)}
                comparison = DatabaseComparison(console, ItemReader(), saved, everything, fresh)
                rest = comparison.plan()
        faults = {item.subject: item.summary for item in rest.differences}
        faults |= {str(item): reason for item, reason in failures.items()}
        if faults:
            texts = [f"{subject}: {text}" for subject, text in faults.items()]
            return CheckOutcome(False, f"the scratch server differs from the backup: {first(texts, 5)}", final=True)
        counts = [state.total.rows for state in saved.items.values() if state.total]
        verdict = "equal by the server's checksums" if saved.is_exact else "as in the dump"
        loaded = f"a scratch server loaded {plural(len(counts), 'table')} with {plural(sum(counts), 'row')}, {verdict}"
        limits = comparison.limits()
        if rest.reworded:
            limits.append(
                f"definitions that the scratch server words differently: {first(list(map(str, rest.reworded)), 10)}"
            )
        return CheckOutcome(True, "; ".join([loaded, *limits]))

    def needs(self, backup: Backup) -> list[str]:
        saved = self._load_saved(backup)
        tables = (saved.entry(item) for item, state in selected(saved, self.selection).items() if state.has_rows)
        return sorted({CATALOG if saved.is_exact else DUMP, ACCOUNTS, *tables})

    def plan(self, backup: Backup) -> DatabasePlan:
        return self._compare_with_server(backup, ())

    def compare(self, backup: Backup) -> Sequence[Difference]:
        """Return the differences from the backup. Rows written since this run's restore only cause a note, once."""
        released, self._released = self._released, set()
        plan = self._compare_with_server(backup, released)
        if plan.written:
            tables = first([item.path for item in plan.written], 10)
            emit_note(f"clients have written to these tables since the restore: {tables}")
        return plan.differences

    def _compare_with_server(self, backup: Backup, released: Collection[SqlItem]) -> DatabasePlan:
        """Compare the server with the backup, and return the plan. Raises CheckFailed if a client blocks that."""
        saved, fresh = self._load_saved(backup), self._fresh.get(backup.id, ())
        with SqlConsole(self._server) as console:
            try:
                return DatabaseComparison(console, self._reader, saved, self.selection, fresh, released).plan()
            except SqlFailed as error:
                if error.number not in LOCKED:
                    raise
                tables = [item for item, state in selected(saved, self.selection).items() if state.has_rows]
                raise self._build_lock_error(console, tables) from error

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        """Return the claims that the disk has room for the tables to load, and that the plan's locks can be had."""
        assert isinstance(plan, DatabasePlan)
        conditions = []
        if plan.loaded:
            conditions.append(Precondition(ROOM, lambda: self._check_room(self._load_saved(backup), plan)))
        if plan.held:
            conditions.append(Precondition(_UNHELD, lambda: self._check_lockable(plan)))
        return conditions

    def _check_lockable(self, plan: DatabasePlan) -> CheckOutcome:
        """Check that the plan's tables can be locked; in apply mode, by trying. Warn once of each possible writer.

        The gate cannot name the clients: its text must not change with each connection.
        """
        with SqlConsole(self._server) as console:
            databases = {"", *(item.database for item in plan.held)}
            clients = [client for client in connections(console) if client.database in databases or client.changed_rows]
            if origins := {(client.user, client.address) for client in clients} - self._named:
                self._named |= origins
                text = f"clients of MySQL that may write to the tables to restore: {self._names.of(clients)}"
                emit_note(Note.warning(text, at_once=self.hosts.mode is Mode.APPLY))  # before the gate
            if self.hosts.mode is not Mode.APPLY:
                return look_for_locks(console, plan.held, self._names)
            try:
                return try_locks(console, plan.held, self._names)
            except SqlFailed as error:
                if error.number in VANISHED:
                    return try_locks(console, plan.held & list_items(console).keys(), self._names)
                if plan.unreadable_by(error.reason):  # they can be locked only when that table is dropped
                    return look_for_locks(console, plan.held, self._names)
                raise

    def _build_lock_error(self, console: SqlConsole, tables: Collection[SqlItem]) -> CheckFailed:
        return unmet(_UNHELD, blocked(console, tables, self._names))

    def _check_room(self, saved: SavedDatabase, plan: DatabasePlan) -> CheckOutcome:
        """Check that MySQL's disk has room for the tables to load. Leftover staging tables count as free space."""
        with SqlConsole(self._server) as console:
            [[directory, is_logged]] = console.rows("SELECT @@datadir, @@log_bin + 0;")
            left = sum(taken for item, taken in table_sizes(console).items() if item.database.startswith(STAGING))
            free = console.server.free_bytes(directory) + left
        needed = _estimate_space(saved, plan.created, is_logged=is_logged == "1")
        server = console.server
        text = f"{server.session.name}: about {size(needed)} needed, {size(free)} free in {server.directory}"
        hint = "make room there, or restore a few tables at a time with --tables"
        return CheckOutcome(free >= needed, text, hint=hint, final=True)

    def half_restored(self, backup: Backup) -> Sequence[str]:
        with SqlConsole(self._server) as console:
            return sorted(map(str, RestoreLeftovers.read(console).items))

    def restore(self, backup: Backup, plan: RestorePlan) -> Mapping[str, str]:
        """Restore without saving a copy for undoing. Raises StepFailed if clients have changed MySQL since the plan."""

        def refuse() -> RestorePlan:
            raise StepFailed("clients have changed MySQL since the plan; no table was replaced", "plan again")

        return self.restore_in_use(backup, plan, Clearance(refuse, lambda plan: None))

    def restore_in_use(self, backup: Backup, plan: RestorePlan, clearance: Clearance) -> Mapping[str, str]:
        """Stage the tables and switch them in, with a new plan whenever clients have changed them meanwhile. Return the
        failures by item. Raises StepFailed, with no table replaced, if the clients keep doing so.
        """
        with DatabaseRestore(self._server, self._load_saved(backup), clearance.report, clearance.leave) as restore:
            for _ in range(2 * ROUNDS):
                assert isinstance(plan, DatabasePlan)
                restore.stage(plan)
                failures = self._switch_if_current(backup, restore, clearance)
                if failures is not None:
                    return self._record_outcome(backup, plan, restore.placed, failures)
                plan = clearance.renew()
        with SqlConsole(self._server) as console:
            clients = self._names.of(connections(console)) or "none is connected at this moment"
        message = f"no table was replaced, because clients keep changing the items to restore: {clients}"
        raise StepFailed(message, "stop the apps and disable MySQL's events that write to these items")

    def _switch_if_current(
        self, backup: Backup, restore: DatabaseRestore, clearance: Clearance
    ) -> dict[SqlItem, str] | None:
        """Lock the tables, update the copy for undoing, and put the staged items in place. Return the failures by item.

        Return None, with nothing replaced, if clients have changed the tables since the plan.
        """
        with ExitStack() as stack:
            try:
                held = stack.enter_context(restore.holding())
            except SqlFailed as error:
                if error.number in VANISHED:
                    return None
                if error.number not in LOCKED:
                    raise
                with SqlConsole(self._server) as console:
                    raise self._build_lock_error(console, restore.plan.held) from error
            if held.plan.switches:
                if changed := held.outdated(self._load_saved(backup), self._reader):
                    emit_note(
                        Note.detail(f"clients have changed {first(list(map(str, changed)), 10)} since the comparison")
                    )
                    return None
                self._copy_if_changed(held, clearance)
                if waiting := [client for client in connections(held.side) if client.waits_for_table]:
                    _emit_warning(f"clients that wait for the switch, and may get an error: {self._names.of(waiting)}")
            return restore.finish(held)

    def _copy_if_changed(self, held: HeldTables, clearance: Clearance) -> None:
        """Save a new copy for undoing through the locking session, unless the last copy is still current."""
        if held.is_copied(self._copy, self._copy_scope | held.plan.touched):
            return
        self._held = held
        try:
            clearance.save(held.plan)
        finally:
            self._held = None

    def _record_outcome(
        self, backup: Backup, plan: DatabasePlan, placed: set[SqlItem], failures: dict[SqlItem, str]
    ) -> dict[str, str]:
        """Store the restored items for the next comparison, warn of orphaned rows, and return the failures by name."""
        self._fresh[backup.id] = {*plan.created, *_list_account_items(plan)} - failures.keys()
        for item in self._fresh[backup.id]:
            self._reader.fatal.pop(item, None)
        self._released = placed | (plan.selected - plan.touched)
        self._copy_scope = set()
        self._warn_of_orphans(plan.touched - (failures.keys() - placed))
        return {str(item): reason for item, reason in failures.items()}

    def _warn_of_orphans(self, changed: Collection[SqlItem]) -> None:
        """Warn of each table with rows without a parent, along the foreign keys from and to the `changed` tables."""
        with SqlConsole(self._server) as console:
            present = list_items(console)
            for parent, keys in sorted(referring_keys(console).items()):
                for key in keys:
                    if parent not in changed and key.child not in changed:
                        continue
                    if parent not in present:
                        _emit_warning(f"{key.child.path} refers to {parent.path}, which does not exist")
                    elif key.child in self._reader.fatal or parent in self._reader.fatal:
                        _emit_warning(
                            f"rows of {key.child.path} without a parent are not counted: reading crashes the server"
                        )
                    elif text := _describe_orphans(console, parent, key):
                        _emit_warning(text)

    def _server(self) -> ContainedServer:
        return ContainedServer.of(self.hosts)

    def _load_saved(self, backup: Backup) -> SavedDatabase:
        if backup.id not in self._backups:
            self._backups[backup.id] = SavedDatabase.of(backup)
        return self._backups[backup.id]


def _estimate_space(saved: SavedDatabase, states: ItemStates, *, is_logged: bool) -> int:
    """Return the bytes of disk space needed to load these items. A binary log holds the rows once more."""
    tables = sum(saved.room(item) for item, state in states.items() if state.has_rows)
    return int(tables * (_MARGIN + is_logged))


def _describe_orphans(console: SqlConsole, parent: SqlItem, key: ReferringKey) -> str:
    """Count and describe the rows that have no parent for a foreign key; empty if there are none."""
    console.announce(f"look for orphans in {key.child}")
    try:
        count = orphan_count(console, parent, key)
    except SqlFailed as error:
        return f"rows of {key.child.path} without a parent in {parent.path} could not be counted: {error.reason}"
    if not count:
        return ""
    return (
        f"{key.child.path} has {plural(count, 'row')} without a parent in {parent.path}, by {key.columns}: "
        "delete them, or add their parents. After a restart, MySQL 5.7 would give those ids to new rows"
    )


def _list_account_items(plan: DatabasePlan) -> list[SqlItem]:
    return [SqlItem("account", "", name) for name in (*plan.accounts, *plan.grants)]


def _emit_warning(text: str) -> None:
    emit_note(Note.warning(text))
