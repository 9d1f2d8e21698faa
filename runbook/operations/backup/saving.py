"""The methods of the notebooks `backup` and `prove_backup`."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any

import pandas as pd
from pydantic import StrictBool

from runbook.chapter import section
from runbook.errors import BackupError, LockHeld, LockUnavailable, RecordError, RunbookError, StepFailed
from runbook.events import emit
from runbook.operations.backup.addresses import save_addresses
from runbook.operations.backup.arguments import AppIds, BackupSource, PartNames, about, refuse
from runbook.operations.backup.part import Part
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.operation import Operation
from runbook.remote.checks import CheckOutcome, CheckResult, check
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode, Status
from runbook.remote.results import StepResult
from runbook.secrets import mask
from runbook.site import Site
from runbook.site.arguments import Metavar, Names, OperationArguments
from runbook.steps.api import SILENT
from runbook.store import Backup, BackupWriter, Recipients, Store
from runbook.store.proofs import RestoreProof
from runbook.views.tables import Table
from runbook.wording import plural, size

FATAL = (RecordError, LockHeld, LockUnavailable)
"""Errors of the run itself, after which no further part is tried."""

Saver = Callable[[BackupWriter], dict[str, Any]]


def note(text: str) -> None:
    """Record something that the operator should know."""
    emit(event="note", text=text)


def applicable(site: Site, selection: BackupSelection) -> list[type[Part]]:
    """Return the parts that a site has, without contacting a host."""
    with Hosts.of(site) as hosts:
        return [kind for kind in PARTS if kind(hosts, selection).applies()]


def record_failure(host: str, step: str, error: RunbookError) -> None:
    """Record that a part failed."""
    StepResult(host, step, Status.UNREACHABLE if isinstance(error, SILENT) else Status.FAILED, str(error)).record()


def save_parts(writer: BackupWriter, site: Site, savers: Mapping[str, Saver], record: str) -> Backup:
    """Save parts by their names, record a result for each, and finish the backup. It is partial if one of them fails.

    Raises BackupError if it cannot be finished; nothing is then recorded as saved.
    """
    save_addresses(writer, site)
    results: list[StepResult] = []
    for name, save in savers.items():
        began = time.monotonic()
        emit(event="progress", host="", step=f"save {name}", done=len(results), total=len(savers))
        try:
            writer.parts[name] = summary = save(writer)
        except FATAL:
            raise
        except RunbookError as error:
            writer.failures[name] = mask(error.message)
            record_failure("backup", f"save {name}", error)
        else:
            seconds = time.monotonic() - began
            results.append(StepResult("backup", f"save {name}", Status.CHANGED, summary["text"], seconds=seconds))
    backup = writer.finish(record, note)
    for result in results:
        result.record()
    return backup


class BackUp(Operation):
    """Save a cluster to a directory of this machine. It changes nothing on the cluster."""

    number = "backup"
    title = "Back up"

    class Arguments(OperationArguments):
        directory: Annotated[str, Metavar("DIR")]
        """The directory of the backups. It is created if it is missing."""
        recipients: Names = ()
        """The public keys of age or SSH to which the backup is encrypted, or files with such keys."""
        unencrypted: StrictBool = False
        """Do not encrypt the backup, although it contains secrets."""
        only: PartNames = ()
        """The parts to save; by default, all."""
        without: PartNames = ()
        """The parts to leave out."""
        data: AppIds = ()
        """The apps whose data directories are saved."""
        lock_tables: StrictBool = False
        """Let writers wait during the dump of MySQL, which is needed if it has tables other than InnoDB."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        super().configure(*values, **given)
        arguments = self.arguments
        if bool(arguments.recipients) == arguments.unencrypted:
            hint = "give either --recipient with a public key, such as ~/.ssh/id_ed25519.pub, or --unencrypted"
            refuse("recipients", "a backup contains secrets: choose whether it is encrypted", hint)
        with about("recipients"):
            self._recipients = Recipients.of(arguments.recipients)
        self._root = Path(arguments.directory).expanduser()
        self._selection = BackupSelection(arguments.only, data=arguments.data, lock_tables=arguments.lock_tables)
        self._present = [kind.name for kind in applicable(self.site, self._selection)]
        if missing := [name for name in arguments.only if name not in self._present]:
            hint = f"choose among {', '.join(self._present)}; for data, name the apps with --data"
            refuse("only", f"there is nothing to save as {', '.join(missing)}", hint)
        chosen = self._selection.named if arguments.only else self._present
        self._chosen = [name for name in self._present if name in chosen and name not in arguments.without]
        if not self._chosen:
            refuse("without", "no part is left to save", "leave out fewer parts")
        for argument, part in (("data", "data"), ("lock_tables", "database")):
            if getattr(arguments, argument) and part not in self._chosen:
                refuse(argument, f"it has no effect, because the part {part} is not saved", "remove it")

    @section("1", "Save")
    def save(self) -> Table | CheckResult:
        """Save the parts and return their results. In mode `verify`, check the last such backup instead.

        Raises BackupError. If a part fails, the others are saved, and the backup is marked as partial.
        """
        if self.mode is Mode.VERIFY:
            return self.check("the last backup has all parts and is intact", self._is_intact, deadline=0)
        # In the reverse order of restoring: the image of each app that is saved was pushed before.
        parts = [kind(self.hosts(), self._selection) for kind in reversed(PARTS) if kind.name in self._chosen]
        if self.mode is Mode.PLAN:
            for part in parts:
                self._preview(part)
            return self.changes()
        with Store.create(self._root).writer(self.site.name, self._recipients) as writer:
            writer.uncovered += [f"the part {name}" for name in self._present if name not in self._chosen]
            backup = save_parts(writer, self.site, {part.name: part.save for part in parts}, self.directory.name)
        manifest = backup.manifest
        for text in manifest.uncovered:
            note(f"not covered: {text}")
        if not manifest.complete:
            lines = "\n".join(f"{name}: {text}" for name, text in manifest.failures.items())
            hint = "fix the causes and back up again: what is stored is not transferred again"
            raise BackupError(f"backup {backup.id} is partial:\n{lines}", hint)
        self.store("backup", lambda: backup.id)
        note(f"backup {backup.id} is complete: {size(manifest.size)}, of which {size(writer.new_bytes)} are new")
        return self.changes()

    @staticmethod
    def _preview(part: Part) -> None:
        try:
            StepResult("backup", f"save {part.name}", Status.WOULD_CHANGE, part.preview()).record()
        except FATAL:
            raise
        except RunbookError as error:
            record_failure("backup", f"save {part.name}", error)

    def _is_intact(self) -> CheckOutcome:
        backup = Store.open(self._root).find("last", self.site.name, self._chosen)
        if backup.manifest.recipients != self._recipients.keys:
            return CheckOutcome(False, f"{backup.id} is not encrypted as asked", hint="make a new backup", final=True)
        if lacking := sorted(set(self.arguments.data) - backup.manifest.data_apps):
            text = f"{backup.id} has no data of {', '.join(lacking)}"
            return CheckOutcome(False, text, hint="make a new backup", final=True)
        faults = backup.faults()
        text = f"{backup.id}: {plural(len(backup.names()), 'file')}, {len(faults) or 'none'} damaged"
        table = pd.DataFrame(faults.items(), columns=["file", "fault"]) if faults else None
        return CheckOutcome(not faults, text, table, "make a new backup", final=True)


class ProveBackup(Operation):
    """Load a backup into scratch servers on the hosts, and compare. The services of the cluster are not touched."""

    number = "prove_backup"
    title = "Prove a backup"
    takes_lock = False

    Arguments = BackupSource
    arguments: BackupSource

    def configure(self, *values: object, **given: object) -> None:
        super().configure(*values, **given)
        self._backup = self.arguments.find(self.site)

    @section("1", "Load into scratch servers, and compare")
    def prove(self) -> Table:
        """Check every file, then prove each part that has a proof, and keep the result beside the backup.

        A plan only checks the files. Raises BackupError, and StepFailed if a proof fails.
        """
        backup = self._backup
        self._require_intact()
        if self.mode is Mode.PLAN:
            note(f"backup {backup.id} is intact; a plan starts no scratch server")
            return self.changes()
        results = {}
        for kind in PARTS:
            if kind.name in backup.manifest.parts and (outcome := self._proof(kind)):
                results[kind.name] = _recorded(f"{kind.name} of {backup.id} can be restored", outcome)
        if not results:
            raise BackupError(f"backup {backup.id} has no part that a scratch server can load", "name another one")
        failed = [name for name, result in results.items() if not result.holds]
        RestoreProof(datetime.now(UTC), self.directory.name, tuple(results), not failed).keep(backup)
        if failed:
            raise StepFailed(f"not proved: {', '.join(failed)}", "fix the causes above, and prove it again")
        note(f"proved: {', '.join(results)} of {backup.id}")
        rows = [(name, result.outcome.text) for name, result in results.items()]
        return Table(pd.DataFrame(rows, columns=["part", "proof"]), backup.id)

    def _require_intact(self) -> None:
        """Raise BackupError if a file is damaged. Except in a plan, that replaces the result of an earlier proof."""
        backup = self._backup
        try:
            backup.require()
        except BackupError:
            if self.mode is not Mode.PLAN:
                proof = RestoreProof(datetime.now(UTC), self.directory.name, tuple(backup.manifest.parts), False)
                try:
                    proof.keep(backup)
                except RecordError as error:  # the damage is the error to report
                    note(f"the failed proof is not noted beside the backup: {error.message}")
            raise

    def _proof(self, kind: type[Part]) -> CheckOutcome | None:
        try:
            return kind(self.hosts(), BackupSelection()).prove(self._backup)
        except FATAL:
            raise
        except RunbookError as error:
            return CheckOutcome.of_error(error)


def _recorded(claim: str, outcome: CheckOutcome) -> CheckResult:
    """Record a check without raising an error, so that one proof that fails does not end the others."""
    return check(claim, lambda: outcome, mode=Mode.VERIFY, deadline=0)
