"""Carry out a plan for MySQL: stage the saved tables, lock the current ones, switch them, and create other items."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial

from runbook._util.wording import first
from runbook.errors import RunbookError
from runbook.events import Note, emit_note
from runbook.operations.backup.database.holding import HeldTables
from runbook.operations.backup.database.plan import DatabasePlan
from runbook.operations.backup.database.saved import SavedDatabase
from runbook.operations.backup.database.staging import Staging, large_packets
from runbook.operations.backup.database.switch import TableSwitch
from runbook.services.mysql.accounts import Accounts, grant, grants_on, read_accounts
from runbook.services.mysql.binary_log import is_logging
from runbook.services.mysql.catalog import list_items
from runbook.services.mysql.console import LOCKED, SqlConsole, SqlFailed
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.items import ItemState, SqlItem, creation_order, identifier
from runbook.services.mysql.leftovers import drop_staging, lifted, mark_unfinished, staged
from runbook.services.mysql.locks import VANISHED, lock_tables
from runbook.services.mysql.orphans import keep_table_files
from runbook.store.attempts import ItemChange


class DatabaseRestore:
    """One restore, as a context manager: `stage`, then `finish` within `holding`. Methods raise what `SqlConsole` does.

    After a failure or a kill, the next plan finds what is left to do. `report` and `leave` are those of a `Clearance`.
    """

    def __init__(
        self,
        find: Callable[[], ContainedServer],
        saved: SavedDatabase,
        report: Callable[[Mapping[str, ItemChange]], None] = lambda changes: None,
        leave: Callable[[Sequence[str]], None] = lambda statements: None,
    ) -> None:
        self._report = report
        self._leave = leave
        self._staged_in: set[str] = set()  # the staging databases that may exist
        self._corrupt: set[SqlItem] = set()  # tables that were dropped before the switch
        self._examined: set[SqlItem] = set()  # tables whose files, if any, are kept
        self._find = find
        self._saved = saved
        self._console = SqlConsole(find, changes=True, whole_requests=True)
        self._staging = Staging(find, saved)
        self.plan = DatabasePlan()  # without what is left as it is
        self._failures: dict[SqlItem, str] = {}
        self._ungranted: set[SqlItem] = set()  # accounts that were created, and lack a grant
        self._has_begun = False
        self.placed: set[SqlItem] = set()

    def __enter__(self) -> DatabaseRestore:
        with self._console as console:
            drop_staging(console)
        return self

    def __exit__(self, *error: object) -> None:
        with self._console:
            if not self._has_begun:
                with suppress(RunbookError):  # the first error is the cause, and the next restore tidies up too
                    self._drop_staging()

    def _drop_staging(self) -> None:
        drop_staging(self._console)
        self._staged_in.clear()
        self._report_leftovers()

    def _report_leftovers(self, resets: Sequence[str] = ()) -> None:
        """Report the statements that drop the staging databases, after the `resets` of a raised variable."""
        self._leave([*resets, *(f"DROP DATABASE IF EXISTS {name};" for name in sorted(self._staged_in))])

    def stage(self, plan: DatabasePlan) -> None:
        """Load a plan's tables into staging databases, and set `self.plan` to the part that can be restored.

        If a table fails, its whole database is left out. A database without tables still gets the others, because
        nothing is lost by that; it stays marked as half restored.
        """
        self._staged_in |= {staged(item).database for item in plan.created if item.kind in ("table", "view")}
        self._report_leftovers()
        with large_packets(self._console, self._saved, plan.loaded, self._report_leftovers):
            self._console.close()  # only one script at a time changes a host
            self._failures = self._staging.prepare(plan)
        self._console.close()
        in_use = _list_databases_with_tables(plan)
        causes = {item.database: item for item in sorted(self._failures, reverse=True) if item.database in in_use}
        for item in plan.touched - self._failures.keys():
            if cause := causes.get(item.database):
                self._failures[item] = f"it is left as it is, like its whole database, because {cause} failed"
        self.plan = plan.without(self._failures.keys(), causes.keys())

    @contextmanager
    def holding(self) -> Iterator[HeldTables]:
        """Lock the plan's tables against all clients until `finish` has switched them. Raises SqlFailed."""
        with self._console as console, SqlConsole(self._find, whole_requests=True) as side:
            if self.plan.switches:
                self._keep_unsaved_files()
                self._lock_plan_tables()
                console.is_pinned = True
            try:
                yield HeldTables(console, side, self.plan)
            finally:
                console.is_pinned = False

    def _keep_unsaved_files(self) -> None:
        """Keep any files of the plan's tables that the server does not list or cannot read, and name them in a note."""
        plan, server = self.plan, self._console.server
        tables = {item for item in plan.touched if item.kind == "table"} - self._examined
        unsaved = {item for item in tables if item not in plan.current or plan.current[item].problem}
        self._examined |= unsaved
        if names := keep_table_files(self._console, unsaved):
            text = f"files that no backup has are kept in {server.directory} on {server.session.name}"
            emit_note(Note.warning(f"{text}, until you delete them: {first(names, 10)}"))

    def _lock_plan_tables(self) -> None:
        """Lock the plan's tables. If a corrupt table that the plan replaces prevents that, drop it and try again.

        Locking also opens the tables to which a trigger or a cascade leads. A dropped table is marked as half restored,
        reported, and updated in `self.plan`.
        """
        plan, console = self.plan, self._console
        try:
            lock_tables(console, [*plan.held, *map(staged, plan.loaded)])
        except SqlFailed as error:
            corrupt = [item for item in plan.unreadable_by(error.reason) if item in plan.listed]
            if not corrupt or error.number in (*LOCKED, *VANISHED):
                raise
            marked = plan.marked.union(corrupt)
            self._corrupt.update(corrupt)
            self._report_all(corrupt, ItemChange.UNKNOWN)
            mark_unfinished(console, marked)
            console.rows("".join(item.drop for item in corrupt))
            listed = {item: digest for item, digest in plan.listed.items() if plan.current[item].owner not in corrupt}
            self.plan = replace(plan, marked=marked, listed=listed)
            self._lock_plan_tables()

    def finish(self, held: HeldTables) -> dict[SqlItem, str]:
        """Switch the tables, and restore accounts and other items. Return the reason for each item that failed.
        Meanwhile the server has them marked as half restored. The staging is dropped unless a table stayed unplaced.
        """
        plan, console = self.plan, self._console
        left_out = self._failures.keys() - plan.touched
        switch = TableSwitch(console, plan)
        switch.prepare(held.side)
        pending = {state.owner for state in plan.created.values() if state.item.kind != "database"}
        pending |= {item for item in plan.dropped if item.kind == "table"}
        in_use = _list_databases_with_tables(plan)
        lacking = {item for item in left_out if item.kind == "table" and item.database not in in_use}
        pending |= {SqlItem("account", "", name) for name in plan.accounts}
        self._report_all(self._changing_items, ItemChange.UNKNOWN)
        mark_unfinished(held.side, plan.marked | pending | lacking)
        self._has_begun = True
        if plan.switches:
            self._run_switch(switch)
        # A binary log makes the server refuse most functions.
        needs_trust = is_logging(console) and any(item.kind == "function" for item in plan.created)
        with lifted(console, "log_bin_trust_function_creators", int(needs_trust), self._report_leftovers):
            self._create_accounts()
            self._create_programs(switch.triggers)
            self._finish_accounts()
        self._report_done(self._changing_items - self._failures.keys())
        if not switch.unplaced:
            self._drop_staging()
        incomplete = {item.database for item in left_out}
        still_half = {item for item in plan.marked if item.database in incomplete}
        mark_unfinished(console, plan.unfinished | switch.unplaced | lacking | still_half | self._ungranted)
        return self._failures

    def _run_switch(self, switch: TableSwitch) -> None:
        """Run the table switch, and record its results. If it fails before any drop, reset the markers and reports."""
        plan, console = self.plan, self._console
        try:
            switch.run()
        except SqlFailed:
            was_first_step = console.is_pinned
            console.is_pinned = False
            if was_first_step and plan.held <= list_items(console).keys():
                mark_unfinished(console, plan.marked)
                self._has_begun = False
                self._report_all(self._changing_items - self._corrupt, ItemChange.UNCHANGED)
            raise
        self._failures |= switch.failures
        self.placed = switch.placed
        self._report_done(switch.placed | plan.held.intersection(plan.dropped))

    @property
    def _changing_items(self) -> frozenset[SqlItem]:
        """All items that `finish` changes."""
        accounts = (*self.plan.accounts, *self.plan.grants)
        return self.plan.touched.union(SqlItem("account", "", name) for name in accounts)

    def _report_all(self, items: Collection[SqlItem], change: ItemChange) -> None:
        self._report({str(item): change for item in items})

    def _report_done(self, items: Collection[SqlItem]) -> None:
        self._report({str(item): self._classify_change(item) for item in items})

    def _classify_change(self, item: SqlItem) -> ItemChange:
        """Return whether the plan drops, replaces or creates an item, or only adds grants to it."""
        if item in self.plan.dropped:
            return ItemChange.DROPPED
        if item in self.plan.current:
            return ItemChange.REPLACED
        if item.kind == "account" and item.name in self.plan.grants:
            return ItemChange.GRANTED
        return ItemChange.CREATED

    def _record_failure(self, item: SqlItem, reason: str) -> None:
        if reason:
            self._failures[item] = reason

    def _create_accounts(self) -> None:
        """Create the missing accounts, and grant what can be granted so far. Views need their definers to exist."""
        if not (self.plan.accounts or self.plan.grants):
            return
        existing, _ = read_accounts(self._console)
        missing = [SqlItem("account", "", name) for name in self.plan.accounts if name not in existing]
        self._create_with_retries(missing, lambda item: self._console.attempt(f"{self.plan.accounts[item.name][0]};"))
        self._grant_privileges()

    def _grant_privileges(self) -> dict[SqlItem, str]:
        """Run the planned grants for the accounts that have not failed. Return each one's error; empty on success."""
        # Up to 5.7, a grant would create an account that is missing, without a password.
        accounts = {SqlItem("account", "", name): lines[1:] for name, lines in self.plan.accounts.items()}
        for name, privileges in self.plan.grants.items():
            accounts[SqlItem("account", "", name)] = [privilege.statement(name) for privilege in privileges]
        failed = self._failures.keys() - self.placed
        return {item: grant(self._console, lines, failed) for item, lines in accounts.items() if item not in failed}

    def _create_programs(self, done: Collection[SqlItem]) -> None:
        """Drop and create the planned items that store no rows, except the `done` triggers, and give existing databases
        their saved defaults. Record failures.
        """
        unchanged = self._failures.keys() - self.placed
        self._drop_programs(done, unchanged)
        ordered = creation_order(self.plan.created.values())
        states = [state for state in ordered if not state.has_rows and state.item not in done]
        for state in states:
            if state.item.kind == "database" and state.item in self.plan.current:
                self._record_failure(
                    state.item, self._console.attempt(f"ALTER{state.statement.removeprefix('CREATE')};")
                )
            elif state.table and state.owner in unchanged:
                self._record_failure(state.item, f"it is left as it is, like {state.owner}")
        programs = [state.item for state in states if state.item.kind != "database" and state.owner not in unchanged]
        self._replace_programs(programs)

    def _drop_programs(self, done: Collection[SqlItem], unchanged: Collection[SqlItem]) -> None:
        """Drop the planned items that the switch did not drop, except the triggers of failed, `unchanged` tables."""
        for item in self.plan.dropped:
            is_switched_out = item.kind == "table" or (item.kind == "view" and self.plan.switches)
            if is_switched_out or item in done:
                continue
            if self.plan.current[item].owner not in unchanged:
                self._record_failure(item, self._console.attempt(item.drop))

    def _replace_programs(self, programs: Collection[SqlItem]) -> None:
        """Replace each view, routine, trigger or event, and record failures. Retry failed views after the grants."""
        existing: Accounts = {}
        if any(item.kind in ("function", "procedure") for item in programs):
            existing, _ = read_accounts(self._console)
        saved = {name: lines for name, lines in self._saved.accounts.items() if name in existing}
        create = partial(self._replace_with_grants, existing=existing, saved=saved)
        for item in programs:
            self._record_failure(item, create(item))
        if views := [item for item in programs if item.kind == "view" and item in self._failures]:
            self._grant_privileges()
            self._create_with_retries(views, create)

    def _replace_with_grants(self, item: SqlItem, existing: Accounts, saved: Accounts) -> str:
        """Replace a program, and give back the grants that its DROP removes. Return why that failed, if it did."""
        reason = self._replace_item(item)
        had_grants = item in self.plan.current and item not in self.plan.marked
        accounts = existing if had_grants else saved
        refused = grant(self._console, grants_on(item, accounts))
        return reason or refused

    def _finish_accounts(self) -> None:
        """Give the remaining grants. An account that lacks one stays marked, so that the next restore continues."""
        for item, reason in self._grant_privileges().items():
            if item.name in self.plan.grants:  # the next comparison finds what it still lacks
                self._record_failure(item, reason)
            elif reason:
                self._ungranted.add(item)
                self._record_failure(item, reason)

    def _replace_item(self, item: SqlItem) -> str:
        """Create or replace an item that stores no rows. On failure, recreate the former one, and return why."""
        console, database = self._console, identifier(item.database)
        console.announce(f"create {item}")
        try:
            [[collation]] = console.rows(f"USE {database};\nSELECT @@collation_database;")
        except SqlFailed as error:
            return error.reason
        reason = self._run_creation_script(self.plan.created[item], collation)
        present = self.plan.current.get(item)
        if (
            reason
            and present
            and present.statement
            and not present.has_rows
            and not self._run_creation_script(present, collation)
        ):
            return f"it cannot be created, and the present one is kept: {reason}"
        return reason and f"it cannot be created: {reason}"

    def _run_creation_script(self, state: ItemState, collation: str) -> str:
        """Create an item on the server; return the error, or "". After an error, reset the database's `collation`."""
        reason = self._console.attempt(state.build_sql(collation))
        if reason and state.collation not in ("", collation):
            self._console.rows(f"ALTER DATABASE {identifier(state.item.database)} COLLATE {collation};")
        return reason

    def _create_with_retries(self, items: Collection[SqlItem], create: Callable[[SqlItem], str]) -> None:
        """Call `create` for items that may need each other, and retry the failed ones while any succeeds.

        `_failures` gets the last result of each.
        """
        for item in items:
            self._failures.pop(item, None)
            self._record_failure(item, create(item))
        failed = [item for item in items if item in self._failures]
        if 0 < len(failed) < len(items):
            self._create_with_retries(failed, create)


def _list_databases_with_tables(plan: DatabasePlan) -> set[str]:
    return {item.database for item, state in plan.current.items() if state.has_rows}
