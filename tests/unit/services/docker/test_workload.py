"""Restarts of Docker: what the gate names, and what a later run knows about a restart of an earlier one."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.change import Change
from runbook.engine.hosts import Output
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.system import ClockReading
from runbook.services.docker import steps, workload
from runbook.services.docker.checks import DockerSnapshot, MarathonTasks
from runbook.services.docker.client import DaemonState
from runbook.services.docker.daemon import DockerDaemon
from runbook.services.docker.workload import Awaited, RunningContainer, Workload
from runbook.services.registry.steps import docker_service
from runbook.services.registry.trust import Trust
from tests.support.hosts.local import PRESENT
from tests.support.models.docker import HUNG, add_container, running_docker, silenced, stopped_docker
from tests.support.models.docker_engine import PACKAGE, SERVICE, FakeHosts, engine, planned
from tests.support.models.host import ModelHost
from tests.support.recorded.docker import answer
from tests.support.samples.registry_site import ADDRESS, site

SANDBOX = {"Source": "/tmp/mesos/slaves/S0/frameworks/F/executors/db.1/runs/1", "Destination": "/mnt/mesos/sandbox"}
DATA = {"Source": "/opt/mysql", "Destination": "/var/lib/mysql", "RW": True}
NAMED = (
    "2 containers: mesos-S0.1 (mysql:5.7), web (nginx:1); mesos-S0.1 (mysql:5.7) keeps data on this host: /opt/mysql;"
)
TRUSTING = docker_service(site(), ADDRESS, Trust(installed=True, pid=7, version="1.11.1"))


def loaded(host: ModelHost) -> ModelHost:
    return add_container(add_container(host, "web", "nginx:1"), "mesos-S0.1", "mysql:5.7", mounts=[SANDBOX, DATA])


# the gate


def test_every_gate_names_the_containers_of_its_own_reading_and_their_data() -> None:
    changes = [
        planned(PACKAGE, loaded(engine())),
        planned(SERVICE, loaded(engine(outdated=True))),
        loaded(engine()).plan(TRUSTING, SETTINGS),  # its `Trust` was read when no container ran
    ]
    assert [change and (change.gates[-1], NAMED in change.consequence) for change in changes] == [
        (steps.RESTART, True)
    ] * 3


def test_the_text_does_not_depend_on_the_order_of_docker() -> None:
    host = loaded(engine())
    text = str(Workload.of(host.facts()))
    host.given[RunningContainers] = host.given[RunningContainers][::-1]
    assert str(Workload.of(host.facts())) == text


@pytest.mark.parametrize(("required_by", "ended"), [("", ()), ("web.service", ("web (nginx:1)",))])
def test_live_restore_spares_no_container_if_a_service_restarts_with_docker(
    required_by: str, ended: tuple[str, ...]
) -> None:
    host = add_container(running_docker(reports={"Live Restore Enabled": "true"}), "web", "nginx:1")
    host.unit("docker", 7, properties={"RequiredBy": required_by, "ConsistsOf": "docker.socket"})
    assert Workload.of(host.facts()).ended(next_restores=True).containers == ended


def test_what_is_unknown_is_not_nothing() -> None:
    damaged = add_container(engine(), "web", "nginx:1", mounts=None)
    assert "unknown whether web (nginx:1) keeps data" in str(Workload.of(damaged.facts()))
    change = silenced(engine()).plan(TRUSTING, SETTINGS)
    assert change is not None
    assert (change.gate, "every container of the host" in change.consequence) == (steps.RESTART, True)


def test_a_docker_that_is_starting_may_have_containers() -> None:
    assert Workload.of(stopped_docker(active="activating").facts()).at_stake


def test_a_hung_docker_outside_its_unit_may_have_containers() -> None:
    assert Workload.of(silenced(stopped_docker().run(9, "/usr/bin/dockerd")).facts()).at_stake


def test_a_host_whose_containers_cannot_be_listed_has_not_recovered() -> None:
    host = engine()
    host.given[RunningContainers] = HUNG
    now = DaemonState.of(host.facts())
    assert (now.pid, now.problem) == (7, HUNG.cause)
    assert not DockerSnapshot({"node2": now}).compare(NODE2, now, MarathonTasks).holds


def test_a_container_that_cannot_be_inspected_must_come_back() -> None:
    before = DaemonState.of(add_container(engine(), "web", mounts=None).facts())
    after = DaemonState.of(running_docker(pid=8).facts())
    outcome = DockerSnapshot({"node2": before}).compare(NODE2, after, MarathonTasks)
    assert (outcome.holds, outcome.text) == (False, "web (image) did not come back on node2")


# the list on the host


def test_every_restart_is_preceded_by_the_list() -> None:
    restart = Change("restart", actions=("restart",))
    assert all(step.script(restart).startswith(workload.REMEMBER) for step in (PACKAGE, SERVICE, TRUSTING))


@pytest.mark.parametrize("shell", PRESENT)
def test_a_second_restart_adds_to_the_list(tmp_path: Path, shell: str) -> None:
    def run(script: str, docker: str = ":") -> Output:
        script = script.replace(str(Path(workload.AWAITED).parent), str(tmp_path / "kept"))
        return answer(tmp_path, shell, script, docker=docker, systemctl=":")

    def awaited() -> Awaited | None:
        host = ModelHost()
        for file in (tmp_path / "kept").glob(Path(workload.AWAITED).name):
            host.write(workload.AWAITED, file.read_text())
        return Awaited.of(host.facts())

    assert awaited() is None
    line = "/mesos-S0.1  mysql:5.7 MARATHON_APP_ID=/db MESOS_TASK_ID=db.1"
    assert run(workload.REMEMBER, f"case $1 in (ps) echo 1;; (*) echo '{line}';; esac").ok
    assert run(workload.REMEMBER, "exit 124").ok
    assert awaited() == Awaited((TASK,), incomplete=True)
    assert run(workload.FORGET).ok
    assert awaited() is None


# a later run

NODE2 = site().hosts[1]
REGISTRY = RunningContainer("registry", "always", "registry:2.3.0")
TASK = RunningContainer("mesos-S0.1", "no", "mysql:5.7", "db.1", "/db")
BACK = DaemonState(True, 20, "1.11.1", containers=(REGISTRY,), awaited=Awaited((REGISTRY, TASK)))
REPLACED = MarathonTasks({"b": frozenset({"db.2"})}, {"/db": 1}, instances={"/db": 1, "/never-ran": 1})


@pytest.mark.parametrize(
    ("now", "tasks", "missing"),
    [
        (BACK, REPLACED, ""),
        (replace(BACK, containers=()), REPLACED, "registry (registry:2.3.0) did not come back"),
        (replace(BACK, unsteady=frozenset({"registry"})), REPLACED, "registry (registry:2.3.0) did not come back"),
        (BACK, replace(REPLACED, at={}, running={}), "/db has 0 of 1 tasks"),
        (BACK, replace(REPLACED, at={"a": frozenset({"db.1"})}), "Marathon has not noticed the end of db.1"),
        (BACK, MarathonTasks(problem="no leader"), "Marathon does not answer: no leader"),
        (BACK, MarathonTasks(instances={"/db": 0}), ""),  # suspended since
        (BACK, MarathonTasks(), ""),  # deleted since
        (replace(BACK, awaited=Awaited(incomplete=True)), REPLACED, "/never-ran has 0 of 1 tasks"),
        (replace(BACK, containers=(REGISTRY, TASK)), MarathonTasks(problem="no leader"), ""),  # the restart never began
    ],
)
def test_a_host_that_an_earlier_run_restarted_is_well_once_its_workload_is_back(
    now: DaemonState, tasks: MarathonTasks, missing: str
) -> None:
    """The snapshot of this run shows the damaged state as if it were normal."""
    outcome = DockerSnapshot({"node2": now}, tasks).compare(NODE2, now, lambda: tasks)
    assert outcome.holds is not bool(missing)
    assert outcome.text.endswith(missing)


def test_a_container_is_not_back_until_it_has_run_for_a_while() -> None:
    """Seen on Docker 20.10: right after the restart, a container that always crashes is listed as running."""
    host = add_container(running_docker(), "young", StartedAt="2016-06-03T09:12:58.123456789Z")
    add_container(host, "old", StartedAt="2016-06-03T09:12:40.1Z")
    add_container(host, "crashing", StartedAt="2016-06-03T09:12:00Z", Restarting=True)
    host.clock = ClockReading(1464945180, 1000)
    assert DaemonState.of(host.facts()).unsteady == {"young", "crashing"}


def test_an_app_that_lacked_tasks_before_the_restart_does_not_block() -> None:
    before = replace(BACK, pid=10, containers=(REGISTRY, TASK), awaited=None)
    tasks = replace(REPLACED, instances={"/db": 3})
    assert DockerSnapshot({"node2": before}, tasks).compare(NODE2, BACK, lambda: tasks).holds


class Damaged(FakeHosts):
    """Docker is stopped on node1. node3 has lost all containers by an earlier restart."""

    def model(self, name: str) -> ModelHost:
        damaged = running_docker().write(workload.AWAITED, "/registry always registry:2.3.0\n")
        return {"node1": stopped_docker(), "node2": running_docker(), "node3": damaged}[name]

    def take_turns(self, steps: Any, turns: Any, *_: Any) -> list[Any]:
        self.checked += [(host.name, turns.until[0](host).holds) for host in turns.hosts]
        return []


def test_a_damaged_host_is_not_idle_and_comes_before_all_others() -> None:
    hosts = Damaged("node1", "node2", "node3")
    DockerDaemon(hosts).apply((PACKAGE,))
    assert hosts.checked == [("node3", False), ("node2", True)]
