"""Daemons in containers are found, with their mounts; tasks of Mesos are not."""

import pytest

from runbook.services.common.daemon.launch import LaunchQuery
from tests.support.models.docker import run_in_container, running_docker, silenced
from tests.support.models.host import ModelHost

QUERY = LaunchQuery("mesos-master", "mesos-master")
MOUNTS = {"/var/lib": "/srv/lib", "/var/lib/mesos/": "/srv/master"}


def master(**container: object) -> ModelHost:
    return run_in_container(running_docker(), "boss", 40, "mesos-master", "--quorum=2", **container)


@pytest.mark.parametrize("ports", [None, {5050: 5050}])
def test_a_daemon_in_a_container_has_its_name_and_no_unit(ports: dict[int, int] | None) -> None:
    launch = QUERY.read(master(ports=ports).facts())
    assert (launch.process.pid, launch.process.container, launch.process.unit) == (40, "boss", "")
    assert launch.lost(".*") == []


@pytest.mark.parametrize(
    ("path", "expected"),
    [("/var/lib/mesos", "/srv/master"), ("/var/lib/mesos2/log", "/srv/lib/mesos2/log"), ("/var/log", None)],
)
def test_a_path_leads_through_the_innermost_mount(path: str, expected: str | None) -> None:
    assert QUERY.read(master(mounts=MOUNTS).facts()).process.host_path(path) == expected


def test_the_client_of_a_unit_is_not_the_daemon() -> None:
    host = master().run(30, "/usr/bin/docker", "run", "--name", "boss", "image").unit("mesos-master", 30)
    assert QUERY.read(host.facts()).process.container == "boss"


def test_a_daemon_on_the_host_goes_first() -> None:
    process = QUERY.read(master().run(50, "/usr/sbin/mesos-master").facts()).process
    assert (process.pid, process.container, process.host_path("/var")) == (50, "", "/var")


@pytest.mark.parametrize("container", [{"environment": {"MESOS_SANDBOX": "/mnt/mesos/sandbox"}}, {"ports": {}}])
def test_a_task_and_a_container_without_ports_are_not_the_daemon(container: dict[str, object]) -> None:
    assert QUERY.read(master(**container).facts()).process is None


def test_a_docker_that_hangs_leaves_the_daemon_unknown() -> None:
    assert "Docker did not answer" in QUERY.read(silenced(master()).facts()).problem
