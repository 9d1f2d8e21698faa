"""Findings about containers, from the logs, disks and exits of a host."""

from __future__ import annotations

from dataclasses import replace

import pytest
from mesos_site import site
from model_daemons import install_mesos, start
from model_docker import (
    add_container,
    running_docker,
    silenced,
    stopped_docker,
    without_docker,
)
from model_host import ModelHost, on_models

from runbook.errors import HostUnreachable
from runbook.facts import Unknown
from runbook.facts.disks import Disk, DiskSpace
from runbook.facts.logs import JournalLines, LogEnd, LogLines
from runbook.facts.units import Unit
from runbook.findings import Finding
from runbook.remote.hosts import Hosts
from runbook.services.docker.diagnose import KNOWN, explain, findings, last_starts
from runbook.services.docker.known_failures import OF_DAEMON


def disk(used: int = 30, inodes: int = 1) -> DiskSpace:
    return DiskSpace("/", "xfs", 100, used, 100 - used, 100, 100 - inodes)


def described(host: ModelHost, *journal: str, space: DiskSpace | Unknown | None = None) -> ModelHost:
    host.given |= {JournalLines: LogLines(journal), LogEnd: None, Disk: disk() if space is None else space}
    return host


def ended(host: ModelHost, count: int) -> ModelHost:
    for number in range(count):
        add_container(host, f"mesos-{number}", ExitCode=0)
    return host


def killed(name: str, memory: int) -> ModelHost:
    end = {"ExitCode": 137, "OOMKilled": True, "FinishedAt": "2026-11-25T01:08:46.376286342Z"}
    return described(add_container(running_docker(), name, memory=memory, **end))


def found_on(host: ModelHost) -> list[Finding]:
    return list(findings(site(), host.facts()))


def causes(host: ModelHost) -> list[str]:
    return [finding.cause for finding in found_on(host)]


def test_the_directories_are_those_of_the_running_slave() -> None:
    host = install_mesos(described(running_docker()), "mesos-slave")
    start(host, "mesos-slave", ["--work_dir=/data/work"], {"MESOS_LOG_DIR": "/data/log"})
    assert not causes(host)
    host.given[Disk("/data/work")] = replace(disk(97), mount="/data")
    host.given[LogEnd("/data/log/mesos-slave.INFO", 1_000_000)] = LogLines(
        ("Bind for 0.0.0.0:1 failed: port is already allocated",)
    )
    port_taken = next(known.cause for known in KNOWN if known.name == "port taken by something else")
    assert causes(host) == [port_taken, "the disk is nearly full"]


def test_docker_is_diagnosed_even_if_the_slave_is_unknown() -> None:
    host = described(without_docker())
    host.given[Unit("mesos-slave")] = Unknown("no bus")
    assert causes(host) == ["Docker is not installed", "the slave's directories are unknown"]


def test_an_unknown_disk_hides_no_other_finding() -> None:
    first, *others = causes(described(without_docker(), space=Unknown("df hangs")))
    assert (first, others[-1]) == ("Docker is not installed", "the free space of /var/lib/docker is unknown")


def test_killed_by_the_kernel_differs_from_a_requested_stop() -> None:
    """Both end with 137."""
    (finding,) = found_on(add_container(killed("mesos-oom", 8388608), "mesos-stopped", memory=33554432, ExitCode=137))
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
    assert causes(described(running_docker(), line)) == [known.cause for known in KNOWN if known.name == name]


@pytest.mark.parametrize(
    ("host", "cause"),
    [
        (described(without_docker()), "Docker is not installed"),
        (described(stopped_docker()), "Docker does not answer"),
        (described(ended(running_docker(), 3), space=disk(97)), "the disk is nearly full"),
        (
            described(running_docker(reports={"Data loop file": "/data"})),
            "Docker keeps images and containers in loop files",
        ),
        (described(ended(running_docker(), 80)), "exited containers accumulate"),
    ],
)
def test_state_of_docker_and_its_storage_is_judged(host: ModelHost, cause: str) -> None:
    assert causes(host) == [cause]


def test_unreachable_host_is_a_finding(monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: Unknown("node1 is down", HostUnreachable("node1 is down")))
    (finding,) = explain(site(), Hosts.of(site()).only("node1"))
    assert finding.evidence == "node1 is down"


def test_every_selected_failure_of_mesos_exists() -> None:
    assert len(KNOWN) == 7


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
    assert causes(described(stopped_docker(), "Starting Docker...", line)) == [known.cause]


def test_unknown_end_of_the_daemon_shows_its_log() -> None:
    (finding,) = found_on(described(silenced(running_docker()), "panic: something new"))
    assert finding.evidence == "Docker did not answer within 30 s\npanic: something new"


@pytest.mark.parametrize(
    ("host", "cause"),
    [
        (
            described(running_docker(), "devmapper: Thin Pool has 812 free data blocks which is less than minimum"),
            "thin pool",
        ),
        (
            described(running_docker(), "mkdir /sys/fs/cgroup/memory/docker/ab: cannot allocate memory"),
            "memory cgroups",
        ),
        (described(running_docker(), space=disk(40, inodes=100)), "the disk is nearly full"),
        (killed("mesos-a", 0), "the host ran out of memory"),
    ],
)
def test_running_daemon_that_starts_no_container_has_a_cause(host: ModelHost, cause: str) -> None:
    (found,) = causes(host)
    assert cause in found


def test_warning_of_a_healthy_daemon_is_no_finding() -> None:
    line = 'msg="failed to retrieve docker-init version: exec: "docker-init": executable file not found in $PATH"'
    assert causes(described(running_docker(), line)) == []


def test_log_has_the_start_before_one_that_just_began() -> None:
    host = described(ModelHost(), "Starting Docker", "old cause", "Starting Docker", "cause", "Starting Docker")
    assert last_starts(host.facts()) == ["Starting Docker", "cause", "Starting Docker"]
