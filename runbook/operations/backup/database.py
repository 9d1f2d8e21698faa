"""The part `database`: all databases of the site's MySQL except its own, and its accounts except root."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from runbook.operations.backup.database_plan import RESTORE_DATABASE, DatabaseComparison, DatabasePlan, selected
from runbook.operations.backup.database_reading import ItemReader
from runbook.operations.backup.database_restoring import DatabaseRestore
from runbook.operations.backup.database_saved import ACCOUNTS, CATALOG, DUMP, SavedDatabase
from runbook.operations.backup.database_saving import DatabaseSaver, described, needs_lock
from runbook.operations.backup.part import RestorablePart, RestorePlan
from runbook.operations.backup.selection import BackupSelection
from runbook.remote.checks import CheckOutcome, Precondition
from runbook.remote.hosts import Hosts
from runbook.services.mysql.catalog import list_items, table_sizes
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.items import STAGING, ItemStates, SqlItem
from runbook.services.mysql.leftovers import RestoreLeftovers
from runbook.services.mysql.scratch import scratch_server
from runbook.store import Backup, BackupWriter
from runbook.wording import first, plural, size

__all__ = ["ACCOUNTS", "DUMP", "RESTORE_DATABASE", "DatabasePart", "DatabasePlan"]

_MARGIN = 1.25
"""The factor between the estimated size of tables and the disk space that is asked for."""


class DatabasePart(RestorablePart):
    """A restore replaces what differs in the saved databases, and creates missing accounts. Others of either stay."""

    name = "database"
    summarizes_state = True

    def __init__(self, hosts: Hosts, selection: BackupSelection) -> None:
        super().__init__(hosts, selection)
        self._reader = ItemReader()
        self._backups: dict[str, SavedDatabase] = {}
        self._fresh: dict[str, set[SqlItem]] = {}  # by the id of the backup from which they were created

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
        """Save the items that the plan changes. Tables without transactions are locked, as the gate states."""
        assert isinstance(plan, DatabasePlan)
        with SqlConsole(self._server) as console:
            return DatabaseSaver(console, self._reader, writer, {*plan.created, *plan.dropped}).save(may_lock=True)

    def prove(self, backup: Backup) -> CheckOutcome:
        saved, everything = self._saved(backup), BackupSelection()
        with scratch_server(self.hosts, _room(saved, saved.items, is_logged=True)) as server:

            def find() -> ContainedServer:
                return server

            with SqlConsole(find) as console:
                plan = DatabaseComparison(console, ItemReader(), saved, everything).plan()
                failures = DatabaseRestore(find, saved, plan).carry_out()
            with SqlConsole(find) as console:
                comparison = DatabaseComparison(console, ItemReader(), saved, everything, plan.created)
        left = comparison.plan()
        faults = {item.subject: item.summary for item in left.differences}
        faults |= {str(item): reason for item, reason in failures.items()}
        if faults:
            texts = [f"{subject}: {text}" for subject, text in faults.items()]
            return CheckOutcome(False, f"the scratch server differs from the backup: {first(texts, 5)}", final=True)
        counts = [state.total.rows for state in saved.items.values() if state.total]
        verdict = "equal by the server's checksums" if saved.is_exact else "as in the dump"
        loaded = f"a scratch server loaded {plural(len(counts), 'table')} with {plural(sum(counts), 'row')}, {verdict}"
        limits = comparison.limits()
        if left.reworded:
            limits.append(f"definitions that it prints in other words: {first(list(map(str, left.reworded)), 10)}")
        return CheckOutcome(True, "; ".join([loaded, *limits]))

    def needs(self, backup: Backup) -> list[str]:
        saved = self._saved(backup)
        tables = (saved.entry(item) for item, state in selected(saved, self.selection).items() if state.has_rows)
        return sorted({CATALOG if saved.is_exact else DUMP, ACCOUNTS, *tables})

    def plan(self, backup: Backup) -> DatabasePlan:
        saved, fresh = self._saved(backup), self._fresh.get(backup.id, ())
        with SqlConsole(self._server) as console:
            return DatabaseComparison(console, self._reader, saved, self.selection, fresh).plan()

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        assert isinstance(plan, DatabasePlan)
        if not any(state.has_rows for state in plan.created.values()):
            return ()
        claim = "MySQL's disk has room for the saved tables beside the present ones"
        return (Precondition(claim, lambda: self._has_room(self._saved(backup), plan)),)

    def _has_room(self, saved: SavedDatabase, plan: DatabasePlan) -> CheckOutcome:
        with SqlConsole(self._server) as console:
            [[directory, is_logged]] = console.rows("SELECT @@datadir, @@log_bin + 0;")
            left = sum(taken for item, taken in table_sizes(console).items() if item.database.startswith(STAGING))
            free = console.server.free_bytes(directory) + left
        needed = _room(saved, plan.created, is_logged=is_logged == "1")
        text = f"{console.server.session.name}: about {size(needed)} needed, {size(free)} free"
        hint = "make room there, or restore a few tables at a time with --tables"
        return CheckOutcome(free >= needed, text, hint=hint, final=True)

    def half_restored(self, backup: Backup) -> Sequence[str]:
        with SqlConsole(self._server) as console:
            return sorted(map(str, RestoreLeftovers.read(console).items))

    def restore(self, backup: Backup, plan: RestorePlan) -> Mapping[str, str]:
        assert isinstance(plan, DatabasePlan)
        failures = DatabaseRestore(self._server, self._saved(backup), plan).carry_out()
        self._fresh[backup.id] = plan.created.keys() - failures.keys()
        for item in self._fresh[backup.id]:
            self._reader.fatal.pop(item, None)
        return {str(item): reason for item, reason in failures.items()}

    def _server(self) -> ContainedServer:
        return ContainedServer.of(self.hosts)

    def _saved(self, backup: Backup) -> SavedDatabase:
        if backup.id not in self._backups:
            self._backups[backup.id] = SavedDatabase.of(backup)
        return self._backups[backup.id]


def _room(saved: SavedDatabase, states: ItemStates, *, is_logged: bool) -> int:
    """Return the disk space for a load of these items. A binary log holds the rows once more."""
    tables = sum(saved.room(item) for item, state in states.items() if state.has_rows)
    return int(tables * (_MARGIN + is_logged))
