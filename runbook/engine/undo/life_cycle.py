"""The unfinished changes of one host, as immutable data: what a rollback needs to know.

A *write* is a change of files with which no daemon has come back yet. A daemon is known by the *label* of its step, and
an *instance* identifies its process or container. A *record* is one rollout; what another one did is *foreign*.

A change passes these stages. The methods of `HostUndo` return the state after each; none has an effect.

1. *Written* (`with_write`): a file has new content, and the host keeps the former one. A running daemon that reads the
   file gets an `OpenRestart` that has not begun.
2. *Restarted* (`with_begun`): the restart has begun. It stays *open* until it is judged.
3. *Confirmed* (`with_confirmed`): the daemon is back and healthy, so nothing is rolled back any more.
4. *Rolled back* (`without`): the former files are restored, after a failed restart (`with_failed`) or without any.

`undo_log.py` stores each state before the change that it describes. `reconciling.py` brings a stored one up to date.
The names of the fields are the keys of the state file and of the journal, so they cannot change.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any

from runbook._util.wording import first
from runbook.engine.change import Change
from runbook.engine.restartable import DaemonReading
from runbook.engine.undo.former_files import KeptFile

UNREAD_WRITES = 200
"""How many writes a host remembers that no known daemon reads. A later call may show that one does."""


@dataclass(frozen=True)
class FormerSetting:
    """A declared setting that `record` has written, and its value before the first such write. None: it is not set.

    written: the last value; several if the file may have any of them (`with_settings_of`, and format 1).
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

    former: the daemon before it. was_well: whether it was healthy then.
    irreversible: why it cannot be rolled back. keeps_former: whether the former instance is kept for a rollback.
    failed: None until the rollback is due; then the instance that failed, or an empty text if none ran.
    has_begun: False while only files are written. Read both fields through `stage`.
    record: the one that began it. To any other record it is *foreign*.
    loaded: the new files that the failed instance runs with, by that instance. After their rollback, the times
        of the files no longer show that the daemon needs a restart.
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
        """Whether it can be rolled back: a daemon ran before it, and nothing makes it irreversible."""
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
        """Return the writes of files that one of these daemons reads, the oldest first."""
        return [write for write in self.writes if any(daemon.reads(write.paths) for daemon in daemons)]

    def restart_by(self, label: str) -> OpenRestart | None:
        """Return the open restart of the step with this label, if it has one."""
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

    def has_ended_healthy(self, label: str) -> bool:
        """Return whether the open restart of a step has ended a healthy daemon, to which a later one can return."""
        restart = self.restart_by(label)
        if restart is None or restart.keeps_former:  # the next replacement removes the container that was kept
            return False
        return restart.has_begun and restart.was_well and restart.is_revocable

    def _has_written(self, record: str, daemon: DaemonReading) -> bool:
        """Return whether `record` has an unconfirmed write of a file that `daemon` reads."""
        return any(not write.is_foreign_to(record) for write in self.read_by(daemon))

    def with_restart(self, restart: OpenRestart) -> HostUndo:
        """Return the state with this restart, in the place of an earlier one of its step."""
        by_label = {other.label: other for other in (*self.restarts, restart)}
        return replace(self, restarts=tuple(by_label.values()))

    # the stages

    def with_write(self, write: UnprovedWrite, readers: Iterable[tuple[str, DaemonReading]]) -> HostUndo:
        """Return the state with a new write, and a waiting restart for each of its `readers` without an open one.

        `readers` are the running daemons that read its files, each with its label. Of the writes by other records that
        no restart waits for, only the newest UNREAD_WRITES stay.
        """
        state = replace(self, writes=(*self.writes, write))
        for label, daemon in readers:
            if state.restart_by(label) is None:
                waiting = OpenRestart(label, daemon, was_well=True, has_begun=False, record=write.record)
                state = state.with_restart(waiting)
        unread = [other for other in state.writes if other.record != write.record and not state._is_awaited(other)]
        return state.without(unread[:-UNREAD_WRITES])

    def with_begun(self, restart: OpenRestart, change: Change, *, repairs: bool = False) -> HostUndo:
        """Return the state with the `restart` that `change` begins or continues. Its `former` is the daemon now.

        A rollback returns to the process that runs now. An earlier open restart of the step continues instead if no
        process runs, if this one `repairs` what that has broken, or if this is no new change (`is_retry`).
        The state is unchanged if there is nothing to remember:
        no earlier restart, no write for the daemon, and no running instance that is kept or cannot return.
        """
        daemon = restart.former
        record = restart.record
        earlier = self.restart_by(restart.label)
        continues = repairs or not daemon.instance or self.is_retry(restart.label, daemon, record)
        if earlier and continues and earlier.former.instance != daemon.instance:
            restart = self._continue_restart(earlier, daemon, record)
        writes = self.read_by(restart.former)
        irreversible = restart.irreversible or why_irreversible(change, (write.irreversible for write in writes))
        concerns_instance = bool(daemon.instance and (change.undo.keeps_former or irreversible))
        if not (earlier or writes or concerns_instance):
            return self
        # A shared file that this host did not need was not changed for the daemon, but repaired on other hosts.
        written = paths_of(write for write in self.writes if not write.is_foreign_to(record))
        shared = tuple(path for path in restart.former.shared if path in written)
        former = replace(restart.former, shared=shared)
        return self.with_restart(replace(restart, former=former, irreversible=irreversible, has_begun=True))

    def _continue_restart(self, earlier: OpenRestart, daemon: DaemonReading, record: str) -> OpenRestart:
        """Return a copy of the `earlier` restart that also covers the files which `daemon` reads now.

        It becomes the restart of `record` if that has written one of them: a run answers for its own writes.
        """
        settings = tuple(sorted({*earlier.former.settings, *daemon.settings}))
        restart = replace(earlier, former=replace(earlier.former, settings=settings))
        if self._has_written(record, restart.former):
            return replace(restart, record=record)
        return restart

    def with_failed(self, restart: OpenRestart) -> HostUndo:
        """Return the state with a failed restart. Its `loaded` gets the new files of the instance that failed."""
        if not restart.failed or restart.failed in restart.loaded:
            return self.with_restart(restart)
        paths = tuple(paths_of(self.read_by(restart.former)))
        return self.with_restart(replace(restart, loaded={restart.failed: paths}))

    def with_confirmed(self, restart: OpenRestart) -> HostUndo:
        """Return the state without this restart, and with the writes for its daemon confirmed."""
        return self.with_in_force(self.read_by(restart.former)).without(labels=[restart.label])

    def with_in_force(self, writes: Sequence[UnprovedWrite]) -> HostUndo:
        """Return the state with these writes confirmed, because a daemon runs with them. No rollback undoes them.

        Their files move to `confirmed`, and their former settings to `replaced`. A setting that has returned to its
        former value is dropped.
        """
        files = {file.path: file for file in self.confirmed}
        for write in writes:
            files.update((file.path, file) for file in write.files)
        state = replace(self.without(writes), confirmed=tuple(files.values()))
        for write in writes:
            for label, settings in write.settings.items():
                merged = state.replaced.get(label, {}) | settings
                staying = {name: setting for name, setting in merged.items() if not setting.is_returning}
                state = state.with_replaced({label: staying})
        return state

    def with_settings_of(self, writes: Iterable[UnprovedWrite]) -> HostUndo:
        """Return the state with the former settings of these writes in `replaced`. Someone has edited their files.

        The edit may have kept a written value, or brought back the confirmed one, so an entry has both, until an
        apply sees which one the host has (`reverting.py`).
        """
        replaced = {label: dict(settings) for label, settings in self.replaced.items()}
        for label, settings in (item for write in writes for item in write.settings.items()):
            known = replaced.setdefault(label, {})
            for name, setting in settings.items():
                if not setting.is_returning:
                    earlier = known[name].written if name in known else ()
                    known[name] = replace(setting, written=(*earlier, *setting.written))
        return self.with_replaced(replaced)

    def with_replaced(self, settings: Mapping[str, dict[str, FormerSetting]]) -> HostUndo:
        """Return the state in which these daemons have these former settings. An empty mapping removes the daemon."""
        merged = {**self.replaced, **settings}
        return replace(self, replaced={label: former for label, former in merged.items() if former})

    def without(self, writes: Sequence[UnprovedWrite] = (), labels: Sequence[str] = ()) -> HostUndo:
        """Return the state without these writes, and without the restarts of these steps.

        A restart that has not begun ends with the last write for it.
        """
        state = replace(self, writes=tuple(write for write in self.writes if write not in writes))
        restarts = (restart for restart in self.restarts if restart.label not in labels)
        staying = (restart for restart in restarts if restart.has_begun or state.read_by(restart.former))
        return replace(state, restarts=tuple(staying))

    def without_files(self, files: Iterable[KeptFile]) -> HostUndo:
        """Return the state without these files. A write ends with its last one."""
        gone = set(files)
        writes = []
        for write in self.writes:
            if staying := tuple(file for file in write.files if file not in gone):
                writes.append(replace(write, files=staying))
        return replace(self, writes=tuple(writes)).without()

    def without_settings(self, label: str, names: Collection[str]) -> HostUndo:
        """Return the state without these settings of a daemon, confirmed or not."""

        def prune(settings: FormerSettings) -> FormerSettings:
            staying = {name: setting for name, setting in settings.get(label, {}).items() if name not in names}
            return {key: item for key, item in {**settings, label: staying}.items() if item}

        writes = tuple(replace(write, settings=prune(write.settings)) for write in self.writes)
        return replace(self, writes=writes, replaced=prune(self.replaced))

    def continued_by(self, record: str) -> HostUndo:
        """Return the state as `record` takes it over: a foreign restart no longer counts as failed.

        The rollback that another record has left is not due, because the parameters of this one decide.
        """
        restarts = (replace(item, failed=None) if item.is_foreign_to(record) else item for item in self.restarts)
        return replace(self, restarts=tuple(restarts))

    # what is open

    def unfinished(self, apart_from: str | None = None) -> Iterator[str]:
        """Return a description of each open restart, except those of the record `apart_from`."""
        return (self.describe(restart) for restart in self.restarts if restart.record != apart_from)

    def describe(self, restart: OpenRestart) -> str:
        """Return a line for the operator about an open restart: its stage, its new files and its record."""
        paths = first(paths_of(self.read_by(restart.former)), 6)
        files = f"; new files: {paths}" if paths else ""
        return f"{restart.label} {restart.stage.value}{files} (record {restart.record or 'unknown'})"

    def revocable(self, record: str) -> list[UnprovedWrite]:
        """Return the writes that `record` may roll back: its own, and those for an open restart."""
        return [write for write in self.writes if not write.is_foreign_to(record) or self._is_awaited(write)]

    def _is_awaited(self, write: UnprovedWrite) -> bool:
        """Return whether the daemon of an open restart reads a file of this write."""
        return any(restart.former.reads(write.paths) for restart in self.restarts)


def why_irreversible(restart: Change, of_files: Iterable[str]) -> str:
    """Return why a restart cannot be rolled back, or an empty string.

    `of_files` has that reason for each change of its files. They do not count if the former container is kept.
    """
    if restart.undo.irreversible or restart.undo.keeps_former:
        return restart.undo.irreversible
    return next(filter(None, of_files), "")
