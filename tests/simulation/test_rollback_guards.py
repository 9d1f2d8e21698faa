"""What the guards of the cluster's daemons allow on the way back, judged by the invariants."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from .bad_values import EDITS, VOTING
from .commands import Run
from .model import MASTER, ZOOKEEPER
from .moves import Command, Incident, Outage, Setup
from .parameters import PORTS, Parameters
from .simulation import Simulation, simulated


@pytest.fixture(autouse=True)
def on_the_model() -> Iterator[None]:
    with simulated():
        yield


@pytest.mark.parametrize(("chapter", "daemon", "host"), [("1", ZOOKEEPER, "node1"), ("2", MASTER, "node2")])
def test_a_daemon_that_runs_and_is_silent_is_restarted(chapter: str, daemon: str, host: str) -> None:
    simulation = Simulation(Setup(chapter, Parameters()), Counter())
    before = dict(simulation.cluster.hosts[host].files)
    simulation.play(EDITS[chapter][1])
    simulation.play(Command(meanwhile=Incident("timeout", host, daemon), when=4))  # after three files and its restart
    assert (host, f"rollback of service {daemon}") in simulation.runs[-1].judge.changes
    assert simulation.cluster.ready(daemon)[host].files == before


@pytest.mark.parametrize("everywhere", [False, True])
@pytest.mark.parametrize("at", [1, 5, 9, 13])
def test_an_outage_delays_the_rollback_and_leaves_no_outdated_line(at: int, everywhere: bool) -> None:
    simulation = Simulation(Setup("1", Parameters(), bad_values=True, outages=True), Counter())
    simulation.play(EDITS["1"][0])
    simulation.play(Command(outage=Outage(at, 120, everywhere=everywhere)))
    run = simulation.runs[-1]
    assert simulation.counts["outages"] == 1
    assert run.judge.changes.count(("node1", f"rollback of service {ZOOKEEPER}")) == 1
    assert "runs again, and is healthy" in str(run.error)
    assert not re.search("rollback failed|may still have|unknown", str(run.error))
    assert run.error.hint.startswith("correct the setting")


def _strand(chapter: str, members: str) -> tuple[Simulation, str]:
    """Apply a harmless value. The first daemon that restarts is silent, and a second one ends. Return the first."""
    simulation = Simulation(Setup(chapter, Parameters(zookeepers=members, masters=members)), Counter())
    daemon, edit = VOTING[chapter]
    simulation.play(edit)
    assert not simulation.run(Command(meanwhile=Incident("strand", daemon=daemon), when=len(members) + 1))
    assert len(simulation.cluster.running(daemon)) == len(members) - 1
    (silent,) = (name for name, host in simulation.cluster.hosts.items() if host.silent)
    return simulation, silent


@pytest.mark.parametrize("chapter", VOTING)
def test_a_silent_daemon_that_the_quorum_needs_is_restarted_only_when_the_second_is_back(chapter: str) -> None:
    simulation, silent = _strand(chapter, "123")
    daemon, _ = VOTING[chapter]
    restart = (silent, f"rollback of service {daemon}")
    assert restart not in simulation.runs[-1].judge.changes
    assert f"the cluster can do without {silent}" in str(simulation.runs[-1].error)

    for name in simulation.parameters.hosts:
        simulation.play(Incident("revive", name, daemon))
    simulation.play(Command(again="resume"))
    assert restart in simulation.runs[-1].judge.changes


@pytest.mark.parametrize("chapter", VOTING)
def test_three_of_five_are_enough_for_a_rollback_while_a_second_daemon_is_down(chapter: str) -> None:
    simulation, silent = _strand(chapter, "12345")
    daemon, _ = VOTING[chapter]
    assert (silent, f"rollback of service {daemon}") in simulation.runs[-1].judge.changes


def test_a_quorum_that_the_master_never_ran_with_does_not_return() -> None:
    simulation, path = Simulation(Setup("2", Parameters()), Counter()), "/etc/mesos-master/quorum"
    masters = [simulation.cluster.hosts[name] for name in simulation.parameters.hosts]
    for host in masters:
        simulation.cluster.write(host, path, "1\n")
    simulation.play(EDITS["2"][0])
    simulation.play(Command())
    assert "runs again, and is healthy" in str(simulation.runs[-1].error)
    assert {host.files[path] for host in masters} == {"2\n"}


@pytest.mark.parametrize("mode", ["plan", "apply"])
def test_another_client_port_is_refused_before_any_file(
    mode: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    simulation, file = Simulation(Setup("1", Parameters()), Counter()), tmp_path / "site.yml"
    monkeypatch.setitem(PORTS, 2199, "nothing")
    file.write_text(simulation.parameters.text().replace("sync_limit:", "client_port: 2199, sync_limit:"))
    run = Run(simulation.cluster, Command(mode=mode), Counter(), None, None)
    assert not run.execute("1", simulation.parameters, file)
    assert "runs with clientPort 2181, expected 2199" in str(run.error)
    assert not run.judge.changes


def test_a_shrunk_scenario_may_resume_without_a_first_run() -> None:
    simulation = Simulation(Setup("2", Parameters(), bad_values=True), Counter())
    simulation.play(Command(again="resume"))
    assert simulation.runs == []
