"""`UndoLog`: what a run must know to roll back its changes, kept per host in a state file and in the journal.

The *state* of a host is a `HostUndo` (`life_cycle.py`). It lists the *writes* of files with which no daemon has come
back healthy yet, and the *open restarts*, which are neither confirmed nor rolled back. Each new state is stored before
the change that it describes, so any later run continues from the last one.

A *record* is the name of one rollout; what another record has done is *foreign*. A daemon is known by the *label* of
its step. A *wave* is a group of changes that one SSH execution makes, and a *piece* is a part of its script.
"""

import json
import threading
import time
import uuid
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from runbook._util.decoding import from_builtins
from runbook._util.interactive import is_interactive
from runbook._util.stdio import print_note
from runbook.engine.change import Change
from runbook.engine.first_pass import require_fresh_facts
from runbook.engine.restartable import DaemonReading, Restartable, as_daemon
from runbook.engine.step import FactStep
from runbook.engine.undo import host_note
from runbook.engine.undo.former_files import KeptFile, keeping
from runbook.engine.undo.life_cycle import FormerSetting, FormerSettings, HostUndo, OpenRestart, UnprovedWrite
from runbook.engine.undo.reconciling import read_loaded
from runbook.errors import HostUnreachable, RunbookError, StepFailed
from runbook.events import Note, NoteLevel, emit, emit_note
from runbook.hosts.facts import HostFacts
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.shell import Piece
from runbook.secrets import mask

_SAVE_TIMEOUT = 30.0
"""Seconds for which the write of a state file may take."""

Reader = tuple[Restartable, HostFacts]
"""The step of a daemon, with a reading of its host."""


@dataclass
class _Host:
    """What a run knows of one host.

    state: its current state in this run.
    saved: the state in its state file, once that was read over `session`. problem: why it could not be read, if so.
    daemons: the steps of the daemons that the run has met there, by label.
    examined: the labels of those whose open restart a call has reconciled, so that a plan shows its rollback.
    settings: the former values of settings, to be stored with a write, by the path of that write.
    kept: the number of files that this run has kept there.
    """

    state: HostUndo = field(default_factory=HostUndo)
    saved: HostUndo | None = None
    session: SshSession | None = None
    problem: RunbookError | None = None
    daemons: dict[str, Restartable] = field(default_factory=dict)
    examined: set[str] = field(default_factory=set)
    settings: dict[str, FormerSettings] = field(default_factory=dict)
    kept: int = 0


class UndoLog:
    """The states of all hosts in one run. `log[host]` returns the current state of a host.

    `read` loads a state from the host. `begin_changes` adds the changes that are about to be made, and `save` stores
    any other new state.

    earlier: returns the last entry of each host in the journal, for hosts without a state file. It is called once.
    announces: whether open changes and damaged state files are reported to the operator.
    """

    def __init__(self, earlier: Callable[[], Mapping[str, Any]] = dict, *, announces: bool = False) -> None:
        self.announces = announces
        self._announced: set[Note] = set()
        self._earlier = earlier
        self._hosts: dict[str, _Host] | None = None
        self._loading = threading.Lock()
        self._name = uuid.uuid4().hex[:12]

    def __getitem__(self, host: str) -> HostUndo:
        return self._load_host(host).state

    def save(self, host: str, state: HostUndo) -> None:
        """Make `state` the current one of a host: write it to the journal and, over SSH, to the host's state file.

        The file is written only if it was read before and is out of date. A failure there is only a warning: the next
        run finds the earlier state, which is safe. Raises RecordError.
        """
        known = self._load_host(host)
        self._record_state(host, state)
        if known.session is None:
            return
        pieces = self.unsaved(host)
        if not pieces:
            return
        try:
            frame = known.session.execute(pieces, time.monotonic() + _SAVE_TIMEOUT, exclusive=True).frames[
                host_note.KEY
            ]
            if frame.status:
                raise StepFailed(mask(frame.err.strip()))
        except (HostUnreachable, StepFailed) as error:
            emit_note(Note.warning(f"{host}: could not update {host_note.fact().path}: {error.message}"))
        else:
            self.mark_saved(host)

    def assume(self, host: str, state: HostUndo) -> None:
        """Set the state of a host in memory only, and treat it as saved. For `plan` and `verify`."""
        known = self._load_host(host)
        known.state = known.saved = state

    @property
    def is_loaded(self) -> bool:
        """Whether any call has used the log. Otherwise the run has changed nothing."""
        return self._hosts is not None

    def _load_host(self, host: str) -> _Host:
        """Return what the run knows of a host, and add an empty entry if it is new.

        The first call loads the states of all hosts from the journal (`earlier`).
        """
        with self._loading:
            if self._hosts is None:
                self._hosts = {name: _Host(from_builtins(entry, HostUndo)) for name, entry in self._earlier().items()}
            return self._hosts.setdefault(host, _Host())

    def _record_state(self, host: str, state: HostUndo) -> None:
        """If `state` is new, write it to the journal and make it the host's current one. The host is not contacted.

        This empties the cache of facts, like any change (`require_fresh_facts`). Raises RecordError.
        """
        known = self._load_host(host)
        if state == known.state:
            return
        require_fresh_facts()
        entry = {"writes": list(map(asdict, state.writes)), "restarts": list(map(asdict, state.restarts))}
        for write in entry["writes"]:
            del write["settings"]  # a former value may be a secret
        emit(event="undo_log", host=host, **json.loads(json.dumps(entry)))
        known.state = state

    # the state file

    def has_read(self, host: str) -> bool:
        """Return whether `read` has tried to read the state file of a host, successfully or not."""
        return self._load_host(host).session is not None

    def read(self, session: SshSession, facts: HostFacts, record: str | None) -> None:
        """Load the state of a host from its state file, and keep `session` for later saves.

        `record` is the running record in an apply, otherwise None. Does nothing if this run has a state that is not
        saved yet. A file that cannot be used is reported, and the state stays as it was. Raises the errors of a
        connection.
        """
        known = self._load_host(session.name)
        if known.saved not in (None, known.state):
            return  # the state file lacks what this run knows
        try:
            stored = host_note.read(facts)
            known.problem = None
        except StepFailed as error:
            stored = None
            known.problem = error
            self._report_once(Note.warning(f"{session.name}: {error.message}; {error.hint or 'inspect the host'}"))
        if stored is not None:
            known.state = stored.continued_by(record) if record else stored
        known.session, known.saved = session, known.state

    def announce(self, host: str, restart: OpenRestart, *, is_apply: bool) -> None:
        """Tell the operator, once, that a host has an unfinished restart. Does nothing unless `announces` is set."""
        when = ", when this apply began" if is_apply else ""
        text = f"unfinished change on {host}{when}: {self[host].describe(restart)}"
        self._report_once(Note(text, NoteLevel.UNFINISHED))

    def _report_once(self, note: Note) -> None:
        """Emit a note, and print it in a notebook. Does nothing if it was reported before, or `announces` is off."""
        if self.announces and note not in self._announced:
            self._announced.add(note)
            emit_note(note)
            if is_interactive():  # a rollout shows it in its briefing
                print_note(note.marked)

    def unsaved(self, host: str) -> list[Piece]:
        """Return a list with the script piece that updates a host's state file; empty if it is current or was not read.

        The caller runs the piece, and then calls `mark_saved`.
        """
        known = self._load_host(host)
        if known.saved in (None, known.state):
            return []
        return [host_note.writing(known.state, is_damaged=known.problem is not None)]

    def mark_saved(self, host: str) -> None:
        """Remember that the host's state file now has the current state, because the piece of `unsaved` succeeded."""
        known = self._load_host(host)
        known.saved, known.problem = known.state, None

    # the changes

    def daemons(self, host: str) -> dict[str, Restartable]:
        """Return the steps of the daemons that this run has met on a host, by label. The caller may add to them."""
        return self._load_host(host).daemons

    def examined(self, host: str) -> set[str]:
        """Return the labels of the daemons whose open restart a call has reconciled. The caller may add to them."""
        return self._load_host(host).examined

    def remember(self, host: str, label: str, settings: dict[str, FormerSetting], paths: Collection[str] = ()) -> None:
        """Keep in memory the former `settings` of the daemon `label`, for the state of a later change.

        `begin_changes` stores them with each write that this run makes to one of `paths`.
        """
        for path in paths:
            self._load_host(host).settings.setdefault(path, {}).setdefault(label, {}).update(settings)

    def begin_changes(
        self,
        host: str,
        record: str,
        wave: Iterable[tuple[FactStep, Change, HostFacts]],
        was_well: bool,
        readers: Sequence[Reader] = (),
        *,
        was_unwell: bool = False,
    ) -> list[str]:
        """Add the writes and restarts of a wave to the host's state and to the journal. Return a script per change.

        The scripts are not run here. Each saves the files that it rewrites, for a rollback. The caller must run the
        piece of `unsaved` before them.

        wave: each change with its step, and with the facts from which it was planned.
        was_well: whether the host was healthy before. readers: the daemons that may read the files.
        was_unwell: whether it is known not to be. A restart then continues one that has ended a healthy daemon.

        Raises StepFailed, FactUnknown and RecordError; the changes must not be made then.
        """
        known = self._load_host(host)
        state = known.state
        scripts = []
        for step, change, facts in wave:
            files: tuple[KeptFile, ...] = ()
            if paths := step.rewrites(change):
                running = _find_running_readers(readers, paths)
                for daemon, reading, daemon_facts in running:
                    if state.restart_by(daemon.label) is None:
                        state = without_tried(state, daemon.label, reading, daemon_facts, record, self._name)
                write = self._prepare_write(known, record, change, paths, running)
                files = write.files
                state = state.with_write(write, ((daemon.label, reading) for daemon, reading, _ in running))
            is_revocable = False
            if restarted := as_daemon(step):
                reading = restarted.read_daemon(facts)
                repairs = was_unwell and state.has_ended_healthy(step.label)
                if not repairs:
                    state = without_tried(state, step.label, reading, facts, record, self._name)
                begun = OpenRestart(step.label, reading, was_well, keeps_former=change.undo.keeps_former, record=record)
                state = state.with_begun(begun, change, repairs=repairs)
                restart = state.restart_by(step.label)
                is_revocable = restart is not None and restart.is_revocable
            script = step.script(replace(change, undo=replace(change.undo, is_revocable=is_revocable)))
            scripts.append(keeping(files, script) if change.undo.keeps_copies else script)
        problem = known.problem
        if state != self[host] and problem is not None and not isinstance(problem, host_note.NoteDamaged):
            raise problem  # a state file that could not be read must not be replaced
        self._record_state(host, state)
        return scripts

    def _prepare_write(
        self, known: _Host, record: str, change: Change, paths: Sequence[str], running: Sequence[_Running]
    ) -> UnprovedWrite:
        """Return the state's entry for a change that rewrites `paths`, which the `running` daemons read.

        Each file gets a new backup directory, numbered by advancing `known.kept`. So hosts with the same changes get
        the same directories, and one script.
        """
        files = []
        for path in paths:
            known.kept += 1
            file = KeptFile.of(path, record, f"{self._name}-{known.kept}")
            files.append(_attach_drift(replace(file, is_secret=change.undo.hides_content), running))
        settings = _merge_settings(known.settings.get(path, {}) for path in paths)
        return UnprovedWrite(tuple(files), change.undo.irreversible, record, change.undo.keeps_copies, settings)


def _merge_settings(parts: Iterable[FormerSettings]) -> FormerSettings:
    """Return the settings of all `parts` in one new mapping, by daemon. For the same setting, the last part wins."""
    merged: FormerSettings = {}
    for part in parts:
        for label, settings in part.items():
            merged.setdefault(label, {}).update(settings)
    return merged


_Running = tuple[Restartable, DaemonReading, HostFacts]


def _find_running_readers(readers: Sequence[Reader], paths: Sequence[str]) -> list[_Running]:
    """Return those daemons that are running and read one of `paths`, each with its current reading and its facts."""
    running = []
    for daemon, facts in readers:
        reading = daemon.read_daemon(facts)
        if reading.instance and reading.reads(paths):
            running.append((daemon, reading, facts))
    return running


def _attach_drift(file: KeptFile, running: Sequence[_Running]) -> KeptFile:
    """Return a copy of `file` with its `drift`: the settings in it that the `running` daemons have not loaded.

    `is_costly` is set if one of them can cost tasks, data or a quorum. A file that none of the daemons reads is
    returned as it is.
    """
    path = file.path
    drifts = [daemon.drift_in(facts, path) for daemon, reading, facts in running if reading.reads([path])]
    if not drifts:
        return file
    settings = sorted({setting for drift in drifts for setting in drift})
    return replace(file, drift=tuple(settings), is_costly=any(any(drift.values()) for drift in drifts))


def without_tried(
    state: HostUndo, label: str, daemon: DaemonReading, facts: HostFacts, record: str, log: str = ""
) -> HostUndo:
    """Return `state` with the earlier writes confirmed that the running `daemon` has already loaded.

    A rollback of the new change then returns to this process, healthy or not, and leaves those writes alone. Earlier
    writes are the foreign ones, and those of an earlier attempt, whose backup directories lack the name of this `log`.
    If the change only retries an open restart, `state` is returned as it is. Raises FactUnknown.
    """
    if state.is_retry(label, daemon, record):
        return state
    earlier = (write for write in state.writes if write.is_foreign_to(record) or log not in write.files[0].directory)
    return state.with_in_force(read_loaded(replace(state, writes=tuple(earlier)), label, daemon, facts))
