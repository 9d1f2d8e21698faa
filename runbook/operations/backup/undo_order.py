"""Work out which copies undo a restore of one or several runs, and what to restore from each.

A copy counts only for what its run has changed, or may have: clients have gone on writing to all else. The runs are
undone from the last to the first. For MySQL this ends at a run of whose tables a later copy has newer rows.
"""

import shlex
from collections.abc import Callable, Collection, Iterator, Sequence, Set
from dataclasses import dataclass, replace
from itertools import groupby
from pathlib import Path

from runbook._util.wording import first
from runbook.errors import BackupError
from runbook.operations.backup.selection import BackupSelection
from runbook.store import Store
from runbook.store.attempts import ItemChange, RestoreAttempt
from runbook.store.manifest import BackupManifest

DATABASE = "database"


@dataclass(frozen=True)
class SavedRun:
    """A run with its `copies` in the store at `root`, the oldest first. `lost` names those that cannot be read."""

    root: Path
    attempt: RestoreAttempt
    copies: Sequence[BackupManifest]
    lost: Sequence[str] = ()

    @classmethod
    def read(cls, root: Path, attempt: RestoreAttempt) -> SavedRun:
        """Read the manifests of its copies, which needs no key."""
        copies, lost = [], []
        for name in attempt.saved:
            try:
                copies.append(Store(root).backup(name).manifest)
            except BackupError:
                lost.append(name)
        return cls(root, attempt, copies, lost)

    @property
    def dump(self) -> BackupManifest | None:
        """Its last copy of MySQL, which has all items of the earlier ones."""
        return next((copy for copy in reversed(self.copies) if DATABASE in copy.parts), None)

    @property
    def held(self) -> set[str]:
        """The items in `dump`."""
        return set(self.dump.health(DATABASE).holds) if self.dump else set()

    @property
    def covered(self) -> set[str]:
        """The items that a restore of `dump` writes, or drops because they were missing."""
        if self.dump is None:
            return set()
        return self.held.union(self.attempt.items or ()) - self.dump.health(DATABASE).lacks.keys()

    @property
    def changed(self) -> set[str]:
        """The items of `covered` that the run has changed, or may have."""
        items = self.attempt.items
        if DATABASE not in self.attempt.parts:
            return set()
        if items is None:
            return self.covered
        return self.covered & {item for item, change in items.items() if change is not ItemChange.UNCHANGED}


class UndoOrder:
    """The steps that undo the last of `runs`, and the earlier runs as far as its selection covers them.

    steps: the commands that plan it, in their order. remarks: sentences on what they do not bring back.
    `command` returns `runbook restore` with the options for the store at a path.
    """

    def __init__(
        self,
        runs: Sequence[SavedRun],
        selection: BackupSelection,
        parts: Collection[str],
        command: Callable[[Path], str],
    ) -> None:
        self._command = command
        self._runs = runs
        self._selection = selection
        self._parts = parts
        self._newer: set[str] = set()  # the tables whose rows a later run has saved
        self._missing: set[str] = set()  # the tables that a later run has found missing
        self._has_diverged = False
        self.steps: list[str] = []
        self.remarks: list[str] = []
        for run in reversed(runs):
            self._add_run(run)

    @property
    def doubtful(self) -> list[str]:
        """The tables of which it is unknown whether the last run has replaced them."""
        return tables(self._runs[-1].attempt.list_items(ItemChange.UNKNOWN))

    def describe(self, *, is_compared: bool = False) -> list[str]:
        """Return sentences on how to undo the runs. While a table is in doubt, a comparison must come first."""
        if not self.steps:
            return self.remarks
        loss = "what was written since"
        if doubtful := self.doubtful:
            if not is_compared:
                copies = [copy.id for run in self._runs for copy in run.copies]
                return [f"The earlier state is saved in the backup {', '.join(copies)}."]
            loss = f"the newer rows of {first(doubtful, 10)}, even if they were not replaced"
        commands = ", then ".join(f"`{step}`" for step in self.steps)
        return [f"If you want to undo the restore, plan {commands}. Undoing discards {loss}.", *self.remarks]

    def _add_run(self, run: SavedRun) -> None:
        """Append the steps and remarks that undo one run, and update the tables that earlier runs must skip."""
        self.remarks += [f"The undo backup {name} of an interrupted run cannot be read." for name in run.lost]
        items = self._select_database_items(run)
        for copy in run.copies:
            selection = BackupSelection()
            if items and copy is run.dump:
                selection = _build_selection(run, items)
            others = [part for part in copy.parts if part != DATABASE and self._is_undone(run, copy, part)]
            selection = replace(selection, parts=(*selection.parts, *others))
            is_all = set(selection.parts) == copy.parts.keys()
            if is_all and "znodes" not in copy.parts:  # those are restored only by name
                self.steps.append(self._build_command(run, copy))
            elif selection.named:
                self.steps.append(f"{self._build_command(run, copy)} {selection.options}")
        if run.dump and (left := tables((run.changed & run.held) - items)):
            beside = ", then ".join(
                f"`{self._build_command(run, run.dump)} {options}`" for options in _list_beside(left)
            )
            self.remarks.append(
                f"An interrupted run has saved the earlier rows of {first(left, 10)}, which undoing leaves out. "
                f"To load those beside the live ones, plan {beside}."
            )
        self._newer |= _filter_tables(run.held)
        self._missing -= run.held & items
        self._missing |= _filter_tables(run.covered - run.held)

    def _select_database_items(self, run: SavedRun) -> set[str]:
        """Return the items to restore from a run's dump. Set `_has_diverged` if a later copy has newer rows of one.

        If one table has newer rows, all keep theirs: a transaction that wrote to two of them would survive in part.
        """
        if run is self._runs[-1]:
            return run.changed
        if DATABASE not in self._parts:
            return set()
        items = {item for item in run.changed if self._selection.selects(DATABASE, item)}
        if items & self._newer:
            self._has_diverged = True
        if self._has_diverged:
            return (items & self._missing) - self._newer
        return items

    def _is_undone(self, run: SavedRun, copy: BackupManifest, part: str) -> bool:
        """Return whether to undo a part from `copy`: that run began it, saved it whole, and overlaps this selection."""
        if part not in run.attempt.parts or part not in self._parts or copy.health(part).unfinished:
            return False
        then, now = run.attempt.parts[part], self._selection.within.get(part)
        return not then or not now or not set(then).isdisjoint(now)

    def _build_command(self, run: SavedRun, copy: BackupManifest) -> str:
        return f"{self._command(run.root)} --backup {copy.id}"


def _list_beside(paths: Sequence[str]) -> Iterator[str]:
    """Yield, for each database of these sorted tables, the options that load them into a new one."""
    for database, group in groupby(paths, lambda path: path.partition(".")[0]):
        yield shlex.join(["--tables", ",".join(group), "--into", f"{database}_before"])


def tables(items: Collection[str]) -> list[str]:
    """Return DATABASE.TABLE for each table among some items of MySQL, sorted."""
    return _list_names_of_kind(items, "table")


def _list_names_of_kind(items: Collection[str], kind: str) -> list[str]:
    return sorted(item.removeprefix(f"{kind} ") for item in items if item.startswith(f"{kind} "))


def _filter_tables(items: Collection[str]) -> set[str]:
    return {item for item in items if item.startswith("table ")}


def _build_selection(run: SavedRun, items: Set[str]) -> BackupSelection:
    """Return a selection from the dump of a run that has the tables among `items`, and no other table."""
    kept_tables = _filter_tables(run.covered - items)
    if not kept_tables:
        return BackupSelection(parts=(DATABASE,))

    def within(database: str, among: Set[str]) -> set[str]:
        return {item for item in among if BackupSelection(databases=(database,)).selects(DATABASE, item)}

    whole = [
        name
        for name in _list_names_of_kind(run.held, "database")
        if within(name, items) and not within(name, kept_tables)
    ]
    rest = set(items).difference(*(within(name, items) for name in whole))
    return BackupSelection(databases=tuple(whole), tables=(*tables(rest), *_list_names_of_kind(rest, "view")))
