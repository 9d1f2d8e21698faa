"""Findings about containers, from the logs, disks and exits of a host."""

from __future__ import annotations

import pytest
from docker_payloads import recorded
from mesos_site import site

from runbook.errors import HostUnreachable
from runbook.remote.hosts import Output
from runbook.services.docker.diagnose import KNOWN, findings, question


def causes(text: str) -> list[str]:
    return [finding.cause for finding in findings("node1", Output(text, "", 0))]


def test_killed_by_the_kernel_differs_from_a_requested_stop() -> None:
    """Both end with 137."""
    (finding,) = findings("node1", recorded("diagnosis.txt"))
    assert "exceeded its memory limit" in finding.cause
    assert finding.evidence == "mesos-oom ended with 137 at 2026-11-25T01:08:46Z, at a limit of 8 MB"
    assert "raise `mem`" in finding.hint


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("None of the enabled containerizers (mesos) could create a container", "no containerizer for Docker"),
        ("Terminating executor x because it did not register within 1mins", "executor registered too late"),
        ("iptables failed: ... : iptables: No chain/target/match by that name.", "chains of the firewall are gone"),
        ("Bind for 0.0.0.0:8401 failed: port is already allocated", "port taken by something else"),
        ("write /var/lib/docker/tmp/x: No space left on device", "disk nearly full"),
        ("write /var/lib/docker/tmp/x: no space left on device", ""),  # no line of Mesos
    ],
)
def test_known_failures_are_found_in_the_logs(line: str, name: str) -> None:
    assert causes(f"docker=yes\nline={line}\n") == [known.cause for known in KNOWN if known.name == name]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("docker=absent\n", "Docker is not installed"),
        ("docker=Cannot connect to the Docker daemon.\n", "Docker does not answer"),
        ("docker=yes\ndisk=97 /var/lib/docker\nexited=3\n", "the disk is nearly full"),
        ("docker=yes\nloop=yes\n", "Docker keeps images and containers in loop files"),
        ("docker=yes\ndisk=10 /\nexited=80\n", "exited containers accumulate"),
    ],
)
def test_state_of_docker_and_its_storage_is_judged(text: str, cause: str) -> None:
    assert causes(text) == [cause]


def test_unreachable_host_is_a_finding() -> None:
    (finding,) = findings("node1", Output(error=HostUnreachable("node1 is down")))
    assert finding.evidence == "node1 is down"


def test_question_has_a_pattern_for_every_known_failure() -> None:
    assert len(KNOWN) == 7
    assert question(site()).count(" -e ") == len(KNOWN)
