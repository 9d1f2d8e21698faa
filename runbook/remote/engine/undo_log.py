"""What a run may still have to take back on each host: files that no daemon has proved yet, and open restarts.

Each new state of a host goes to the journal before the change that it describes. So a later chapter, or a later attempt
after a kill, continues from the last entry.
"""

from __future__ import annotations

import json
import threading
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any

from runbook.events import emit
from runbook.facts import HostFacts
from runbook.remote.engine.change import Change
from runbook.remote.engine.former_files import KeptFile, keeping
from runbook.remote.engine.restartable import DaemonReading, as_daemon
from runbook.remote.engine.step import ANYTHING, Step


@dataclass(frozen=True)
class UnprovedWrite:
    """The files of one change, with which no daemon has come back yet. `irreversible` is that of the change."""

    files: tuple[KeptFile, ...]
    irreversible: str = ""

    @property
    def paths(self) -> list[str]:
        """The paths of the files."""
        return [file.path for file in self.files]


@dataclass(frozen=True)
class OpenRestart:
    """The start or restart by the step `label`, until its daemon is back or was rolled back.

    former: the daemon before it. was_well: whether the caller's check of its health held then.
    irreversible: why there is no way back. keeps_former: as in `Change`.
    failed: None until the rollback is due; then the instance that failed, or an empty text if none ran.
    """

    label: str
    former: DaemonReading
    was_well: bool = False
    irreversible: str = ""
    keeps_former: bool = False
    failed: str | None = None

    @property
    def is_revocable(self) -> bool:
        """Whether there is a running daemon to return to."""
        return bool(self.former.instance) and not self.irreversible


@dataclass(frozen=True)
class HostUndo:
    """The state of one host. `writes` has the oldest first."""

    writes: tuple[UnprovedWrite, ...] = ()
    restarts: tuple[OpenRestart, ...] = ()

    def read_by(self, *daemons: DaemonReading) -> list[UnprovedWrite]:
        """Return the writes that changed a setting of one of these daemons."""
        return [write for write in self.writes if any(daemon.reads(write.paths) for daemon in daemons)]

    def restart_by(self, label: str) -> OpenRestart | None:
        """Return the open restart of a step."""
        return next((restart for restart in self.restarts if restart.label == label), None)

    def with_restart(self, restart: OpenRestart) -> HostUndo:
        """Return the state with this restart, in the place of an earlier one of its step."""
        by_label = {other.label: other for other in (*self.restarts, restart)}
        return replace(self, restarts=tuple(by_label.values()))

    def without(self, writes: Sequence[UnprovedWrite] = (), labels: Sequence[str] = ()) -> HostUndo:
        """Return the state without these writes, and without the restarts of these steps."""
        return HostUndo(
            tuple(write for write in self.writes if write not in writes),
            tuple(restart for restart in self.restarts if restart.label not in labels),
        )


class UndoLog:
    """The states of all hosts. `earlier` returns the last entry of each host in the journal; it is called once."""

    def __init__(self, earlier: Callable[[], Mapping[str, Any]] = dict) -> None:
        self._earlier = earlier
        self._hosts: dict[str, HostUndo] | None = None
        self._loading = threading.Lock()

    def __getitem__(self, host: str) -> HostUndo:
        return self._loaded().get(host, HostUndo())

    def __setitem__(self, host: str, state: HostUndo) -> None:
        if state != self[host]:
            emit(event="undo_log", host=host, **json.loads(json.dumps(asdict(state))))
            self._loaded()[host] = state

    def _loaded(self) -> dict[str, HostUndo]:
        with self._loading:
            if self._hosts is None:
                self._hosts = {host: _decoded(entry) for host, entry in self._earlier().items()}
            return self._hosts

    def scripts(
        self, host: str, record: str, wave: Iterable[tuple[Step, Change, HostFacts]], was_well: bool
    ) -> list[str]:
        """Log the changes of a wave, each with its step and its facts. Return scripts for them that keep a way back.

        Raises FactUnknown and RecordError; the changes must not be made then.
        """
        undo, scripts = self[host], []
        for step, change, facts in wave:
            files = tuple(KeptFile.of(path, record, uuid.uuid4().hex[:12]) for path in step.rewrites(change))
            if files:
                undo = replace(undo, writes=(*undo.writes, UnprovedWrite(files, change.irreversible)))
            is_revocable = False
            if daemon := as_daemon(step):
                restart = _restart(undo, step.label, daemon.read_daemon(facts), change, was_well)
                if restart is not None:
                    undo, is_revocable = undo.with_restart(restart), restart.is_revocable
            script = step.script(replace(change, is_revocable=is_revocable))
            scripts.append(script if change.irreversible else keeping(files, script))
        self[host] = undo
        return scripts


def _decoded(entry: object) -> HostUndo:
    import msgspec  # a run without changes starts faster without it

    return msgspec.convert(entry, HostUndo)


def _restart(undo: HostUndo, label: str, daemon: DaemonReading, change: Change, was_well: bool) -> OpenRestart | None:
    """Return the restart that a change begins or continues; None if this run has changed nothing for the daemon."""
    if earlier := undo.restart_by(label):  # it was interrupted, and only that entry knows the daemon that was well
        settings = tuple(sorted({*earlier.former.settings, *daemon.settings}))
        daemon = replace(earlier.former, settings=settings)
    writes = undo.read_by(daemon)
    irreversible = _obstacle(change, (write.irreversible for write in writes))
    if earlier:
        return replace(earlier, former=daemon, irreversible=earlier.irreversible or irreversible)
    if writes or (daemon.instance and (change.keeps_former or irreversible)):
        # A shared file that this host did not need was not changed for the daemon, but repaired on other hosts.
        shared = tuple(path for path in daemon.shared if any(path in write.paths for write in undo.writes))
        return OpenRestart(label, replace(daemon, shared=shared), was_well, irreversible, change.keeps_former)
    return None


def _obstacle(restart: Change, of_files: Iterable[str]) -> str:
    """Return why a restart has no way back. A former container can return without its files."""
    if restart.irreversible or restart.keeps_former:
        return restart.irreversible
    return next(filter(None, of_files), "")


def limit_of_rollback(step: Step, change: Change, facts: HostFacts, earlier: Sequence[tuple[Step, Change]]) -> str:
    """Return what a plan must add about a change that cannot be rolled back whole; otherwise an empty text.

    `earlier` has the changes before it on its host. A first start needs no way back. Raises FactUnknown.
    """
    daemon = as_daemon(step)
    if daemon is None:
        return f"no rollback: {change.irreversible}" if change.irreversible and change.gates else ""
    lasting = [other.label for other, _ in earlier if ANYTHING in other.touches]
    if change.uncertain or not (lasting or change.irreversible or any(made.irreversible for _, made in earlier)):
        return ""
    current = daemon.read_daemon(facts)
    if not current.instance:
        return ""
    of_files = (made.irreversible for other, made in earlier if current.reads(other.rewrites(made)))
    if obstacle := _obstacle(change, of_files):
        return f"no rollback: {obstacle}"
    return f"a rollback does not undo {', '.join(lasting)}" if lasting else ""
