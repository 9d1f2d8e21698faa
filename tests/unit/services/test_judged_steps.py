"""Plain steps for Docker and Marathon get the gates and preconditions of their chapters."""

from pathlib import Path

import pytest

from runbook.cluster.judged_step import JudgedStep
from runbook.engine.change import Change
from runbook.engine.guarding import rules_of
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.services.docker.checks import MarathonTasks
from runbook.services.docker.client import DaemonState
from runbook.services.docker.workload import REMEMBER
from runbook.site import Role, Site
from runbook.steps import Command, File, Package, Service
from tests.support.hosts.local import PRESENT, LocalHost
from tests.support.models.daemons import install_marathon, start
from tests.support.models.docker import add_container, running_docker
from tests.support.models.host import ModelHost
from tests.support.samples.one_host_site import site_in

PENDING = frozenset({"/etc/limits"})


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    monkeypatch.setattr("runbook.services.docker.daemon.daemon_states", lambda hosts: {"node1": DaemonState(pid=1)})
    monkeypatch.setattr(MarathonTasks, "ask", lambda site: MarathonTasks())
    return site_in(tmp_path)


def guarded(site: Site, role: Role, step: FactStep) -> FactStep:
    return rules_of(Hosts(site, site.hosts), role).guarded(site.hosts[0], step)


def docker_host() -> ModelHost:
    host = running_docker("/usr/bin/docker daemon", reports={"Storage Driver": "overlay"})
    return add_container(add_container(host.install("docker-engine", "1.11.1-1.el7.centos"), "web"), "db")


def test_a_restart_of_docker_names_its_containers(site: Site) -> None:
    step = guarded(site, "docker", Service("docker.service", restart_if_newer=tuple(PENDING), gate="mine"))
    assert docker_host().plan(step) is None
    change = docker_host().plan(step, *PENDING)
    assert change.gates == ("mine", "restart-docker")
    assert "ends 2 containers" in change.consequence
    assert step.script(change).startswith(REMEMBER)


def test_a_package_of_docker_has_both_gates(site: Site) -> None:
    step = guarded(site, "docker", Package("docker-engine", "1.11.2-1.el7.centos"))
    assert docker_host().plan(step).gates == ("upgrade", "restart-docker")


def test_a_stop_of_marathon_has_preconditions(site: Site) -> None:
    step = guarded(site, "marathon", Service("marathon", running=False))
    state = start(install_marathon(ModelHost()), "marathon").facts()
    claims = [condition.claim for condition in step.preconditions("node1", step.plan_on(state, frozenset()))]
    assert "the cluster can do without node1" in claims


def test_a_package_of_marathon_is_that_of_the_parameters(site: Site) -> None:
    state = install_marathon(ModelHost(), version="1.1.0-1").facts()
    change = guarded(site, "marathon", Package("marathon", site.marathon.version)).plan_on(state, frozenset())
    assert (change.gates, change.payload.uploads) == (("upgrade",), ())
    with pytest.raises(StepFailed, match="installs marathon 9-1, expected"):
        guarded(site, "marathon", Package("marathon", "9-1")).plan_on(state, frozenset())


def test_the_step_reads_its_own_probe_and_the_judge_its_facts(tmp_path: Path) -> None:
    step = JudgedStep(Command("own", "echo a; false", ":"), _Judge(str(tmp_path / "absent"), "text"))
    change = LocalHost(PRESENT[-1], tmp_path / "state").plan(step)
    assert (change.diff, change.gates) == ("-a\n+own\n", ("asked",))


class _Judge(File):
    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        return super().plan_on(host, pending).with_gate("asked", "")
