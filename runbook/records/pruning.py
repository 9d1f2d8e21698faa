"""Remove old records. Only the oldest ones are removed, and only if intact, so that the rest stays verifiable."""

import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from runbook.errors import RecordError
from runbook.records import files, record
from runbook.records.verification import chain_in, verify

REMOVED = ".pruned-"
"""Prefix of the directory to which records are moved before they are deleted."""


@dataclass(frozen=True)
class Pruning:
    """Records that can be removed, oldest first. `obstacle` states why further expired records are kept."""

    outputs: Path
    directories: Sequence[Path]
    obstacle: str = ""

    @classmethod
    def of(cls, outputs: Path, before: datetime) -> Pruning:
        """Find the records in a directory that were closed before a time.

        Verification tolerates missing records at the start of the chain, but not gaps in it. So the first record
        that was not closed or is not intact, and all later ones, are kept. The newest record is always kept: the next
        one contains its hash. So is the reviewed plan of an apply that is kept.
        """
        chain = chain_in(outputs)
        removable: list[Path] = []
        present, obstacle = record.all_of(outputs), ""
        for directory in present[:-1]:
            result = verify(directory, chain)
            if not (result.closed and result.ok):
                obstacle = f"{directory}: {result.verdict}: this record and later ones are kept"
                break
            if result.finished is None or result.finished >= before:
                break
            removable.append(directory)
        names = [directory.name for directory in removable]
        for directory in reversed(present) if removable else ():  # newest first: keeping one record may keep another
            if directory not in removable and (plan := _read_plan_name(directory)) in names[: len(removable)]:
                del removable[names.index(plan) :]
                obstacle = (
                    f"{outputs / plan} is the reviewed plan of {directory.name}: this record and later ones are kept"
                )
        return cls(outputs, removable, obstacle)

    def remove(self) -> None:
        """Remove the records. If this is interrupted, the remaining ones are complete.

        Raises RecordError if a record cannot be removed.
        """
        try:
            for left in self.outputs.glob(f"{REMOVED}*"):  # left by a process that was killed
                shutil.rmtree(left)
            with tempfile.TemporaryDirectory(prefix=REMOVED, dir=self.outputs) as place:
                for directory in self.directories:
                    directory.rename(Path(place, directory.name))
                files.sync_directory(self.outputs)
        except OSError as error:
            raise RecordError(
                f"{error.filename}: cannot be removed: {error.strerror}", "check its permissions"
            ) from error


def _read_plan_name(directory: Path) -> str:
    """Return the name of the reviewed plan that a record applied; empty if it has none or cannot be read."""
    try:
        return str((record.history_of(directory).inputs["plan"] or {}).get("record", ""))
    except RecordError:
        return ""
