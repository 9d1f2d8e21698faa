"""The methods of the notebooks `backup` and `prove_backup`."""

import os
import shlex
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pandas as pd
from pydantic import StrictBool

from runbook._util.wording import first, plural, size
from runbook.engine.changing import record_standing
from runbook.engine.checks import CheckOutcome, CheckResult, check
from runbook.engine.choices import BACKUP, record_choice
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.errors import BackupError, LockHeld, LockUnavailable, RecordError, RunbookError, StepFailed, StoreFull
from runbook.events import Note, emit_note, emit_progress
from runbook.operations.backup import conclusions, loss_findings, lost_store
from runbook.operations.backup.addresses import ENTRY as ADDRESSES
from runbook.operations.backup.addresses import save_addresses
from runbook.operations.backup.arguments import AppIds, BackupSource, PartNames, about, refuse
from runbook.operations.backup.data.fate_table import list_fate_lines, tabulate_fates
from runbook.operations.backup.data.part import DataPart
from runbook.operations.backup.part import Part
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.operation import Operation
from runbook.records.conclusion import Conclusion
from runbook.records.record import parent_of
from runbook.run.chapter import section
from runbook.secrets import mask
from runbook.site import Site
from runbook.site.arguments import KeyFiles, OperationArguments, RequiredStore
from runbook.steps.api import SILENT
from runbook.store import Backup, BackupWriter, Recipients, Store
from runbook.store.choosing import last
from runbook.store.damage import StoreDamage
from runbook.store.directory import StoreDirectory
from runbook.store.layout import MARKER
from runbook.store.ledger import LossLedger, VanishedStore
from runbook.store.proofs import ProofResult, keep_proofs
from runbook.views.findings import Finding
from runbook.views.tables import Table

FATAL = (RecordError, LockHeld, LockUnavailable)
"""Errors of the run itself, after which no further part is tried."""
_AGAIN = "Make a new backup."
_UNPROVED = {
    ProofResult.DIFFERS: "the part {} cannot be restored as it was saved",
    ProofResult.NOT_TRIED: "the proof of {} could not be tried",
}

Saver = Callable[[BackupWriter], dict[str, Any]]


def applicable(site: Site, selection: BackupSelection) -> list[type[Part]]:
    """Return the parts that a site has, without contacting a host."""
    with Hosts.of(site) as hosts:
        return [kind for kind in PARTS if kind(hosts, selection).applies()]


def list_due_parts(site: Site) -> list[str]:
    """Return the names of the parts that a backup without options saves, without contacting a host."""
    with Hosts.of(site) as hosts:
        return [kind.name for kind in PARTS if kind(hosts, BackupSelection()).is_due()]


def record_failure(host: str, step: str, error: RunbookError) -> None:
    failed = Status.UNREACHABLE if isinstance(error, SILENT) else Status.FAILED
    StepResult(host, step, failed, str(error)).record()


def warn_of_damage(store: StoreDirectory, site: str) -> None:
    """Emit a warning that names the site's backups which need a file that some run has found damaged."""
    if damage := StoreDamage.find(store, site):
        emit_note(Note.warning(f"the store is damaged: {damage}; {damage.hint}"))


def announce(step: str, done: int = 0, total: int = 0) -> None:
    """Report that a stage begins. That replaces the progress shown for the previous stage."""
    emit_progress(step, done=done, total=total, stage=True)


def save_parts(
    writer: BackupWriter, site: Site, savers: Mapping[str, Saver], record: str, *, for_undoing: bool = False
) -> Backup:
    """Save parts by their names, record a result for each, and finish the backup. It is partial if one is not whole.

    `for_undoing`: what cannot be saved is only noted. It is no failure of the restore, which asks at a gate.
    Raises BackupError if the backup cannot be finished; nothing is then recorded as saved.
    """
    save_addresses(writer, site)
    seconds: dict[str, float] = {}
    for done, (name, save) in enumerate(savers.items()):
        began = time.monotonic()
        announce(f"save {name}", done, len(savers))
        try:
            writer.parts[name] = save(writer)
        except FATAL:
            raise
        except RunbookError as error:
            if isinstance(error, StoreFull) and not for_undoing:
                raise
            writer.failures[name] = mask(error.message)
            if for_undoing:
                emit_note(Note.warning(f"the copy for undoing lacks the part {name}: {writer.failures[name]}"))
            else:
                record_failure("backup", f"save {name}", error)
        seconds[name] = time.monotonic() - began
    backup = writer.finish(record, lambda text: emit_note(Note.warning(text)))
    for name, summary in writer.parts.items():
        StepResult("backup", f"save {name}", Status.CHANGED, summary["text"], seconds=seconds[name]).record()
        health = backup.manifest.health(name)
        for item, reason in health.lacks.items():
            if for_undoing:
                emit_note(Note.warning(f"the copy for undoing lacks {item}: {reason}"))
            else:
                StepResult("backup", f"save {name}: {item}", Status.FAILED, reason).record()
        if health.unfinished and not for_undoing:
            emit_note(
                Note.warning(
                    f"{name} is saved as an interrupted restore has left it, and cannot serve as the last backup"
                )
            )
    return backup


class BackUp(Operation):
    """Save a cluster to a directory of this machine.

    It changes nothing on the cluster, except for what `backups.before_copy` and `backups.pause` ask for.
    """

    number = "backup"
    title = "Back up"

    class Arguments(OperationArguments):
        directory: RequiredStore = ""
        """The directory of the backups; by default, `backups.store` of the site. It is created if it is missing."""
        recipients: KeyFiles = ()
        """The public keys of age or SSH to which the backup is encrypted, or files with such keys.

        By default, `backups.recipients` of the site.
        """
        unencrypted: StrictBool = False
        """Do not encrypt the backup, although it contains secrets."""
        only: PartNames = ()
        """The parts to save; by default, all."""
        without: PartNames = ()
        """The parts to leave out."""
        data: AppIds = ()
        """Apps whose data is saved even if it is excluded. With `only`, that of no other app is saved."""
        lock_tables: StrictBool = False
        """Let writers wait during the dump of MySQL, which is needed if it has tables other than InnoDB."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        """Validate the arguments, and store the recipients, the directory and the parts. Raises ParameterError."""
        super().configure(*values, **given)
        if not (self.arguments.recipients or self.arguments.unencrypted):
            self.arguments = self.arguments.model_copy(update={"recipients": self.site.backups.recipients})
        arguments = self.arguments
        if bool(arguments.recipients) == arguments.unencrypted:
            hint = "give either --recipient with a public key, such as ~/.ssh/id_ed25519.pub, or --unencrypted"
            refuse("recipients", "a backup contains secrets: choose whether it is encrypted", hint)
        with about("recipients"):
            self._recipients = Recipients.of(arguments.recipients)
        self._root = Path(arguments.directory).expanduser()
        lock_tables = arguments.lock_tables or self.site.backups.lock_tables
        self._selection = BackupSelection(arguments.only, data=arguments.data, lock_tables=lock_tables)
        with Hosts.of(self.site) as hosts:
            self._present = [kind.name for kind in PARTS if kind(hosts, self._selection).is_present()]
        if missing := [name for name in arguments.only if name not in self._present]:
            hint = f"choose among {', '.join(self._present)}"
            refuse("only", f"the site has nothing to save for the part {', '.join(missing)}", hint)
        chosen = set(self._selection.named)
        if not arguments.only:
            chosen.update(list_due_parts(self.site))
        self._chosen = [name for name in self._present if name in chosen and name not in arguments.without]
        if not self._chosen:
            refuse("without", "no part is left to save", "leave out fewer parts")
        for argument, part in (("data", "data"), ("lock_tables", "database")):
            if getattr(arguments, argument) and part not in self._chosen:
                refuse(argument, f"it has no effect, because the part {part} is not saved", "remove it")

    @section("1", "Save")
    def save(self) -> Table | CheckResult:
        """Save the parts and return their results. In mode `verify`, check the last such backup instead.

        A plan returns a table with the `owner`, `host`, `path`, `size` and `fate` of every place that may have data.

        Raises BackupError. If a part or an item fails, the others are saved, and the backup is marked as partial.
        If the store of the site's earlier backups is gone, the backup is made in a new one, and the section fails.
        So does each later one, until a person accepts that.
        """
        if self.mode is Mode.VERIFY:
            result = self.check("the last backup has all parts and is intact", self._check_last_backup, deadline=0)
            if result.holds:
                Conclusion(f"✓ The last backup is intact: {result.outcome.text}.").record()
            return result
        # In the reverse order of restoring: the image of each app that is saved was pushed before.
        parts = [kind(self.hosts(), self._selection) for kind in reversed(PARTS) if kind.name in self._chosen]
        parts.sort(key=lambda part: part.name == "data")  # last, because it takes only the room that the others leave
        for part in parts:
            part.companions = self._chosen
        if self.mode is Mode.PLAN:
            return self._preview(parts)
        again = self._build_command()
        record_standing("This run has made no backup. No earlier backup was changed.", hint=_AGAIN, command=again)
        is_new = not os.path.lexists(self._root / MARKER)
        store = Store.create(self._root)
        if is_new:
            emit_note(f"created a new store of backups: {store.root}")
        with store.writer(self.site.name, self._recipients) as writer:
            self._record_lost_store(store)
            writer.uncovered += [conclusions.UNSELECTED + name for name in self._present if name not in self._chosen]
            backup = save_parts(writer, self.site, {part.name: part.save for part in parts}, self.directory.name)
            if backup.manifest.complete:
                record_standing(f"Backup {backup.id} is complete.")
            else:
                record_standing(*conclusions.describe_partial(backup.manifest), hint=_AGAIN, command=again)
            alarms = self._update_loss_ledger(store)
        warn_of_damage(store, self.site.name)
        manifest = backup.manifest
        for text in manifest.uncovered:
            emit_note(Note.detail(f"not covered: {text}"))
        conclusions.of_backup(manifest, writer.new_bytes).record()
        self.store(lost_store.STORE, lambda: str(store.root))
        for alarm in alarms:
            if alarm.id != loss_findings.STORE_LOST:
                emit_note(Note.warning(f"{alarm.summary}; {alarm.hint}"))
        if gone := next((alarm for alarm in alarms if alarm.id == loss_findings.STORE_LOST), None):
            record_standing("The new store has none of the earlier backups.", hint=_AGAIN, command=again)
            raise BackupError(f"{gone.cause}: {gone.evidence}; {backup.id} is in a new store", gone.hint)
        if not manifest.complete:
            message = f"backup {backup.id} is partial: it lacks all or some of {', '.join(manifest.shortcomings)}"
            raise BackupError(message).with_parts(message)  # the failed steps have the causes
        self.store("backup", lambda: backup.id)
        sizes = f"{size(manifest.size)}, of which {size(writer.new_bytes)} are new"
        emit_note(Note.detail(f"backup {backup.id} is complete: {sizes}"))
        return self.changes()

    def _build_command(self) -> str:
        """Return the command that repeats this backup, without the options that the site's `backups` supply."""
        arguments, defaults = self.arguments, self.site.backups
        words = ["runbook", "backup", str(self.site.file)]
        if self._root != defaults.store:
            words += ["--directory", arguments.directory]
        if arguments.recipients != defaults.recipients:
            words += [word for key in arguments.recipients for word in ("--recipient", key)]
        lists = {"--only": arguments.only, "--without": arguments.without, "--data": arguments.data}
        words += [word for option, names in lists.items() if names for word in (option, ",".join(names))]
        flags = {"--unencrypted": arguments.unencrypted, "--lock-tables": arguments.lock_tables}
        return shlex.join([*words, *(flag for flag, is_set in flags.items() if is_set)])

    def _preview(self, parts: Sequence[Part]) -> Table:
        """Record what each part would save. Return the fate of each place with data, or without that part, the rows."""
        lines = conclusions.part_lines([self._record_preview(part) for part in parts])
        saver = next((part.saver for part in parts if isinstance(part, DataPart)), None)
        if saver:
            lines += list_fate_lines(saver.fates, saver.usage)
        Conclusion(f"Nothing was saved yet. A backup would go to {self._root}", lines, covers_changes=True).record()
        return tabulate_fates(saver.fates, saver.usage) if saver else self.changes()

    def _record_lost_store(self, store: Store) -> None:
        """If a record saved a backup here, but the store has none, warn and enter that in its ledger. Raises
        BackupError.

        The warning comes at once, because saving may fail.
        """
        if any(backup.manifest.is_routine for backup in store.readable(self.site.name)):
            return
        earlier = lost_store.find_last_record(parent_of(self.directory), self.site.name, store.root)
        if not earlier:
            return
        ledger = LossLedger.read(store, self.site.name, [])
        if ledger.vanished is None or ledger.vanished.record != earlier:
            ledger.vanished = VanishedStore(earlier, datetime.now(UTC))
            ledger.keep(store)
        emit_note(Note.warning(f"{store.root} has none of the earlier backups: is its disk mounted?"))

    def _update_loss_ledger(self, store: Store) -> list[Finding]:
        """Update the site's loss ledger in the store, and return its alarms. An unreadable ledger stays as it is."""
        backups = sorted(store.readable(self.site.name), key=lambda backup: backup.manifest.started)
        try:
            ledger = LossLedger.read(store, self.site.name, backups, self.site.backups.volatile)
        except BackupError as error:
            return [loss_findings.report_unreadable(error)]
        try:
            ledger.keep(store)
        except (BackupError, RecordError) as error:  # `prune` removes nothing before it has written the ledger
            emit_note(Note.warning(f"could not store the losses: {error.message}"))
        findings = loss_findings.report_losses(store, self.site, ledger, backups, datetime.now(UTC))
        return [finding for finding in findings if finding.severity.is_alarming]

    def _record_preview(self, part: Part) -> tuple[str, str, str]:
        """Record what a part would save, and return its row of the conclusion."""
        try:
            text = part.preview_for(StoreDirectory(self._root))
        except FATAL:
            raise
        except RunbookError as error:
            record_failure("backup", f"save {part.name}", error)
            return "✗", part.name, "cannot be saved"
        StepResult("backup", f"save {part.name}", Status.WOULD_CHANGE, text).record()
        return "○", part.name, text

    def _check_last_backup(self) -> CheckOutcome:
        """Check that the last backup has the chosen parts and data, is encrypted as asked, and has no damaged file."""
        store = Store.open(self._root)
        backup = store.find("last", self.site.name, self._chosen)
        for text in store.passed_over(backup, self._chosen):
            emit_note(text)
        if partial := [name for name in self._chosen if name in backup.manifest.shortcomings]:
            text = f"{backup.id} is partial: it lacks all or some of {', '.join(partial)}"
            return CheckOutcome(False, text, hint="make a new backup", final=True)
        if backup.manifest.recipients != self._recipients.keys:
            return CheckOutcome(False, f"{backup.id} is not encrypted as asked", hint="make a new backup", final=True)
        if lacking := sorted(set(self.arguments.data) - backup.manifest.data_apps):
            text = f"{backup.id} has no data of {', '.join(lacking)}"
            return CheckOutcome(False, text, hint="make a new backup", final=True)
        faults = backup.faults()
        text = f"{backup.id}: {plural(len(backup.names()), 'file')}, {len(faults) or 'none'} damaged"
        table = pd.DataFrame(faults.items(), columns=["file", "fault"]) if faults else None
        warn_of_damage(store, self.site.name)
        return CheckOutcome(not faults, text, table, "make a new backup", final=True)


def _advise_on_proof(results: Mapping[str, ProofResult]) -> str:
    if ProofResult.DIFFERS in results.values():
        return "make a new backup, and prove that one"
    return "the backup may still be good: remove what prevented the proof, and repeat this command"


class ProveBackup(Operation):
    """Load a backup into scratch servers on the hosts, and compare. The services of the cluster are not touched."""

    number = "prove_backup"
    title = "Prove a backup"
    takes_lock = False

    Arguments = BackupSource
    arguments: BackupSource

    def configure(self, *values: object, **given: object) -> None:
        """Find the backup to prove: by default the newest with a provable part. Raises ParameterError."""
        super().configure(*values, **given)
        self._kinds = [kind for kind in PARTS if kind.prove is not Part.prove]
        # The parts without a proof do not count for `last`: a dead host must not keep a new dump from being proved.
        backups = self.arguments.history(self.site)
        candidates = {kind: last(backups, [kind.name], {}) for kind in self._kinds}
        newest = {kind.name: item for kind, item in candidates.items() if item and kind.can_prove(item.manifest)}
        by_date = sorted(newest, key=lambda name: newest[name].manifest.started)
        self._backup = self.arguments.find(self.site, by_date[-1:], choices=self.choices)
        self._newest = newest if self.arguments.backup == "last" else {}

    def examine_site(self) -> None:
        """Record the backup, so that the apply of this plan and a later attempt take the same."""
        record_choice(BACKUP, self._backup.id)

    @section("1", "Load into scratch servers, and compare")
    def prove(self) -> Table:
        """Check every file, then prove each part that has a proof, and keep the results beside the backup.

        A plan only checks the files. Raises BackupError, and StepFailed if a part differs or could not be tried.
        """
        backup = self._backup
        kinds = [kind for kind in self._kinds if kind.can_prove(backup.manifest)]
        self._warn_of_other_backups()
        if self.mode is Mode.PLAN:
            return self._check_files_only([kind.name for kind in kinds])
        outcomes = self._find_damaged_parts()
        outcomes |= {kind.name: self._prove_part(kind) for kind in kinds if kind.name not in outcomes}
        if not outcomes:
            raise BackupError(
                f"backup {backup.id} has no part that a scratch server can load", "name another one with --backup"
            )
        results = {name: self._record_proof(name, outcome) for name, outcome in outcomes.items()}
        try:
            keep_proofs(backup, self.directory.name, results)
        except RecordError as error:
            emit_note(Note.warning(f"the results are in the record, but not beside the backup: {error.message}"))
        if proved := [name for name, result in results.items() if result is ProofResult.EQUAL]:
            emit_note(Note.detail(f"proved: {', '.join(proved)} of {backup.id}"))
        lines = conclusions.part_lines([("✓", name, outcomes[name].text) for name in proved])
        Conclusion(f"Proved of backup {backup.id}: {', '.join(proved) or 'no part'}.", lines).record()
        if others := [_UNPROVED[result].format(name) for name, result in results.items() if name not in proved]:
            raise StepFailed(f"backup {backup.id} is not proved: {', and '.join(others)}", _advise_on_proof(results))
        rows = [(name, outcome.text) for name, outcome in outcomes.items()]
        return Table(pd.DataFrame(rows, columns=["part", "proof"]), backup.id)

    def _warn_of_other_backups(self) -> None:
        """Emit a note for each newer backup that was passed over, and each part whose last backup is another one."""
        for text in self.arguments.passed_over(self._backup, [kind.name for kind in self._kinds]):
            emit_note(text)
        for name, other in self._newest.items():
            if other.id != self._backup.id:
                emit_note(Note.warning(f"this run does not prove the last backup of {name}: {other.id}"))

    def _check_files_only(self, parts: list[str]) -> Table:
        """Verify the backup's files, and return a table of the proofs that a plan skips. Raises BackupError."""
        backup = self._backup
        backup.require()
        self.check(f"backup {backup.id} is intact", lambda: CheckOutcome(True, "every file has its digest"))
        untried = CheckOutcome.not_evaluated("a plan starts no scratch server")
        self.check(f"backup {backup.id} can be restored", lambda: untried)
        rows = [(part, f"not evaluated: {untried.text}") for part in parts]
        return Table(pd.DataFrame(rows, columns=["part", "proof"]), f"{backup.id} is intact")

    def _find_damaged_parts(self) -> dict[str, CheckOutcome]:
        """Read every file, and return an outcome for each part that needs a damaged one."""
        faults = self._backup.faults()
        warn_of_damage(self.arguments.store(), self._backup.manifest.site)
        outcomes = {}
        for part in self._backup.manifest.parts:
            if own := [f"{name}: {text}" for name, text in faults.items() if name.startswith((f"{part}/", ADDRESSES))]:
                outcomes[part] = CheckOutcome(False, f"it is damaged: {first(own, 3)}", hint="use another backup")
        return outcomes

    def _prove_part(self, kind: type[Part]) -> CheckOutcome:
        """Run a part's proof on a scratch server, and return its outcome. Most errors give `not evaluated`."""
        announce(f"prove {kind.name}")
        try:
            outcome = kind(self.hosts(), BackupSelection()).prove(self._backup)
        except FATAL:
            raise
        except RunbookError as error:
            outcome = CheckOutcome.not_evaluated(str(error))
        return outcome or CheckOutcome.not_evaluated("it has nothing that a scratch server can load")

    def _record_proof(self, part: str, outcome: CheckOutcome) -> ProofResult:
        """Record a proof's outcome, and return its result. A failed proof raises nothing, so the others still run."""
        check(f"{part} of {self._backup.id} can be restored", lambda: outcome, mode=Mode.VERIFY, deadline=0)
        if shortcoming := self._backup.manifest.health(part).shortcoming:
            emit_note(Note.warning(f"the proof of {part} covers only what was saved: {shortcoming}"))
        if not outcome.evaluated:
            emit_note(Note.warning(f"the proof of {part} was not tried: {outcome.text}"))
            return ProofResult.NOT_TRIED
        return ProofResult.EQUAL if outcome.holds else ProofResult.DIFFERS
