"""Bring the state of a host up to date with its files and its process, before anything is decided from it.

The *state* (`HostUndo`) lists the host's open restarts, and the *writes* of files with which no daemon has come back
yet. A process has *loaded* a write if it started after it. An *instance* identifies a process, and `restart.former` is
the daemon before a restart. The *signature* of a file is its checksum, mode and owner.

The state file says what was true when a run stopped. People restart, reboot and edit between runs. So `status`,
`plan`, `verify` and `apply` all read the daemon (`read_observation`), and pass the result to `reconcile`. Only an
apply stores what that returns. Nothing in this module changes a host or its arguments.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace

from runbook.engine.restartable import DaemonReading, Restartable
from runbook.engine.undo.former_files import KeptFile, WriteTrace, read_trace, signature
from runbook.engine.undo.life_cycle import HostUndo, OpenRestart, UnprovedWrite, paths_of
from runbook.hosts.facts import HostFacts


@dataclass(frozen=True)
class Observation:
    """What a host shows of the daemon with the step `label`, and of the writes for it.

    traces: for each written file, when it was written, and its signatures before and after.
    signatures: the signature of each of these paths now.
    """

    label: str
    daemon: DaemonReading
    traces: Mapping[KeptFile, WriteTrace]
    signatures: Mapping[str, str]


def read_observation(daemon: Restartable, facts: HostFacts, state: HostUndo) -> Observation:
    """Read a daemon, and the files that `state` has for it. Raises FactUnknown, and the errors of a connection."""
    reading = daemon.read_daemon(facts)
    writes = _select_writes(state, daemon.label, reading)
    traces = {file: read_trace(facts, file) for write in writes for file in write.files}
    paths = paths_of(write for write in writes if write.has_copies)
    return Observation(daemon.label, reading, traces, {path: signature(facts, path) for path in paths})


def read_loaded(state: HostUndo, label: str, daemon: DaemonReading, facts: HostFacts) -> list[UnprovedWrite]:
    """Return the writes that the running process of the daemon `label` has loaded, by the times in `facts`.

    Raises FactUnknown.
    """
    return _select_loaded(state, label, daemon, lambda file: file.came_after(daemon.started, facts))


def reconcile(state: HostUndo, observed: Observation, *, is_healthy: bool) -> HostUndo:
    """Return what still holds of `state` for one daemon. `is_healthy` is False if its health is unknown.

    - A write that someone has replaced is forgotten. Its former settings stay: the edit may concern another line.
    - A write with which a healthy process has started is confirmed. Later writes wait for that process.
    - A process that has started and is not known to be healthy stays to be judged.
    """
    replaced = set(_find_replaced(state, observed))
    edited = {file for file in replaced if _was_edited(file, observed)}
    state = state.with_settings_of(write for write in state.writes if edited >= set(write.files))
    state = state.without_files(replaced)
    restart, now = state.restart_by(observed.label), observed.daemon
    if not now.instance or (restart and restart.former.instance == now.instance):
        return state
    loaded = _select_loaded(state, observed.label, now, lambda file: observed.traces[file].time > now.started)
    if restart is None:
        return state.with_in_force(loaded) if is_healthy else state
    runs_with_restored_files = not set(restart.loaded.get(now.instance, ())) <= set(paths_of(loaded))
    if not is_healthy or runs_with_restored_files:
        return state.with_restart(replace(restart, has_begun=True)) if loaded else state
    # The healthy process is now what a rollback returns to. Its restart stays open only if later writes wait.
    record = next((write.record for write in state.read_by(now) if write not in loaded), restart.record)
    waiting = OpenRestart(restart.label, now, was_well=True, has_begun=False, record=record)
    return state.with_restart(waiting).with_in_force(loaded)


def _was_edited(file: KeptFile, observed: Observation) -> bool:
    """Return whether a replaced file had been written, and has not simply returned to a former content."""
    formers = {trace.before for other, trace in observed.traces.items() if other.path == file.path}
    return bool(observed.traces[file].after) and observed.signatures[file.path] not in formers


def _select_writes(state: HostUndo, label: str, daemon: DaemonReading) -> list[UnprovedWrite]:
    """Return the writes that a daemon reads now, or read before its open restart."""
    restart = state.restart_by(label)
    return state.read_by(daemon, restart.former) if restart else state.read_by(daemon)


def _select_loaded(
    state: HostUndo, label: str, daemon: DaemonReading, is_newer: Callable[[KeptFile], bool]
) -> list[UnprovedWrite]:
    """Return the writes that a daemon's process has loaded; none if no process runs, or still the former one.

    `is_newer` tells whether a file was written after the process started.
    """
    restart = state.restart_by(label)
    if not daemon.instance or (restart and restart.former.instance == daemon.instance):
        return []
    writes = _select_writes(state, label, daemon)
    if not daemon.started:  # a container does not show its start, but a new one follows the writes of its restart
        return [write for write in writes if restart and not write.is_foreign_to(restart.record)]
    return [write for write in writes if not is_newer(write.files[0])]


def _find_replaced(state: HostUndo, observed: Observation) -> Iterable[KeptFile]:
    """Yield the written files whose content is gone: neither in place, nor kept by a later write that still holds."""
    expected = dict(observed.signatures)
    for write in reversed(state.writes):
        for file in write.files:
            trace = observed.traces.get(file)
            if trace is None or not write.has_copies:
                continue
            is_unfinished = bool(trace.before) and not trace.after  # its script may still run
            if is_unfinished or trace.after == expected[file.path]:
                expected[file.path] = trace.before
            else:
                yield file
