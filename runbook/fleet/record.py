"""The record of a fleet run: `outputs/fleet/RUN/`, with a journal, and once it is closed a page and `fleet.json`.

The journal is chained like that of a site. `fleet.json` follows from it, and has the digest of each site's record.
"""

import json
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Self

import msgspec

from runbook._util.hashing import sha256
from runbook._util.ownership import make_private_directory
from runbook.errors import RecordError
from runbook.events import mask_event
from runbook.fleet import page
from runbook.fleet.history import FleetHistory, SiteState
from runbook.fleet.order import FleetAccess, FleetOrder, FleetSite
from runbook.records import files, journal, record
from runbook.records.journal import MALFORMED, Entry, Fault
from runbook.records.record import REPORT
from runbook.run.approvals import last_plan

FORMAT = 3
"""Format of new fleet records; to be increased when the same journal leads to a different `fleet.json`."""
SUMMARY = "fleet.json"


def runs_in(outputs: Path) -> Path:
    return outputs / "fleet"


class FleetRecord:
    """A record that this process writes. `history` follows its journal, and `listener` is called with each entry.

    Raises RecordError if another process writes it, or it cannot be written.
    """

    def __init__(self, directory: Path) -> None:
        if not record.claim(directory):
            raise RecordError(f"{directory}: this fleet run is still running", "wait until it ends")
        self.directory = directory
        self.history = FleetHistory()
        self.listener: Callable[[Entry], None] = lambda entry: None

    @classmethod
    def begin(
        cls, outputs: Path, name: str, order: FleetOrder, access: FleetAccess, waves: Sequence[Sequence[FleetSite]]
    ) -> Self:
        """Create and lock the directory of a new run, write `run_opened` to its journal, and return the record."""
        directory = runs_in(outputs) / name
        with files.writing(directory):
            make_private_directory(directory)
        begun = cls(directory)
        begun._journal = record.journal_of(directory)
        fields = {"format": FORMAT, "run": name, **record.origin(), "directory": os.getcwd()}
        begun.add("run_opened", **fields, terminal=last_plan.terminal_name(), order=order, access=access, waves=waves)
        for path in (directory, directory.parent):
            files.sync_directory(path)
        return begun

    @classmethod
    def claim(cls, directory: Path) -> Self:
        """Lock an earlier run and return its record, without writing. Raises RecordError also if it was modified."""
        claimed = cls(directory)
        try:
            claimed.history = read(directory)
            if faults := verify(directory):
                raise RecordError(f"{faults[0]}: this fleet run cannot be continued", "start a new one")
        except BaseException:
            claimed.release()
            raise
        claimed.history.abandon()
        return claimed

    def resume(self, access: FleetAccess, max_errors: str) -> None:
        """Begin the next attempt of a claimed run: delete its page and `fleet.json`, and append `run_resumed`."""
        for name in (SUMMARY, REPORT):  # first, so that neither describes an earlier state
            with files.writing(self.directory / name):
                (self.directory / name).unlink(missing_ok=True)
        self._journal = record.journal_of(self.directory)
        self.add("run_resumed", format=FORMAT, **record.origin(), access=access, max_errors=max_errors)

    def add(self, event: str, **fields: Any) -> None:
        """Append an event to the journal with secrets masked, sync it, update `history`, and call `listener`."""
        entry = self._journal.append({"event": event, **mask_event(msgspec.to_builtins(fields))})
        self.history.add(entry)
        self.listener(entry)

    def note(self, text: str) -> None:
        self.add("note", text=text)

    def close(self, stopped: str = "", waiting: int = 0) -> None:
        """End the attempt, and write the page and `fleet.json`. The arguments are those of `FleetHistory`."""
        with self._journal:
            self.add("run_closed", stopped=stopped, waiting=waiting)
        html = page.render(self.history, self.directory).encode()
        hashes = {journal.NAME: files.digest(self.directory / journal.NAME), REPORT: sha256(html)}
        contents = {self.directory / REPORT: html, self.directory / SUMMARY: _summary_file(self.history, hashes)}
        with files.staged(contents) as names:
            files.publish(names)

    def release(self) -> None:
        """Let other processes write the record."""
        record.release(self.directory)


def read(directory: Path) -> FleetHistory:
    """Return the history in the journal of a fleet run, without verifying it. Raises RecordError."""
    path, hint = directory / journal.NAME, "name a directory below outputs/fleet/"
    try:
        entries = journal.read(path)
        if not entries or entries[0]["event"] != "run_opened":
            raise RecordError(f"{directory}: not the record of a fleet run", hint)
        newest = max([entries[0]["format"], *(entry.get("format", 1) for entry in entries)])
        if newest > FORMAT:
            message = f"{directory}: written by a newer version of runbook (format {newest})"
            raise RecordError(message, "open it with that version")
        history = FleetHistory.of(entries)
        summary(history)
    except FileNotFoundError, NotADirectoryError:
        raise RecordError(f"{directory}: not the record of a fleet run", hint) from None
    except MALFORMED as error:
        raise RecordError(f"{path}: cannot be read: {error!r}", "keep the record unchanged as evidence") from error
    return history


def verify(directory: Path) -> list[Fault]:
    """Return what was modified in the record of a fleet run itself. Raises the errors of `read`."""
    path, history = directory / journal.NAME, read(directory)
    text = files.read(path)
    faults = [fault for fault in journal.verify(path, text=text) if fault not in journal.torn_end(path, text)]
    if history.name != record.name_of(directory):
        faults.append(Fault(path, 1, f"belongs to the run {history.name}: renamed or copied"))
    if faults or not os.path.lexists(directory / SUMMARY):
        return faults
    hashes = {journal.NAME: sha256(text), REPORT: ""}
    with suppress(FileNotFoundError):
        hashes[REPORT] = files.digest(directory / REPORT)
    if files.read(directory / SUMMARY) != _summary_file(history, hashes):
        return [Fault(directory / SUMMARY, 0, f"does not match {journal.NAME} and {REPORT}: one of them was modified")]
    return []


def summary(history: FleetHistory) -> dict[str, Any]:
    """Return a run as JSON values: `fleet.json` without its hashes, and what `--json` prints."""
    opened = history.opened
    return {
        "format": history.format,
        "run": history.name,
        "command": history.order.command,
        "options": history.order.options,
        "plan": history.order.plan or None,
        "outcome": history.outcome,
        "status": history.status,
        "stopped": history.stopped or None,
        "counts": history.counts,
        **{name: opened[name] for name in ("operator", "version", "commit", "dirty")},
        "started": opened["time"],
        "finished": history.finished,
        "attempts": history.attempts,
        "sites": {name: _site_summary(state) for name, state in history.states.items()},
        "notes": history.notes,
    }


def _site_summary(state: SiteState) -> dict[str, Any]:
    """Return a site's entry in `fleet.json`. If it was left out, its last result goes under `earlier`."""
    result = msgspec.to_builtins(state.result) if state.result else {}
    if result and state.is_left_out:
        result = {"earlier": result}
    place = {"file": state.site.file, "wave": state.wave, "worker": state.worker or None}
    return {**place, "seconds": state.seconds, "outcome": state.outcome, **result}


def _summary_file(history: FleetHistory, hashes: Mapping[str, str]) -> bytes:
    return json.dumps({**summary(history), "files": hashes}, indent=2, ensure_ascii=False).encode() + b"\n"
