"""Close records: at the end of the rollout or, if the rollout was killed, later. Continue those that failed."""

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from pathlib import Path
from typing import Any

from runbook._util.hashing import sha256
from runbook._util.interactive import operator
from runbook._util.ownership import make_private_directory
from runbook._util.stdio import print_note
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.errors import RecordError
from runbook.records import (
    attempts,
    drafts,
    files,
    index,
    journal,
    notebook_files,
    notification,
    record,
    record_json,
    statement,
    verification,
    viewing,
)
from runbook.records.history import History
from runbook.records.process import ProcessIdentity
from runbook.records.record import RECORD, REPORT, SEAL
from runbook.records.statement import PROVENANCE, STATEMENTS
lazy from runbook._util.concurrency import poll
lazy from runbook.records import report, signatures
lazy from runbook.site import Site

KERNELS_END = 10.0
"""Seconds to wait for the Jupyter kernels of a killed rollout."""
ORPHANS_END = 1800.0 + KERNELS_END
"""The same before a record is continued: a kernel may roll back for `TIMEOUT` of `run/kernels/stopping.py`."""


def close(directory: Path, note: Callable[[str], None] = print_note) -> History:
    """Close a record: write the last entry of its journal, the report, `record.json`, its seal and the statements; then
    the index of all records beside it.

    `note` is called with the reason if the statements cannot be signed or the index cannot be written.

    Returns the history of the record. All files are written under temporary names before the last journal entry, so
    that a full disk leaves a record that `close_abandoned` can close. Raises RecordError if a file cannot be written or
    the record is already closed.
    """
    if os.path.lexists(directory / RECORD):
        raise RecordError(f"{directory}: already closed", "start a new rollout; records are never changed")
    try:
        with contextlib.ExitStack() as stack, record.journal_of(directory) as file:
            names: dict[Path, str] = {}
            read = files.read(directory / journal.NAME)
            history = record.history_of(directory, read)
            drafts.publish(directory, history)
            _seal_notebooks(directory, history)

            def prepare(text: bytes) -> None:
                """Extend `history` with the last entries of `text`, and stage the closing files in `names`."""
                history.extend(journal.entries(text[read.rfind(b"\n") + 1 :]))  # a large journal is parsed only once
                names.update(stack.enter_context(files.staged(_build_closing_files(directory, history, text, note))))

            file.append({"event": "record_closed", "outcome": history.outcome}, prepare)
            files.publish(names)
    except RecordError as error:
        hint = f"free disk space or correct the permissions, then run: runbook record close {directory}"
        raise RecordError(error.message, hint) from error
    finally:
        record.release(directory)
    try:
        viewing.protect_notebooks(directory)
    except (OSError, RecordError) as error:
        note(f"the notebooks of the record were not made read-only: {error}")
    index.update(record.parent_of(directory), note)
    return history


def close_abandoned(directory: Path, reason: str | None = None, notify: str | None = None) -> History:
    """Close a record that its rollout left open, run the operator's command for it, and return its history.

    `notify` is the command of the site, as in `notification.send`.

    The outcome becomes `died`, unless only the seal was missing. `reason` is the cause as far as the operator knows it;
    it is added to the journal. Raises RecordError if the record is closed, is still being written, or was modified.
    """
    history = _finish_abandoned_record(directory, reason)
    notification.send(directory, history.outcome, print_note, notify)
    return history


def _finish_abandoned_record(directory: Path, reason: str | None) -> History:
    """Verify and claim an abandoned record, note in its journal why it stopped, close it, and return its history.

    If only the seal is missing, write only that. Removes temporary files. Raises RecordError.
    """
    verified = verification.verify(directory)
    if verified.closed and not verified.interrupted:
        raise RecordError(f"{directory}: already closed", f"run: runbook record verify {directory}")
    if not verified.ok and not verified.interrupted:
        problem = (*map(str, verified.faults), *verified.unverified)[0]
        raise RecordError(f"{problem}: this record cannot be closed", "keep the record unchanged as evidence")
    if not record.claim(directory):
        raise RecordError(f"{directory}: the rollout is still running", "wait until it ends")
    try:
        if verified.closed:  # only the seal is missing
            files.create(directory / SEAL, record_json.seal(files.read(directory / RECORD)))
            return record.history_of(directory)
        for name in files.names(directory):
            if Path(name).name.startswith(files.TEMPORARY):
                (directory / name).unlink()
        history = record.history_of(directory)
        if attempts.is_just_started(files.read(directory / journal.NAME)):
            attempts.move_closing_files(directory, len(history.attempts) - 1)
        cause = "the rollout ended without closing its record: its process was killed, the disk was full, or the "
        cause += "machine went down\n" + "; ".join(filter(None, [reason, f"closed by {operator()}"]))
        if history.closed:
            cause += f"; {RECORD} was not written, or removed later"
        with record.journal_of(directory) as file:
            file.append({"event": "stopped", "reason": "; ".join(filter(None, [history.stopped, cause]))})
        return close(directory)
    finally:
        record.release(directory)


def close_dead(outputs: Path, site: Site | None = None) -> Iterator[tuple[Path, str]]:
    """Close each record in `outputs` whose rollout and Jupyter kernels ended on this machine without closing it.

    The notification command of `site` runs only for the records of that site.

    Yields the directory and the evidence that they ended. Records that are still being written, that were modified, or
    whose processes ran elsewhere are left alone.
    """
    for directory in record.all_of(outputs):
        if not record.is_closed(directory) and (evidence := _find_evidence_of_death(directory)):
            with contextlib.suppress(RecordError):  # `verify` reports damaged records
                name = record.history_of(directory).opened["site"]
                close_abandoned(directory, evidence, site.notify if site and site.name == name else None)
                yield directory, evidence


def close_as_last_process(directory: Path, notify: str | None) -> None:
    """In a kernel whose launcher was killed: close the record and notify, unless it is closed or another one runs.

    `notify` is the command of the site. Raises RecordError.
    """
    if not record.is_closed(directory) and (evidence := _find_evidence_of_death(directory, ProcessIdentity.here())):
        close_abandoned(directory, evidence, notify)


def _read_processes(directory: Path) -> list[list[ProcessIdentity]]:
    """Return the processes of each attempt, its launcher first. Empty if the journal cannot be read."""
    by_attempt: list[list[ProcessIdentity]] = []
    try:
        for entry in journal.read(directory / journal.NAME):
            if "process" not in entry:
                continue
            if not by_attempt or entry["event"] == "attempt_started":
                by_attempt.append([])
            by_attempt[-1].append(ProcessIdentity(**entry["process"]))
    except (OSError, RecordError, *journal.MALFORMED):
        return []
    return by_attempt


def _find_evidence_of_death(directory: Path, apart_from: ProcessIdentity | None = None) -> str | None:
    """Return the evidence that all processes writing the record have ended; None if any may still be running."""
    ends = [process.ended() for attempt in _read_processes(directory) for process in attempt if process != apart_from]
    if not ends or None in ends:
        return None
    return "; ".join(dict.fromkeys(filter(None, ends)))


def _await_orphans(directory: Path) -> None:
    """If the last attempt's launcher has ended, print a note, and wait up to ORPHANS_END seconds for its kernels."""
    by_attempt = _read_processes(directory)
    if not by_attempt:
        return
    launcher, *others = by_attempt[-1]
    if not launcher.ended():
        return
    orphans = [process for process in others if process.machine == launcher.machine and not process.ended()]
    if orphans:
        print_note(
            f"the rollout was killed, and its kernel (process {orphans[-1].pid}) still runs, perhaps to roll back; "
            f"waiting up to {ORPHANS_END // 60:.0f} minutes until it ends"
        )
    poll(lambda: all(process.ended() for process in orphans), seconds=ORPHANS_END)


def resumable(directory: Path) -> History:
    """Return the history of a record that can be resumed. If its rollout was killed, first wait for its kernels (up to
    `ORPHANS_END`), close the record, and send the notification.

    Raises RecordError if the record is still being written, was modified or did not fail.
    """
    is_sealed = record.is_closed(directory) and os.path.lexists(directory / SEAL)
    if record.is_record(directory) and not is_sealed:
        _await_orphans(directory)  # they end by themselves, and that of an apply closes the record
        if (evidence := _find_evidence_of_death(directory)) and not record.is_closed(directory):
            close_abandoned(directory, evidence)
    verified = verification.verify(directory)
    if not verified.ok:
        raise RecordError(
            f"{directory}: {verified.verdict}: this record cannot be continued",
            f"run: runbook record verify {directory}",
        )
    if not verified.closed:
        hint = f"wait until it ends; if it was killed on another machine, run: runbook record close {directory}"
        raise RecordError(f"{directory}: its rollout may still be running", hint)
    history = record.history_of(directory)
    if not history.outcome.is_failure:
        raise RecordError(f"{directory}: nothing to resume: its outcome is {history.outcome}", "start a new rollout")
    return history


def overtaken(directory: Path, history: History) -> tuple[str, ...]:
    """Return the names of other applies that changed the site, or may have, after a record's last attempt began."""
    began = datetime.fromisoformat(history.attempts[-1].started)
    return tuple(
        row.record
        for row in index.rows(record.parent_of(directory))
        if (row.site, row.mode) == (history.opened["site"], Mode.APPLY)
        and row.record != record.name_of(directory)
        and (row.changed or row.failed or row.outcome in (Outcome.CHANGED, Outcome.DIED))
        and datetime.fromisoformat(row.finished) > began
    )


def reopen(directory: Path, entry: Mapping[str, Any]) -> None:
    """Reopen a closed record: start the next attempt in its journal, and move the closing files to `attempts/N/`.

    `entry` has extra fields for the journal entry, in addition to those of `record.origin`. Raises RecordError if
    another process is writing the record, or if `attempt` or `overtaken` of `entry`, which were determined before the
    cluster was locked, are no longer true.
    """
    if not record.claim(directory):
        raise RecordError(f"{directory}: another process is writing this record", "wait until it ends")
    try:
        history = record.history_of(directory)
        earlier = len(history.attempts)
        if not record.is_closed(directory) or entry.get("attempt", earlier + 1) != earlier + 1:
            message = f"{directory}: another process has resumed this record in the meantime"
            raise RecordError(message, f"run: runbook record show {directory}")
        if "overtaken" in entry and (more := set(overtaken(directory, history)) - set(entry["overtaken"])):
            raise RecordError(
                f"another apply, {min(more)}, has changed the site in the meantime", "repeat this command"
            )
        started = {"event": "attempt_started", "attempt": earlier + 1, "format": record.FORMAT}
        with record.journal_of(directory) as file:
            file.append({**started, **record.origin(), **entry})
        attempts.move_closing_files(directory, earlier)
    except BaseException:
        record.release(directory)
        raise


def restore_notebooks(directory: Path) -> list[Path]:
    """Replace each edited or removed notebook of a closed record with its sealed bytes, and return their paths.

    Raises RecordError if anything else was modified, or a file cannot be written.
    """
    verified = verification.verify(directory)
    names = {path.name for path in verified.restorable}  # one that an attempt lacks is also blamed on its successor
    others = [*(str(fault) for fault in verified.faults if fault.file.name not in names), *verified.unverified]
    if others:
        raise RecordError(f"{others[0]}: no sealed copy can restore this", "keep the record unchanged as evidence")
    for path, content in verified.restorable.items():
        with files.writing(path.parent):
            make_private_directory(path.parent, exist_ok=True)
        files.replace(path, content)
        notebook_files.make_read_only(path)
    return list(verified.restorable)


def _seal_notebooks(directory: Path, history: History) -> None:
    """Rewrite an open record's notebooks without Jupyter's view state. Restore earlier attempts' that Jupyter saved."""
    earlier: set[Path] = set()
    if len(history.attempts) > 1:
        verified = verification.verify(directory, chain={})
        earlier = verified.earlier
        for path, content in verified.viewed.items():
            files.replace(path, content)
    viewing.seal_notebooks(directory, earlier)


def _build_closing_files(
    directory: Path, history: History, text: bytes, note: Callable[[str], None]
) -> Mapping[Path, bytes]:
    """Return the content of each closing file, in the order of publication. `text`: the complete journal."""
    page = report.render(directory, history).encode()
    hashes = {journal.NAME: sha256(text), REPORT: sha256(page)}
    others = {*viewing.list_own_files(directory)} - {RECORD, SEAL, *STATEMENTS, *hashes}
    hashes |= {name: files.digest(directory / name) for name in others}
    data = record_json.derive(history, text, hashes, _find_previous_record(directory))
    envelopes = signatures.envelopes(statement.derive(data), note)
    contents = {REPORT: page, SEAL: record_json.seal(data), **envelopes, RECORD: data}
    return {directory / name: content for name, content in contents.items()}


def _find_previous_record(directory: Path) -> dict[str, str] | None:
    """Return the most recently closed record in the same directory: its name, and the hashes of its `record.json` and
    its statement envelope. None if there is no such record."""
    closed = []
    for path in verification.neighbours(directory):
        with contextlib.suppress(OSError):
            closed.append((path.stat().st_mtime_ns, path))
    for _, path in sorted(closed, reverse=True):
        with contextlib.suppress(RecordError, OSError):  # `verify` reports damaged records
            previous = {"record": path.parent.name, "sha256": files.digest(path)}
            with contextlib.suppress(RecordError, OSError):  # records before format 3 have none
                previous["envelope"] = files.digest(path.with_name(PROVENANCE))
            return previous
    return None
