"""Reports on containers: what Docker prints."""

import pytest

from runbook.errors import HostUnreachable
from runbook.hosts.facts import Unknown
from runbook.services.registry.container import ContainerReport
from tests.support.models.containers import with_containers, without_docker
from tests.support.models.host import ModelHost
from tests.support.samples.registry_site import inspected, site

NODE = site().hosts[0]


def read(host: ModelHost) -> ContainerReport:
    return ContainerReport.read(NODE, "registry", host.facts())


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
