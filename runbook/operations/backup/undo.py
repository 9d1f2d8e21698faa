"""Make a restore undoable: back up what it overwrites, and keep an entry in the store for each unfinished run."""

import os
from collections.abc import Collection, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd
from msgspec.structs import replace

from runbook._util.wording import first
from runbook.engine.changing import record_standing
from runbook.engine.gates.request import GateRequest
from runbook.errors import BackupError, RecordError, StoreFull
from runbook.events import Note, emit_note
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.saving import save_parts
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.standing import RestoreStanding
from runbook.operations.backup.undo_order import DATABASE, SavedRun, UndoOrder
from runbook.site import Site
from runbook.store import Backup, BackupWriter, Recipients, Store
from runbook.store.attempts import FORMAT, ItemChange, RestoreAttempt, unfinished_restores
from runbook.store.manifest import BackupManifest

RESTORE_UNSAVED = "restore-unsaved"
"""The gate before something is overwritten of which no copy could be made."""
UNTOUCHED = "this run has changed nothing, so do not undo it; to start again, repeat its command"
_NO_WAY_BACK = "do not undo this run: it has overwritten nothing that it saved"
_SAVE_TO = "name a directory on another disk with --save-to"
_MOST_NAMED = 200
"""The number of items in a line of the output. The entry in the store has all."""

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


class Undo:
    """Saves what one restore of `backup` overwrites in the store at `root`, and tracks its progress in case it dies.

    `command` restores from the same store with the same keys, for hints. Once the run has ended, `steps` has those of
    its `UndoOrder`, unless a comparison must come first, and `standing` what an error has left.
    """

    def __init__(
        self,
        root: Path,
        site: Site,
        backup: Backup,
        selection: BackupSelection,
        parts: Collection[str],
        command: str = "runbook restore SITE",
    ) -> None:
        self.steps: Sequence[str] = ()
        self.standing: Sequence[str] = ()
        self._root = root
        self._site = site
        self._backup = backup
        self._selection = selection
        self._parts = {part: selection.within.get(part, ()) for part in parts}
        self._command = f"{command} --backup {backup.id}"
        noted = _list_unfinished(root, backup, site)
        self._earlier = [SavedRun.read(place, attempt) for place, attempt in noted if attempt.parts.keys() & set(parts)]
        self._attempt = RestoreAttempt(site.name, backup.id, datetime.now(UTC), {}, format=FORMAT)
        self._announced: list[str] = []  # the way back, as it was last noted
        self._tried: set[tuple[str, str, str, str]] = set()
        self._unsaved: dict[str, dict[str, str]] = {}  # by part, the reason for each item
        self._copied: dict[str, BackupManifest] = {}
        self._unwritable: dict[Path, str] = {}  # the reason for each store
        self._full: dict[str, StoreFull] = {}  # by part, if its last copy found no room

    def name_earlier_state(self) -> None:
        """Emit a warning for each earlier interrupted run: what it has changed, and where its copies are."""
        for run in self._earlier:
            attempt = run.attempt
            standing = RestoreStanding(attempt, attempt.path(Store(run.root)), attempt.parts, self._command)
            texts = [f"the restore of {attempt.backup}, begun at {attempt.started:%Y-%m-%d %H:%M} UTC, was interrupted"]
            texts += standing.changes(10, "that run")
            if steps := UndoOrder([run], BackupSelection(), attempt.parts).steps:
                texts.append(f"what it overwrote is saved as {', and '.join(steps)}")
            emit_note(Note.warning("; ".join(texts)))

    def name_way_back(self) -> None:
        """Emit the notes on how to undo this run, unless they are unchanged. Set `steps` if no table is in doubt."""
        order = self._build_undo_order(self._attempt)
        lines = order.lines()
        if not order.doubtful:
            self.steps = order.steps
        if lines == self._announced:
            return
        for line in lines or [
            Note.warning(f"do not undo with {', '.join(self._attempt.saved)}: nothing in it was overwritten")
        ]:
            emit_note(line)

    def name_standing(self) -> None:
        """After an error, emit notes on what was changed and what to do next, and store them in `standing`."""
        if self._attempt.parts:
            self.standing = self._describe_standing()
            for line in self.standing:
                emit_note(Note.detail(line))
        if self._attempt.parts or self._announced:
            self.name_way_back()

    def _describe_standing(self) -> list[str]:
        """Return the lines on what this run has changed so far, and on what to do next."""
        follows_changes = any(run.attempt.has_changed(DATABASE) for run in self._earlier)
        path = self._attempt.path(Store(self._root))
        standing = RestoreStanding(self._attempt, path, self._parts, self._command, follows_changes)
        return [*standing.changes(_MOST_NAMED), *standing.hints()]

    def _record_standing(self) -> None:
        """Once a part has begun, put what was changed and how to undo it into the record's journal."""
        if self._attempt.parts:
            way_back = list(map(str, self._build_undo_order(self._attempt).lines())) or [_NO_WAY_BACK]
            record_standing(*self._describe_standing(), *way_back)

    def _build_undo_order(self, attempt: RestoreAttempt) -> UndoOrder:
        """Return the order that undoes `attempt`, and the interrupted runs that it continues."""
        own = SavedRun(self._root.resolve(), attempt, [self._copied[name] for name in attempt.saved])
        continued = [run for run in self._earlier if self._is_continuation_of(run.attempt)]
        return UndoOrder([*continued, own], self._selection, self._parts)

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
            raise BackupError(f"{message}: {causes}", "fix the cause, stop those clients, and restore again")
        emit_note(
            Note.detail(f"{part.name} is saved again, with all that its clients had written when they were locked out")
        )
        self._add_copy(saved, [part])

    def _add_copy(self, saved: Backup, parts: Collection[RestorablePart]) -> None:
        """Add a copy to this run's entry in place of those that it supersedes, and emit where it is.

        After an interrupted run, the undo order depends on what this run changes, so it is emitted only at the end.
        """
        whole = (part for part in parts if part.name not in saved.manifest.failures)
        superseded = {part.name for part in whole if part.accumulates_copies}
        kept = [name for name in self._attempt.saved if not self._copied[name].parts.keys() <= superseded]
        if outdated := [name for name in self._attempt.saved if name not in kept]:
            emit_note(
                Note.detail(
                    f"do not undo with {', '.join(outdated)}: {saved.id} is a later copy, and takes its place",
                    at_once=True,
                )
            )
        self._copied[saved.id] = saved.manifest
        self._attempt = replace(self._attempt, saved=(*kept, saved.id))
        if self._attempt.parts:
            self._keep_before_change()
        if self._earlier:
            emit_note(Note.detail(f"what this run overwrites is saved in {self._root} as {saved.id}", at_once=True))
            return
        self._announced = self._build_undo_order(replace(self._attempt, parts=self._parts, items=None)).lines()
        text = "; ".join([f"what is overwritten is saved in {self._root}", *self._announced])
        emit_note(Note.detail(text, at_once=True))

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
            self._record_standing()

    def _keep_before_change(self) -> None:
        """Write this run's entry to the store, and record its standing, before a change.

        Raises BackupError if an outdated entry stays: a later run would conclude from it that the change was not made.
        """
        self._write_entry(self._root, self._attempt)
        path = self._attempt.path(Store(self._root))
        if self._root in self._unwritable and os.path.exists(path):
            message = f"{path} cannot be written, so the restore stops before its next change"
            raise BackupError(f"{message}: {self._unwritable[self._root]}", f"make room there, or {_SAVE_TO}")
        self._record_standing()

    def end_part(self, part: str) -> None:
        """Mark a part as ended in this run's entry, and in those of earlier runs whose selection this run covers."""
        self._attempt = replace(self._attempt, ended=(*self._attempt.ended, part))
        for root, attempt in _list_unfinished(self._root, self._backup, self._site):
            if (
                part in attempt.parts
                and part not in attempt.ended
                and self._covers_selection(part, attempt.parts[part])
            ):
                self._write_entry(root, replace(attempt, ended=(*attempt.ended, part)))
        self._record_standing()

    def end(self) -> None:
        """Remove the parts that this run has ended from the store's entries, and clear those with no open part."""
        for root, attempt in _list_unfinished(self._root, self._backup, self._site):
            done = set(attempt.ended) & set(self._attempt.ended)
            if done or attempt.backup == self._backup.id:
                left = {part: names for part, names in attempt.parts.items() if part not in done}
                self._write_entry(root, replace(attempt, parts=left if left.keys() - attempt.ended else {}))

    def _covers_selection(self, part: str, names: Collection[str]) -> bool:
        """Return whether this run restores all of a part, or at least an earlier run's `names` (empty: all)."""
        if part not in self._selection.within:
            return True
        return bool(names) and set(names) <= set(self._selection.within[part])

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
    """For a restore beside the live data. It leaves nothing half restored, and finishes no interrupted restore."""

    def name_earlier_state(self) -> None:
        """Do nothing: this run continues no other."""

    def name_way_back(self) -> None:
        """Do nothing: nothing is overwritten."""

    def begin(self, part: str, unchanged: Collection[str] | None = None) -> None:
        """Record only that the copy may be incomplete. The store gets no entry, so apps may start however this ends."""
        record_standing(
            f"{part}: the live content is not changed; the copy beside it may be incomplete",
            "to start again, repeat the command with another name after --into",
        )

    def end_part(self, part: str) -> None:
        """Do nothing: what an earlier run has left half restored stays so."""

    def end(self) -> None:
        """Do nothing: the entries of earlier runs stay."""


def _list_overwritten(plan: RestorePlan) -> list[Difference]:
    """Return the items of a plan that must be saved first, and can be read."""
    return [item for item in plan.feasible if item.overwrites and not item.unreadable]


def _build_unsavable_error(error: BackupError) -> BackupError:
    message = f"what the restore overwrites cannot be saved: {error.message}"
    return BackupError(message, f"name another directory with --save-to, or {error.hint or 'fix the cause'}")


def _name_item(item: Difference) -> str:
    return f"{item.host}: {item.subject}"


def _build_item_key(part: RestorablePart, item: Difference) -> tuple[str, str, str, str]:
    return part.name, item.host, item.subject, item.diff
