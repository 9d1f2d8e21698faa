"""Make a restore undoable: back up what it overwrites, and keep an entry in the store for each unfinished run."""

import os
import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd
from msgspec.structs import replace

from runbook._util.wording import first
from runbook.engine.gates.request import GateRequest
from runbook.errors import BackupError, RecordError, StoreFull
from runbook.events import Note, emit_note
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.saving import save_parts
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.standing import (
    UNTOUCHED,
    RestoreAdvice,
    RestoreEntry,
    RestoreStanding,
    covers,
    describe_interrupted,
)
from runbook.operations.backup.undo_order import DATABASE, SavedRun, UndoOrder
from runbook.site import Site
from runbook.store import Backup, BackupWriter, Recipients, Store
from runbook.store.attempts import FORMAT, ItemChange, RestoreAttempt, unfinished_restores
from runbook.store.manifest import BackupManifest

RESTORE_UNSAVED = "restore-unsaved"
"""The gate before something is overwritten of which no copy could be made."""
_SAVE_TO = "name a directory on another disk with --save-to"

Plans = Mapping[RestorablePart, RestorePlan]


def interrupted(root: Path, backup: Backup, site: Site, parts: Collection[str]) -> list[RestoreAttempt]:
    """Return the unfinished restores of a site that have begun one of these parts. Raises BackupError."""
    return [attempt for _, attempt in _list_unfinished(root, backup, site) if attempt.parts.keys() & set(parts)]


def _list_unfinished(root: Path, backup: Backup, site: Site) -> list[tuple[Path, RestoreAttempt]]:
    """Return the store's path and the entry of each unfinished restore of a site, the oldest first.

    The store of `backup` counts too: when its disk is full, only the rerun has --save-to.
    """
    places = {root.resolve(), backup.blobs.root.resolve()}
    entries = [
        (place, item) for place in places for item in unfinished_restores(Store(place)) if item.site == site.name
    ]
    return sorted(entries, key=lambda pair: pair[1].started)


@dataclass(frozen=True)
class RestoreCommand:
    """The beginning of a `runbook restore` that a run advises.

    keys, source: the options that every command needs, and those for the backup of this run. `store` needs no option.
    """

    site: str = "SITE"
    keys: Sequence[str] = ()
    source: Sequence[str] = ()
    store: Path | None = None

    def __str__(self) -> str:
        return shlex.join(["runbook", "restore", self.site, *self.source, *self.keys])

    def build_for_undoing(self, root: Path) -> str:
        """Return the command for the undo backups in the store at `root`."""
        is_default = self.store is not None and root == self.store.resolve()
        directory = [] if is_default else ["--directory", str(root)]
        return shlex.join(["runbook", "restore", self.site, *directory, *self.keys])


class Undo:
    """Saves what one restore of `backup` overwrites in the store at `root`, and tracks its progress in case it dies.

    After each step, it records the run's standing: the state, the way back, and the next action.
    """

    def __init__(
        self,
        root: Path,
        site: Site,
        backup: Backup,
        selection: BackupSelection,
        parts: Collection[str],
        command: RestoreCommand | None = None,
    ) -> None:
        self._root = root
        self._site = site
        self._backup = backup
        self._selection = selection
        self._parts = {part: selection.within.get(part, ()) for part in parts}
        self._command = command or RestoreCommand()
        noted = _list_unfinished(root, backup, site)
        self._earlier = [SavedRun.read(place, attempt) for place, attempt in noted if attempt.parts.keys() & set(parts)]
        self._attempt = RestoreAttempt(
            site.name, backup.id, datetime.now(UTC), {}, format=FORMAT, selected=self._parts, cleanup=()
        )
        self._failed: dict[str, Sequence[str]] = {}
        self._tried: set[tuple[str, str, str, str]] = set()
        self._unsaved: dict[str, dict[str, str]] = {}  # by part, the reason for each item
        self._copied: dict[str, BackupManifest] = {}
        self._unwritable: dict[Path, str] = {}  # the reason for each store
        self._full: dict[str, StoreFull] = {}  # by part, if its last copy found no room

    def name_earlier_state(self, *, is_applying: bool = False) -> None:
        """Emit a note on each earlier interrupted run. An apply shows it before its gates, but not at its end."""
        for run in self._earlier:
            if run.attempt.open_parts:
                text = " ".join(describe_interrupted(run.attempt))
                emit_note(Note.detail(text, at_once=True) if is_applying else Note.warning(text))

    def advise_on_earlier(self, differences: Mapping[str, Sequence[Difference]]) -> RestoreAdvice | None:
        """Return how to go on with an interrupted restore, given this run's comparison. None if there is none."""
        if not any(run.attempt.open_parts for run in self._earlier):
            return None
        *earlier, last = self._earlier
        standing = RestoreStanding(_locate(last), str(self._command), list(map(_locate, earlier)), subject="that run")
        attempt = last.attempt
        if attempt.backup != self._backup.id:
            advice = standing.advise()
            return RestoreAdvice(
                [f"The unfinished restore is that of backup {attempt.backup}."], advice.hint, advice.command
            )
        advice = standing.advise_after({part: self._parts[part] for part in differences}, differences)
        runs = [run for run in self._earlier if self._is_continuation_of(run.attempt)]
        order = UndoOrder(runs, BackupSelection.of(attempt.wanted), attempt.wanted, self._command.build_for_undoing)
        way_back = order.describe(is_compared=DATABASE in differences)
        return RestoreAdvice([*advice.lines, *way_back], advice.hint, advice.command)

    @property
    def order(self) -> UndoOrder:
        """The order that undoes this run, and the interrupted runs that it continues."""
        attempt = self._attempt
        own = SavedRun(self._root.resolve(), attempt, [self._copied[name] for name in attempt.saved])
        continued = [run for run in self._earlier if self._is_continuation_of(run.attempt)]
        return UndoOrder([*continued, own], self._selection, self._parts, self._command.build_for_undoing)

    def record_standing(self) -> None:
        """Record the state, the way back and the next action."""
        self._advise().record()

    def record_refusal(self) -> None:
        """After a refused gate, withdraw the next action if the same command may be run again, with an approval."""
        if not (self._attempt.parts or self._earlier):
            RestoreAdvice([UNTOUCHED]).record()

    def _advise(self) -> RestoreAdvice:
        advice = self._build_standing().advise()
        way_back = self.order.describe() if self._attempt.parts else []
        return RestoreAdvice([*advice.lines, *way_back], advice.hint, advice.command)

    def _build_standing(self) -> RestoreStanding:
        own = RestoreEntry(self._attempt, self._attempt.path(Store(self._root.resolve())))
        return RestoreStanding(own, str(self._command), list(map(_locate, self._earlier)), self._failed)

    def _is_continuation_of(self, earlier: RestoreAttempt) -> bool:
        """Return whether undoing this run also undoes an interrupted one.

        Not if the backup is newer than that run: a table that equals the backup may then have rows written since.
        """
        if self._backup.id in earlier.saved:
            return False
        return earlier.backup == self._backup.id or self._backup.manifest.finished <= earlier.started

    def unfinished(self, part: str) -> list[Path]:
        """Return the file of each restore that has begun a part and has not ended it. Raises BackupError."""
        return [
            attempt.path(Store(root))
            for root, attempt in _list_unfinished(self._root, self._backup, self._site)
            if part in attempt.parts and part not in attempt.ended
        ]

    def requests(self, part: RestorablePart, plan: RestorePlan) -> list[GateRequest]:
        """Return the gate requests for the items that a plan overwrites without a copy: unreadable or unsaved."""
        unreadable = {item.subject: "cannot be read" for item in plan.feasible if item.unreadable}
        further = {item: why for item, why in self._unsaved.get(part.name, {}).items() if item not in unreadable}
        question = f"overwrite this of the part {part.name} without a copy, which cannot be undone"
        tables = [pd.DataFrame(items.items(), columns=["item", "cause"]) for items in (unreadable, further) if items]
        return [GateRequest(RESTORE_UNSAVED, question, table) for table in tables]

    def hints(self) -> list[str]:
        """Return a hint if a copy failed because the store's disk is full."""
        if not self._full:
            return []
        return [f"the disk of {self._root} is full: to keep a copy, make room there, or {_SAVE_TO}"]

    def save(self, plans: Plans, record: str) -> bool:
        """Back up the items that these plans overwrite, unless this run has tried that. Return whether there were any.

        What fails becomes one of the `requests`. Raises BackupError if the store cannot be written at all.
        """
        overwritten = {part: items for part, plan in plans.items() if (items := self._list_untried_items(part, plan))}
        if not overwritten:
            return False
        saved = self._write_copy({part: plans[part] for part in overwritten}, record)
        for part, items in overwritten.items():
            self._tried.update(_build_item_key(part, item) for item in items)
            unsaved = self._unsaved.setdefault(part.name, {})
            if failure := saved.manifest.failures.get(part.name):
                unsaved |= {_name_item(item): failure for item in items}
            else:
                unsaved |= saved.manifest.health(part.name).lacks
        if saved.manifest.parts:
            self._add_copy(saved, overwritten)
        return True

    def save_again(self, part: RestorablePart, plan: RestorePlan, record: str) -> None:
        """Save what a plan overwrites in place of the part's earlier copies, which clients have outdated.

        Raises BackupError if an item fails that was saved before, because no gate has covered its loss.
        """
        unsaved = self._unsaved.get(part.name, {})
        if part.name in self._full and all(_name_item(item) in unsaved for item in _list_overwritten(plan)):
            return  # a gate has covered their loss, and a write that fails would end the session that holds the locks
        saved = self._write_copy({part: plan}, record)
        if full := self._full.get(part.name):
            raise _build_unsavable_error(full)
        covered = {*unsaved, *(item.subject for item in plan.differences if item.unreadable)}
        failure = saved.manifest.failures.get(part.name, "")
        if failure and failure in unsaved.values():
            return
        lacks = {} if failure else saved.manifest.health(part.name).lacks
        if causes := failure or first([f"{item}: {why}" for item, why in lacks.items() if item not in covered], 5):
            message = f"{part.name} is not restored, because what clients have written meanwhile cannot be saved"
            raise BackupError(f"{message}: {causes}", "fix the cause, and stop those clients")
        emit_note(
            Note.detail(f"{part.name} is saved again, with all that its clients had written when they were locked out")
        )
        self._add_copy(saved, [part])

    def _add_copy(self, saved: Backup, parts: Collection[RestorablePart]) -> None:
        """Add a copy to this run's entry in place of those that it supersedes, and emit where it is."""
        whole = (part for part in parts if part.name not in saved.manifest.failures)
        superseded = {part.name for part in whole if part.accumulates_copies}
        kept = [name for name in self._attempt.saved if not self._copied[name].parts.keys() <= superseded]
        self._copied[saved.id] = saved.manifest
        self._attempt = replace(self._attempt, saved=(*kept, saved.id))
        if self._attempt.parts:
            self._keep_before_change()
        emit_note(Note.detail(f"what this run overwrites is saved in {self._root} as {saved.id}"))

    def begin(self, part: str, unchanged: Collection[str] | None = None) -> None:
        """Store in this run's entry that a part is being changed. `unchanged`: its items, if it calls `report`."""
        parts = self._attempt.parts | {part: self._selection.within.get(part, ())}
        self._attempt = replace(self._attempt, parts=parts)
        if unchanged is not None:
            self._attempt = replace(self._attempt, items=dict.fromkeys(unchanged, ItemChange.UNCHANGED))
        self._keep_before_change()

    def report(self, changes: Mapping[str, ItemChange]) -> None:
        """Store the changes to items of MySQL in this run's entry. Raises BackupError if a change must not begin."""
        self._attempt = replace(self._attempt, items={**(self._attempt.items or {}), **changes})
        if ItemChange.UNKNOWN in changes.values():
            self._keep_before_change()
        else:
            self._write_entry(self._root, self._attempt)
            self.record_standing()

    def leave(self, statements: Sequence[str]) -> None:
        """Store the SQL statements that remove this run's working data in its entry."""
        self._attempt = replace(self._attempt, cleanup=tuple(statements))
        self._write_entry(self._root, self._attempt)
        self.record_standing()

    def _keep_before_change(self) -> None:
        """Write this run's entry to the store, and record its standing, before a change.

        Raises BackupError if an outdated entry stays: a later run would conclude from it that the change was not made.
        """
        self._write_entry(self._root, self._attempt)
        path = self._attempt.path(Store(self._root))
        if self._root in self._unwritable and os.path.exists(path):
            message = f"{path} cannot be written, so the restore stops before its next change"
            raise BackupError(f"{message}: {self._unwritable[self._root]}", f"make room there, or {_SAVE_TO}")
        self.record_standing()

    def end_part(self, part: str, failed: Sequence[str] = ()) -> None:
        """Mark a part as ended in this run's entry, and in those of earlier runs whose selection this run covers.

        `failed`: its items that still differ. An earlier run that stays open learns which of its doubts are settled.
        """
        self._failed[part] = failed
        self._attempt = replace(self._attempt, ended=(*self._attempt.ended, part))
        for root, attempt in _list_unfinished(self._root, self._backup, self._site):
            if part not in attempt.open_parts:
                continue
            if covers(self._parts[part], attempt.parts[part]):
                self._write_entry(root, replace(attempt, ended=(*attempt.ended, part)))
            elif part == DATABASE and attempt.backup == self._backup.id and attempt.items:
                self._write_entry(root, replace(attempt, items=attempt.items | self._settle_doubts(attempt)))
        self.record_standing()

    def _settle_doubts(self, earlier: RestoreAttempt) -> dict[str, ItemChange]:
        """Return this run's change of each item that an earlier run has left open, and that is now restored."""
        changes = self._attempt.items or {}
        left_open = (*earlier.list_items(ItemChange.UNKNOWN), *earlier.list_items(ItemChange.UNCHANGED))
        doubtful = (item for item in left_open if item in changes)
        return {item: changes[item] for item in doubtful if changes[item] is not ItemChange.UNCHANGED}

    def end(self) -> None:
        """Remove the parts that this run has ended from the store's entries, and clear those with no open part."""
        for root, attempt in _list_unfinished(self._root, self._backup, self._site):
            done = set(attempt.ended) & set(self._attempt.ended)
            if done or attempt.backup == self._backup.id:
                left = {part: names for part, names in attempt.parts.items() if part not in done}
                self._write_entry(root, replace(attempt, parts=left if left.keys() - attempt.ended else {}))
        self._warn_of_unfinished()
        if not (self._attempt.open_parts or any(self._failed.values())):
            lines = ["All that was selected is restored.", *self.order.describe()]
            hint = "Do not restore again, which would discard what was written since. Look at the cluster's state."
            RestoreAdvice(lines, hint, shlex.join(["runbook", "status", self._command.site])).record()

    def _warn_of_unfinished(self) -> None:
        """Emit a warning for each earlier run that this one has not finished, with the way to go on."""
        earlier = {run.attempt.started for run in self._earlier}
        for root, attempt in _list_unfinished(self._root, self._backup, self._site):
            if attempt.started in earlier and attempt.open_parts and not any(self._failed.values()):
                standing = RestoreStanding(RestoreEntry(attempt, attempt.path(Store(root))), str(self._command))
                emit_note(Note.warning(f"{describe_interrupted(attempt)[0]} {standing.advise().instruction}"))

    def _list_untried_items(self, part: RestorablePart, plan: RestorePlan) -> list[Difference]:
        return [item for item in _list_overwritten(plan) if _build_item_key(part, item) not in self._tried]

    def _write_copy(self, plans: Plans, record: str) -> Backup:
        """Write and return a new backup of what these plans overwrite. Raises BackupError."""
        savers = {part.name: partial(self._save_part, part, plan) for part, plan in plans.items()}
        recipients = Recipients(self._backup.manifest.recipients)
        try:
            with Store.create(self._root).writer(self._site.name, recipients) as writer:
                writer.before_restore = self._backup.id
                if changers := [run.attempt for run in self._earlier if any(map(run.attempt.has_changed, savers))]:
                    writer.during_restore = next(iter(changers[0].saved), "")
                return save_parts(writer, self._site, savers, record, for_undoing=True)
        except BackupError as error:
            raise _build_unsavable_error(error) from error

    def _save_part(self, part: RestorablePart, plan: RestorePlan, writer: BackupWriter) -> dict[str, Any]:
        """Add what a plan overwrites to `writer`, and return the summary. Remember in `_full` if the store is full."""
        self._full.pop(part.name, None)
        try:
            return part.save_overwritten(writer, plan=plan)
        except StoreFull as error:
            self._full[part.name] = error
            raise

    def _write_entry(self, root: Path, attempt: RestoreAttempt) -> None:
        """Write a run's entry to a store, or warn once: a restore that overwrites nothing may use a read-only store."""
        if root in self._unwritable:
            return
        try:
            attempt.keep(Store.create(root))
        except (BackupError, RecordError) as error:
            self._unwritable[root] = error.message
            emit_note(Note.warning(f"a later run will not know whether this restore has ended: {error.message}"))


class NothingToUndo(Undo):
    """For a restore beside the live data, `into` a new place. It finishes no interrupted restore.

    The store gets no entry, so apps may start however this ends.
    """

    def __init__(self, *arguments: Any, into: str) -> None:
        super().__init__(*arguments)
        self._earlier = []
        self._into = into
        self._has_begun = False

    def _advise(self) -> RestoreAdvice:
        command = f"{self._command} --backup {self._backup.id} {self._selection.options} --into"
        if not self._has_begun:
            return RestoreAdvice([UNTOUCHED], "Run the restore again.", "")  # the name may be what it has refused
        lines = ["The live data is unchanged.", f"The copy {self._into} may be incomplete. If it exists, remove it."]
        other = shlex.quote(f"{self._into.rstrip('/')}_2")
        return RestoreAdvice(lines, "Plan the restore again, under a new name.", f"{command} {other}")

    def begin(self, part: str, unchanged: Collection[str] | None = None) -> None:
        """Record only that the copy may be incomplete."""
        self._has_begun = True
        self.record_standing()

    def end_part(self, part: str, failed: Sequence[str] = ()) -> None:
        """Do nothing: what an earlier run has left half restored stays so."""

    def end(self) -> None:
        """Do nothing: the entries of earlier runs stay."""


def _locate(run: SavedRun) -> RestoreEntry:
    return RestoreEntry(run.attempt, run.attempt.path(Store(run.root)))


def _list_overwritten(plan: RestorePlan) -> list[Difference]:
    """Return the items of a plan that must be saved first, and can be read."""
    return [item for item in plan.feasible if item.overwrites and not item.unreadable]


def _build_unsavable_error(error: BackupError) -> BackupError:
    message = f"what the restore overwrites cannot be saved: {error.message}"
    if isinstance(error.__cause__, OSError):
        return BackupError(message, f"check the free space and the permissions there, or {_SAVE_TO}")
    return BackupError(message, f"{error.hint or 'fix the cause'}, or {_SAVE_TO}")


def _name_item(item: Difference) -> str:
    return f"{item.host}: {item.subject}"


def _build_item_key(part: RestorablePart, item: Difference) -> tuple[str, str, str, str]:
    return part.name, item.host, item.subject, item.diff
