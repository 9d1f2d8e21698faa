"""Each fact on the answers of real programs: recorded ones, and those of this machine's grep and /proc."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

import pytest
from docker_payloads import CONTAINERS, recorded
from given_facts import of_centos7, printing, unit_shown
from local_host import PRESENT, LocalHost

import runbook
from runbook.facts import Found, HostFacts, Missing, Unknown
from runbook.facts.containers import InspectedContainer, RunningContainers
from runbook.facts.docker import DockerInfo
from runbook.facts.fact import Fetched
from runbook.facts.files import FileText
from runbook.facts.host import FactBatch
from runbook.facts.listeners import ListeningSockets
from runbook.facts.packages import RpmVersion
from runbook.facts.processes import Processes
from runbook.facts.system import ReaderId
from runbook.facts.units import Unit


@pytest.fixture(params=PRESENT)
def here(request: pytest.FixtureRequest, tmp_path: Path) -> HostFacts:
    return LocalHost(request.param, tmp_path).facts()


def test_the_released_function_of_this_name_still_works() -> None:
    assert runbook.facts("a=1\nb=x=y\n") == {"a": "1", "b": "x=y"}


# files and processes


def test_files_are_found_empty_missing_or_unknown(here: HostFacts, tmp_path: Path) -> None:
    texts = {"plain": "a\n\nb", "empty": "", "a name: $(x) *": f"{tmp_path}/empty\0\u51b0\n", "-e": "option"}
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "link").symlink_to("plain")
    (tmp_path / "dangling").symlink_to("none")
    names = (*texts, "link", "dangling", "none", "plain/below", ".")
    asked = {name: FileText(f"{tmp_path}/{name}") for name in names}
    here.load(asked.values())
    assert {name: here.value(asked[name]).text for name in (*texts, "link")} == texts | {"link": texts["plain"]}
    assert [here[asked[name]] for name in ("dangling", "none", "plain/below")] == [Missing()] * 3
    assert here[asked["."]] == Unknown(f"{tmp_path}/.: Is a directory")


def test_a_process_has_its_parent_and_environment(here: HostFacts, tmp_path: Path) -> None:
    (tmp_path / "a) S 1 (b").symlink_to("/bin/cat")
    with subprocess.Popen(tmp_path / "a) S 1 (b", stdin=subprocess.PIPE, env={"A": "b=c\nd"}) as child:
        process, parent, *_ = here.value(Processes()).lineage(child.pid)
    assert (process.environment, parent.pid) == ({"A": "b=c\nd"}, os.getpid())
    assert here[ReaderId()] == Found(os.geteuid())


# programs of CentOS 7


@pytest.mark.parametrize("recording", ["systemd-219-19", "systemd-219-78"])
def test_units_of_systemd_219(recording: str) -> None:
    units = [Unit(name) for name in ("demo", "idle", "nosuch", "crash", "fails", "bad")]
    host = printing({Unit: of_centos7(recording, "systemctl show -p Id,LoadState,ActiveState,SubState")})
    host.load(units)
    stopped = {unit.name: state.is_stopped for unit in units if (state := host.value(unit))}
    assert stopped == {"demo": False, "idle": True, "crash": False, "fails": True, "bad": True}
    assert host[Unit("nosuch")] == Missing()


def test_a_unit_that_runs_without_its_file_is_not_missing() -> None:
    assert not printing({Unit: unit_shown("active", "not-found")}).value(Unit("marathon")).is_stopped


def test_a_unit_at_which_systemctl_gives_up_hides_no_other() -> None:
    def show(batch: FactBatch) -> Fetched:
        if "job.timer" in batch.arguments:
            return of_centos7("systemd-219-78", "systemctl show -p Id,ActiveState,MainPID job.timer")
        return unit_shown("active")

    host = printing({Unit: show})
    host.load([Unit("job.timer"), Unit("docker")])
    assert host[Unit("job.timer")] == Unknown("systemd exited with status 1")
    assert host.value(Unit("docker")).active == "active"


def test_packages_are_installed_or_missing() -> None:
    host = printing({RpmVersion: Fetched(1, "mesos 0.28.0-2.0.16\npackage marathon is not installed\n")})
    host.load([RpmVersion("mesos"), RpmVersion("marathon")])
    assert (host[RpmVersion("mesos")], host[RpmVersion("marathon")]) == (Found("0.28.0-2.0.16"), Missing())


def test_a_broken_database_of_rpm_does_not_mean_not_installed() -> None:
    broken = of_centos7("rpm-4.11.3-broken-database", "rpm -q mesos")
    assert broken.out == "package mesos is not installed\n"
    cause = "error: cannot open Packages database in /var/lib/rpm"
    assert printing({RpmVersion: broken})[RpmVersion("mesos")] == Unknown(cause)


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
