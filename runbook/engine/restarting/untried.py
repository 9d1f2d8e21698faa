"""Roll back *untried* files, whose restart did not follow, so that no crash or boot starts a daemon with them."""

import math
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first
from runbook.engine.applying.run import HostRun
from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Status
from runbook.engine.restartable import DaemonReading, Restartable
from runbook.engine.restarting.rollback import apply_rollback_steps, paths_with, way_back
from runbook.engine.undo.former_files import FormerFile, KeptFile
from runbook.engine.undo.life_cycle import UnprovedWrite, paths_of
from runbook.engine.undo.reconciling import read_loaded
from runbook.engine.undo.undo_log import UndoLog
from runbook.errors import HostUnreachable, RecordError, RunbookError
from runbook.events import Note, emit, emit_note
from runbook.hosts.facts import HostFacts
from runbook.hosts.ssh import silence
from runbook.hosts.ssh.connection import OPENING

_STAYS = "the next start, also at a boot, reads the untried"


class _Setback(Note):
    """A warning about a host that did not answer. It is emitted only if no further attempt follows."""


def take_back(runs: Sequence[HostRun], undo: UndoLog, approval: Approval) -> None:
    """Restore the files that were written but not loaded by their daemons, and emit notes. Raises RecordError.

    `runs` has one without steps for each host. Silent hosts come last, and are awaited for some minutes.
    """
    pending = [run for run in runs if undo[run.host].writes]
    setbacks: dict[str, list[Note]] = {}

    def attempt() -> list[str]:
        """Roll back on all `pending` hosts. Keep the unreachable ones in `pending`, and return their names."""
        outcomes = run_concurrently(lambda run: list(_roll_back_host(run, undo, approval)), pending, workers=OPENING)
        final = {}
        for run, notes in zip(pending, outcomes, strict=True):
            setbacks[run.host] = [note for note in notes if isinstance(note, _Setback)]
            final[run.host] = [note for note in notes if not isinstance(note, _Setback)]
        _emit_grouped(final)
        pending[:] = [run for run in pending if setbacks[run.host]]
        return [run.host for run in pending]

    silence.repeat_after_outages(attempt, "untried files there must be rolled back")
    _emit_grouped(setbacks)


def _emit_grouped(notes_by_host: Mapping[str, Sequence[Note]]) -> None:
    """Emit each note once, with the names of all its hosts."""
    hosts: dict[Note, list[str]] = defaultdict(list)
    for host, notes in notes_by_host.items():
        for note in dict.fromkeys(notes):
            hosts[note].append(host)
    for note, names in hosts.items():
        emit_note(Note(f"{first(names, 20)}: {note}", note.level))


def _roll_back_host(run: HostRun, undo: UndoLog, approval: Approval) -> Iterator[Note]:
    """Roll back the untried files of each daemon on a host. Yield notes on what was restored, and what stays."""
    for daemon in undo.daemons(run.host).values():
        writes = _select_untried_writes(daemon, run, undo)
        if not writes:
            continue
        try:
            yield from _roll_back_daemon_files(daemon, writes, run, undo, approval)
        except RecordError:
            raise
        except RunbookError as error:
            kind = _Setback if isinstance(error, HostUnreachable) else Note
            yield kind.warning(f"{_STAYS} {first(paths_of(writes), 6)}, whose rollback failed: {error.message}")
    state = undo[run.host]
    for restart in state.restarts:  # of a later chapter, for a file that an earlier one has written
        if restart.label not in undo.daemons(run.host) and restart.record == run.record and not restart.has_begun:
            paths = paths_of(state.read_by(restart.former))
            yield Note.warning(f"{restart.label} was not restarted: {_STAYS} {first(paths, 6)}")


def _select_untried_writes(daemon: Restartable, run: HostRun, undo: UndoLog) -> list[UnprovedWrite]:
    """Return a daemon's unconfirmed writes that this run may undo; not those that another restart has begun to use."""
    state = undo[run.host]
    others = (restart.former for restart in state.restarts if restart.has_begun and restart.label != daemon.label)
    in_use = state.read_by(*others)
    restart = state.restart_by(daemon.label)
    writes = state.read_by(restart.former if restart else DaemonReading("", tuple(daemon.activates)))
    own = [write for write in writes if not write.is_foreign_to(run.record)]
    # A run that has neither written for the daemon nor reached its step leaves the writes of other records alone.
    if restart is None or not (own or daemon.label in undo.examined(run.host)):
        writes = own
    return [write for write in writes if write not in in_use]


def _roll_back_daemon_files(
    daemon: Restartable, writes: Sequence[UnprovedWrite], run: HostRun, undo: UndoLog, approval: Approval
) -> Iterator[Note]:
    """Restore the files that a running daemon has not loaded, update the host's state file, and yield notes."""
    facts = run.read_for(daemon)
    reading, restart = daemon.read_daemon(facts), undo[run.host].restart_by(daemon.label)
    is_restarting = restart and restart.has_begun and not restart.is_foreign_to(run.record)
    if not reading.instance or (restart and is_restarting and restart.former.instance == reading.instance):
        return  # a first installation, or a restart that may still happen
    loaded = read_loaded(undo[run.host], daemon.label, reading, facts)
    writes = [write for write in writes if write not in loaded]
    steps = way_back(undo[run.host], writes, partial(_build_oldest_rollback_step, daemon, reading, facts), run.record)
    if not steps:
        return
    emit(event="rollback", host=run.host)
    results = apply_rollback_steps(run, steps, approval)
    if restored := paths_with(Status.CHANGED, steps, results):
        yield Note(f"{daemon.label} was not restarted, so its files were rolled back: {first(restored, 6)}")
    if lost := [result for result in results if result.status is Status.UNREACHABLE]:
        raise HostUnreachable(lost[0].summary)
    staying = {path: write.irreversible for write in writes if not write.has_copies for path in write.paths}
    for step, result in zip(steps, results, strict=True):
        if result.status not in (Status.OK, Status.CHANGED):
            staying[step.kept.path] = result.summary
    for path, cause in staying.items():
        yield Note.warning(f"{_STAYS} {path}: {cause}")
    settled = [write for write in writes if staying.keys().isdisjoint(write.paths)]
    undo.save(run.host, undo[run.host].without(settled))


def _build_oldest_rollback_step(
    daemon: Restartable, now: DaemonReading, facts: HostFacts, file: KeptFile
) -> FormerFile:
    """Return the step that undoes the first write of a file. It keeps the new file if the former one had settings that
    the daemon never loaded (drift), and the writes have repaired them.
    """
    if file.drift is None:
        return FormerFile(file, in_force_at=now.started or math.inf)
    is_repaired = not set(file.drift) <= daemon.drift_in(facts, file.path).keys()
    return FormerFile(file, is_drift=is_repaired)
