"""Work out how an unfinished restore has left things, and the one thing to do next.

Every command that is advised only plans or compares. So the advice of an old record changes nothing by itself, and
leads to a run that reads the present state.
"""

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from runbook._util.wording import first
from runbook.engine.changing import record_standing
from runbook.operations.backup.part import Difference
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.undo_order import DATABASE, tables
from runbook.services.mysql.items import STAGING, UNFINISHED
from runbook.store.attempts import ItemChange, RestoreAttempt

UNTOUCHED = "This run has changed nothing."
_MOST_NAMED = 20
"""The number of items in a sentence. The entry in the store has all."""
_VERBS = {
    ItemChange.REPLACED: "has replaced",
    ItemChange.CREATED: "has created",
    ItemChange.DROPPED: "has dropped",
    ItemChange.GRANTED: "has given grants to",
    ItemChange.UNKNOWN: "may have changed",
    ItemChange.UNCHANGED: "has not changed",
}
_OPEN = (ItemChange.UNCHANGED, ItemChange.UNKNOWN)

Parts = Mapping[str, tuple[str, ...]]
"""Parts of a backup, each with the names to which it is limited, if any."""


@dataclass(frozen=True)
class RestoreAdvice:
    """Sentences on the present state, one on what to do, and the command that does it."""

    lines: Sequence[str]
    hint: str = ""
    command: str = ""

    def record(self) -> None:
        record_standing(*self.lines, hint=self.hint, command=self.command)

    @property
    def instruction(self) -> str:
        """The hint and the command as one text."""
        return f"{self.hint} Run `{self.command}`." if self.command else self.hint


@dataclass(frozen=True)
class RestoreEntry:
    """A run of a restore, and the path of its file in the store."""

    attempt: RestoreAttempt
    path: Path


@dataclass(frozen=True)
class RestoreStanding:
    """The `last` run of a restore, which may still be running, and the unfinished `earlier` ones, the oldest first.

    command: `runbook restore` with the site, the stores and the keys.
    failed: by part, the items that still differ after its restore has ended.
    subject: what the sentences call the last run.
    """

    last: RestoreEntry
    command: str
    earlier: Sequence[RestoreEntry] = ()
    failed: Mapping[str, Sequence[str]] = field(default_factory=dict)
    subject: str = "this run"

    # the state

    def describe(self) -> list[str]:
        """Return sentences on what the runs have changed."""
        attempt = self.last.attempt
        lines = [*self._describe_parts()] if attempt.parts else [UNTOUCHED]
        for entry in self.earlier:
            if set(entry.attempt.open_parts) - set(attempt.ended):
                lines += describe_interrupted(entry.attempt)
        if self._is_half_restored(DATABASE):
            lines.append("MySQL may be half restored, so start no app yet.")
        if self._is_half_restored("data"):
            lines.append("Data directories may be half restored, so do not start their apps yet.")
        if "znodes" in attempt.open_parts and not attempt.parts["znodes"]:
            lines.append("Marathon must stay stopped until its znodes are restored.")
        return lines

    def _describe_parts(self) -> Iterator[str]:
        attempt = self.last.attempt
        for part in attempt.parts:
            if part == DATABASE:
                yield from _describe_database(attempt, self.subject)
            elif part not in attempt.ended:
                yield f"The part {part} may be partly restored."
            elif self.failed.get(part):
                yield f"The part {part} is restored, except for {first(list(self.failed[part]), _MOST_NAMED)}."
            else:
                yield f"The part {part} is restored."
        if waiting := [part for part in self._left if part not in attempt.parts]:
            yield f"The restore of {', '.join(waiting)} has not begun."

    def _is_half_restored(self, part: str) -> bool:
        if part in self.last.attempt.ended:
            return False
        return any(part in attempt.open_parts and attempt.has_changed(part) for attempt in self._attempts)

    @property
    def _attempts(self) -> list[RestoreAttempt]:
        return [entry.attempt for entry in (*self.earlier, self.last)]

    @property
    def _tries(self) -> list[RestoreAttempt]:
        """The last run, and those of the same backup just before it."""
        tries: list[RestoreAttempt] = []
        for attempt in reversed(self._attempts):
            if attempt.backup != self.last.attempt.backup:
                break
            tries.append(attempt)
        return tries

    @property
    def _left(self) -> dict[str, tuple[str, ...]]:
        """The parts whose restore has not ended."""
        attempt = self.last.attempt
        return {part: names for part, names in attempt.wanted.items() if part not in attempt.ended}

    # what to do, by the entries alone

    def advise(self) -> RestoreAdvice:
        """Return the state, and the next action as far as it is known without a look at the cluster."""
        attempt, lines, left = self.last.attempt, self.describe(), self._left
        if DATABASE in left and any(run.has_changed(DATABASE) for run in self._tries):
            lines.append("Restoring again would discard the rows that clients have written since.")
            hint = "Compare MySQL with the backup. The comparison changes nothing, and tells you how to finish."
            return RestoreAdvice(lines, hint, f"{self._build_command(left)} --mode verify")
        if DATABASE in left:
            if DATABASE in attempt.parts and not self._is_half_restored(DATABASE):
                lines.append(f"If you want to give up the restore, {self._describe_cleaning()}.")
            hint = "Plan the restore again. Applying that plan discards the rows written since the backup."
            return RestoreAdvice(lines, hint, self._build_command(left))
        left = self._select_failed() | left
        if DATABASE in left:
            hint = "Plan the rest. Applying that plan discards the newer rows of each table that it lists."
            return RestoreAdvice(lines, hint, self._build_command(left))
        if attempt.has_changed(DATABASE):
            lines.append("Do not restore the database again: that would discard the rows written since.")
        if left:
            hint = "Plan the rest of the restore." if attempt.parts else "Plan the restore again."
            return RestoreAdvice(lines, hint, self._build_command(left))
        return RestoreAdvice(lines, f"Nothing is left to restore. Delete {_quote(self.last.path)}, if it exists.")

    def _select_failed(self) -> dict[str, tuple[str, ...]]:
        """Return the parts with failed items. Of MySQL, only these items are selected, if options can name them."""
        parts = {part: self.last.attempt.wanted[part] for part, items in self.failed.items() if items}
        if DATABASE in parts:
            parts[DATABASE] = _name_tables(self.failed[DATABASE]) or parts[DATABASE]
        return parts

    def _build_command(self, parts: Parts) -> str:
        return f"{self.command} --backup {self.last.attempt.backup} {BackupSelection.of(parts).options}"

    def _describe_cleaning(self) -> str:
        """Return an imperative clause on how to remove what the runs have left in MySQL and in the store.

        The mark in MySQL stays if it may be that of a run with another selection.
        """
        entries = [entry for entry in (*self.earlier, self.last) if DATABASE in entry.attempt.open_parts]
        names = self.last.attempt.wanted[DATABASE]
        covered = [entry for entry in entries if covers(names, entry.attempt.parts[DATABASE])]
        statements = [statement for entry in covered for statement in entry.attempt.cleanup or ()]
        if covered == entries and self._is_half_restored(DATABASE):
            statements.append(f"DROP DATABASE IF EXISTS {UNFINISHED};")
        actions = []
        if statements:
            actions.append(f"run `{' '.join(dict.fromkeys(statements))}` as root in MySQL")
        if any(entry.attempt.cleanup is None for entry in covered):
            actions.append(f"drop each database {STAGING}*")
        if paths := [_quote(entry.path) for entry in covered if entry.attempt.open_parts == [DATABASE]]:
            actions.append(f"run `rm -f {' '.join(paths)}` on this machine")
        return ", then ".join(actions)

    # what to do, after a comparison

    def advise_after(self, compared: Parts, differences: Mapping[str, Sequence[Difference]]) -> RestoreAdvice:
        """Return the next action, given the `differences` of the `compared` parts from the last run's backup."""
        left = self._left
        if not (DATABASE in left and DATABASE in compared and covers(compared[DATABASE], left[DATABASE])):
            return self.advise()
        items = [item for item in differences[DATABASE] if _may_concern(BackupSelection.of(left), item)]
        written = [item.subject for item in items if self._is_of_clients(item)]
        lacking = [item for item in items if item.subject not in written and not item.is_leftover]
        rest = {part: names for part, names in left.items() if part != DATABASE and differences.get(part, True)}

        lines = []
        if written:
            lines.append(f"Clients have written to {first(tables(written), _MOST_NAMED)} since the restore.")
        if not lacking:
            lines.append("All else in MySQL is as in the backup." if written else "MySQL is as in the backup.")
        if written and not lacking:
            lines.append("Do not restore the database again: that would discard their rows.")
            return self._advise_cleaning(lines, rest)
        if not differences[DATABASE]:
            return self._advise_cleaning(lines, rest)
        if not lacking:
            hint = "Plan the restore again, and apply that plan. It removes what the interrupted run has left."
            return RestoreAdvice(lines, hint, self._build_command(left))

        lines += self._describe_lacking(lacking)
        if cleaning := self._describe_cleaning():
            lines.append(f"If you want to keep MySQL as it is, {cleaning}.")
        at_risk = [item.subject for item in lacking if item.overwrites]
        names = _name_tables([item.subject for item in lacking])
        if written and names and not any(item.drops for item in lacking):  # --tables names only saved tables
            left = {DATABASE: names}
        else:
            at_risk += written
        hint = "Plan the rest of the restore."
        if paths := first(tables(at_risk), _MOST_NAMED):
            hint = (
                f"Stop the apps that write to {paths}, and plan the rest of the restore. "
                "Applying that plan saves their newer rows in an undo backup, and discards them."
            )
        return RestoreAdvice(lines, hint, self._build_command(left))

    def _advise_cleaning(self, lines: Sequence[str], rest: Parts) -> RestoreAdvice:
        """Return the advice for a restore of MySQL that lacks only its cleaning, and perhaps the `rest`."""
        hints = []
        if cleaning := self._describe_cleaning():
            hints.append(f"To finish the restore of MySQL, {cleaning}.")
        if rest:
            hints.append("Then plan the other parts." if hints else "Plan the other parts.")
        return RestoreAdvice(lines, " ".join(hints), self._build_command(rest) if rest else "")

    def _describe_lacking(self, lacking: Sequence[Difference]) -> Iterator[str]:
        unknown = {item for run in self._tries for item in run.list_items(ItemChange.UNKNOWN)}
        doubtful = [item.subject for item in lacking if item.only_rows and item.subject in unknown]
        if doubtful:
            yield (
                f"The rows of {first(tables(doubtful), _MOST_NAMED)} differ from the backup. "
                "Either the restore has not replaced them, or clients have written there since."
            )
        if others := [item.subject for item in lacking if item.subject not in doubtful]:
            yield f"The restore has not finished {first(others, _MOST_NAMED)}."

    def _is_of_clients(self, item: Difference) -> bool:
        """Return whether a difference is newer than the restore: rows in a restored table, or a table of their own."""
        if item.drops:
            return all(attempt.items is not None and item.subject not in attempt.items for attempt in self._tries)
        return item.only_rows and self._was_restored(item.subject)

    def _was_restored(self, table: str) -> bool:
        """Return whether a run has given a table the saved rows, or has found it with them."""
        for attempt in self._tries:
            if attempt.items is None or DATABASE not in attempt.wanted:
                continue
            is_selected = BackupSelection.of(attempt.wanted).selects(DATABASE, table)
            if is_selected and attempt.items.get(table) not in _OPEN:
                return True
        return False


def covers(names: Collection[str], others: Collection[str]) -> bool:
    """Return whether a part that is limited to `names` includes one that is limited to `others`. Empty means all."""
    return not names or (bool(others) and set(others) <= set(names))


def describe_interrupted(attempt: RestoreAttempt) -> list[str]:
    """Return sentences on an earlier run: when it began, and what it has changed in MySQL."""
    began = f"began at {attempt.started:%Y-%m-%d %H:%M} UTC"
    lines = [f"A restore of backup {attempt.backup} {began}, and has not finished {', '.join(attempt.open_parts)}."]
    if DATABASE in attempt.parts:
        lines += _describe_database(attempt, "that run")
    return lines


def _describe_database(attempt: RestoreAttempt, run: str) -> Iterator[str]:
    """Yield a sentence for each kind of change that a run has made in MySQL."""
    if attempt.items is None:
        yield f"It is unknown which tables {run} has replaced."
    elif not attempt.has_changed(DATABASE):
        yield f"In MySQL, {run} has replaced no table."
    else:
        for change, verb in _VERBS.items():
            if items := attempt.list_items(change):
                yield f"In MySQL, {run} {verb} {first(items, _MOST_NAMED)}."


def _may_concern(selection: BackupSelection, item: Difference) -> bool:
    """Return whether a difference in MySQL may be within a selection. The name of a trigger does not show its table."""
    return item.subject.startswith("trigger ") or selection.selects(DATABASE, item.subject)


def _name_tables(items: Collection[str]) -> tuple[str, ...]:
    """Return the values for --tables that select these items of MySQL; none if it cannot select them all."""
    kinds_and_names = [item.partition(" ") for item in items]
    if all(kind in ("table", "view") for kind, _, _ in kinds_and_names):
        return tuple(sorted(name for _, _, name in kinds_and_names))
    return ()


def _quote(path: Path) -> str:
    return shlex.quote(str(path))
