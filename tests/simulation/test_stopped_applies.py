"""An apply stops at each point, in each way. A new apply, which knows no record, must end the change."""

import copy
import itertools
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import pytest

from . import stops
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
VALUES = ("harmless", "exits", "hangs")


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


def _reboot(cluster: Cluster, daemon: str) -> None:
    for host in [host for host in cluster.hosts.values() if daemon in host.enabled or daemon in host.processes]:
        cluster.stop(host, daemon)
        cluster.start(host, daemon)
    cluster.wait(PAUSE)


def _stop(simulation: Simulation, command: Command) -> Cluster:
    """Run an apply that may stop, and return what it leaves. Only a kill, or a host out of reach, leaves work to do."""
    cluster, daemon = simulation.cluster, DAEMONS[simulation.setup.subject]
    before = _files(cluster)
    simulation.play(command)
    run = simulation.runs[-1]
    for name in () if run.crashed else simulation.parameters.hosts:
        host = cluster.hosts[name]
        if host is run.cut_off:
            continue
        if run.cut_off and f"the cluster can do without {name}" in str(run.error):
            assert host.files == before[name], f"{name} lacks its former files"  # its restart awaits a known quorum
        else:
            assert name in cluster.ready(daemon), f"{name} is left down"
            assert host.processes[daemon].files.items() <= host.files.items(), f"{name} is left with untried files"
    return cluster


def _hangs_with_restored_files(cluster: Cluster, daemon: str) -> bool:
    """Return whether a rollback has stopped between the files and the restart of a daemon that hangs."""
    return any(
        process.stuck and not process.files.items() <= host.files.items()
        for host in cluster.hosts.values()
        if (process := host.processes.get(daemon))
    )


def _go_on(chapter: str, edit: Edit, left: Cluster, file: str) -> None:
    """Apply a file to the cluster that the apply of `edit` has left, and restart every daemon."""
    simulation = _begin(chapter, edit)
    tasks = set(simulation.cluster.tasks)
    cluster = simulation.cluster = copy.deepcopy(left)
    reverted = Edit(edit.name, getattr(Parameters(), edit.name))
    simulation.play({"same": edit, "corrected": HARMLESS[chapter][1], "reverted": reverted}[file])
    fails = edit in EDITS[chapter] and file == "same"
    assert simulation.run(Command()) is not fails, simulation.runs[-1].error
    if fails and _hangs_with_restored_files(left, DAEMONS[chapter]):
        # The value is written anew, and a new change can only return to the process that it has found.
        assert "did not pass this check before either" in str(simulation.runs[-1].error)
        simulation.play(reverted)
        assert simulation.run(Command()), simulation.runs[-1].error

    _reboot(cluster, DAEMONS[chapter])
    expected = Parameters() if fails else simulation.parameters
    assert not list(expected.differences(cluster, chapter))
    assert set(cluster.tasks) == tasks


def _edit(chapter: str, value: str) -> Edit:
    return {"harmless": HARMLESS[chapter][0], "exits": EDITS[chapter][0], "hangs": EDITS[chapter][1]}[value]


@pytest.mark.parametrize("value", VALUES)
@pytest.mark.parametrize("chapter", DAEMONS)
@pytest.mark.slow
def test_a_new_apply_ends_a_change_that_stopped_at_some_points(chapter: str, value: str) -> None:
    edit = _edit(chapter, value)
    points = stops.points(partial(_stop, _begin(chapter, edit), Command()))
    kills = [stop for stop in points if stop.crash_after]
    signals = [stop for stop in points if stop.signal]
    cuts = [stop for stop in points if stop.cut and stop.cut.ran]
    for turn, kind in enumerate((kills, signals, cuts)):
        stop, file = kind[len(kind) // 2], FILES[(turn + VALUES.index(value)) % len(FILES)]
        with stops.noting(f"after {stop}, with the {file} file"):
            _go_on(chapter, edit, _stop(_begin(chapter, edit), stop), file)


@pytest.mark.long(part="sweep")
@pytest.mark.timeout(1800)
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")  # the lab's clients wait; no child uses them
@pytest.mark.parametrize("value", VALUES)
@pytest.mark.parametrize("chapter", DAEMONS)
def test_a_new_apply_ends_a_change_that_stopped_anywhere(chapter: str, value: str) -> None:
    edit = _edit(chapter, value)
    left = {stop: _stop(_begin(chapter, edit), stop) for stop in (Command(approval=""), Command(approval="n"))}
    left |= stops.at_every_point(partial(_stop, _begin(chapter, edit), Command()))
    states = {stops.state_of(cluster): stop for stop, cluster in left.items()}
    for stop, file in itertools.product(states.values(), FILES):
        with stops.noting(f"after {stop}, with the {file} file"):
            _go_on(chapter, edit, left[stop], file)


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
