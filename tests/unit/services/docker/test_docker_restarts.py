"""Restarts of Docker: what the gate names, and what a later run knows about a restart of an earlier one."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from docker_payloads import answer
from local_host import PRESENT
from registry_site import ADDRESS, site
from test_docker_steps import OUTDATED, PACKAGE, SERVICE, STATE, FakeHosts, planned

from runbook.remote.engine.step import Change
from runbook.remote.hosts import Output
from runbook.services.docker import steps, workload
from runbook.services.docker.checks import DockerSnapshot, MarathonTasks
from runbook.services.docker.client import SETTINGS, DaemonState, RunningContainer
from runbook.services.docker.workload import Awaited, Workload
from runbook.services.registry.steps import docker_service
from runbook.services.registry.trust import Trust

SANDBOX = {"Source": "/tmp/mesos/slaves/S0/frameworks/F/executors/db.1/runs/1", "Destination": "/mnt/mesos/sandbox"}
DATA = {"Source": "/opt/mysql", "Destination": "/var/lib/mysql", "RW": True}
LINES = [
    "listed=yes",
    "container=web (nginx:1)",
    "container=mesos-S0.1 (mysql:5.7)",
    "mounts=/web []",
    f"mounts=/mesos-S0.1 {json.dumps([SANDBOX, DATA])}",
]
RUNNING = "\n".join(LINES) + "\n"
NAMED = (
    "2 containers: mesos-S0.1 (mysql:5.7), web (nginx:1); mesos-S0.1 (mysql:5.7) keeps data on this host: /opt/mysql;"
)
TRUSTING = docker_service(site(), ADDRESS, Trust(installed=True, pid=7, version="1.11.1"))

# the gate


def test_every_gate_names_the_containers_of_its_own_probe_and_their_data() -> None:
    changes = [
        planned(PACKAGE, f"installed=1.11.1-1\nlaunch=read\nruns=/usr/bin/docker\nruns=daemon\n{RUNNING}"),
        planned(SERVICE, OUTDATED + RUNNING),
        TRUSTING.plan(STATE + RUNNING, frozenset({SETTINGS})),  # its `Trust` was read when no container ran
    ]
    assert [change and (change.gates[-1], NAMED in change.consequence) for change in changes] == [
        (steps.RESTART, True)
    ] * 3


def test_the_text_does_not_depend_on_the_order_of_docker() -> None:
    assert str(Workload.read("\n".join(reversed(LINES)))) == str(Workload.read(RUNNING))


@pytest.mark.parametrize(("required_by", "ended"), [("", ()), ("web.service", ("web (nginx:1)",))])
def test_live_restore_spares_no_container_if_a_service_restarts_with_docker(
    tmp_path: Path, required_by: str, ended: tuple[str, ...]
) -> None:
    docker = "case $1 in (ps) echo 'web (nginx:1)';; (info) echo 'Live Restore Enabled: true';; esac"
    systemctl = f"echo RequiredBy={required_by}; echo ConsistsOf=docker.socket"
    output = answer(tmp_path, "dash", workload.RUNNING, docker=docker, systemctl=systemctl)
    assert Workload.read(output.stdout).ended(next_restores=True).containers == ended


def test_what_is_unknown_is_not_nothing() -> None:
    assert "unknown whether web (nginx:1) keeps data" in str(Workload.read(RUNNING.replace("mounts=/web []\n", "")))
    change = TRUSTING.plan(STATE + "silent=yes\n", frozenset({SETTINGS}))
    assert change is not None
    assert (change.gate, "every container of the host" in change.consequence) == (steps.RESTART, True)


@pytest.mark.parametrize("shell", PRESENT)
def test_a_docker_that_is_starting_may_have_containers(tmp_path: Path, shell: str) -> None:
    output = answer(tmp_path, shell, workload.RUNNING, docker="exit 124", systemctl="echo activating; exit 3")
    assert Workload.read(output.stdout).at_stake


# the list on the host


def test_every_restart_is_preceded_by_the_list() -> None:
    restart = Change("restart", actions=("restart",))
    assert all(step.script(restart).startswith(workload.REMEMBER) for step in (PACKAGE, SERVICE, TRUSTING))


@pytest.mark.parametrize("shell", PRESENT)
def test_a_second_restart_adds_to_the_list(tmp_path: Path, shell: str) -> None:
    def run(script: str, docker: str = ":") -> Output:
        script = script.replace(str(Path(workload.AWAITED).parent), str(tmp_path / "kept"))
        return answer(tmp_path, shell, script, docker=docker, systemctl=":")

    assert Awaited.read(run(workload.READ_AWAITED).stdout) is None
    line = "/mesos-S0.1  mysql:5.7 MARATHON_APP_ID=/db MESOS_TASK_ID=db.1"
    assert run(workload.REMEMBER, f"case $1 in (ps) echo 1;; (*) echo '{line}';; esac").ok
    assert run(workload.REMEMBER, "exit 124").ok
    assert Awaited.read(run(workload.READ_AWAITED).stdout) == Awaited((TASK,), incomplete=True)
    assert Awaited.read(run(workload.FORGET + workload.READ_AWAITED).stdout) is None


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
    text = (
        "started=/young false 2016-06-03T09:12:58.123456789Z\nstarted=/old false 2016-06-03T09:12:40.1Z\n"
        "started=/crashing true 2016-06-03T09:12:00Z\nclock=1464945180\n"
    )
    assert DaemonState.read(Output(text, "", 0)).unsteady == {"young", "crashing"}


def test_an_app_that_lacked_tasks_before_the_restart_does_not_block() -> None:
    before = replace(BACK, pid=10, containers=(REGISTRY, TASK), awaited=None)
    tasks = replace(REPLACED, instances={"/db": 3})
    assert DockerSnapshot({"node2": before}, tasks).compare(NODE2, BACK, lambda: tasks).holds


class Damaged(FakeHosts):
    """Docker is stopped on node1. node3 has lost all containers by an earlier restart."""

    def only(self, *names: str) -> Damaged:
        chosen = Damaged(*names)
        chosen.checked = self.checked
        return chosen

    def run(self, *_: Any, **__: Any) -> dict[str, Output]:
        up = "LoadState=loaded\nMainPID=7\nversion=1.11.1\nlisted=yes\n"
        texts = {"node1": "", "node2": up, "node3": f"{up}restarted=yes\nawaited=/registry always registry:2.3.0\n"}
        return {name: Output(texts[name], "", 0) for name in self.names}

    def rolling(self, steps: Any, *, until: Any, **options: Any) -> list[Any]:
        self.checked += [(host.name, until(host).holds) for host in options["order"](list(self))]
        return []


def test_a_damaged_host_is_not_idle_and_comes_before_all_others() -> None:
    hosts = Damaged("node1", "node2", "node3")
    steps.apply_with_restarts(hosts, (PACKAGE,))  # type: ignore[arg-type]
    assert hosts.checked == [("node3", False), ("node2", True)]
