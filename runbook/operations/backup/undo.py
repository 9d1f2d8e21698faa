"""The way back from a restore: backups of what it overwrites, and the memory of runs that were interrupted."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import pandas as pd
from msgspec.structs import replace

from runbook.errors import BackupError, RecordError
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.saving import note, save_parts
from runbook.operations.backup.selection import BackupSelection
from runbook.remote.gate_request import GateRequest
from runbook.remote.modes import Status
from runbook.site import Site
from runbook.store import Backup, Recipients, Store
from runbook.store.attempts import RestoreAttempt, unfinished_restores

RESTORE_UNSAVED = "restore-unsaved"
"""The gate before something is overwritten of which no copy could be made."""

Plans = Mapping[RestorablePart, RestorePlan]


def interrupted(root: Path, site: Site, parts: Collection[str]) -> list[RestoreAttempt]:
    """Return the unfinished restores of a site that have begun one of these parts. Raises BackupError."""
    attempts = unfinished_restores(Store(root))
    return [attempt for attempt in attempts if attempt.site == site.name and attempt.parts.keys() & set(parts)]


class Undo:
    """What one run of the restore of `backup` keeps in the store at `root`."""

    def __init__(
        self, root: Path, site: Site, backup: Backup, selection: BackupSelection, parts: Collection[str]
    ) -> None:
        self._root = root
        self._site = site
        self._backup = backup
        self._selection = selection
        self._parts = parts
        self._earlier = interrupted(root, site, parts)
        self._attempt = RestoreAttempt(site.name, backup.id, datetime.now(UTC), {})
        self._tried: set[tuple[str, str, str, str]] = set()
        self._unsaved: dict[str, dict[str, str]] = {}  # by part, the reason for each item
        self._is_writable = True

    def name_earlier_state(self) -> None:
        """If this run follows an interrupted one, record which backup has the state from before both."""
        if not self._earlier:
            return
        attempt = self._earlier[0]
        text = f"the restore of {attempt.backup}, begun at {attempt.started:%Y-%m-%d %H:%M} UTC, was interrupted"
        if attempt.saved:
            note(f"{text}; to undo this, restore the backup {', then '.join(attempt.saved)}, which that run made")
        else:
            note(f"{text}; it had nothing to save first")

    def is_interrupted(self, part: str) -> bool:
        """Return whether a restore has begun a part and has not ended. Raises BackupError."""
        return bool(interrupted(self._root, self._site, [part]))

    def requests(self, part: RestorablePart, plan: RestorePlan) -> list[GateRequest]:
        """Return the questions for what a plan overwrites without a copy: as the plan knew, and as `save` found."""
        unreadable = {item.subject: "cannot be read" for item in plan.feasible if item.unreadable}
        further = {item: why for item, why in self._unsaved.get(part.name, {}).items() if item not in unreadable}
        question = f"overwrite this of the part {part.name} without a copy, which cannot be undone"
        tables = [pd.DataFrame(items.items(), columns=["item", "cause"]) for items in (unreadable, further) if items]
        return [GateRequest(RESTORE_UNSAVED, question, table) for table in tables]

    def save(self, plans: Plans, record: str) -> bool:
        """Save what these plans overwrite, unless this run has tried that. Return whether there was any such thing.

        What fails becomes one of the `requests`. Raises BackupError if the store cannot be written at all.
        """
        lost = {part: items for part, plan in plans.items() if (items := self._untried(part, plan))}
        if not lost:
            return False
        saved = self._write({part: plans[part] for part in lost}, record)
        for part, items in lost.items():
            self._tried.update(_key(part, item) for item in items)
            unsaved = self._unsaved.setdefault(part.name, {})
            if failure := saved.manifest.failures.get(part.name):
                unsaved |= {f"{item.host}: {item.subject}": failure for item in items}
            else:
                unsaved |= saved.manifest.health(part.name).lacks
        if not saved.manifest.parts:
            return True
        self._attempt = replace(self._attempt, saved=(*self._attempt.saved, saved.id))
        if self._earlier:
            note(f"what this run overwrites is saved in {self._root} as {saved.id}; it may be half restored")
        else:
            note(f"what is overwritten is saved in {self._root}; to undo this, restore the backup {saved.id}")
        return True

    def begin(self, part: str) -> None:
        """Remember, until `end`, that a part is being changed."""
        parts = self._attempt.parts | {part: self._selection.within.get(part, ())}
        self._attempt = replace(self._attempt, parts=parts)
        self._keep(self._attempt)

    def end(self) -> None:
        """Forget this run, and those parts of earlier ones that it has completed."""
        for attempt in (*self._earlier, self._attempt):
            left = {part: names for part, names in attempt.parts.items() if not self._completes(part, names)}
            if left != attempt.parts:
                self._keep(replace(attempt, parts=left))

    def _completes(self, part: str, names: Collection[str]) -> bool:
        if part not in self._selection.within:
            return part in self._parts
        return bool(names) and set(names) <= set(self._selection.within[part])

    def _untried(self, part: RestorablePart, plan: RestorePlan) -> list[Difference]:
        readable = (item for item in plan.feasible if item.overwrites and not item.unreadable)
        return [item for item in readable if _key(part, item) not in self._tried]

    def _write(self, plans: Plans, record: str) -> Backup:
        savers = {part.name: partial(part.save_overwritten, plan=plan) for part, plan in plans.items()}
        recipients = Recipients(self._backup.manifest.recipients)
        try:
            with Store.create(self._root).writer(self._site.name, recipients) as writer:
                writer.before_restore = self._backup.id
                if self._earlier:
                    writer.during_restore = next(iter(self._earlier[0].saved), self._earlier[0].backup)
                return save_parts(writer, self._site, savers, record, unsaved=Status.SKIPPED)
        except BackupError as error:
            message = f"what the restore overwrites cannot be saved: {error.message}"
            raise BackupError(message, f"name another directory with --save-to, or {error.hint}") from error

    def _keep(self, attempt: RestoreAttempt) -> None:
        """Write an attempt. A restore that overwrites nothing must work from a read-only directory too."""
        if not self._is_writable:
            return
        try:
            attempt.keep(Store.create(self._root))
        except (BackupError, RecordError) as error:
            self._is_writable = False
            note(f"a later run will not know whether this restore has ended: {error.message}")


def _key(part: RestorablePart, item: Difference) -> tuple[str, str, str, str]:
    return part.name, item.host, item.subject, item.diff
