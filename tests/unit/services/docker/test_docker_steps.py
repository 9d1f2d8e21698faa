"""Steps for Docker hosts: what is behind the gate `restart-docker`, and which images a host needs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from docker_payloads import answer, images_site
from local_host import PRESENT
from registry_site import site as registry_site

from runbook.remote.checks import CheckOutcome
from runbook.remote.engine.step import Change, Step
from runbook.remote.hosts import Output
from runbook.remote.modes import Mode
from runbook.services.common.daemon.flags import ACTIVATE
from runbook.services.docker import steps
from runbook.services.docker.checks import DockerSnapshot
from runbook.services.docker.client import DaemonState
from runbook.services.docker.steps import REGISTRY_DROP_IN, RESTART, DockerPackage, DockerService
from runbook.services.versions.routes import UPGRADE
from runbook.site import Site
from runbook.steps.units import PackagedUnit

PACKAGE = DockerPackage("docker-engine", "1.11.2-1.el7.centos")
SERVICE = DockerService(package="docker-engine")
RUNNING = "container=mysql (mysql:5.7.13)\ncontainer=registry (registry:2.3.0)\n"
LAUNCH = "launch=read\nruns=/usr/bin/docker\nruns=daemon\n"
OLD = f"installed=1.11.1-1.el7.centos\n{LAUNCH}"
STATE = f"""\
{LAUNCH}\
LoadState=loaded
ActiveState=active
SubState=running
UnitFileState=enabled
MainPID=7
ActiveEnterTimestampMonotonic=1000000
ticks=100
hertz=100
now=1800000100.0
uptime=100.0
installed=1700000000
"""
OUTDATED = STATE.replace("installed=1700000000", "installed=1800000050")
"""The package was installed after the service started."""
DROP_IN = "/etc/systemd/system/docker.service.d/tcp.conf"
FOREIGN = f"dropin=1800000050.0 no {DROP_IN}\n"


def planned(step: Step, state: str) -> Change:
    change = step.plan(state)
    assert change is not None
    return change


def process(given: str, *words: str) -> str:
    """The unit's command as systemd 219 prints it, and the command line of the process."""
    command = f"script=ExecStart={{ path=/x ; argv[]=/usr/bin/docker daemon {given} ; ignore_errors=no ; pid=0 }}\n"
    return command + "".join(f"runs={word}\n" for word in words)


def test_change_of_the_package_version_is_gated_if_containers_run() -> None:
    assert PACKAGE.plan("installed=1.11.2-1.el7.centos\n" + RUNNING) is None
    assert planned(PACKAGE, "installed=\n").gate is None
    assert planned(PACKAGE, OLD).gate == UPGRADE
    change = planned(PACKAGE, OLD + RUNNING)
    assert change.gates == (UPGRADE, RESTART)
    assert change.consequence == (
        "Docker 1.11.1-1.el7.centos -> 1.11.2-1.el7.centos: "
        "the package restarts Docker, which ends 2 containers: mysql (mysql:5.7.13), registry (registry:2.3.0)"
    )


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize("running", [True, False])
def test_docker_that_hangs_may_have_containers(tmp_path: Path, shell: str, running: bool) -> None:
    systemctl = f"exit {0 if running else 3}"
    state = answer(tmp_path, shell, steps.RUNNING, docker="exit 124", systemctl=systemctl).stdout
    change = planned(PACKAGE, OLD + state)
    assert change.gates == ((UPGRADE, RESTART) if running else (UPGRADE,))
    assert ("ends every container of the host; Docker runs but does not answer" in change.consequence) == running


def test_restart_of_the_service_is_gated_if_it_ends_containers() -> None:
    service = DockerService(package="docker-engine", restart_if_newer=("/etc/docker/daemon.json",))
    older = STATE + "watched=1700000000.0 /etc/docker/daemon.json\n"
    newer = STATE + "watched=1800000050.0 /etc/docker/daemon.json\n"
    assert service.plan(older + RUNNING) is None
    change = planned(service, newer + RUNNING)
    assert (change.summary, change.gate) == ("restart", RESTART)
    assert change.consequence.startswith("the restart ends 2 containers: mysql")
    assert planned(service, newer).gate is None
    stopped = planned(
        service, STATE.replace(LAUNCH, "").replace("=active", "=inactive").replace("=enabled", "=disabled")
    )
    assert (stopped.summary, stopped.gate) == ("enable, start", None)


def test_service_older_than_its_package_is_restarted() -> None:
    assert SERVICE.plan(STATE) is None
    assert planned(SERVICE, OUTDATED).diff == (
        "-configuration: older than package docker-engine\n+configuration: current\n"
    )


def test_service_with_other_options_than_its_unit_is_restarted() -> None:
    assert SERVICE.plan(STATE + process("-H fd://", "-H", "fd://") + RUNNING) is None
    change = planned(SERVICE, STATE + process("-H fd:// --debug", "-H", "fd://") + RUNNING)
    assert (change.summary, change.gates) == ("restart", (RESTART, ACTIVATE))
    assert change.diff == "-process, options: -H fd://\n+process, options: -H fd:// --debug (its unit)\n"


def test_options_of_a_foreign_drop_in_do_not_restart_docker() -> None:
    wider = process("-H fd:// -H tcp://0.0.0.0:2375", "-H", "fd://")
    assert SERVICE.plan(STATE + wider + FOREIGN) is None
    assert SERVICE.plan(STATE + wider) is not None  # without a foreign drop-in the options of the unit count
    accepting = DockerService(package="docker-engine", allowed_drop_ins=("tcp.conf",))
    assert accepting.plan(STATE + wider + FOREIGN) is not None


def test_restart_that_activates_a_foreign_drop_in_is_gated() -> None:
    consequence = f"the restart activates {DROP_IN}, which the runbook did not write"
    idle = planned(SERVICE, OUTDATED + FOREIGN)
    assert (idle.gate, idle.consequence) == (ACTIVATE, consequence)
    busy = planned(SERVICE, OUTDATED + FOREIGN + RUNNING)
    assert set(busy.gates) == {RESTART, ACTIVATE}
    assert consequence in busy.consequence
    known = f"dropin=1800000050.0 no {REGISTRY_DROP_IN}\ndropin=1800000050.0 yes /usr/lib/systemd/system/x.conf\n"
    assert planned(SERVICE, OUTDATED + known).gate is None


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
    assert "docker.socket" in socket.probe()
    assert "docker.socket.service" not in socket.probe()
    assert "/etc/docker/daemon.json" in paths.probe()


# restarts, one host at a time


class FakeHosts:
    """Hosts of which node1 runs no container. `rolling` checks one host after the other until one has not recovered."""

    mode = Mode.APPLY
    site = registry_site()

    def __init__(self, *names: str) -> None:
        self.names = names
        self.checked: list[tuple[str, bool]] = []

    def __iter__(self) -> Any:
        return iter([host for host in self.site.hosts if host.name in self.names])

    def __len__(self) -> int:
        return len(self.names)

    def only(self, *names: str) -> FakeHosts:
        chosen = FakeHosts(*names)
        chosen.checked = self.checked
        return chosen

    def run(self, *_: Any, **__: Any) -> dict[str, Output]:
        return {name: Output("" if name == "node1" else RUNNING, "", 0) for name in self.names}

    def apply(self, *_: Any) -> list[Any]:
        assert self.names == ("node1",)
        return []

    def rolling(self, steps: Any, *, until: Any, **_: Any) -> list[Any]:
        for host in self:
            outcome: CheckOutcome = until(host)
            self.checked.append((host.name, outcome.holds))
            if not outcome.holds:
                break
        return []


@pytest.mark.parametrize("recovered", [True, False])
def test_next_docker_is_restarted_once_the_workload_has_recovered(
    monkeypatch: pytest.MonkeyPatch, recovered: bool
) -> None:
    monkeypatch.setattr(steps, "daemon_states", lambda hosts: dict.fromkeys(hosts.names, DaemonState()))
    monkeypatch.setattr(DockerSnapshot, "recovered", lambda *_: CheckOutcome(recovered, ""))
    hosts = FakeHosts("node1", "node2", "node3")
    steps.apply_with_restarts(hosts, (steps.install(hosts.site),))  # type: ignore[arg-type]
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
