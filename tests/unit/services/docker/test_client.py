"""Questions to Docker, on recorded answers of Docker 20.10.24 and a published one of 1.12 with devicemapper."""

import pandas as pd
import pytest

from runbook.engine.hosts import Hosts
from runbook.errors import HostUnreachable
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import ContainerDetails, ContainerLog, InspectedContainer
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.logs import LogLines
from runbook.services.docker import client
from runbook.services.docker.client import EngineInfo
from tests.support.models.given_facts import Printed, on_hosts, printing
from tests.support.models.host import ModelHost, on_models
from tests.support.recorded.docker import NO_DOCKER, recorded, with_a_task
from tests.support.samples.mesos_site import site

# docker info of Docker 1.12 on CentOS 7, as administrators publish it
LOOP = """\
Containers: 7
 Running: 0
Server Version: 1.12.5
Storage Driver: devicemapper
 Pool Name: docker-253:0-440-pool
 Backing Filesystem: xfs
 Data loop file: /var/lib/docker/devicemapper/devicemapper/data
Cgroup Driver: cgroupfs
Docker Root Dir: /var/lib/docker
WARNING: IPv4 forwarding is disabled
"""


def engine(output: Printed) -> EngineInfo:
    return EngineInfo.of(printing({DockerInfo: output})[DockerInfo()])


def test_engine_info_has_version_storage_and_cgroups() -> None:
    info = engine(Fetched(0, recorded("info.txt").stdout))
    assert info.software == {
        "docker": "20.10.24+dfsg1",
        "docker storage": "overlay2 on extfs",
        "docker cgroups": "cgroupfs, v1",
    }
    assert (info.root, info.containers, info.images) == ("/var/lib/docker", "6 of 10", "12")
    assert info.warnings == ("IPv4 forwarding is disabled",)


def test_loop_files_are_a_warning() -> None:
    info = engine(Fetched(0, LOOP))
    assert info.storage == "devicemapper on xfs"
    assert info.warnings[0].startswith("devicemapper stores in loop files")
    assert len(info.warnings) == 2


@pytest.mark.parametrize(
    ("output", "problem"),
    [
        (Fetched(1, "", "Cannot connect to the Docker daemon.\n"), "Cannot connect to the Docker daemon."),
        (NO_DOCKER[DockerInfo], "not installed"),
        (Unknown("node4 is down", HostUnreachable("node4 is down")), "node4 is down"),
    ],
)
def test_engine_that_does_not_answer_has_a_problem(output: Printed, problem: str) -> None:
    assert engine(output) == EngineInfo(problem=problem)


def list_containers(hosts: Hosts) -> pd.DataFrame:
    return client.containers_frame(client.container_records(hosts.examine(client.containers_on)))


def test_containers_have_the_task_of_their_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    on_hosts(monkeypatch, lambda host: with_a_task() if host == "node1" else NO_DOCKER)
    frame = list_containers(Hosts.of(site()))
    assert list(frame["host"]) == ["node1", "node1"]
    assert list(frame["container"].str[:6]) == ["by-han", "mesos-"]
    assert frame["task"].isna().tolist() == [True, False]
    assert frame["task"][1] == "centos-marathon.8d32e198-e86c-11f1-bb89-0242c633644b"
    assert frame["ports"][0] == "0.0.0.0:8600->5000/tcp"
    assert client.containers_frame([]).empty


def test_a_container_that_cannot_be_inspected_is_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    on_hosts(monkeypatch, lambda host: with_a_task() | {InspectedContainer: Fetched(1, "[]", "devmapper: no device")})
    frame = list_containers(Hosts.of(site()).only("node1"))
    assert frame["task"].isna().tolist() == [True, True]


def test_only_logs_of_the_given_containers_are_read(monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def log(fact: ContainerLog) -> LogLines:
        asked.append(fact.id)
        return LogLines((f"07:32:16 of {fact.id} with tiger",))

    details = ContainerDetails({"Config": {"Env": ["API_KEY=tiger"]}})
    on_models(monkeypatch, lambda name: ModelHost(given={ContainerLog: log, InspectedContainer("aaa"): details}))
    running = client.ContainerRecord("node1", "mesos-1", "aaa")
    assert client.last_lines(Hosts.of(site()), [running]) == {running: "07:32:16 of aaa with ***"}
    assert asked == ["aaa"]
