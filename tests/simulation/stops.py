"""Stop one command at each of its points: by a kill, a signal or a lost connection (`Run.may_stop`).

The command runs once. At each point the process forks, and the child stops there. So no part of a run is repeated.
"""

import gc
import os
import pickle
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import BinaryIO

import pytest

from runbook.engine.undo import host_note

from .commands import Run
from .model import Cluster
from .moves import Command

NOTE = host_note.fact().path
Scenario = Callable[[], Cluster]
"""Runs one command that nothing stops, judges its outcome, and returns the cluster."""


def points(scenario: Scenario) -> list[Command]:
    """Return a command that stops at each point of the scenario."""
    commands: list[Command] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Run, "may_stop", lambda run, **how: commands.append(replace(run.command, **how)))
        scenario()
    return commands


def at_every_point(scenario: Scenario) -> dict[Command, Cluster]:
    """Return the cluster that each of the `points` leaves. Raises AssertionError for the first whose scenario fails."""
    outcomes: dict[Command, Cluster | str] = {}
    seen: set[object] = set()
    to_parent: BinaryIO | None = None

    def branch(run: Run, **how: object) -> None:
        nonlocal to_parent
        if to_parent:
            return
        command = replace(run.command, **how)
        if (kind := _kind_of(command, run)) in seen:
            return
        seen.add(kind)
        reading, writing = os.pipe()
        if child := os.fork():
            os.close(writing)
            with open(reading, "rb") as pipe:
                outcomes[command] = pickle.load(pipe)
            os.waitpid(child, 0)
        else:
            gc.disable()  # a collection would copy every page of the parent
            run.command, to_parent = command, os.fdopen(writing, "wb")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Run, "may_stop", branch)
        try:
            outcome = scenario()
        except BaseException:
            outcome = traceback.format_exc()
            if not to_parent:
                raise
        finally:
            if to_parent:
                _end_child(to_parent, outcome)
    failed = [command for command, outcome in outcomes.items() if isinstance(outcome, str)]
    assert not failed, f"{len(failed)} of {len(outcomes)} stops fail, first {failed[0]}:\n{outcomes[failed[0]]}"
    return outcomes


def _kind_of(stop: Command, run: Run) -> object:
    """Return what is equal for two points of which only the first is taken.

    A kill leaves the model as it is. SSH is lost in every execution; the daemons fall silent with it in each that
    writes, and in the first one on each host after an entry of the journal or a change of the model.
    """
    model = run.cluster.moment, repr([host.kept for host in run.cluster.hosts.values()])
    if stop.crash or stop.crash_after:
        return model
    if stop.cut and stop.cut.silences and not stop.cut.ran:
        return model, len(run.judge.entries), run.last_host
    return stop


def _end_child(to_parent: BinaryIO, outcome: Cluster | str) -> None:
    try:
        with to_parent:
            pickle.dump(outcome, to_parent)
    finally:
        os._exit(0)  # it must not return into pytest


def state_of(cluster: Cluster) -> str:
    """Return a text that is equal for two clusters at rest which an apply without a record cannot tell apart.

    A note names processes and kept files. The product compares the times of those files with the start of a daemon.
    """
    hosts = []
    for host in cluster.hosts.values():
        processes, (note, _) = sorted(host.processes.items()), host.kept.get(NOTE, ("", 0.0))
        kept = [
            (path, text, [time > process.started for _, process in processes])
            for path, (text, time) in sorted(host.kept.items())
            if path == NOTE or f'"{path.rpartition("/")[0]}"' in note
        ]
        hosts.append((kept, [(daemon, process.pid, process.stuck) for daemon, process in processes]))
    return repr((cluster.essence(), hosts, sorted(cluster.tasks)))


@contextmanager
def noting(case: str) -> Iterator[None]:
    """Add the name of a case to its failure."""
    try:
        yield
    except BaseException as error:
        error.add_note(case)
        raise
