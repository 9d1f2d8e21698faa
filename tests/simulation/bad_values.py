"""Scenarios in which a value passes all checks and stops its daemon, and the files that a host keeps for that."""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import pytest

from runbook.engine.restarting import untried
from runbook.engine.restarting.restarts import CallRestarts
from runbook.engine.restarting.rollback import Rollback, RollbackReport
from runbook.engine.undo import host_note
from runbook.engine.undo.undo_log import UndoLog

from .invariants import require
from .model import EXITS, HANGS, MASTER, ZOOKEEPER, Cluster, Host
from .moves import Command, Edit, Incident, Move
from .parameters import nodes

if TYPE_CHECKING:
    from .simulation import Simulation

EDITS = {
    "1": [Edit("sync_limit", int(value)) for value in (EXITS, HANGS)],
    "2": [Edit("cluster", f"c{value}") for value in (EXITS, HANGS)],
    "3": [Edit("timeout", f"{value}mins") for value in (EXITS, HANGS)],
}
VOTING = {"1": (ZOOKEEPER, Edit("sync_limit", 6)), "2": (MASTER, Edit("cluster", "b"))}
"""The daemons that have a quorum, and a harmless edit that restarts them."""


def turn(
    choose: Callable[[Sequence[Any]], Any], simulation: Simulation, incident: Callable[[], Incident]
) -> Iterator[Move]:
    """Yield a bad value, and its apply, which is resumed as often as it is killed. Some turns have an incident."""
    yield choose(EDITS[simulation.setup.subject])
    kills = [{}, {"crash_after": choose(range(1, 11))}, {"crash": choose(range(1, 130))}]
    trouble = choose([{}, {}, {"meanwhile": incident(), "when": choose(range(1, 9))}])
    yield Command(**choose(kills), **trouble)
    if simulation.runs[-1].crashed:
        yield Command(again="resume", crash_after=choose([0, 1, 2, 3]))
    if simulation.runs[-1].crashed:
        yield Command(again="resume")


def turn_with_a_second_fault(choose: Callable[[Sequence[Any]], Any], simulation: Simulation) -> Iterator[Move]:
    """Yield a harmless value. A daemon that restarts with it seems to fail, and a second one ends at that moment.

    The operator then ends both faults, and resumes as the hint advises.
    """
    (daemon, edit), parameters = VOTING[simulation.setup.subject], simulation.parameters
    hosts = nodes(parameters.zookeepers if daemon == ZOOKEEPER else parameters.masters)
    yield edit
    yield Command(meanwhile=Incident("strand", daemon=daemon), when=len(hosts) + choose([1, 2, 3]))  # files come first
    yield Incident("repair")
    yield from [Incident("revive", host, daemon) for host in hosts if host not in simulation.cluster.running(daemon)]
    yield Command(again="resume")


def check_taken_back(cluster: Cluster, before: Cluster) -> None:
    """All files are as they were before the bad value, each daemon works with them, and no task has ended."""
    for name, host in cluster.hosts.items():
        former = before.hosts[name]
        differing = sorted({path for path, _ in host.files.items() ^ former.files.items()})
        require(not differing, "rollback", f"{name} is left with other files: {differing}")
        for daemon in former.processes:
            require(name in cluster.ready(daemon), "rollback", f"{daemon} on {name} does not work")
    require(cluster.tasks.keys() == before.tasks.keys(), "rollback", "tasks have ended")


# what the scripts do


def write_note(host: Host, script: str) -> None:
    """Store the note that a script carries."""
    (content,) = re.findall(r"(?s)<<'_END_'\n(.*)_END_", script)
    host.kept[host_note.fact().path] = (base64.b64decode(content).decode(), 0.0)


@contextmanager
def keeping(host: Host, script: str, now: float) -> Iterator[None]:
    """Keep the files that the script of a change names, and sign them after the change."""
    files = re.findall(r"(?m)^keep_file (\S+) (\S+)", script)
    for path, directory in files:
        host.kept[f"{directory}/before"] = (_signature(host, path), 0.0)
        if path in host.files:
            host.kept[f"{directory}/copy"] = (host.files[path], host.modified[path])
    try:
        yield
    finally:
        for path, directory in files:
            host.kept[f"{directory}/after"] = (_signature(host, path), host.modified.get(path, now))


def _signature(host: Host, path: str) -> str:
    if path not in host.files:
        return "absent"
    return f"{hashlib.sha256(host.files[path].encode()).hexdigest()} {host.modes.get(path, 0o644):o} 0:0"


# defects


def nothing_is_taken_back(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(CallRestarts, "conclude", lambda restarts: RollbackReport())


def other_hosts_keep_the_value(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Rollback, "restore_waiting_hosts", lambda rollback: True)
    patch.setattr(untried, "take_back", lambda *arguments: None)


def a_kill_loses_the_way_back(patch: pytest.MonkeyPatch) -> None:
    begin = UndoLog.__init__
    patch.setattr(UndoLog, "__init__", lambda log, *earlier, **options: begin(log, **options))
    patch.setattr(host_note, "read", lambda host: None)
