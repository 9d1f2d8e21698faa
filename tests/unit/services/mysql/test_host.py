"""The state of the data's host."""

from typing import Any

import pytest

from runbook.engine.hosts import Hosts
from runbook.errors import HostUnreachable, NotFound
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import AllContainers, ContainerDetails, InspectedContainer, ListedContainer
from runbook.hosts.facts.files import DirectoryEntries
from runbook.hosts.facts.images import ImageDetails, InspectedImage
from runbook.services.mysql.host import DataHost, MySqlContainer
from tests.support.models.host import ModelHost, on_models
from tests.support.samples.mysql_site import site

NEVER = "0001-01-01T00:00:00Z"


def container(id: str, name: str, volumes: list[str], port: int = 0, task: str = "", **state: Any) -> dict[str, Any]:
    usual = {"Running": True, "ExitCode": 0, "OOMKilled": False, "StartedAt": "2016-08-03T07:30:00.5Z"}
    variables = [f"MESOS_TASK_ID={task}", "MARATHON_APP_ID=/mysql", "MYSQL_ROOT_PASSWORD=heron-under-ice"]
    return {
        "Id": id,
        "Name": f"/{name}",
        "State": usual | {"FinishedAt": NEVER} | state,
        "Config": {"Image": "mysql:5.7.13", "Env": variables if task else None},
        "HostConfig": {"PortBindings": {"3306/tcp": [{"HostPort": str(port)}]} if port else None},
        "Mounts": [{"Source": path, "RW": True} for path in volumes],
    }


VOLUMES = ["/opt/mysql", "/var/lib/mesos/slaves/S4", ""]
RUNNING = container(
    "771b0ba79c3d0000", "mesos-S4.fd", VOLUMES, 8290, "mysql.1", StartedAt="2016-08-03T07:32:16.123456789Z"
)
KILLED = {"Running": False, "ExitCode": 137, "OOMKilled": True, "FinishedAt": "2016-08-03T07:31:00.5Z"}
ENDED = container("3fcc29f529280000", "mesos-S4.fc", ["/opt/mysql"], 8291, "mysql.0", **KILLED)
BY_HAND = container("aaaa29f529280000", "by-hand", ["/opt"])


def model(*containers: dict[str, Any], removed: tuple[str, ...] = ()) -> ModelHost:
    details = {inspected["Id"]: ContainerDetails(inspected) for inspected in containers}
    given = {
        AllContainers: tuple(ListedContainer(id, *[""] * 6) for id in (*details, *removed)),
        InspectedContainer: lambda fact: details.get(fact.id),
        InspectedImage: ImageDetails({"Config": {}}),
    }
    return ModelHost(given=given).mkdir("/opt/mysql/mysql").mkdir(f"/opt/mysql/{site().mysql.database}")


def read(*containers: dict[str, Any]) -> DataHost:
    return DataHost.read(site(), model(*containers).facts())


def test_containers_are_read_with_their_tasks() -> None:
    host = read(ENDED, RUNNING, BY_HAND)
    assert (host.docker, host.image, host.directory, host.database) == (True, True, "initialised", True)
    newest, oldest = host.of_app(site())
    assert newest == MySqlContainer(
        id="771b0ba79c3d0000",
        name="mesos-S4.fd",
        image="mysql:5.7.13",
        running=True,
        exit_code=0,
        out_of_memory=False,
        started="2016-08-03T07:32:16.123456789Z",
        finished="0001-01-01T00:00:00Z",
        ports=(8290,),
        volumes=("/opt/mysql", "/var/lib/mesos/slaves/S4"),
        task="mysql.1",
        app="/mysql",
    )
    assert newest.status == "running since 2016-08-03 07:32:16"
    assert oldest.status == "exited with 137, out of memory at 2016-08-03 07:31:00"
    assert host.of_task("mysql.1") is newest
    with pytest.raises(NotFound, match=r"no container of the task mysql\.9"):
        host.of_task("mysql.9")


def test_running_containers_on_a_directory_are_found() -> None:
    host = read(RUNNING, ENDED, BY_HAND)
    assert [container.name for container in host.on_directory("/opt/mysql")] == ["mesos-S4.fd", "by-hand"]
    assert [container.name for container in host.on_directory("/opt/my")] == ["by-hand"]


def test_read_only_and_temporary_volumes_do_not_count() -> None:
    """Docker 20.10.24, of `-v /:/rootfs:ro -v /a:/d:rw,z --mount type=bind,source=/b,target=/m --mount
    type=bind,source=/c,target=/r,readonly --mount type=tmpfs,target=/t`, has /a, /b and an empty one writable."""
    mounts = {"/": False, "/a": True, "/b": True, "/c": False, "": True}
    host = read(BY_HAND | {"Mounts": [{"Source": path, "RW": writable} for path, writable in mounts.items()]})
    assert [container.volumes for container in host.containers] == [("/a", "/b")]
    assert host.on_directory("/opt/mysql") == ()


def test_missing_answers_are_a_problem(monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: Unknown("no route", HostUnreachable("no route to node2")))
    assert str(DataHost.ask(Hosts.of(site())).problem) == "no route to node2"
    for kind in (DirectoryEntries, InspectedContainer, InspectedImage):
        host = model(RUNNING)
        host.given[kind] = Unknown("out of luck")
        on_models(monkeypatch, lambda name, host=host: host)
        assert "out of luck" in str(DataHost.ask(Hosts.of(site())).problem)


def test_no_password_is_shown_and_a_removed_container_is_left_out() -> None:
    host = DataHost.read(site(), model(RUNNING, removed=("removed-meanwhile",)).facts())
    assert [container.task for container in host.containers] == ["mysql.1"]
    assert "heron" not in repr(host)


@pytest.mark.parametrize("docker", [None, Unknown("Cannot connect to the Docker daemon")])
def test_directory_is_read_on_a_host_without_docker(docker: Unknown | None) -> None:
    host = ModelHost(given={AllContainers: docker})
    assert DataHost.read(site(), host.facts()) == DataHost(directory="absent")
    assert DataHost.read(site(), host.mkdir("/opt/mysql").facts()).directory == "empty"
    assert DataHost.read(site(), host.write("/opt/mysql/x", "").facts()).directory == "foreign"


def test_a_hung_docker_is_not_one_without_containers(monkeypatch: pytest.MonkeyPatch) -> None:
    host = ModelHost(given={AllContainers: Unknown("it hangs")}).unit("docker", 7).run(7, "/usr/bin/dockerd")
    on_models(monkeypatch, lambda name: host)
    assert "could not ask Docker: it hangs" in str(DataHost.ask(Hosts.of(site())).problem)


def test_a_container_with_a_range_of_host_ports_is_read() -> None:
    ranged = BY_HAND | {"HostConfig": {"PortBindings": {"80/tcp": [{"HostPort": "8000-8010"}]}}}
    assert [container.name for container in read(ranged).containers] == ["by-hand"]
