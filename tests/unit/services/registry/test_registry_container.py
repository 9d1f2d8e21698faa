"""Reports on containers: what Docker prints, and why a container does not serve its port."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from registry_site import inspected, site

from runbook.errors import HostUnreachable
from runbook.findings import Finding
from runbook.remote.hosts import Output
from runbook.services.registry.container import ContainerReport, inspect_script

NODE = site().hosts[0]


def read(output: str, name: str = "registry") -> ContainerReport:
    return ContainerReport.read(NODE, name, Output(output, "", 0))


def report(port: int = 8600, output: str = "", **state: Any) -> ContainerReport:
    """A report on a registry that is published at a port."""
    return read(f"{output}container={json.dumps(inspected('registry', port, 5000, {}, **state))}\nlog=panic: broken\n")


def fault(container: ContainerReport) -> Finding:
    finding = container.fault("registry", "7.3", 8600, 5000, "registry:2.3.0")
    assert finding is not None
    return finding


def test_the_output_of_docker_is_read() -> None:
    container = json.dumps(inspected("registry", 8600, 5000, {"A": "b=c"}))
    result = read(f"container={container}\nlog=first\nlog=second = 2\n")
    assert (result.running, result.status, result.published(5000)) == (True, "running", (8600,))
    assert (result.environment, result.log) == ({"A": "b=c"}, ("first", "second = 2"))


@pytest.mark.parametrize(
    ("output", "problem", "hint"),
    [
        (Output("silent=it is not installed\n", "", 0), "Docker does not answer: it is not installed", "run chapter 5"),
        (Output("container=\n", "", 0), "there is no container registry", None),
        (Output('container={"Name": "/registry-web"}\n', "", 0), "there is no container registry", None),
        (Output(error=HostUnreachable("no route", "check")), "no route", "check"),
    ],
)
def test_a_missing_report_has_a_reason(output: Output, problem: str, hint: str | None) -> None:
    result = ContainerReport.read(NODE, "registry", output)
    assert (result.problem, result.hint, result.running) == (problem, hint, False)


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_the_script_runs_without_docker(shell: str, tmp_path: Path) -> None:
    for tool in ("tail", "timeout"):
        (tmp_path / tool).symlink_to(str(shutil.which(tool)))
    done = subprocess.run(
        [str(shutil.which(shell)), "-s"],
        input=inspect_script("it's", 5),
        text=True,
        capture_output=True,
        env={"PATH": str(tmp_path)},
        check=True,
    )
    assert (done.stdout, done.stderr) == ("silent=it is not installed\n", "")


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
@pytest.mark.parametrize("own", ['{"Name": "/registry", "State": {"Status": "created"}}', ""])
def test_a_container_that_uses_the_port_is_reported(own: str, image: str, name: str, hint: str) -> None:
    listener = "listen=8600 5 docker-proxy\n"
    finding = fault(read(f"{listener}published=1 /{name} {image} 8600/5000/tcp \ncontainer={own}\n"))
    assert finding.cause == "registry: port used by another container"
    assert hint in finding.hint


def test_a_process_that_uses_the_port_is_reported() -> None:
    finding = fault(read("listen=8600 812 /usr/bin/nginx\ncontainer=\n"))
    assert finding.cause == "registry: port used by another process"
    assert finding.evidence == "port 8600: pid 812 (/usr/bin/nginx)"


def test_a_missing_container_is_reported() -> None:
    finding = fault(read("container=\n"))
    assert (finding.cause, finding.hint) == ("registry: container missing", "run section 7.3")


def test_a_silent_docker_is_reported() -> None:
    finding = fault(read("silent=no daemon\n"))
    assert (finding.cause, finding.hint) == ("registry: container could not be inspected", "run chapter 5")
