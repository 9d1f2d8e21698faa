"""The part `database`: a dump of all databases of the site's MySQL except its own, and its accounts except root."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pandas as pd

from runbook.errors import BackupError
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.remote.checks import CheckOutcome
from runbook.remote.gate_request import GateRequest
from runbook.services.mysql.dump_contents import DumpContents, DumpSection
from runbook.services.mysql.dumps import ContainedServer, ServerTables
from runbook.services.mysql.scratch import scratch_server
from runbook.store import Backup, BackupWriter
from runbook.wording import first, plural

RESTORE_DATABASE = "restore-database"
"""The gate before databases are dropped and loaded from a dump."""
DUMP = "database/dump.sql"
ACCOUNTS = "database/accounts.json"

_GROWTH = 4
"""The disk space of a loaded dump as a multiple of its size: an estimate for rows, indexes and the binary log."""


@dataclass(frozen=True)
class DatabasePlan(RestorePlan):
    """`databases`: those of the dump, if it is loaded. `accounts`: the statements of those that are created."""

    databases: Sequence[str] = ()
    accounts: Mapping[str, Sequence[str]] = field(default_factory=dict, repr=False)


class DatabasePart(RestorablePart):
    """A restore replaces every database of the dump and creates missing accounts. Others of either stay as they are."""

    name = "database"
    summarizes_state = True

    _saved: tuple[str, DumpContents] | None = None  # of the backup with this id
    _is_loaded = False

    def applies(self) -> bool:
        return bool(self.site.having("mesos_slave")) and self.site.mysql.image in self.site.images

    def preview(self) -> str:
        tables = ContainedServer.of(self.hosts).tables()
        return _described(tables, _needs_lock(tables, self.selection.lock_tables))

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        return self._save(writer, may_lock=self.selection.lock_tables)

    def save_overwritten(self, writer: BackupWriter, plan: RestorePlan) -> dict[str, Any]:
        """Save the databases that are replaced. Tables without transactions are locked, as the gate states."""
        assert isinstance(plan, DatabasePlan)
        return self._save(writer, may_lock=True, only=plan.databases)

    def _save(self, writer: BackupWriter, *, may_lock: bool, only: Sequence[str] = ()) -> dict[str, Any]:
        server = ContainedServer.of(self.hosts)
        listed = server.tables()
        tables = listed.only(only) if only else listed
        lock = _needs_lock(tables, may_lock)
        writer.add(DUMP, server.dump(tables, lock=lock))
        if server.tables() != listed:  # a transaction has no snapshot of the list of tables
            raise BackupError("tables of MySQL were created, dropped or renamed during the dump", "run this again")
        writer.add_json(ACCOUNTS, server.account_statements())
        writer.uncovered += [f"MySQL's view {table}: it is invalid" for table in tables.tables if table.is_broken]
        return {"text": _described(tables, lock), "databases": list(tables.databases), "locked": lock}

    def prove(self, backup: Backup) -> CheckOutcome:
        saved = self._contents(backup)
        with scratch_server(self.hosts, _GROWTH * backup.entry(DUMP).size) as server:
            self._load(server, backup, DatabasePlan(databases=saved.databases, accounts=backup.json(ACCOUNTS)))
            differences = saved.differences(DumpContents.read(server.dump(server.tables())), definitions=False)
        if differences:
            texts = [f"{section}: {text}" for section, text in differences.items()]
            return CheckOutcome(False, f"the scratch server differs from the dump: {first(texts, 5)}", final=True)
        tables = plural(sum(section.kind == "table" for section in saved.sections), "table")
        return CheckOutcome(True, f"a scratch server loaded the dump: {tables} with {plural(saved.rows, 'row')}, equal")

    def plan(self, backup: Backup) -> DatabasePlan:
        server, saved = ContainedServer.of(self.hosts), self._contents(backup)
        present = server.tables()
        replaced = present.only(saved.databases)
        # A server may print a definition in other words than the dump from which it was just loaded.
        changed = saved.differences(DumpContents.read(server.dump(replaced)), definitions=not self._is_loaded)
        known, existing = backup.json(ACCOUNTS), server.account_statements()
        accounts = {name: statements for name, statements in known.items() if name not in existing}
        overwrites = bool(changed and replaced.databases)
        differences = (
            *(Difference("mysql", str(section), text, overwrites=overwrites) for section, text in changed.items()),
            *(Difference("mysql", f"account {name}", "missing", overwrites=False) for name in accounts),
        )
        notes = []
        if kept := [name for name in present.databases if name not in saved.databases]:
            notes.append(f"databases that are not in the backup are kept: {first(kept, 10)}")
        if other := [name for name in known if name in existing and set(known[name][1:]) - set(existing[name])]:
            notes.append(
                f"accounts that exist are not changed; other grants than in {ACCOUNTS}: {first(other, 10)}; "
                "if a restore that failed has created them, drop them and restore again"
            )
        requests = (_request(saved, replaced),) if overwrites else ()
        return DatabasePlan(differences, requests, tuple(notes), saved.databases if changed else (), accounts)

    def restore(self, backup: Backup, plan: RestorePlan) -> None:
        assert isinstance(plan, DatabasePlan)
        self._load(ContainedServer.of(self.hosts), backup, plan)
        self._is_loaded = bool(plan.databases)

    def _load(self, server: ContainedServer, backup: Backup, plan: DatabasePlan) -> None:
        """Views need their accounts first, and grants on tables need the tables."""
        server.create_accounts(plan.accounts)
        if plan.databases:
            server.load(backup.chunks(DUMP), backup.entry(DUMP).size, self._contents(backup).longest)
            server.grant(plan.accounts)

    def _contents(self, backup: Backup) -> DumpContents:
        if self._saved is None or self._saved[0] != backup.id:
            self._saved = backup.id, DumpContents.read(backup.chunks(DUMP))
        return self._saved[1]


def _needs_lock(tables: ServerTables, may_lock: bool) -> bool:
    """Return whether only a lock makes a dump consistent. Raises BackupError if that is so and not allowed."""
    names = [f"{table} ({table.engine})" for table in tables.without_transactions]
    if names and not may_lock:
        raise BackupError(
            f"a dump of MySQL would not be consistent, because these tables are not InnoDB: {first(names, 10)}",
            "add --lock-tables, which makes all writers wait during the dump, or convert the tables to InnoDB",
        )
    return bool(names)


def _described(tables: ServerTables, lock: bool) -> str:
    return f"{tables}, {'locked against writers during the dump' if lock else 'in one transaction'}"


def _request(saved: DumpContents, replaced: ServerTables) -> GateRequest:
    """Name every table that is lost, equal ones too: apps may write to them until the dump is loaded."""
    rows = []
    for table in replaced.tables:
        section = DumpSection(table.database, "table" if table.engine else "view", table.name)
        rows.append((str(table), "replaced" if section in saved.sections else "dropped"))
    question = (
        f"drop {first(replaced.databases, 10)} in MySQL, with all tables, routines and events, and load the dump; "
        "stop the apps that write there first"
    )
    if replaced.without_transactions:
        question += "; all writers wait while the current tables are saved"
    return GateRequest(RESTORE_DATABASE, question, pd.DataFrame(rows, columns=["table", "will be"]))
