"""Reports on containers: what Docker prints, and why a container does not serve its port."""

from __future__ import annotations

from typing import Any

import pytest
from container_hosts import listening, with_containers, without_docker
from model_host import ModelHost
from registry_site import inspected, site

from runbook.errors import HostUnreachable
from runbook.facts import Unknown
from runbook.facts.containers import ContainerLog
from runbook.facts.listeners import ListeningSockets
from runbook.findings import Finding
from runbook.services.registry.container import ContainerReport

NODE = site().hosts[0]


def read(host: ModelHost) -> ContainerReport:
    return ContainerReport.read(NODE, "registry", host.facts())


def report(port: int = 8600, **state: Any) -> ContainerReport:
    """A report on a registry that is published at a port."""
    return read(with_containers(inspected("registry", port, 5000, {}, **state), log=["panic: broken"]))


def fault(container: ContainerReport) -> Finding:
    finding = container.fault("registry", "7.3", 8600, 5000, "registry:2.3.0")
    assert finding is not None
    return finding


def test_the_output_of_docker_is_read() -> None:
    container = inspected("registry", 8600, 5000, {"A": "b=c"})
    result = read(with_containers(container, log=["first", "second = 2"]))
    assert (result.running, result.status, result.published(5000)) == (True, "running", (8600,))
    assert (result.environment, result.log) == ({"A": "b=c"}, ("first", "second = 2"))


@pytest.mark.parametrize(
    ("host", "problem", "hint"),
    [
        (without_docker(), "Docker does not answer: it is not installed", "run chapter 5"),
        (with_containers(), "there is no container registry", None),
        (with_containers({"Id": "registry0", "Name": "/registry-web"}), "there is no container registry", None),
        (without_docker(Unknown("no route", HostUnreachable("no route", "check"))), "no route", "check"),
    ],
)
def test_a_missing_report_has_a_reason(host: ModelHost, problem: str, hint: str | None) -> None:
    result = read(host)
    assert (result.problem, result.hint, result.running) == (problem, hint, False)


def test_an_unknown_log_and_unknown_listeners_leave_the_rest_of_a_report() -> None:
    host = with_containers(inspected("registry", 8600, 5000, {}, Running=False))
    host.given |= {ContainerLog: Unknown("no reading"), ListeningSockets: Unknown("not found")}
    finding = fault(read(host))
    assert finding.cause == "registry: container not running"
    assert "the log is unknown: no reading" in finding.evidence
    assert "unknown whether a process holds port 8600: could not ask ss: not found" in finding.evidence


def test_a_running_container_at_its_port_has_no_fault() -> None:
    assert report().fault("registry", "7.3", 8600, 5000, "registry:2.3.0") is None


def test_a_stopped_container_is_reported_with_its_log() -> None:
    finding = fault(report(Running=False, Status="exited", ExitCode=2))
    assert (finding.subject, finding.cause) == ("node1", "registry: container not running")
    assert finding.evidence == "registry: exited, exit status 2\npanic: broken"


def test_a_restarting_container_is_not_running() -> None:
    assert fault(report(Restarting=True)).cause == "registry: container not running"


def test_another_port_is_reported() -> None:
    finding = fault(report(port=8601))
    assert finding.cause == "registry: container published at another port"
    assert finding.evidence == "registry is published at 8601, expected 8600"


@pytest.mark.parametrize(
    ("image", "name", "hint"),
    [
        ("registry:2.2.0", "lonely_bohr", "run section 7.3, which takes it over"),
        ("nginx:1.9", "web", "stop it (docker stop web)"),
        ("registry:2.3.0", "mesos-4c-S1.f", "restart its app in `runbook board`"),
    ],
)
@pytest.mark.parametrize("own", [[{"Name": "/registry", "State": {"Status": "created"}}], []])
def test_a_container_that_uses_the_port_is_reported(own: list[Any], image: str, name: str, hint: str) -> None:
    other = inspected(name, 8600, 5000, {}) | {"Config": {"Image": image}}
    finding = fault(read(listening(with_containers(other, *own), 8600, 5, "docker-proxy")))
    assert finding.cause == "registry: port used by another container"
    assert hint in finding.hint


def test_a_process_that_uses_the_port_is_reported() -> None:
    finding = fault(read(listening(with_containers(), 8600, 812, "/usr/bin/nginx")))
    assert finding.cause == "registry: port used by another process"
    assert finding.evidence == "port 8600: pid 812 (/usr/bin/nginx)"


def test_a_missing_container_is_reported() -> None:
    finding = fault(read(with_containers()))
    assert (finding.cause, finding.hint) == ("registry: container missing", "run section 7.3")


def test_a_silent_docker_is_reported() -> None:
    finding = fault(read(without_docker(Unknown("no daemon"))))
    assert (finding.cause, finding.hint) == ("registry: container could not be inspected", "run chapter 5")
