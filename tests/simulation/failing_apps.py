"""Scenarios in which the tasks of /web keep failing by themselves while slaves and Docker restart (subject `failing`).

The model lacks chapter 5. Of a restart of Docker, only the check runs that decides on a failure and a rollback.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from runbook.engine.checks import CheckOutcome, wait_for
from runbook.services.docker.checks import DockerSnapshot, MarathonTasks
from runbook.services.docker.client import DaemonState
from runbook.services.docker.daemon import DockerDaemon
from runbook.services.mesos.slave import tasks
from runbook.services.mesos.slave.forecast import ENDED_TASKS
from runbook.site import HostParameters, Site

from .invariants import require
from .model import Cluster
from .moves import Command, DockerRestart, Edit, Incident, Move, Setup
from .parameters import Parameters

if TYPE_CHECKING:
    from .commands import Run
    from .simulation import Simulation

IN_DOCKER = {"container": {"type": "DOCKER", "docker": {"image": "web"}}}


def setup(choose: Callable[[Sequence[Any]], Any]) -> Setup:
    return Setup("3", Parameters(marathons="1"), web=choose([8, 4, 2, 1]), life=choose([35, 5, 10, 20, 120]))


def turn(choose: Callable[[Sequence[Any]], Any], simulation: Simulation) -> Iterator[Move]:
    """Yield a harmless value that restarts the slaves, its apply, and a restart of Docker."""
    yield Edit("timeout", f"{6 + len(simulation.runs)}mins")
    for _ in range(choose([0, 1, 2])):
        yield incident(choose, simulation)
    approval = choose(["", "--yes", "--plan"])
    if approval == "--plan":
        yield Command(mode="plan", approval="")
    yield Command(approval=approval)
    yield DockerRestart(choose(simulation.parameters.hosts))


def incident(choose: Callable[[Sequence[Any]], Any], simulation: Simulation) -> Incident:
    """Return a slow host: more tasks fail while its slave is away. Any other fault could stop an apply rightly."""
    return Incident("slow", choose(simulation.parameters.hosts), number=choose([10, 20]))


def restart_docker(cluster: Cluster, site_file: Path, name: str) -> None:
    """End the running tasks of a host, as a restart of Docker does. The product must find that it has recovered."""
    site, before = Site.load(site_file), DaemonState(installed=True, pid=1, version="1.11.1")
    snapshot = DockerSnapshot.take(site, {name: before})
    for task in cluster.tasks_on(name):
        if task.ready_at <= cluster.now:
            task.fails_at = cluster.now
    cluster.settle()
    after = replace(before, pid=2)
    outcome = wait_for(
        f"{name} is back",
        lambda: snapshot.compare(site.host(name), after, lambda: MarathonTasks.ask(site)),
        DockerDaemon.patience,
    )
    require(outcome.holds, "blame", f"tasks that fail by themselves fail a restart of Docker: {outcome.text}")


def check_nothing_is_blamed(run: Run) -> None:
    """No restart of the model ends a task. So a command marks no host, meets no gate, and succeeds."""
    marked = [name for name, host in run.cluster.hosts.items() if ENDED_TASKS in host.files]
    require(not marked, "blame", f"{marked} is marked for tasks that failed by themselves")
    gates = [entry["name"] for entry in run.judge.entries if entry["event"] in ("gate", "gate_expected")]
    require(not gates, "blame", f"tasks that fail by themselves lead to the gates {gates}")
    require(run.error is None, "blame", f"tasks that fail by themselves stop the command: {run.error}")


# defects


def blame_every_end(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(tasks, "_fails_like_predecessors", lambda task, others: False)


def blame_any_host(patch: pytest.MonkeyPatch) -> None:
    replaced = DockerSnapshot._check_tasks_replaced

    def check(snapshot: DockerSnapshot, host: HostParameters, now: MarathonTasks) -> CheckOutcome:
        for address, before in snapshot.tasks.at.items():
            if address != host.address and not before <= now.at.get(address, frozenset()):
                return CheckOutcome(False, f"a task on {address} has ended")
        return replaced(snapshot, host, now)

    patch.setattr(DockerSnapshot, "_check_tasks_replaced", check)
