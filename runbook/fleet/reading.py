"""A fleet run as others read it, while it runs or later: in `runbook fleet show` and in notebooks/fleet.ipynb."""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

lazy import pandas as pd
lazy from IPython.display import clear_output, display

from runbook._util.concurrency import poll
from runbook._util.paths import from_notebook
from runbook.errors import RecordError
from runbook.fleet import record as fleet_record
from runbook.fleet import tables
from runbook.fleet.history import FleetHistory
from runbook.fleet.job import records_of
from runbook.fleet.order import FleetOrder
from runbook.records import attempts, files, record, verification
lazy from runbook.views.tables import Table


@dataclass(frozen=True)
class FleetRun:
    """The record of a fleet run. Each method reads it again, and raises RecordError if it cannot be read.

    run = FleetRun.find("last")
    run.sites().frame.query("outcome == 'drift'")
    """

    directory: Path

    @classmethod
    def find(cls, reference: str = "last", outputs: str | Path = "outputs") -> Self:
        """Return a run by its path, its name in `outputs`, the beginning of that name, or `last`.

        Raises RecordError if there is none, or several.
        """
        runs = fleet_record.runs_in(from_notebook(outputs))
        try:
            directory = record.find(reference, runs)
        except RecordError as error:
            raise RecordError(error.message, f"name one of the directories in {runs}") from None
        fleet_record.read(directory)
        return cls(directory)

    @classmethod
    def find_fitting(cls, reference: str, outputs: str | Path, fits: Callable[[FleetOrder], bool]) -> Self:
        """Return the run that `reference` names. `last` is the newest run whose order `fits`, if there is one.

        Raises RecordError also if a newer run cannot be read: it may be the one that is meant.
        """
        if reference == "last":
            for directory in reversed(record.all_of(fleet_record.runs_in(from_notebook(outputs)))):
                if fits(fleet_record.read(directory).order):
                    return cls(directory)
        return cls.find(reference, outputs)

    @property
    def outputs(self) -> Path:
        """The directory that has the fleet runs and the records of their sites."""
        return record.parent_of(self.directory).parent

    def is_running(self) -> bool:
        """Return whether a command is writing the record. To find out, take its lock for a moment."""
        if not record.claim(self.directory):
            return True
        record.release(self.directory)
        return False

    def history(self) -> FleetHistory:
        """Return the state of the run. If its command has died, no site is `running`."""
        is_running, history = self.is_running(), fleet_record.read(self.directory)
        if not is_running and not history.closed:
            history.abandon()
            history.stopped = "the fleet command ended without closing its record"
        return history

    def sites(self) -> Table:
        """Return a row for each site, with the columns `tables.COLUMNS`."""
        return tables.of_sites(self.history())

    def follow(self) -> Table:
        """Show `sites` in a notebook until the run ends, and return its last state."""

        def show(_: bool) -> None:
            clear_output(wait=True)
            display(self.sites())

        poll(self.is_running, until=lambda running: not running, seconds=math.inf, interval=2.0, waiting=show)
        clear_output(wait=True)
        return self.sites()

    def causes(self) -> Table:
        """Return a row for each cause of drift, with the number and the names of its sites."""
        rows = [(cause, len(names), ", ".join(names)) for cause, names in self.history().causes.items()]
        return _build_count_table(rows, ["cause", "count", "sites"], "differences by cause")

    def versions(self) -> Table:
        """Return a row for each program and version, with the number and the names of its sites."""
        rows = [(*key, len(names), ", ".join(names)) for key, names in self.history().versions.items()]
        return _build_count_table(rows, ["program", "version", "count", "sites"], "versions")

    def faults(self) -> list[str]:
        """Return a line for each modification of this record and of the records of its sites. Every byte is read."""
        history, faults = self.history(), list(map(str, fleet_record.verify(self.directory)))
        if history.closed and not (summary := self.directory / fleet_record.SUMMARY).exists() and not self.is_running():
            faults.append(f"{summary}: {verification.UNFINISHED}")
        for name, state in history.states.items():
            if state.result and state.result.record:
                faults += _list_record_faults(records_of(name, self.outputs) / state.result.record, state.result.sha256)
        return faults

    def __repr__(self) -> str:
        history = self.history()
        return f"{history.name}: {history.outcome}: {tables.counts(history)}"


def _list_record_faults(directory: Path, sha256: str) -> Iterator[str]:
    """Yield a line for each fault of a site's record: removed, modified, or without an attempt of this digest."""
    if not directory.exists():
        yield f"{directory}: removed"
        return
    verified = verification.verify(directory)
    yield from (*map(str, verified.faults), *verified.unverified)
    places = (place / record.RECORD for place in (directory, *attempts.directories(directory)))  # it may be resumed
    if verified.ok and sha256 not in (files.digest(path) for path in places if path.exists()):
        yield f"{directory}: not the record that the fleet run received"


def _build_count_table(rows: Sequence[tuple[object, ...]], columns: list[str], caption: str) -> Table:
    return Table(pd.DataFrame(rows, columns=columns).astype({"count": "int64"}), caption)
