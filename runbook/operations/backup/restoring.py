"""The methods of the notebook `restore`."""

import shlex
from collections.abc import Sequence, Set
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path
from typing import Annotated

import pandas as pd

from runbook._util.wording import plural
from runbook.engine.changing import record_standing
from runbook.engine.choices import BACKUP, record_choice
from runbook.engine.modes import Mode
from runbook.errors import BackupError, ParameterError, RecordError, RunbookError
from runbook.events import Note, NoteLevel, emit_note
from runbook.operations.backup.addresses import ENTRY as ADDRESSES
from runbook.operations.backup.arguments import AppIds, BackupSource, PartNames, about, build_item_filters, refuse
from runbook.operations.backup.conclusions import restored_lines
from runbook.operations.backup.data.beside import DataBeside
from runbook.operations.backup.database.beside import DatabaseBeside, objection_to_name
from runbook.operations.backup.moments import EarlierBackups, TypedMoment, ages, span
from runbook.operations.backup.part import Part, RestorablePart
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.restore_run import RestoreRun
from runbook.operations.backup.saving import applicable, warn_of_damage
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.standing import UNTOUCHED
from runbook.operations.backup.undo import NothingToUndo, RestoreCommand, Undo, interrupted
from runbook.operations.backup.znodes.others import OtherTrees, list_saved
from runbook.operations.operation import Operation
from runbook.places.host_paths import HostPaths
from runbook.records.conclusion import Conclusion
from runbook.run.chapter import section
from runbook.site.arguments import HostNames, Metavar, Names, StoreDirectory
from runbook.store import Backup, Store
from runbook.store.choosing import last
from runbook.store.ledger import LossLedger, accepting_command
from runbook.store.manifest import CLOCK_SKEW
from runbook.store.proofs import proofs_of, refuted
from runbook.store.readers import reading
from runbook.views.cells import flag_cell
from runbook.views.tables import Table

RESTORABLE = {kind.name: kind for kind in PARTS if issubclass(kind, RestorablePart)}
_AGE = "age of the backup"
"""The name of a choice: the gates of an apply must have the words of its plan, however much later it runs."""


class Restore(Operation):
    """Write a backup back to a cluster that is rolled out. The inverse is the restore of the backup that it makes."""

    number = "restore"
    title = "Restore"

    class Arguments(BackupSource):
        only: PartNames = ()
        """Whole parts to restore. Without any selection: all, but of the znodes only missing trees."""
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
        save_to: StoreDirectory = ""
        """The directory in which what is overwritten is saved first; by default, that of the backup."""
        databases: Names = ()
        """The databases of MySQL that are restored."""
        tables: Names = ()
        """The tables of MySQL that are restored, each as DATABASE.TABLE."""
        znodes: Names = ()
        """The trees of other programs in ZooKeeper that are restored, such as /chronos."""
        before: Annotated[str, Metavar("TIME")] = ""
        """Take the newest backup that had ended by this time, such as `today 14:05`; by default in the local zone."""
        into: Annotated[str, Metavar("NAME")] = ""
        """A new database for the selected tables, or a new path for the selected data. The live ones are kept."""

        def moment(self) -> TypedMoment:
            """Return `before`. Raises ParameterError."""
            with about("before"):
                return TypedMoment.parse(self.before, datetime.now(UTC))

        def store(self) -> Store:
            store = super().store()
            if self.before:
                return EarlierBackups(store.root, store.identities, moment=self.moment().time)
            return store

    arguments: Arguments

    @cached_property
    def _held(self) -> ExitStack:
        """Keeps `prune` from the backup until the run ends."""
        return ExitStack()

    def _release(self) -> None:
        with self._held:
            super()._release()

    def configure(self, *values: object, **given: object) -> None:
        """Validate the arguments, and store the backup and the parts to restore from it. Raises ParameterError."""
        super().configure(*values, **given)
        arguments = self.arguments
        hosts = tuple(host.name for host in arguments.hosts)
        self._selection = BackupSelection(
            arguments.only,
            arguments.apps,
            arguments.images,
            hosts,
            arguments.data,
            databases=arguments.databases,
            tables=arguments.tables,
            znodes=arguments.znodes,
        )
        self._refuse_wrong_selection()
        if arguments.into:
            self._refuse_wrong_into()
        self._narrowing = ""
        self._heading: list[str] = []
        if arguments.before and BACKUP not in self.choices.fixed:
            self._narrowing = self._explain_before()

        named = self._selection.named
        by_default = {name for name, kind in RESTORABLE.items() if not kind.on_request} - set(arguments.without)
        of_site = {kind.name for kind in applicable(self.site, self._selection)}
        wanted = named or by_default
        expected = named or (by_default & of_site).difference(self.site.backups.exclude)
        self._save_to = Path(arguments.save_to or arguments.directory).expanduser()
        self._backup = backup = self._find_backup(sorted(expected))
        if arguments.backup == "last":
            self._refuse_doubtful_last(wanted)
        self._refuse_failed_parts(wanted)
        self._kinds = [kind for name, kind in RESTORABLE.items() if name in wanted and name in backup.manifest.parts]
        self._absent = sorted(expected - backup.manifest.parts.keys())
        self._refuse_absent_parts()
        self._refuse_parts_without_service(of_site)
        # An undo backup has only trees that were replaced by name.
        self._creates_trees = not (named or backup.manifest.before_restore) and "znodes" in of_site - set(
            arguments.without
        )

        self._checked: list[RestorablePart] | BackupError | None = None
        self._ages = ages(datetime.now(UTC) - backup.manifest.started)
        if backup.manifest.is_future:
            self._ages = ["dated in the future"]
        self._planned_age = self.choices.fixed.get(_AGE, self._ages[-1])

    def examine_site(self) -> None:
        """Mark the backup as in use. Record it and its age, so that a later apply takes the same. An apply records:
        nothing changed yet.
        """
        self._held.enter_context(reading(self._backup))
        record_choice(BACKUP, self._backup.id)
        record_choice(_AGE, self._planned_age)
        if self.mode is Mode.APPLY:
            self._build_undo([kind.name for kind in self._kinds]).record_standing()

    def _find_backup(self, parts: Sequence[str]) -> Backup:
        """Return the backup to restore. Raises ParameterError, which mentions any backups that `before` excluded."""
        try:
            return self.arguments.find(self.site, parts, self._selection, self.choices)
        except ParameterError as error:
            if not self._narrowing:
                raise
            problems = (replace(item, message=f"{item.message} ({self._narrowing})") for item in error.problems)
            raise ParameterError(problems) from error

    def _refuse_wrong_selection(self) -> None:
        """Raise ParameterError if the selection contradicts itself, or names something that cannot be restored."""
        named = self._selection.named
        if never := sorted(named - RESTORABLE.keys()):
            hint = "get the parameters with `runbook backup extract`; a rollout installs the software"
            refuse("only", f"a restore does not write {', '.join(never)}", hint)
        if both := sorted(named.intersection(self.arguments.without)):
            refuse("without", f"{', '.join(both)} is both named and left out", "remove one of the two")
        if "znodes" in self._selection.parts and "apps" in named:
            refuse(
                "only", "Marathon must be stopped to restore znodes, but running to restore apps", "restore one of them"
            )
        if bare := [name for name in self.arguments.tables if "." not in name]:
            refuse("tables", f"{bare[0]} names no database", "write DATABASE.TABLE, or use --databases")

    def _refuse_failed_parts(self, wanted: Set[str]) -> None:
        if failed := sorted(wanted & self._backup.manifest.failures.keys()):
            hint = f"use another backup, or restore the rest: --without {','.join(failed)}"
            refuse("backup", f"{self._backup.id} is partial: saving {', '.join(failed)} failed", hint)

    def _refuse_absent_parts(self) -> None:
        """Raise ParameterError if the backup lacks a part that was named, or has no part to restore at all."""
        lacks_named_part = bool(self._selection.named and self._absent)
        if lacks_named_part or not self._kinds:
            hint = f"use another backup; this one has {', '.join(self._backup.manifest.parts) or 'no part'}"
            refuse("backup", f"{self._backup.id} has no {', '.join(self._absent) or 'part to restore'}", hint)

    def _refuse_parts_without_service(self, of_site: Set[str]) -> None:
        """Raise ParameterError if a part to restore is not among `of_site`, the parts that this site has."""
        # Data directories belong to apps, which the site need not name.
        if lacking := [kind.name for kind in self._kinds if kind.name not in {*of_site, "data"}]:
            hint = "add it to the parameters and roll it out, or leave it out with --without"
            message = f"the backup contains {', '.join(lacking)}, but site {self.site.name} has no such service"
            refuse("without", message, hint)

    def _refuse_wrong_into(self) -> None:
        """Raise ParameterError unless `into` is a possible place for what is selected."""
        arguments = self.arguments
        if arguments.only or self._selection.named not in ({"database"}, {"data"}):
            hint = "select with --tables or --databases, or else with --data, and with nothing else"
            refuse("into", "only tables or data directories can be restored beside the live ones", hint)
        if arguments.save_to:
            refuse("save_to", "a restore with --into overwrites nothing, so it saves nothing", "remove --save-to")
        if arguments.data:
            if objection := HostPaths(self.site).objection_to(arguments.into):
                refuse("into", f"{arguments.into}: {objection}", "name a new absolute path, such as /srv/wiki-before")
            return
        if objection := objection_to_name(arguments.into):
            refuse("into", f"{arguments.into}: {objection}", "name a new database, such as shop_before")
        databases = {*arguments.databases, *(name.partition(".")[0] for name in arguments.tables)}
        if len(databases) > 1:
            message = f"the selected tables are in several databases: {', '.join(sorted(databases))}"
            refuse("into", message, "restore each database separately, with its own --into name")

    def _explain_before(self) -> str:
        """Describe how `before` is read, and how many backups it skips. Raises ParameterError if it is unusable."""
        arguments = self.arguments
        if arguments.backup != "last":
            refuse("before", "--backup has already chosen a backup", "remove one of the two")
        moment, now = arguments.moment(), datetime.now(UTC)
        if moment.time > now + CLOCK_SKEW:
            hint = f"check the day and the time zone; now it is {TypedMoment(now.astimezone())}"
            refuse("before", f"{moment} is in the future", hint)
        of_site = BackupSource.store(arguments).readable(arguments.of_site or self.site.name)
        routine = (backup for backup in of_site if not backup.manifest.before_restore)
        ends = sorted((backup.manifest.finished, span(backup, moment.time.tzinfo)) for backup in routine)
        later = [text for end, text in ends if end > moment.time]
        if later and len(later) == len(ends):
            hint = f"the first one ran {later[0]}; to take it anyway, name it with --backup in place of --before"
            refuse("before", f"no backup had ended by {moment}", hint)
        if later:
            return f"--before is {moment}; skipped {plural(len(later), 'backup')} that ended later"
        return f"--before is {moment}"

    def _refuse_doubtful_last(self, parts: Set[str]) -> None:
        """Raise ParameterError if one of `parts` failed its proof, lacks or has lost data, or may be half restored."""
        backup = self._backup
        differing = sorted(parts & refuted(backup))
        if BACKUP in self.choices.fixed:  # the other doubts were settled when it was chosen
            if differing:
                message = (
                    f"{self.choices.origin} chose {backup.id}, whose proof has since failed for {', '.join(differing)}"
                )
                refuse("backup", message, f"make a new plan with another backup, or with --backup {backup.id}")
            return
        if differing:
            hint = f"choose another from `runbook backup list SITE`; to take this one anyway, use --backup {backup.id}"
            refuse("backup", f"the last backup is {backup.id}, and its proof failed for {', '.join(differing)}", hint)
        if "data" in parts - self._selection.named:
            self._refuse_lacking_data()
        with about("directory"):
            attempts = interrupted(self._save_to, backup, self.site, parts)
        if attempts and attempts[0].started < backup.manifest.started and backup.manifest.site == self.site.name:
            message = f"the last backup is {backup.id}, which was made after a restore was interrupted"
            hint = (
                f"it may have half restored data. To see how to finish that restore, use --backup {attempts[0].backup} "
                f"--mode verify. To take the last backup anyway, use --backup {backup.id}"
            )
            refuse("backup", message, hint)
        self._refuse_saved_loss(parts)

    def _refuse_saved_loss(self, parts: Set[str]) -> None:
        """Raise ParameterError if the backup was made after an unaccepted loss of a selected item."""
        manifest, store = self._backup.manifest, self.arguments.store()
        history = self.arguments.history(self.site)
        volatile = self.site.backups.volatile if manifest.site == self.site.name else None
        anyway = f"to take this one anyway, use --backup {manifest.id}"
        try:
            ledger = LossLedger.read(store, manifest.site, history, volatile)
        except BackupError as error:
            refuse("backup", f"it is unknown whether {manifest.id} has lost content: {error.message}", anyway)
        filters = build_item_filters(store, manifest.site, self._selection)
        for loss in ledger.list_losses_in(manifest):
            if loss.part not in parts or not loss.concerns(filters.get(loss.part)):
                continue
            if copies := loss.find_copies(history):
                message = f"the last backup is {manifest.id}, made after {loss.item} fell {loss.text}"
                hint = (
                    f"restore the copy from before with --backup {copies[-1].id}; {anyway}; "
                    f"or accept the loss: {accepting_command(store.root, loss)}"
                )
                refuse("backup", message, hint)

    def _refuse_lacking_data(self) -> None:
        """Raise ParameterError if the last backup lacks a data directory that another backup has.

        Data counts for the choice of `last` only if it is selected by name. Apps must not start without it anyway.
        """
        manifest = self._backup.manifest
        if not manifest.health("data").lacks:
            return
        other = last(self.arguments.history(self.site), ["data"], {})
        if other and other.id != manifest.id:
            hint = (
                f"restore --only data --backup {other.id}, then the rest with --without data; "
                f"or take this one anyway: --backup {manifest.id}"
            )
            refuse("backup", f"the last backup, {manifest.id}, lacks data: {manifest.shortcomings['data']}", hint)

    @section("1", "The backup")
    def contents(self) -> Table:
        """Verify every file that the restore needs, and return a table of the backup's parts. Raises BackupError.

        Also emits notes on the backup's age and gaps, and sets `_heading`, which it records as the run's conclusion.
        """
        manifest, chosen = self._backup.manifest, {part.name for part in self._load_checked_parts()}
        if self._narrowing:
            emit_note(self._narrowing)
        emit_note(Note.detail(f"backup {manifest.id}, {span(self._backup)}: the needed files are intact"))
        emit_note(Note.detail(f"it is {self._ages[-1]}"))
        concerned = chosen | {"znodes"} if self._creates_trees else chosen
        for name in sorted(concerned & manifest.shortcomings.keys()):
            emit_note(Note.warning(f"{name} is not whole in this backup: {manifest.shortcomings[name]}"))
        level = NoteLevel.DETAIL if manifest.before_restore else NoteLevel.WARNING  # it has only what was overwritten
        for name in self._absent:
            emit_note(Note(f"the backup has no {name}, which is left as it is", level))
        proofs = proofs_of(self._backup)
        provable = {name for name, kind in RESTORABLE.items() if kind.prove is not Part.prove}
        rows = []
        for name in dict.fromkeys([*(kind.name for kind in self._kinds), *manifest.parts]):
            proof = proofs.get(name, "not proved yet" if name in provable else "none for this part")
            restored, selected = flag_cell(name in chosen), ""
            if name in chosen:
                selected = ", ".join(self._selection.within.get(name, ["all"]))
            rows.append((name, manifest.parts[name].get("text", ""), restored, str(proof), selected))
        frame = pd.DataFrame(rows, columns=["part", "content", "restored", "proof", "selected"], dtype=object)
        self._heading = [f"Backup {manifest.id} of {manifest.started:%Y-%m-%d %H:%M} UTC, {self._ages[-1]}"]
        if self.mode is not Mode.APPLY:
            self._heading.append(
                f"  selected: {', '.join(self._describe_selection(kind.name) for kind in self._kinds)}"
            )
            self._heading += [f"  {name}: {proofs.get(name, 'not proved yet')}" for name in sorted(chosen & provable)]
        Conclusion("", self._heading).record()
        return Table(frame, manifest.id, hidden=("restored",))  # scripts read it; it only means "selected"

    def _describe_selection(self, part: str) -> str:
        if names := self._selection.within.get(part):
            return f"{part} ({', '.join(names)})"
        return part

    def _load_checked_parts(self) -> list[RestorablePart]:
        """Return the parts to restore. Their entries are verified once; raises BackupError if one is damaged."""
        if self._checked is None:
            if self._creates_trees and list_saved(self._backup):
                self._select_missing_trees()
            parts = [self._build_part(kind) for kind in self._kinds]
            try:
                self._backup.require([ADDRESSES, *(name for part in parts for name in part.needs(self._backup))])
                self._checked = parts
            except BackupError as error:
                warn_of_damage(self.arguments.store(), self._backup.manifest.site)
                if self.mode is Mode.APPLY:
                    listing = shlex.join(["runbook", "backup", "list", str(self.arguments.directory)])
                    record_standing(UNTOUCHED, hint="List the backups, and name one with --backup.", command=listing)
                self._checked = error
        if isinstance(self._checked, BackupError):
            raise self._checked
        return self._checked

    def _select_missing_trees(self) -> None:
        """Add the trees of other programs that ZooKeeper lacks to the selection, as if `znodes` had named them."""
        try:
            missing = OtherTrees(self.site).find_missing(self._backup)
        except RunbookError as error:
            error.hint = f"{error.hint or 'fix the cause'}; or restore the rest: --without znodes"
            raise
        if missing:
            self._selection = replace(self._selection, znodes=missing)
            self._kinds = [kind for name, kind in RESTORABLE.items() if kind in self._kinds or name == "znodes"]

    def _build_part(self, kind: type[RestorablePart]) -> RestorablePart:
        """Return the object that restores a part: in place, or with `into` beside the live data or database."""
        into = self.arguments.into
        if not into:
            return kind(self.hosts(), self._selection)
        if self.arguments.data:
            return DataBeside(self.hosts(), self._selection, into)
        return DatabaseBeside(self.hosts(), self._selection, into)

    @section("2", "Restore")
    def restore(self) -> Table:
        """Check all conditions, ask at all gates, save what is overwritten, and restore the parts. Return the changes.

        Raises BackupError, GateRefused, CheckFailed and the errors of the parts; later parts are then not changed.
        Raises StepFailed at the end if single items could not be restored.
        """
        parts = self._load_checked_parts()
        names = [part.name for part in parts]
        if BACKUP in self.choices.fixed:
            emit_note(Note.detail(f"{self.choices.origin} chose the backup {self._backup.id}"))
        for text in self.arguments.passed_over(self._backup, names, self._selection):
            emit_note(text)
        undo = self._build_undo(names)
        run = RestoreRun(
            self, self._backup, parts, undo, self._list_stateful_parts(undo), [self._planned_age, *self._ages]
        )
        if self.mode is Mode.APPLY:
            self._apply_and_conclude(run)
        elif run.show():
            Conclusion("✓ Nothing to restore: all that is selected is as in the backup.", self._heading).record()
        if self.mode is Mode.VERIFY and (advice := undo.advise_on_earlier(run.compared)):
            verdict = "\n".join(filter(None, [*advice.lines, advice.hint]))
            Conclusion(verdict, self._heading, [advice.command] if advice.command else []).record()
        return self.changes()

    def _build_undo(self, parts: Sequence[str]) -> Undo:
        arguments = (self._save_to, self.site, self._backup, self._selection, parts, self._build_command())
        if self.arguments.into:
            return NothingToUndo(*arguments, into=self.arguments.into)
        return Undo(*arguments)

    def _apply_and_conclude(self, run: RestoreRun) -> None:
        """Restore, and record what was replaced and how to undo it. After a failure, the standing has the latter."""
        try:
            run.apply()
        except RecordError:
            raise
        except RunbookError:
            self._record_conclusion(run, [])
            raise
        if not run.done:
            verdict = ["✓ Nothing to restore."]
        elif self.arguments.into:
            verdict = [f"✓ Restored into {self.arguments.into}. The live data is unchanged."]
        else:
            verdict = [f"✓ Restored from backup {self._backup.id}."]
        order = run.undo.order
        verdict += order.remarks
        if order.steps:
            what = "this" if len(order.steps) == 1 else "each of these in this order"
            verdict.append(f"To undo it, which discards what was written since, plan {what}, then add `--mode apply`:")
        self._record_conclusion(run, verdict, order.steps)

    def _record_conclusion(self, run: RestoreRun, verdict: Sequence[str], commands: Sequence[str] = ()) -> None:
        """Record the closing lines of a run: the verdict, each part's result, and the commands that undo it."""
        lines = [*self._heading, *restored_lines(run.done, run.failed)]
        has_ended = len(run.failed) == len(run.parts)
        Conclusion("\n".join(verdict), lines, commands, covers_changes=has_ended).record()

    def _build_command(self) -> RestoreCommand:
        """Return the command with the stores and keys of this run, except those that the site's `backups` supply."""
        arguments, defaults = self.arguments, self.site.backups
        keys = []
        if list(map(Path, arguments.identities)) != [defaults.identity]:
            keys = [word for path in arguments.identities for word in ("--identity", path)]
        options = {"--signers": arguments.signers, "--of-site": arguments.of_site, "--save-to": arguments.save_to}
        if Path(arguments.directory).expanduser() != defaults.store:
            options = {"--directory": arguments.directory} | options
        source = [word for option, value in options.items() if value for word in (option, value)]
        return RestoreCommand(str(self.site.file), keys, source, defaults.store)

    def _list_stateful_parts(self, undo: Undo) -> list[RestorablePart]:
        """Return the parts `database` and `data`, if the site, the backup or an unfinished restore has them."""
        parts = (
            kind(self.hosts(), BackupSelection()) for name, kind in RESTORABLE.items() if name in ("database", "data")
        )
        saved = self._backup.manifest.parts
        return [part for part in parts if part.applies() or part.name in saved or undo.unfinished(part.name)]
