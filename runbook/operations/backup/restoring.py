"""The methods of the notebook `restore`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import pandas as pd

from runbook.chapter import section
from runbook.errors import BackupError, RunbookError, StepFailed
from runbook.operations.backup.addresses import ENTRY as ADDRESSES
from runbook.operations.backup.arguments import AppIds, BackupSource, PartNames, refuse
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.saving import FATAL, applicable, note, record_failure, save_parts
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.operation import Operation
from runbook.remote.changing import begin_change
from runbook.remote.checks import require
from runbook.remote.gate_request import GateRequest
from runbook.remote.gates import ROUNDS, unsteady
from runbook.remote.modes import Mode, Status
from runbook.remote.results import StepResult
from runbook.site.arguments import HostNames, Metavar, Names
from runbook.store import Recipients, Store
from runbook.views.tables import Table
from runbook.wording import first

RESTORABLE = {kind.name: kind for kind in PARTS if issubclass(kind, RestorablePart)}

Plans = Mapping[RestorablePart, RestorePlan]


class Restore(Operation):
    """Write a backup back to a cluster that is rolled out. The inverse is the restore of the backup that it makes."""

    number = "restore"
    title = "Restore"

    class Arguments(BackupSource):
        only: PartNames = ()
        """Whole parts to restore. If nothing is named here or below: all parts but the znodes."""
        without: PartNames = ()
        """The parts to leave out."""
        apps: AppIds = ()
        """The apps whose definitions are restored."""
        images: Names = ()
        """The repositories, or REPOSITORY:TAG, that are restored."""
        hosts: HostNames = ()
        """The hosts whose configuration is restored."""
        data: AppIds = ()
        """The apps whose data directories are restored."""
        save_to: Annotated[str, Metavar("DIR")] = ""
        """The directory in which what is overwritten is saved first; by default, that of the backup."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        super().configure(*values, **given)
        arguments = self.arguments
        hosts = tuple(host.name for host in arguments.hosts)
        self._selection = BackupSelection(arguments.only, arguments.apps, arguments.images, hosts, arguments.data)
        named = self._selection.named
        if never := sorted(named - RESTORABLE.keys()):
            hint = "get the parameters with `runbook backup extract`; a rollout installs the software"
            refuse("only", f"a restore does not write {', '.join(never)}", hint)
        if both := sorted(named.intersection(arguments.without)):
            refuse("without", f"{', '.join(both)} is both named and left out", "remove one of the two")
        if {"znodes", "apps"} <= named:
            refuse("only", "the znodes need a Marathon that is stopped, the apps one that runs", "restore one of them")
        wanted = named or {name for name, kind in RESTORABLE.items() if not kind.on_request} - set(arguments.without)
        present = {kind.name for kind in applicable(self.site, self._selection)}
        self._backup = backup = arguments.find(self.site, sorted(named or wanted & present))
        if arguments.backup == "last" and backup.is_refuted:
            hint = f"name another one from `runbook backup list`, or this one all the same: --backup {backup.id}"
            refuse("backup", f"the last backup is {backup.id}, and its proof failed", hint)
        if failed := sorted(wanted & backup.manifest.failures.keys()):
            hint = f"use another backup, or restore the rest: --without {','.join(failed)}"
            refuse("backup", f"{backup.id} is partial: saving {', '.join(failed)} failed", hint)
        self._kinds = [kind for name, kind in RESTORABLE.items() if name in wanted & backup.manifest.parts.keys()]
        self._absent = sorted((named or wanted & present) - backup.manifest.parts.keys())
        if not self._kinds or (named and self._absent):
            hint = f"it has {', '.join(backup.manifest.parts) or 'no part'}"
            refuse("backup", f"{backup.id} has no {', '.join(self._absent) or 'part to restore'}", hint)
        # Data directories belong to apps, which the site need not name.
        if lacking := [kind.name for kind in self._kinds if kind.name not in {*present, "data"}]:
            hint = "add it to the parameters and roll it out, or leave it out with --without"
            refuse("without", f"the backup has {', '.join(lacking)}, for which {self.site.name} has no place", hint)
        self._checked: list[RestorablePart] | BackupError | None = None
        self._approved: set[str] = set()
        self._saved: set[tuple[str, str, str, str]] = set()

    @section("1", "The backup")
    def contents(self) -> Table:
        """Read every file that the restore needs, and return the parts of the backup. Raises BackupError."""
        manifest, chosen = self._backup.manifest, {part.name for part in self._parts()}
        note(f"backup {manifest.id}, from {manifest.started:%Y-%m-%d %H:%M} UTC, is intact")
        for name in self._absent:
            note(f"the backup has no {name}, which is left as it is")
        rows = [
            (name, part.get("text", ""), "yes" if name in chosen else "no") for name, part in manifest.parts.items()
        ]
        return Table(pd.DataFrame(rows, columns=["part", "content", "restored"]), manifest.id)

    def _parts(self) -> list[RestorablePart]:
        """Return the parts to restore. Raises BackupError unless all that they need is intact, which is read once."""
        if self._checked is None:
            parts = [kind(self.hosts(), self._selection) for kind in self._kinds]
            try:
                self._backup.require([ADDRESSES, *(name for part in parts for name in part.needs(self._backup))])
                self._checked = parts
            except BackupError as error:
                self._checked = error
        if isinstance(self._checked, BackupError):
            raise self._checked
        return self._checked

    @section("2", "Restore")
    def restore(self) -> Table:
        """Ask at all gates, save what is overwritten, and restore one part after the other. Return the changes.

        Raises BackupError, GateRefused, CheckFailed and the errors of the parts; later parts are then not changed.
        """
        parts = self._parts()
        if self.mode is not Mode.APPLY:
            for part in parts:
                self._show(part)
            return self.changes()
        self._approved, self._saved = set(), set()  # the cell may be run again
        plans = self._agreed(parts)
        for plan in plans.values():
            for text in plan.notes:
                note(text)
        if self.arguments.backup == "last" and any(plan.differences for plan in plans.values()):
            note(f"after a failure, continue with --backup {self._backup.id}: `last` may then be a newer backup")
        self._save_overwritten(plans)
        for part in parts:
            self._restore_part(part)
        return self.changes()

    def _show(self, part: RestorablePart) -> None:
        """Record the differences of a part, and in a plan its gates. An error does not hide the other parts."""
        try:
            if self.mode is Mode.PLAN:
                plan = self._agreed([part])[part]
            else:
                plan = RestorePlan(tuple(part.compare(self._backup)))
        except FATAL:
            raise
        except RunbookError as error:
            record_failure("restore", part.name, error)
            return
        for text in plan.notes:
            note(text)
        _record(part, plan.differences, Status.WOULD_CHANGE)

    def _agreed(self, parts: Sequence[RestorablePart]) -> Plans:
        """Return plans that are current and approved. What this run has approved before is not asked again."""

        def unapproved(plans: Plans) -> list[GateRequest]:
            return [request for request in self._requests(plans) if not request.consequences <= self._approved]

        plans = self.agree(lambda: {part: part.plan(self._backup) for part in parts}, unapproved)
        if self.mode is Mode.APPLY:
            self._approved.update(*(request.consequences for request in self._requests(plans)))
        return plans

    def _requests(self, plans: Plans) -> Iterable[GateRequest]:
        """Return the requests with the name of the backup, so that an approval is valid for this one alone."""
        requests = (request for plan in plans.values() for request in plan.requests)
        return [replace(item, question=f"from backup {self._backup.id}: {item.question}") for item in requests]

    def _save_overwritten(self, plans: Plans) -> bool:
        """Save the parts that would lose something that this run has not saved. Return whether there are any."""
        lost = {
            part: {(part.name, item.host, item.subject, item.diff) for item in plan.differences if item.overwrites}
            - self._saved
            for part, plan in plans.items()
        }
        savers = {part.name: partial(part.save_overwritten, plan=plans[part]) for part in plans if lost[part]}
        if not savers:
            return False
        root = Path(self.arguments.save_to or self.arguments.directory).expanduser()
        with Store.create(root).writer(self.site.name, Recipients(self._backup.manifest.recipients)) as writer:
            writer.before_restore = self._backup.id
            saved = save_parts(writer, self.site, savers, self.directory.name)
        if failures := saved.manifest.failures:
            lines = "\n".join(f"{name}: {text}" for name, text in failures.items())
            hint = "fix the causes, name another directory with --save-to, or leave these parts out with --without"
            raise BackupError(f"not restored, because what it overwrites cannot be saved:\n{lines}", hint)
        note(f"what is overwritten is saved in {root}; to undo this, restore the backup {saved.id}")
        self._saved.update(*lost.values())
        return True

    def _cleared(self, part: RestorablePart) -> RestorePlan:
        """Return a plan that is current, approved and saved, and whose preconditions hold. Each wait plans again."""
        for _ in range(ROUNDS):
            plan = self._agreed([part])[part]
            if not plan.differences:
                return plan
            if require(part.preconditions(self._backup, plan)) and not self._save_overwritten({part: plan}):
                return plan
        raise unsteady(part.name)

    def _restore_part(self, part: RestorablePart) -> None:
        """Restore a part. A result is `changed` only if a new comparison with the backup no longer finds it."""
        plan = self._cleared(part)
        if not plan.differences:
            _record(part, (), Status.OK)
            return
        begin_change("restore", part.name)
        try:
            part.restore(self._backup, plan)
        except FATAL:
            raise
        except RunbookError as error:
            record_failure("restore", part.name, error)
            try:
                self._record_changes(part, plan)
            except RunbookError as further:
                note(f"{part.name} may be partly restored, and cannot be compared: {further.message}")
            raise
        left = self._record_changes(part, plan)
        if left:
            _record(part, left, Status.FAILED)
            subjects = first([item.subject for item in left], 10)
            raise StepFailed(
                f"{subjects}: still not as in the backup", "find out what else changes it, and restore again"
            )

    def _record_changes(self, part: RestorablePart, plan: RestorePlan) -> Sequence[Difference]:
        """Record the differences of a plan that are gone, and return those that the part has now."""
        left = part.compare(self._backup)
        places = {(item.host, item.subject) for item in left}
        if done := [item for item in plan.differences if (item.host, item.subject) not in places]:
            _record(part, done, Status.CHANGED)
        return left


def _record(part: RestorablePart, differences: Sequence[Difference], status: Status) -> None:
    """Record each difference with a status, or that the part has none. What was only awaited is not `changed`."""
    for item in differences:
        own = Status.OK if item.waits and status is Status.CHANGED else status
        prefix = "restored; before: " if own is Status.CHANGED and part.summarizes_state else ""
        StepResult(item.host, item.subject, own, prefix + item.summary, item.diff).record()
    if not differences:
        StepResult("restore", part.name, Status.OK, "as in the backup").record()
