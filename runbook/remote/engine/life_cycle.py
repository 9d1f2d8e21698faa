"""The life of a change on one host. Each method of `HostUndo` returns the state after one stage; none has an effect.

1. *Written* (`with_write`): a file has new content, and the host keeps the former one. A running daemon that reads the
   file gets an `OpenRestart` that has not begun.
2. *Restarted* (`with_begun`): the restart has begun. It stays open until it is judged.
3. *Confirmed* (`with_confirmed`): the daemon is back and well, so nothing returns any more.
4. *Rolled back* (`without`): the former files are back, after a failed restart (`with_failed`) or without any.

`undo_log.py` stores each state before the change that it describes. `reconciling.py` brings a stored one up to date.
The names of the fields are the keys of the state file and of the journal, so they cannot change.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any

from runbook._util.wording import first
from runbook.remote.engine.change import Change
from runbook.remote.engine.former_files import KeptFile
from runbook.remote.engine.restartable import DaemonReading

UNREAD_WRITES = 200
"""How many writes a host remembers that no known daemon reads. A later call may show that one does."""


@dataclass(frozen=True)
class FormerSetting:
    """A declared setting that `record` has written, and its value before the first such write. None: it is not set.

    written: the last value, as the only element. Format 1 has all values so far.
    is_returning: the write brings the former value back, so its confirmation ends the entry.
    was_in_force: False if the daemon may never have run with the former value. Such a drift is not reverted to.
    """

    former: Any
    written: tuple[Any, ...]
    record: str
    is_returning: bool = False
    was_in_force: bool = True


FormerSettings = dict[str, dict[str, FormerSetting]]
"""By the label of a daemon's step, and by the name of the setting."""


@dataclass(frozen=True)
class UnprovedWrite:
    """The files of one change by `record`, with which no daemon has come back yet.

    `irreversible` and `has_copies` are those of the change. `settings` has the declared ones that it writes.
    """

    files: tuple[KeptFile, ...]
    irreversible: str = ""
    record: str = ""
    has_copies: bool = True
    settings: FormerSettings = field(default_factory=dict, repr=False)

    def is_foreign_to(self, record: str) -> bool:
        """Return whether another record has made it."""
        return self.record not in ("", record)

    @property
    def paths(self) -> list[str]:
        """The paths of the files."""
        return [file.path for file in self.files]


def paths_of(writes: Iterable[UnprovedWrite]) -> list[str]:
    """Return the paths of these writes, sorted and each once."""
    return sorted({path for write in writes for path in write.paths})


class RestartStage(Enum):
    """How far an open restart has come. Each value describes that for the operator."""

    WRITTEN = "was not restarted"
    RESTARTING = "is not known to be back from its restart"
    FAILED = "did not come back, and is not rolled back"


@dataclass(frozen=True)
class OpenRestart:
    """The start or restart by the step `label`, from the first write for it until its daemon is back or rolled back.

    former: the daemon before it. was_well: whether the caller's check of its health held then.
    irreversible: why there is no way back. keeps_former: as in `Change`.
    failed: None until the rollback is due; then the instance that failed, or an empty text if none ran.
    has_begun: False while only files are written. Read both fields through `stage`.
    record: the one that began it. To any other record it is *foreign*.
    loaded: the new files that the failed instance runs with, by that instance. Once they are back, no time shows that.
    """

    label: str
    former: DaemonReading
    was_well: bool = False
    irreversible: str = ""
    keeps_former: bool = False
    failed: str | None = None
    has_begun: bool = True
    record: str = ""
    loaded: dict[str, tuple[str, ...]] = field(default_factory=dict)

    @property
    def stage(self) -> RestartStage:
        """How far it has come."""
        if self.failed is not None:
            return RestartStage.FAILED
        return RestartStage.RESTARTING if self.has_begun else RestartStage.WRITTEN

    def is_foreign_to(self, record: str | None) -> bool:
        """Return whether another record has begun it. The journals of 0.5.0 name none, and have only their own."""
        return self.record not in ("", record)

    @property
    def is_revocable(self) -> bool:
        """Whether there is a running daemon to return to."""
        return bool(self.former.instance) and not self.irreversible


@dataclass(frozen=True)
class HostUndo:
    """The state of one host. `writes` has the oldest first.

    `confirmed` has the last write of each file with which a daemon has come back, and `replaced` the settings
    of the confirmed writes.
    """

    writes: tuple[UnprovedWrite, ...] = ()
    restarts: tuple[OpenRestart, ...] = ()
    confirmed: tuple[KeptFile, ...] = ()
    replaced: FormerSettings = field(default_factory=dict, repr=False)

    def read_by(self, *daemons: DaemonReading) -> list[UnprovedWrite]:
        """Return the writes that changed a setting of one of these daemons."""
        return [write for write in self.writes if any(daemon.reads(write.paths) for daemon in daemons)]

    def restart_by(self, label: str) -> OpenRestart | None:
        """Return the open restart of a step."""
        return next((restart for restart in self.restarts if restart.label == label), None)

    def is_retry(self, label: str, daemon: DaemonReading, record: str) -> bool:
        """Return whether a restart by `record` continues the open one of a step.

        It does if the record has begun that, or if it only replaces a failed process and brings no new file.
        """
        restart = self.restart_by(label)
        if restart is None or not restart.has_begun:
            return False
        if not restart.is_foreign_to(record):
            return True
        return daemon.instance in restart.loaded and not self._has_written(record, daemon)

    def _has_written(self, record: str, daemon: DaemonReading) -> bool:
        return any(not write.is_foreign_to(record) for write in self.read_by(daemon))

    def with_restart(self, restart: OpenRestart) -> HostUndo:
        """Return the state with this restart, in the place of an earlier one of its step."""
        by_label = {other.label: other for other in (*self.restarts, restart)}
        return replace(self, restarts=tuple(by_label.values()))

    # the stages

    def with_write(self, write: UnprovedWrite, readers: Iterable[tuple[str, DaemonReading]]) -> HostUndo:
        """Return the state with a write, which the running `readers` get at their next start. Each has its label."""
        state = replace(self, writes=(*self.writes, write))
        for label, daemon in readers:
            if state.restart_by(label) is None:
                waiting = OpenRestart(label, daemon, was_well=True, has_begun=False, record=write.record)
                state = state.with_restart(waiting)
        unread = [other for other in state.writes if other.record != write.record and not state._is_awaited(other)]
        return state.without(unread[:-UNREAD_WRITES])

    def with_begun(self, restart: OpenRestart, change: Change) -> HostUndo:
        """Return the state with the `restart` that a change begins or continues. `former` is the daemon as it is now.

        The way back leads to the process that runs now. An earlier entry continues only if no process runs, or if this
        is no new change (`is_retry`). A restart that follows no write, and needs no way back, changes nothing.
        """
        daemon, earlier, record = restart.former, self.restart_by(restart.label), restart.record
        continues = not daemon.instance or self.is_retry(restart.label, daemon, record)
        if earlier and continues and earlier.former.instance != daemon.instance:
            settings = tuple(sorted({*earlier.former.settings, *daemon.settings}))
            restart = replace(earlier, former=replace(earlier.former, settings=settings))
            if self._has_written(record, restart.former):
                restart = replace(restart, record=record)  # a run answers for its own writes without evidence
        writes = self.read_by(restart.former)
        irreversible = restart.irreversible or obstacle(change, (write.irreversible for write in writes))
        if not (earlier or writes or (daemon.instance and (change.keeps_former or irreversible))):
            return self
        # A shared file that this host did not need was not changed for the daemon, but repaired on other hosts.
        written = paths_of(write for write in self.writes if not write.is_foreign_to(record))
        shared = tuple(path for path in restart.former.shared if path in written)
        former = replace(restart.former, shared=shared)
        return self.with_restart(replace(restart, former=former, irreversible=irreversible, has_begun=True))

    def with_failed(self, restart: OpenRestart) -> HostUndo:
        """Return the state with a restart whose rollback is due."""
        if not restart.failed or restart.failed in restart.loaded:
            return self.with_restart(restart)
        paths = tuple(paths_of(self.read_by(restart.former)))
        return self.with_restart(replace(restart, loaded={restart.failed: paths}))

    def with_confirmed(self, restart: OpenRestart) -> HostUndo:
        """Return the state after the daemon of a restart has come back."""
        return self.with_in_force(self.read_by(restart.former)).without(labels=[restart.label])

    def with_in_force(self, writes: Sequence[UnprovedWrite]) -> HostUndo:
        """Return the state in which a daemon runs with these writes. No rollback undoes them any more."""
        files = {file.path: file for file in (*self.confirmed, *(file for write in writes for file in write.files))}
        state = replace(self.without(writes), confirmed=tuple(files.values()))
        for label, settings in (item for write in writes for item in write.settings.items()):
            merged = state.replaced.get(label, {}) | settings
            staying = {name: setting for name, setting in merged.items() if not setting.is_returning}
            state = state.with_replaced({label: staying})
        return state

    def with_replaced(self, settings: Mapping[str, dict[str, FormerSetting]]) -> HostUndo:
        """Return the state with these former settings of some daemons."""
        return replace(self, replaced={label: item for label, item in {**self.replaced, **settings}.items() if item})

    def without(self, writes: Sequence[UnprovedWrite] = (), labels: Sequence[str] = ()) -> HostUndo:
        """Return the state without these writes, and without the restarts of these steps.

        A restart that has not begun ends with the last write for it.
        """
        state = replace(self, writes=tuple(write for write in self.writes if write not in writes))
        restarts = (restart for restart in self.restarts if restart.label not in labels)
        return replace(state, restarts=tuple(item for item in restarts if item.has_begun or state.read_by(item.former)))

    def without_files(self, files: Iterable[KeptFile]) -> HostUndo:
        """Return the state without these files. A write ends with its last one."""
        gone = set(files)
        kept = (replace(write, files=tuple(file for file in write.files if file not in gone)) for write in self.writes)
        return replace(self, writes=tuple(write for write in kept if write.files)).without()

    def without_settings(self, label: str, names: Collection[str]) -> HostUndo:
        """Return the state without these settings of a daemon, confirmed or not."""

        def prune(settings: FormerSettings) -> FormerSettings:
            staying = {name: setting for name, setting in settings.get(label, {}).items() if name not in names}
            return {key: item for key, item in {**settings, label: staying}.items() if item}

        writes = tuple(replace(write, settings=prune(write.settings)) for write in self.writes)
        return replace(self, writes=writes, replaced=prune(self.replaced))

    def continued_by(self, record: str) -> HostUndo:
        """Return the state for a run. A rollback that another record has left is not due: the parameters decide."""
        restarts = (replace(item, failed=None) if item.is_foreign_to(record) else item for item in self.restarts)
        return replace(self, restarts=tuple(restarts))

    # what is open

    def unfinished(self, apart_from: str | None = None) -> Iterator[str]:
        """Describe each open change, except those of the record `apart_from`."""
        return (self.describe(restart) for restart in self.restarts if restart.record != apart_from)

    def describe(self, restart: OpenRestart) -> str:
        """Describe an open change for the operator."""
        paths = first(paths_of(self.read_by(restart.former)), 6)
        files = f"; new files: {paths}" if paths else ""
        return f"{restart.label} {restart.stage.value}{files} (record {restart.record or 'unknown'})"

    def revocable(self, record: str) -> list[UnprovedWrite]:
        """Return the writes that a run may take back: its own, and those for an open restart."""
        return [write for write in self.writes if not write.is_foreign_to(record) or self._is_awaited(write)]

    def _is_awaited(self, write: UnprovedWrite) -> bool:
        return any(restart.former.reads(write.paths) for restart in self.restarts)


def obstacle(restart: Change, of_files: Iterable[str]) -> str:
    """Return why a restart has no way back. A former container can return without its files."""
    if restart.irreversible or restart.keeps_former:
        return restart.irreversible
    return next(filter(None, of_files), "")
