"""Facts on the recorded answers of real programs: ss and Docker."""

import json

from runbook.hosts.facts import Found, Missing, Unknown
from runbook.hosts.facts.containers import InspectedContainer, RunningContainers
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.facts.listeners import ListeningSockets
from runbook.hosts.facts.units import Unit
from tests.support.models.given_facts import of_centos7, printing
from tests.support.recorded.docker import CONTAINERS, recorded

# programs of CentOS 7


def test_a_udp_socket_is_told_by_its_state() -> None:
    sockets = printing({ListeningSockets: of_centos7("ss-3.10", "ss -lntup")}).value(ListeningSockets())
    assert [(socket.protocol, socket.address, socket.port) for socket in sockets] == [
        ("udp", "*", 514),
        ("tcp", "127.0.0.1", 5050),
        ("tcp", "*", 2181),
        ("tcp", "::ffff:127.0.0.1", 3888),
        ("tcp", "::", 8080),
    ]
    assert sockets[0].owners == {614: "python2.7"}


# Docker


def test_a_container_that_ended_meanwhile_hides_no_other() -> None:
    """Docker 1.11.1, api/client/inspect.go, inspectElements: `break` at the first that is not there."""
    first, last = CONTAINERS["registry"], CONTAINERS["page"]

    def inspect(batch: FactBatch) -> Fetched:
        if "gone" in batch.arguments:
            return Fetched(1, json.dumps([first]), "Error: No such container: gone\n")
        return Fetched(0, json.dumps([last]))

    host = printing({InspectedContainer: inspect})
    asked = [InspectedContainer(name) for name in (first["Id"], "gone", last["Id"])]
    host.load(asked)
    assert [details and details.pid for details in map(host.value, asked)] == [
        first["State"]["Pid"],
        None,
        last["State"]["Pid"],
    ]


def test_a_missing_image_may_be_named_in_another_spelling() -> None:
    fetched = Fetched(1, "[]\n", "Error response from daemon: No such image: centos:latest\n")
    assert printing({InspectedImage: fetched}).value(InspectedImage("centos")) is None


def test_docker_info_has_proxies_and_warnings_of_either_stream() -> None:
    text = recorded("info.txt").stdout
    assert not printing({DockerInfo: Fetched(0, text)}).value(DockerInfo()).has_proxy
    fetched = Fetched(0, f"{text} HTTP Proxy: http://proxy:3128\n", "WARNING: No swap limit support\n")
    report = printing({DockerInfo: fetched}).value(DockerInfo())
    assert (report.has_proxy, report.warnings) == (True, ("IPv4 forwarding is disabled", "No swap limit support"))


def test_a_client_without_its_daemon_gives_the_cause() -> None:
    fetched = Fetched(1, "Client:\n\nServer:\nERROR: Cannot connect\n", "errors pretty printing info")
    assert printing({DockerInfo: fetched})[DockerInfo()] == Unknown("Cannot connect")


def test_a_heading_without_rows_is_no_container() -> None:
    heading = recorded("ps.txt").stdout.partition("\n")[0]
    assert printing({RunningContainers: Fetched(0, heading)})[RunningContainers()] == Found(())


def test_a_host_without_systemd_has_no_unit() -> None:
    assert printing({Unit: Fetched(0, "none\n")})[Unit("docker")] == Missing()
