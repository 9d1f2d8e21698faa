"""Steps for Docker hosts: what is behind the gate `restart-docker`, and which images a host needs."""

from dataclasses import replace
from pathlib import Path

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.approval import UPGRADE
from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.units import Unit
from runbook.services.common.daemon.costs import ACTIVATE
from runbook.services.docker import daemon, steps
from runbook.services.docker.checks import DockerSnapshot
from runbook.services.docker.client import DaemonState
from runbook.services.docker.steps import REGISTRY_DROP_IN, RESTART, DockerService
from runbook.site import Site
from runbook.steps.units import PackagedUnit
from tests.support.models.docker import silenced, stopped_docker, without_docker
from tests.support.models.docker_engine import DAEMON, PACKAGE, SERVICE, FakeHosts, busy, engine, planned
from tests.support.models.host import STARTED, ModelHost
from tests.support.recorded.docker import images_site

DROP_IN = "/etc/systemd/system/docker.service.d/tcp.conf"


def with_drop_ins(host: ModelHost, *paths: str) -> ModelHost:
    for path in paths:
        host.write(path, "", STARTED + 50)
    host.units["docker"] = replace(host.units["docker"], drop_ins=paths)
    return host


def test_change_of_the_package_version_is_gated_if_containers_run() -> None:
    assert busy(engine("1.11.2-1.el7.centos")).plan(PACKAGE) is None
    assert planned(PACKAGE, without_docker()).gate is None
    assert planned(PACKAGE, engine()).gates == (UPGRADE,)
    change = planned(PACKAGE, busy(engine()))
    assert change.gates == (UPGRADE, RESTART)
    assert change.consequence == (
        "Docker 1.11.1-1.el7.centos -> 1.11.2-1.el7.centos: "
        "the package restarts Docker, which ends 2 containers: mysql (mysql:5.7.13), registry (registry:2.3.0)"
    )


@pytest.mark.parametrize("running", [True, False])
def test_docker_that_hangs_may_have_containers(running: bool) -> None:
    host = engine() if running else stopped_docker(DAEMON).install("docker-engine", "1.11.1-1.el7.centos")
    change = planned(PACKAGE, silenced(host))
    assert change.gates == ((UPGRADE, RESTART) if running else (UPGRADE,))
    assert ("ends every container of the host; Docker runs but does not answer" in change.consequence) == running


def test_restart_of_the_service_is_gated_if_it_ends_containers() -> None:
    service = DockerService(package="docker-engine", restart_if_newer=(SETTINGS,))
    assert busy(engine()).write(SETTINGS, "{}").plan(service) is None
    change = planned(service, busy(engine()).write(SETTINGS, "{}", STARTED + 50))
    assert (change.summary, change.gate) == ("restart", RESTART)
    assert change.consequence.startswith("the restart ends 2 containers: mysql")
    assert planned(service, engine().write(SETTINGS, "{}", STARTED + 50)).gate is None
    stopped = planned(service, stopped_docker(enablement="disabled"))
    assert (stopped.summary, stopped.gate) == ("enable, start", None)


def test_service_older_than_its_package_is_restarted() -> None:
    assert engine().plan(SERVICE) is None
    assert planned(SERVICE, engine(outdated=True)).diff == (
        "-configuration: older than package docker-engine\n+configuration: current\n"
    )


def test_service_with_other_options_than_its_unit_is_restarted() -> None:
    assert busy(engine()).plan(SERVICE) is None
    change = planned(SERVICE, busy(engine(options="--debug")))
    assert (change.summary, change.gates) == ("restart", (RESTART, ACTIVATE))
    assert change.diff == "-process, options: -H fd://\n+process, options: -H fd:// --debug (its unit)\n"


def test_options_of_a_foreign_drop_in_do_not_restart_docker() -> None:
    wider = "-H tcp://0.0.0.0:2375"
    foreign = with_drop_ins(engine(options=wider), DROP_IN)
    assert foreign.plan(SERVICE) is None
    assert engine(options=wider).plan(SERVICE) is not None  # without a foreign drop-in the options of the unit count
    assert foreign.plan(DockerService(package="docker-engine", allowed_drop_ins=("tcp.conf",))) is not None


def test_restart_that_activates_a_foreign_drop_in_is_gated() -> None:
    consequence = f"the restart activates {DROP_IN}, which the runbook did not write"
    idle = planned(SERVICE, with_drop_ins(engine(outdated=True), DROP_IN))
    assert (idle.gate, idle.consequence) == (ACTIVATE, consequence)
    change = planned(SERVICE, busy(with_drop_ins(engine(outdated=True), DROP_IN)))
    assert set(change.gates) == {RESTART, ACTIVATE}
    assert consequence in change.consequence
    known = with_drop_ins(engine(outdated=True), REGISTRY_DROP_IN, "/usr/lib/systemd/system/x.conf")
    known.owners["/usr/lib/systemd/system/x.conf"] = "x"
    assert planned(SERVICE, known).gate is None


def test_units_and_settings_of_docker_are_compared() -> None:
    text = "name: t\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]\ndocker: {allowed_drop_ins: [proxy.conf]}"
    service, socket, paths, *_ = steps.drift(Site.parse(text, Path("t.yml")))
    assert [step.label for step in (service, socket, paths)] == [
        "unit of docker",
        "unit of docker.socket",
        "permissions of docker",
    ]
    assert isinstance(service, PackagedUnit)
    assert (service.own, service.allowed) == ((REGISTRY_DROP_IN,), ("proxy.conf",))
    assert Unit("docker.socket") in socket.needed_facts
    assert Unit("docker.socket.service") not in socket.needed_facts
    assert PathStatus(SETTINGS) in paths.needed_facts


# restarts, one host at a time


@pytest.mark.parametrize("recovered", [True, False])
def test_next_docker_is_restarted_once_the_workload_has_recovered(
    monkeypatch: pytest.MonkeyPatch, recovered: bool
) -> None:
    monkeypatch.setattr(daemon, "daemon_states", lambda hosts: dict.fromkeys(hosts.names, DaemonState()))
    monkeypatch.setattr(DockerSnapshot, "recovered", lambda *_: CheckOutcome(recovered, ""))
    hosts = FakeHosts("node1", "node2", "node3")
    daemon.DockerDaemon(hosts).apply((steps.install(hosts.site),))
    assert hosts.checked == ([("node2", True), ("node3", True)] if recovered else [("node2", False)])


# images


def test_each_host_needs_the_images_of_its_roles(tmp_path: Path) -> None:
    site = images_site(tmp_path)
    assert {host.name: list(steps.needed_images(site, host)) for host in site.hosts} == {
        "node1": ["centos", "mysql", "registry", "registry_web"],
        "node2": ["centos", "mysql"],
        "node3": [],
    }


@pytest.mark.parametrize("tag", ["registry:2.3.0", "docker.io/library/registry:2.3.0"])
def test_slaves_need_the_images_of_apps(tmp_path: Path, tag: str) -> None:
    site = images_site(tmp_path, app=tag)
    assert "registry" in steps.needed_images(site, site.hosts[1])


def test_without_slaves_every_docker_host_needs_all_images(tmp_path: Path) -> None:
    site = images_site(tmp_path, slaves=False)
    assert all("centos" in steps.needed_images(site, host) for host in site.hosts)
