"""Compare a server with a backup, by the server's checksums and its catalog, and plan the restore."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field

import pandas as pd

from runbook.errors import BackupError
from runbook.operations.backup.database_reading import ItemReader
from runbook.operations.backup.database_saved import ACCOUNTS, SavedDatabase
from runbook.operations.backup.database_saving import without_transactions
from runbook.operations.backup.part import Difference, RestorePlan
from runbook.operations.backup.selection import BackupSelection
from runbook.remote.gate_request import GateRequest
from runbook.services.mysql.accounts import Accounts, read_accounts, stale_grants
from runbook.services.mysql.catalog import INVALID, list_items, server_version
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.definitions import is_same_view
from runbook.services.mysql.items import UNFINISHED, ItemState, ItemStates, RowSum, SqlItem
from runbook.services.mysql.leftovers import RestoreLeftovers
from runbook.wording import first

RESTORE_DATABASE = "restore-database"
"""The gate before tables and other items are replaced or dropped."""
LEFTOVERS = "leftovers of an interrupted restore"


@dataclass(frozen=True)
class DatabasePlan(RestorePlan):
    """created: the saved items that are created or replaced. dropped: the items that are not in the backup.

    current: all that the server has. accounts: those that are created, or get the rest of their grants.
    marked: the items that are half restored. unfinished: those of them that this plan does not cover.
    reworded: the items that were just created, and whose definition the server prints in other words.
    """

    created: ItemStates = field(default_factory=dict, repr=False)
    dropped: tuple[SqlItem, ...] = ()
    current: ItemStates = field(default_factory=dict, repr=False)
    accounts: Accounts = field(default_factory=dict, repr=False)
    marked: frozenset[SqlItem] = frozenset()
    unfinished: frozenset[SqlItem] = frozenset()
    reworded: tuple[SqlItem, ...] = ()


def selected(saved: SavedDatabase, selection: BackupSelection) -> ItemStates:
    """Return the saved items that are selected. Raises BackupError for a name that the backup has not."""
    known = [*saved.items, *(saved.catalog.scope or ())]
    for kinds, names in ((("database",), selection.databases), (("table", "view"), selection.tables)):
        paths = sorted({item.path for item in known if item.kind in kinds and str(item) not in saved.catalog.spared})
        if unknown := [name for name in names if name not in paths]:
            hint = f"use another backup, or name one of these: {first(paths, 20) or 'it has none'}"
            raise BackupError(f"backup {saved.backup.id} has no {kinds[0]} {', '.join(unknown)}", hint)
    return {item: state for item, state in saved.items.items() if _is_chosen(saved, selection, state)}


def _is_chosen(saved: SavedDatabase, selection: BackupSelection, state: ItemState) -> bool:
    if not saved.covers(state.item) or str(state.owner) in saved.catalog.spared:
        return False
    if state.item.database in selection.databases or not (selection.databases or selection.tables):
        return True
    return state.owner.kind in ("table", "view") and state.owner.path in selection.tables


def row_difference(saved: RowSum, current: RowSum, *, values: bool = True) -> str:
    """Describe how the rows of a table differ from the saved ones; empty if they do not."""
    if saved.rows != current.rows:
        return f"number of rows is {current.rows:,}, in the backup {saved.rows:,}"
    if values and current.checksum not in (saved.checksum, saved.reloaded):
        return "rows have other values"
    return ""


class DatabaseComparison:
    """Reads the server. `fresh`: the items that this run has created, whose SHOW CREATE may have other words."""

    def __init__(
        self,
        console: SqlConsole,
        reader: ItemReader,
        saved: SavedDatabase,
        selection: BackupSelection,
        fresh: Collection[SqlItem] = (),
    ) -> None:
        self._saved = saved
        self._selection = selection
        self._fresh = fresh
        self._reworded: list[SqlItem] = []
        self._wanted = selected(saved, selection)
        self._owners = {state.owner for state in self._wanted.values()}
        self._version = server_version(console)
        self._leftovers = RestoreLeftovers.read(console)
        self._current = list_items(console, self._wanted)
        self._chosen = {item for item, state in self._current.items() if _is_chosen(saved, selection, state)}
        for item, state in self._current.items():
            if item in self._chosen or item in self._wanted or state.owner in self._wanted:
                reader.read(console, state, saved.measure)
        invalid = (item for item, state in self._current.items() if state.problem == INVALID and item in self._wanted)
        self._unedited_views = {item for item in invalid if is_same_view(console, self._wanted[item])}
        is_partial = selection.databases or selection.tables or saved.catalog.scope is not None
        self._accounts = {} if is_partial else saved.accounts
        self._existing, self._unread = read_accounts(console) if self._accounts else ({}, {})

    def plan(self) -> DatabasePlan:
        """Return what a restore would do."""
        saved, current = self._saved, self._current
        changes = {item: text for item, state in self._wanted.items() if (text := self._change(state))}
        for database in {SqlItem("database", item.database) for item in changes} - current.keys():
            changes[database] = "missing"
        extra = (item for item in self._chosen - self._wanted.keys() if item.kind != "database")
        changes |= dict.fromkeys(extra, "not in the backup")
        triggers = self._affected_triggers(changes)
        changes |= {item: "its table is unreadable" for item in triggers - changes.keys() if self._is_lost(item)}
        touched = {*changes, *triggers}
        created = {
            item: state
            for item, state in saved.items.items()
            if item in touched and (item in self._wanted or item.kind == "database")
        }
        differences = [
            self._difference(item, text, drops=item not in created) for item, text in sorted(changes.items())
        ]
        accounts = {name: lines for name, lines in self._accounts.items() if self._is_incomplete(name)}
        for name in accounts:
            text = "half restored" if name in self._existing else "missing"
            differences.append(Difference("mysql", f"account {name}", text, overwrites=False))
        left = self._leftovers
        unfinished = frozenset(item for item in left.items if not self._is_continued(item))
        is_untidy = left.staging or left.items != unfinished or (left.is_marked and not unfinished)
        if is_untidy and not differences:
            differences.append(Difference("mysql", LEFTOVERS, "present", overwrites=False, drops=True))
        return DatabasePlan(
            tuple(differences),
            tuple(self._requests(sorted(touched & current.keys()), created)),
            tuple(self._notes(accounts, unfinished)),
            created=created,
            dropped=tuple(sorted(touched - created.keys())),
            current=current,
            accounts=accounts,
            marked=left.items,
            unfinished=unfinished,
            reworded=tuple(self._reworded),
        )

    def limits(self) -> list[str]:
        """Describe what the backup does not carry, and what was not compared."""
        catalog = self._saved.catalog
        limits = [f"not in the backup: {text}" for text in catalog.uncovered]
        if self._version != catalog.version and self._wanted:
            limits.append(
                f"the backup is of version {catalog.version} and the server has {self._version}, which may print "
                "definitions in other words: those count as different before a restore, and are not compared after it"
            )
        if stale := stale_grants(self._accounts, [*self._saved.items, *self._current]):
            limits.append(f"grants on what neither the backup nor the server has may be left out: {first(stale, 10)}")
        return limits + self._saved.limits(list(self._wanted.values()))

    def _change(self, state: ItemState) -> str:
        current = self._current.get(state.item)
        if current is None:
            return "missing"
        if current.problem:
            return "invalid" if current.problem == INVALID else f"unreadable: {current.problem}"
        if state.item.kind in ("function", "procedure") and state.item in self._leftovers.items:
            return "half restored"  # it may lack its grants
        is_same_version = self._version == self._saved.catalog.version
        # What the catalog has of a remote table depends on whether its server answers.
        if self._saved.is_exact and is_same_version and not state.is_remote and state.described != current.described:
            return "definition differs"
        if state.printed != current.printed:
            if state.item not in self._fresh:
                return "definition differs"
            self._reworded.append(state.item)
        return row_difference(state.total, current.total) if state.total and current.total else ""

    def _affected_triggers(self, changes: Mapping[SqlItem, str]) -> set[SqlItem]:
        """Return the triggers that go with their table, or must be created again to fire in the saved order."""
        triggers = [state for state in (*self._wanted.values(), *self._current.values()) if state.table]
        moments = {(state.owner, state.moment) for state in self._wanted.values() if state.item in changes}
        return {
            state.item
            for state in triggers
            if state.owner in changes or (state.item in self._wanted and (state.owner, state.moment) in moments)
        }

    def _difference(self, item: SqlItem, text: str, *, drops: bool) -> Difference:
        exists = item in self._current
        return Difference("mysql", str(item), text, overwrites=exists, unreadable=self._is_lost(item), drops=drops)

    def _is_lost(self, item: SqlItem) -> bool:
        """Return whether no backup will have the present item. A trigger is saved only with its table."""
        current = self._current.get(item)
        if current is None or item in self._unedited_views:
            return False
        return bool(current.problem or self._current.get(current.owner, current).problem)

    def _is_incomplete(self, account: str) -> bool:
        exists = account in self._existing or account in self._unread
        return not exists or SqlItem("account", "", account) in self._leftovers.items

    def _is_continued(self, item: SqlItem) -> bool:
        if item.kind == "account":
            return item.name in self._accounts
        return item in self._owners or _is_chosen(self._saved, self._selection, ItemState(item))

    def _requests(self, lost: list[SqlItem], created: ItemStates) -> Iterator[GateRequest]:
        if not lost:
            return
        rows = []
        for item in lost:
            fate = "replaced" if item in created else "dropped"
            rows.append((str(item), "given its saved defaults" if item.kind == "database" else fate))
        question = "replace or drop these items of MySQL; stop the apps that write there first"
        if without_transactions(self._current[item] for item in lost):
            question += "; all writers wait while the current tables are saved"
        yield GateRequest(RESTORE_DATABASE, question, pd.DataFrame(rows, columns=["item", "will be"]))

    def _notes(self, accounts: Accounts, unfinished: Collection[SqlItem]) -> Iterator[str]:
        saved = self._saved
        if self._selection.databases or self._selection.tables:
            yield "accounts and unselected tables are left as they are; foreign keys between tables are not checked"
        elif kept := [item.path for item in self._current if item.kind == "database" and item not in saved.items]:
            yield f"databases that are not in the backup are kept: {first(kept, 10)}"
        if saved.catalog.spared:
            yield f"left as they are, because they could not be saved: {first(saved.catalog.spared, 10)}"
        present = (name for name in self._accounts if name in self._existing and name not in accounts)
        if other := [name for name in present if set(self._accounts[name]) != set(self._existing[name])]:
            yield (
                f"accounts that exist are not changed; other grants, password or options than in {ACCOUNTS}: "
                f"{first(other, 10)}; to get the saved ones, drop these accounts and restore again"
            )
        if unfinished:
            yield (
                f"another restore has not finished {first(sorted(map(str, unfinished)), 10)}: "
                f"run it again, or accept their state with DROP DATABASE {UNFINISHED}"
            )
        yield from self.limits()
