"""An apply stops at each point, in each way. A new apply, which knows no record, must end the change."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

import pytest

from .bad_values import EDITS, VOTING
from .model import MASTER, SLAVE, ZOOKEEPER, Cluster
from .moves import Command, Edit, Incident, Setup
from .parameters import Parameters
from .simulation import PAUSE, Simulation, simulated

DAEMONS = {"1": ZOOKEEPER, "2": MASTER, "3": SLAVE}
HARMLESS = {
    "1": [Edit("sync_limit", 6), Edit("sync_limit", 7)],
    "2": [Edit("cluster", "b"), Edit("cluster", "c")],
    "3": [Edit("timeout", "6mins"), Edit("timeout", "7mins")],
}
FILES = ("same", "corrected", "reverted")
SAMPLE = 103
"""`make test` takes a sample of the cases; the long part `sweep` takes all."""


@pytest.fixture(autouse=True)
def on_the_model() -> Iterator[None]:
    with simulated():
        yield


def _files(cluster: Cluster) -> dict[str, dict[str, str]]:
    return {name: dict(host.files) for name, host in cluster.hosts.items()}


def _begin(chapter: str, edit: Edit) -> Simulation:
    simulation = Simulation(Setup(chapter, Parameters(), web=3), Counter())
    simulation.play(edit)
    return simulation


def _stops(chapter: str, edit: Edit) -> list[Command]:
    """Return an apply for each way and point at which it can stop. Only entries near a change are points."""
    simulation = _begin(chapter, edit)
    simulation.run(Command())
    judge = simulation.runs[-1].judge
    kinds = [entry["event"] for entry in judge.entries]
    entries = range(kinds.index("undo_log"), len(kinds) - kinds[::-1].index("undo_log") + 2)
    return [
        Command(approval=""),
        Command(approval="n"),
        *(Command(crash_after=number) for number in range(1, len(judge.changes) + 1)),
        *(Command(crash=number) for number in entries),
        *(Command(signal=number) for number in entries),
    ]


def _reboot(cluster: Cluster, daemon: str) -> None:
    for host in [host for host in cluster.hosts.values() if daemon in host.enabled or daemon in host.processes]:
        cluster.stop(host, daemon)
        cluster.start(host, daemon)
    cluster.wait(PAUSE)


def _stop_and_go_on(chapter: str, edit: Edit, stop: Command, file: str) -> None:
    simulation, daemon = _begin(chapter, edit), DAEMONS[chapter]
    cluster, is_bad = simulation.cluster, edit in EDITS[chapter]
    tasks = set(cluster.tasks)
    simulation.play(stop)
    was_killed = simulation.runs[-1].crashed
    if not was_killed:
        assert len(cluster.ready(daemon)) == 3, "a daemon is left down"
        for name, process in cluster.running(daemon).items():
            assert process.files.items() <= cluster.hosts[name].files.items(), f"{name} is left with untried files"

    reverted = Edit(edit.name, getattr(Parameters(), edit.name))
    simulation.play({"same": edit, "corrected": HARMLESS[chapter][1], "reverted": reverted}[file])
    fails = is_bad and file == "same"
    assert simulation.run(Command()) is not fails, simulation.runs[-1].error

    _reboot(cluster, daemon)
    expected = Parameters() if fails else simulation.parameters
    assert not list(expected.differences(cluster, chapter))
    assert was_killed or set(cluster.tasks) == tasks


@pytest.mark.parametrize("every", [SAMPLE, pytest.param(1, marks=pytest.mark.long(part="sweep"))])
@pytest.mark.parametrize("value", ["harmless", "exits", "hangs"])
@pytest.mark.parametrize("chapter", DAEMONS)
def test_a_new_apply_ends_a_change_that_stopped_anywhere(chapter: str, value: str, every: int) -> None:
    edit = {"harmless": HARMLESS[chapter][0], "exits": EDITS[chapter][0], "hangs": EDITS[chapter][1]}[value]
    cases = list(itertools.product(_stops(chapter, edit), FILES))
    for stop, file in cases[::every]:
        try:
            _stop_and_go_on(chapter, edit, stop, file)
        except AssertionError as error:
            error.add_note(f"after {stop}, with the {file} file")
            raise


@pytest.mark.parametrize("chapter", DAEMONS)
def test_a_refused_gate_leaves_the_files_as_they_were(chapter: str) -> None:
    simulation = _begin(chapter, EDITS[chapter][0])
    before = _files(simulation.cluster)
    assert not simulation.run(Command(approval="n"))
    assert _files(simulation.cluster) == before


@pytest.mark.parametrize("chapter", DAEMONS)
def test_the_former_parameters_bring_back_the_former_files(chapter: str) -> None:
    edit = HARMLESS[chapter][0]
    simulation = _begin(chapter, edit)
    before = _files(simulation.cluster)
    assert simulation.run(Command())
    simulation.play(replace(edit, value=getattr(Parameters(), edit.name)))
    assert simulation.run(Command())
    assert _files(simulation.cluster) == before


@pytest.mark.parametrize("chapter", VOTING)
def test_a_new_apply_restarts_the_daemon_whose_rollback_a_guard_has_refused(chapter: str) -> None:
    daemon, edit = VOTING[chapter]
    simulation = _begin(chapter, edit)
    assert not simulation.run(Command(meanwhile=Incident("strand", daemon=daemon), when=4))
    simulation.play(Incident("repair"))
    for name in simulation.parameters.hosts - simulation.cluster.running(daemon).keys():
        simulation.play(Incident("revive", name, daemon))
    simulation.play(replace(edit, value=getattr(Parameters(), edit.name)))
    assert simulation.run(Command())
    assert not list(Parameters().differences(simulation.cluster, chapter))


def test_a_rollback_leaves_what_an_earlier_run_has_written_for_no_daemon() -> None:
    simulation = Simulation(Setup("1", Parameters(), bare=True), Counter())
    simulation.play(Command())
    before = _files(simulation.cluster)
    simulation.play(EDITS["1"][0])
    assert not simulation.run(Command())
    assert _files(simulation.cluster) == before
