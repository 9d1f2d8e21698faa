"""Describe what an unfinished restore has changed and what to do next, for its output and for the daily check."""

import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from runbook._util.wording import first
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.undo_order import DATABASE
from runbook.services.mysql.items import STAGING, UNFINISHED
from runbook.store.attempts import ItemChange, RestoreAttempt

_VERBS = {
    ItemChange.REPLACED: "replaced",
    ItemChange.CREATED: "created",
    ItemChange.DROPPED: "dropped",
    ItemChange.GRANTED: "given grants",
    ItemChange.UNKNOWN: "unknown whether changed",
    ItemChange.UNCHANGED: "not changed",
}


@dataclass(frozen=True)
class RestoreStanding:
    """A restore that has begun a part. `path` is its entry in the store.

    parts: all that it was to restore, each with the names to which it was limited.
    command: plans a restore of the same backup, without a selection.
    follows_changes: whether another run, which is unfinished too, may have changed MySQL.
    """

    attempt: RestoreAttempt
    path: Path
    parts: Mapping[str, tuple[str, ...]]
    command: str
    follows_changes: bool = False

    def changes(self, most: int, run: str = "this run") -> Iterator[str]:
        """Describe the changes to each part, with up to `most` names in a line. The texts call the restore `run`."""
        for part in self.parts:
            if part not in self.attempt.parts:
                yield f"{part}: not changed by {run}"
            elif part == DATABASE:
                yield from (f"{part}: {text}" for text in self._describe_database_changes(most, run))
            elif part in self.attempt.ended:
                yield f"{part}: its restore has ended"
            else:
                yield f"{part}: may be partly restored"

    def _describe_database_changes(self, most: int, run: str) -> Iterator[str]:
        """Describe which items of MySQL the run has changed, with one line for each kind of change."""
        items = self.attempt.items
        if items is None:
            yield "unknown which tables were replaced"
        elif not self.attempt.has_changed(DATABASE):
            yield f"no table was replaced by {run}"
        else:
            for change, verb in _VERBS.items():
                if names := sorted(item for item in items if items[item] is change):
                    yield f"{verb}: {first(names, most)}"

    def hints(self) -> Iterator[str]:
        """Yield the next commands. None of them changes a row."""
        left = [part for part in self.parts if part not in self.attempt.ended]
        if DATABASE in left:
            yield from self._list_database_hints()
        elif self.attempt.has_changed(DATABASE):
            yield "do not restore the database again: that discards the rows written since"
        if others := [part for part in left if part != DATABASE]:
            yield f"to plan the rest, run: {self._build_command(*others)}"
        if not left:
            yield f"delete {self._quoted_path}, if it exists"

    def _list_database_hints(self) -> Iterator[str]:
        """Yield the hints for an unfinished restore of MySQL: how to keep the current rows, or to restore again."""
        command = self._build_command(DATABASE)
        if not (self.attempt.has_changed(DATABASE) or self.follows_changes):
            yield f"to keep the present rows, drop any database {STAGING}*, and delete {self._quoted_path}"
            yield f"only to discard all rows written since the backup, plan again: {command}"
            return
        yield f"a rerun discards the rows written since, so first compare: {command} --mode verify"
        yield (
            "if only the clients' new rows differ, keep them: "
            f"drop any database {UNFINISHED} or {STAGING}*, and delete {self._quoted_path}"
        )
        yield "if more differs, stop the clients, and restore just that, with --tables if possible"

    @property
    def _quoted_path(self) -> str:
        return shlex.quote(str(self.path))

    def _build_command(self, *parts: str) -> str:
        selection = BackupSelection.of({part: self.parts[part] for part in parts})
        return f"{self.command} {selection.options}"
