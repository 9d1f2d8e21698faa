"""Compare a server with a backup, by the server's checksums and its catalog, and plan the restore."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

import pandas as pd

from runbook._util.wording import first
from runbook.engine.gates.request import GateRequest
from runbook.errors import BackupError
from runbook.events import Note
from runbook.operations.backup.database.reading import ItemReader
from runbook.operations.backup.database.saved import ACCOUNTS, SavedDatabase
from runbook.operations.backup.database.saving import without_transactions
from runbook.operations.backup.part import Difference, RestorePlan
from runbook.operations.backup.selection import BackupSelection
from runbook.services.mysql.accounts import Accounts, Privilege, lacking_privileges, read_accounts, stale_grants
from runbook.services.mysql.catalog import INVALID, list_items, referring_keys, server_version
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.definitions import is_further_on, is_same_view, on_table
from runbook.services.mysql.items import SEQUENCE, ItemState, ItemStates, RowSum, SqlItem
from runbook.services.mysql.leftovers import RestoreLeftovers
from runbook.services.mysql.references import Keys, children, key_clauses, parents, with_ancestors

RESTORE_DATABASE = "restore-database"
"""The gate before tables and other items are replaced or dropped."""
_LEFTOVERS = "leftovers of an interrupted restore"


@dataclass(frozen=True)
class DatabasePlan(RestorePlan):
    """created: the saved items that are created or replaced. dropped: the items that are not in the backup.

    current: all that the server has. accounts: those that are created, or get the rest of their grants.
    marked: the items that are half restored. unfinished: those of them that this plan does not cover.
    reworded: the items that were just created, and whose definition the server prints in other words.
    grants: what existing accounts lack. keys: the foreign keys that refer to each table.
    listed: the digest of each item in the catalog. selected: the present items that were compared.
    whole_databases: those in which every item is selected. held: the tables that are locked for the switch.
    written: the tables that were as in the backup when this run released them, and have other rows by now.
    """

    created: ItemStates = field(default_factory=dict, repr=False)
    dropped: tuple[SqlItem, ...] = ()
    current: ItemStates = field(default_factory=dict, repr=False)
    accounts: Accounts = field(default_factory=dict, repr=False)
    marked: frozenset[SqlItem] = frozenset()
    unfinished: frozenset[SqlItem] = frozenset()
    reworded: tuple[SqlItem, ...] = ()
    grants: Mapping[str, list[Privilege]] = field(default_factory=dict, repr=False)
    keys: Keys = field(default_factory=dict, repr=False)
    listed: Mapping[SqlItem, str] = field(default_factory=dict, repr=False)
    selected: frozenset[SqlItem] = field(default=frozenset(), repr=False)
    whole_databases: frozenset[str] = frozenset()
    held: frozenset[SqlItem] = field(default=frozenset(), repr=False)
    written: tuple[SqlItem, ...] = ()

    @cached_property
    def touched(self) -> frozenset[SqlItem]:
        """The items that are created, replaced or dropped."""
        return frozenset({*self.created, *self.dropped})

    @cached_property
    def loaded(self) -> ItemStates:
        """The tables whose rows are loaded."""
        return {item: state for item, state in self.created.items() if state.has_rows}

    @property
    def switches(self) -> bool:
        """Whether the plan changes a table or a trigger, for which clients must be locked out."""
        return _needs_table_switch(self.touched)

    def unreadable_by(self, reason: str) -> list[SqlItem]:
        """Return the tables that the plan replaces or drops, and whose reading failed with `reason`."""
        present = sorted(self.touched & self.current.keys())
        return [item for item in present if item.kind == "table" and self.current[item].problem == reason]

    def without(self, items: Collection[SqlItem], databases: Collection[str]) -> DatabasePlan:
        """Return the plan that leaves `items` as they are, and does not watch `databases`."""
        return replace(
            self,
            created={item: state for item, state in self.created.items() if item not in items},
            dropped=tuple(item for item in self.dropped if item not in items),
            selected=frozenset(item for item in self.selected if item.database not in databases),
            whole_databases=self.whole_databases.difference(databases),
        )


def _needs_table_switch(touched: Collection[SqlItem]) -> bool:
    return any(item.kind in ("table", "trigger") for item in touched)


def selected(saved: SavedDatabase, selection: BackupSelection) -> ItemStates:
    """Return the saved items that are selected. Raises BackupError for a name that is not in the backup."""
    known = [*saved.items, *(saved.catalog.scope or ())]
    for kinds, names in ((("database",), selection.databases), (("table", "view"), selection.tables)):
        paths = sorted({item.path for item in known if item.kind in kinds and str(item) not in saved.catalog.spared})
        if unknown := [name for name in names if name not in paths]:
            hint = f"use another backup, or name one of these: {first(paths, 20) or 'it has none'}"
            raise BackupError(f"backup {saved.backup.id} has no {kinds[0]} {', '.join(unknown)}", hint)
    return {item: state for item, state in saved.items.items() if _is_chosen(saved, selection, state)}


def _is_chosen(saved: SavedDatabase, selection: BackupSelection, state: ItemState) -> bool:
    """Return whether the backup covers an item, and the selection is empty or names its database or its table."""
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
    """Reads the server, so `console` must stay open for `plan`.

    fresh: the items that this run has created, whose SHOW CREATE may have other words.
    released: the tables that this run has found or left with the saved rows. Other rows are those of clients.
    """

    def __init__(
        self,
        console: SqlConsole,
        reader: ItemReader,
        saved: SavedDatabase,
        selection: BackupSelection,
        fresh: Collection[SqlItem] = (),
        released: Collection[SqlItem] = (),
    ) -> None:
        self._console = console
        self._reader = reader
        self._released = released
        self._written: list[SqlItem] = []
        self._other_rows: set[SqlItem] = set()  # the tables that differ in nothing else
        self._saved = saved
        self._selection = selection
        self._fresh = fresh
        self._reworded: list[SqlItem] = []
        self._wanted = selected(saved, selection)
        self._owners = {state.owner for state in self._wanted.values()}
        self._version = server_version(console)
        self._leftovers = RestoreLeftovers.read(console)
        self._current = list_items(console, self._wanted)
        self._listed = {item: state.described for item, state in self._current.items()}
        self._keys = dict(referring_keys(console))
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
        """Return the plan that makes the selected items and the accounts equal to the backup. Changes nothing."""
        current = self._current
        changes = self._find_differing_items()
        triggers = self._find_affected_triggers(changes)
        changes |= {item: "its table is unreadable" for item in triggers - changes.keys() if self._is_unsavable(item)}
        touched = {*changes, *triggers}
        created = self._select_items_to_create(touched)
        differences = [
            self._build_difference(item, text, drops=item not in created) for item, text in sorted(changes.items())
        ]

        accounts = {name: lines for name, lines in self._accounts.items() if self._is_incomplete(name)}
        grants = self._find_missing_grants(accounts)
        differences += self._list_account_differences(accounts, grants)

        unfinished = frozenset(item for item in self._leftovers.items if not self._is_covered(item))
        if not differences and self._has_needless_leftovers(unfinished):
            leftovers = Difference("mysql", _LEFTOVERS, "present", overwrites=False, drops=True, is_leftover=True)
            differences.append(leftovers)

        held = self._select_tables_to_lock(touched, created)
        return DatabasePlan(
            tuple(differences),
            (*self._build_gate_requests(sorted(touched & current.keys()), created), *_build_grant_requests(grants)),
            (
                *self._warn_of_unselected_relatives(created),
                *_describe_extra_locks(held - touched),
                *self._list_notes(accounts, unfinished),
            ),
            created=created,
            dropped=tuple(sorted(touched - created.keys())),
            current=current,
            accounts=accounts,
            marked=self._leftovers.items,
            unfinished=unfinished,
            reworded=tuple(self._reworded),
            grants=grants,
            keys=self._keys,
            listed=self._listed,
            selected=frozenset(self._chosen),
            whole_databases=frozenset(item.database for item in self._wanted if self._is_whole_database(item)),
            held=held,
            written=tuple(self._written),
        )

    def _find_differing_items(self) -> dict[SqlItem, str]:
        """Return the selected items that differ from the backup, and their missing databases, each with a summary. Also
        fills `_reworded` and `_written`.
        """
        changes = {item: text for item, state in self._wanted.items() if (text := self._describe_change(state))}
        databases = {SqlItem("database", item.database) for item in changes}
        for database in databases - self._current.keys():
            changes[database] = "missing"
        for item in self._chosen - self._wanted.keys():
            if item.kind != "database":
                changes[item] = "not in the backup"
        return changes

    def _select_items_to_create(self, touched: Collection[SqlItem]) -> ItemStates:
        """Return the touched items that come from the backup. The others are only dropped."""
        return {
            item: state
            for item, state in self._saved.items.items()
            if item in touched and (item in self._wanted or item.kind == "database")
        }

    def _list_account_differences(
        self, incomplete: Accounts, grants: Mapping[str, list[Privilege]]
    ) -> Iterator[Difference]:
        """Yield a row for each missing or half restored account, and for each account that lacks `grants`."""
        for name in incomplete:
            text = "half restored" if name in self._existing else "missing"
            yield Difference("mysql", f"account {name}", text, overwrites=False)
        for name, privileges in grants.items():
            text = f"lacks {first(list(map(str, privileges)), 5)}"
            yield Difference("mysql", f"account {name}", text, overwrites=False)

    def _has_needless_leftovers(self, unfinished: frozenset[SqlItem]) -> bool:
        """Return whether an earlier restore left staging tables, or markers other than those of `unfinished` items."""
        left = self._leftovers
        if left.staging or left.items != unfinished:
            return True
        return left.is_marked and not unfinished

    def _is_whole_database(self, item: SqlItem) -> bool:
        return item.kind == "database" and self._saved.catalog.scope is None

    def _select_tables_to_lock(self, touched: Collection[SqlItem], created: ItemStates) -> frozenset[SqlItem]:
        """Return the tables to lock for the switch; none if no table or trigger changes.

        These are the readable ones that are selected, or tied to a changing one by a trigger or a foreign key. Unread
        ones are read from the server now, which stores their definition or `problem` in `self._current`. Unchanged
        tables count too: a transaction that writes to one of them and to a replaced one would survive in part.
        """
        if not _needs_table_switch(touched):
            return frozenset()
        states = [state for state in (*created.values(), *self._current.values()) if state.item in touched]
        changing = {state.owner for state in states} | _list_saved_parents(created)
        related = with_ancestors(self._keys, changing) | children(self._keys, touched)
        related |= self._chosen
        tables = [state for item, state in self._current.items() if state.has_rows and item in related]
        for state in tables:
            if not state.statement:
                self._reader.read(self._console, state)
        return frozenset(state.item for state in tables if not state.problem)

    def _find_missing_grants(self, incomplete: Accounts) -> dict[str, list[Privilege]]:
        """Return the saved privileges that each existing account lacks. A missing routine gets its own when created."""
        grantable = {
            item: state
            for item, state in self._saved.items.items()
            if item.kind in ("table", "view") or (item.kind in ("function", "procedure") and item in self._current)
        }
        grants = {}
        for name, lines in self._accounts.items():
            if name in incomplete or name not in self._existing:
                continue
            if SqlItem("account", "", name) in self._fresh and self._version != self._saved.catalog.version:
                continue  # another version may print ALL PRIVILEGES as a list
            if privileges := lacking_privileges(lines, self._existing[name], grantable):
                grants[name] = privileges
        return grants

    def limits(self) -> list[str]:
        """Describe what the backup does not contain, and what was not compared."""
        catalog = self._saved.catalog
        limits = [f"not in the backup: {text}" for text in catalog.uncovered]
        if self._version != catalog.version and self._wanted:
            limits.append(
                f"the backup is of version {catalog.version} and the server has {self._version}, which may print "
                "definitions in other words: those count as different before a restore, and are not compared after it"
            )
        if stale := stale_grants(self._accounts, [*self._saved.items, *self._current]):
            limits.append(
                Note.warning(
                    f"grants on objects that neither the backup nor the server has may be skipped: {first(stale, 10)}"
                )
            )
        return limits + self._saved.limits(list(self._wanted.values()))

    def _describe_change(self, state: ItemState) -> str:
        """Describe how the server's item differs from the saved `state`; empty if it does not.

        Two cases are no difference: an item that this run created and the server words differently is added to
        `_reworded`, and a table that clients wrote to after this run restored it is added to `_written`.
        """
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
        if not _is_printed_alike(state, current):
            if state.item not in self._fresh:
                return "definition differs"
            self._reworded.append(state.item)
        difference = row_difference(state.total, current.total) if state.total and current.total else ""
        if difference and state.item in self._released:
            self._written.append(state.item)
            return ""
        if difference:
            self._other_rows.add(state.item)
        return difference

    def _find_affected_triggers(self, changes: Mapping[SqlItem, str]) -> set[SqlItem]:
        """Return the triggers whose table changes, or that must be created again to fire in the saved order."""
        triggers = [state for state in (*self._wanted.values(), *self._current.values()) if state.table]
        moments = {(state.owner, state.moment) for state in self._wanted.values() if state.item in changes}
        return {
            state.item
            for state in triggers
            if state.owner in changes or (state.item in self._wanted and (state.owner, state.moment) in moments)
        }

    def _build_difference(self, item: SqlItem, text: str, *, drops: bool) -> Difference:
        return Difference(
            "mysql",
            str(item),
            text,
            overwrites=item in self._current,
            unreadable=self._is_unsavable(item),
            drops=drops,
            only_rows=item in self._other_rows,
        )

    def _is_unsavable(self, item: SqlItem) -> bool:
        """Return whether no copy of the current item can be saved. A trigger is saved only with its table."""
        current = self._current.get(item)
        if current is None or item in self._unedited_views:
            return False
        return bool(current.problem or self._current.get(current.owner, current).problem)

    def _is_incomplete(self, account: str) -> bool:
        exists = account in self._existing or account in self._unread
        return not exists or SqlItem("account", "", account) in self._leftovers.items

    def _has_unsaved_settings(self, account: str) -> bool:
        saved, present = self._accounts[account], self._existing[account]
        return saved[0] != present[0] or bool(lacking_privileges(present, saved, self._current))

    def _is_covered(self, item: SqlItem) -> bool:
        if item.kind == "account":
            return item.name in self._accounts
        return item in self._owners or _is_chosen(self._saved, self._selection, ItemState(item))

    def _build_gate_requests(self, lost: list[SqlItem], created: ItemStates) -> Iterator[GateRequest]:
        """Yield the gate request that lists the `lost` items, which are replaced or dropped, if there are any."""
        if not lost:
            return
        rows = []
        for item in lost:
            fate = "replaced" if item in created else "dropped"
            if item.kind == "database":
                fate = "given its saved defaults"
            table = item.path if item.kind in ("table", "view") else ""
            referring = sorted(child.path for child in children(self._keys, [item]) - {item})
            rows.append((str(item), fate, table, ", ".join(referring)))
        question = "replace or drop these items of MySQL"
        if any(self._current[item].has_rows for item in lost):
            question += (
                ", which discards all rows written to these tables since the backup "
                "(--into NAME keeps them); "
                "stop the apps that write there first: their queries wait during the switch, or fail"
            )
        if without_transactions(self._current[item] for item in lost):
            question += "; all writers wait while the current tables are saved"
        frame = pd.DataFrame(rows, columns=["item", "will be", "table", "referred to by"])
        yield GateRequest(RESTORE_DATABASE, question, frame)

    def _warn_of_unselected_relatives(self, created: ItemStates) -> Iterator[str]:
        """Yield warnings on the unselected tables that a foreign key ties to a restored table."""
        for item, state in created.items():
            if not state.has_rows:
                continue
            referring = children(self._keys, [item])
            referred = parents(self._keys, [item]) | _list_saved_parents({item: state})
            for words, tables in (("is referred to by", referring), ("refers to", referred)):
                if paths := sorted(table.path for table in tables - self._chosen - self._wanted.keys()):
                    yield Note.warning(
                        f"{item.path} {words} {first(paths, 10)}, which this restore leaves out; "
                        "rows without a parent are counted afterwards"
                    )

    def _list_notes(self, accounts: Accounts, unfinished: Collection[SqlItem]) -> Iterator[str]:
        """Yield the plan's notes on the databases, items and accounts that stay as they are, and then `limits`."""
        saved = self._saved
        if self._selection.databases or self._selection.tables:
            yield Note.detail("accounts and unselected tables are left as they are")
        elif kept := [item.path for item in self._current if item.kind == "database" and item not in saved.items]:
            yield f"databases that are not in the backup are kept: {first(kept, 10)}"
        if saved.catalog.spared:
            yield Note.warning(f"left as they are, because they could not be saved: {first(saved.catalog.spared, 10)}")
        present = (name for name in self._accounts if name in self._existing and name not in accounts)
        if other := [name for name in present if self._has_unsaved_settings(name)]:
            yield Note.warning(
                f"these accounts keep further grants, another password or other options than in {ACCOUNTS}: "
                f"{first(other, 10)}; to get the saved ones, drop these accounts and restore again. "
                "Their clients are locked out until then, and afterwards if the password has changed; "
                "never drop root"
            )
        if unfinished:
            yield Note.warning(
                f"another restore has not finished {first(sorted(map(str, unfinished)), 10)}, "
                "which this restore leaves as they are"
            )
        yield from self.limits()


def _is_printed_alike(saved: ItemState, current: ItemState) -> bool:
    """Return whether two SHOW CREATE texts are equivalent. A sequence may have advanced since the backup."""
    if saved.printed == current.printed:
        return True
    if saved.engine == SEQUENCE:  # like a counter, it must not go back
        return is_further_on(current, saved)
    if saved.item.kind != "trigger":
        return False
    return on_table(saved.statement, saved.table).strip() == on_table(current.statement, current.table).strip()


def _list_saved_parents(tables: ItemStates) -> set[SqlItem]:
    return {clause.parent for state in tables.values() if state.has_rows for clause in key_clauses(state)}


def _describe_extra_locks(tables: Collection[SqlItem]) -> Iterator[str]:
    """Yield the note that these tables are locked although they do not change; nothing if there are none."""
    if paths := sorted(table.path for table in tables):
        yield (
            "these tables keep their rows, but their readers and writers wait too during the last comparison "
            f"and the switch: {first(paths, 10)}"
        )


def _build_grant_requests(grants: Mapping[str, list[Privilege]]) -> Iterator[GateRequest]:
    """Yield the gate request that lists each privilege to give to an existing account, if there is any."""
    rows = [(f"account {name}", f"given {privilege}", "") for name in grants for privilege in grants[name]]
    if rows:
        question = (
            "give these accounts of MySQL the privileges that they had in the backup; undoing does not revoke them"
        )
        yield GateRequest(RESTORE_DATABASE, question, pd.DataFrame(rows, columns=["item", "will be", "table"]))
