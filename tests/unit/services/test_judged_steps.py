"""Plain steps for Docker and Marathon get the gates and preconditions of their chapters."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from runbook.errors import StepFailed
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts
from runbook.services.docker.checks import MarathonTasks
from runbook.services.docker.client import DaemonState
from runbook.services.docker.workload import REMEMBER
from runbook.services.guarding import daemons
from runbook.services.guarding.step import SEPARATOR, JudgedStep
from runbook.site import Role, Site
from runbook.steps import Command, Package, Service
from tests.unit.rollout.test_plan_inputs import site_in
from tests.unit.services.docker.test_docker_steps import RUNNING, STATE

PENDING = frozenset({"/etc/limits"})


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    monkeypatch.setattr(daemons, "daemon_states", lambda hosts: {"node1": DaemonState(pid=1)})
    monkeypatch.setattr(MarathonTasks, "ask", lambda site: MarathonTasks())
    return site_in(tmp_path)


def guarded(site: Site, role: Role, step: Step) -> Step:
    return daemons.rules_of(Hosts(site, site.hosts), role).guarded(site.hosts[0], step)


def both(own: str, daemon: str) -> str:
    return f"{own}\n{SEPARATOR}\n{daemon}"


def test_a_restart_of_docker_names_its_containers(site: Site) -> None:
    step = guarded(site, "docker", Service("docker.service", restart_if_newer=tuple(PENDING), gate="mine"))
    assert step.plan(both(STATE, STATE + RUNNING)) is None
    change = step.plan(both(STATE, STATE + RUNNING), PENDING)
    assert change.gates == ("mine", "restart-docker")
    assert "ends 2 containers" in change.consequence
    assert step.script(change).startswith(REMEMBER)


def test_a_package_of_docker_has_both_gates(site: Site) -> None:
    step = guarded(site, "docker", Package("docker-engine", "1.11.2-1.el7.centos"))
    installed = "installed=1.11.1-1.el7.centos\n"
    state = "".join(line for line in STATE.splitlines(keepends=True) if not line.startswith("installed="))
    assert step.plan(both(installed, f"{installed}driver=overlay\n{state}{RUNNING}")).gates == (
        "upgrade",
        "restart-docker",
    )


def test_a_stop_of_marathon_has_preconditions(site: Site) -> None:
    step = guarded(site, "marathon", Service("marathon", running=False))
    state = STATE.replace("docker", "marathon")
    claims = [condition.claim for condition in step.preconditions("node1", step.plan(both(state, state)))]
    assert "the cluster can do without node1" in claims


def test_a_package_of_marathon_is_that_of_the_parameters(site: Site) -> None:
    state = both("installed=1.1.0-1\n", "installed=1.1.0-1\nstaged=no\n")
    change = guarded(site, "marathon", Package("marathon", site.marathon.version)).plan(state)
    assert (change.gates, change.uploads) == (("upgrade",), ())
    with pytest.raises(StepFailed, match="installs marathon 9-1, expected"):
        guarded(site, "marathon", Package("marathon", "9-1")).plan(state)


def test_each_step_reads_the_output_of_its_own_probe() -> None:
    step = JudgedStep(Command("own", "echo a; false", ":"), Command("judge", "echo b; false", ":", gate="asked"))
    change = step.plan(subprocess.check_output(["sh", "-c", step.probe()], text=True))
    assert (change.diff, change.gates) == ("-a\n+own\n", ("asked",))
