"""Findings about containers, from the logs, disks and exits of a host."""

from __future__ import annotations

import subprocess
from unittest.mock import MagicMock

import pytest
from docker_payloads import recorded
from mesos_site import site

from runbook.errors import HostUnreachable
from runbook.remote.hosts import Output
from runbook.services.common.daemon.directories import _END
from runbook.services.docker.diagnose import KNOWN, LAST_START, explain, findings, question
from runbook.services.docker.known_failures import OF_DAEMON, OF_STARTS


def causes(text: str) -> list[str]:
    return [finding.cause for finding in findings("node1", Output(text, "", 0))]


def test_the_directories_are_those_of_the_running_slave() -> None:
    hosts = MagicMock()
    slave = "launch=read\nruns=mesos-slave\nruns=--work_dir=/data/work\nenviron=MESOS_LOG_DIR /data/log\n"
    hosts.run.return_value = hosts.only().run.return_value = {"node1": Output(f"{slave}{_END}docker=yes\n", status=0)}
    assert not list(explain(site(), hosts))
    script = hosts.only().run.call_args.args[0]
    assert "usage /data/work" in script
    assert "/data/log/mesos-slave.INFO" in script


def test_docker_is_diagnosed_even_if_the_slave_is_unknown() -> None:
    hosts = MagicMock()
    hosts.run.return_value = hosts.only().run.return_value = {"node1": Output("docker=absent\n", status=0)}
    expected = ["Docker is not installed", "the slave's directories are unknown"]
    assert [finding.cause for finding in explain(site(), hosts)] == expected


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
    assert question(site()).count(" -e ") == len(KNOWN) + len(OF_STARTS)


_FILE = "unable to configure the Docker daemon with file /etc/docker/daemon.json: "
_DRIVER = "Error starting daemon: error initializing graphdriver: "


@pytest.mark.parametrize(
    ("line", "name"),
    [
        (f"{_FILE}the following directives are specified both as a flag and in the configuration file:", "set twice"),
        (f"{_FILE}invalid character '}}' looking for beginning of object key string", "invalid daemon.json"),
        (f"{_FILE}the following directives don't match any configuration option: x", "invalid daemon.json"),
        ("Status: unknown flag: --old", "unknown flag"),
        ("failed to start daemon: failed to set log opts: logger: no log driver named 'x' is", "log settings"),
        (f"{_DRIVER}/var/lib/docker contains several valid graphdrivers: overlay, overlay2", "several storage drivers"),
        (f"{_DRIVER}driver not supported", "storage driver"),
        (f"{_DRIVER}mkdir /var/lib/docker/overlay2: no space left on device", "disk full"),
        ("Error starting daemon: pid file found, ensure docker is not running or delete", "another daemon"),
        ("failed to load listeners: no sockets found via socket activation", "no socket unit"),
        ("Error starting daemon: Error initializing network controller: list bridge addresses failed", "network"),
        ("Error starting daemon: Devices cgroup isn't mounted", "cgroups"),
        ("Error starting daemon: Error loading key file /etc/docker/key.json: unable to decode", "empty key"),
    ],
)
def test_daemon_that_ended_has_one_cause(line: str, name: str) -> None:
    (known,) = (known for known in OF_DAEMON if known.name == name)
    assert causes(f"docker=Cannot connect\ndaemon=Starting Docker...\ndaemon={line}\n") == [known.cause]


def test_unknown_end_of_the_daemon_shows_its_log() -> None:
    (finding,) = findings("node1", Output("docker=\ndaemon=panic: something new\n", "", 0))
    assert finding.evidence == "no answer within 30 s\npanic: something new"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("line=devmapper: Thin Pool has 812 free data blocks which is less than minimum", "thin pool"),
        ("line=mkdir /sys/fs/cgroup/memory/docker/ab: cannot allocate memory", "memory cgroups"),
        ("disk=40 /\ninodes=100 /", "the disk is nearly full"),
        ("end=137 true 2026-11-25T01:08:46Z 0 /mesos-a", "the host ran out of memory"),
    ],
)
def test_running_daemon_that_starts_no_container_has_a_cause(text: str, cause: str) -> None:
    (found,) = causes(f"docker=yes\n{text}\n")
    assert cause in found


def test_warning_of_a_healthy_daemon_is_no_finding() -> None:
    line = 'msg="failed to retrieve docker-init version: exec: "docker-init": executable file not found in $PATH"'
    assert causes(f"docker=yes\nline={line}\n") == []


def test_log_has_the_start_before_one_that_just_began() -> None:
    log = "Starting Docker\\nold cause\\nStarting Docker\\ncause\\nStarting Docker\\n"
    script = f"journalctl() {{ printf '{log}'; }}\n{LAST_START}"
    done = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines() == ["Starting Docker", "cause", "Starting Docker"]
