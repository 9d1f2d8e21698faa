"""A program that fails, hangs or prints nothing makes its own fact unknown, and no step plans from that."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest
from fleet import Fleet
from given_facts import files_shown, printing
from local_host import LocalHost, write_program
from scripts_sent import kinds

from runbook.errors import ApplyFailed
from runbook.facts import Fact, FactUnknown, Found, Unknown
from runbook.facts.containers import InspectedContainer, RunningContainers
from runbook.facts.docker import DockerInfo
from runbook.facts.fact import AnyFact, Fetched
from runbook.facts.files import FileText
from runbook.facts.images import InspectedImage
from runbook.facts.listeners import ListeningSockets
from runbook.facts.packages import RpmVersion
from runbook.facts.processes import Processes
from runbook.facts.system import ReaderId
from runbook.facts.units import Unit
from runbook.remote.engine import fetching
from runbook.remote.modes import Mode, Status
from runbook.services.common.daemon.steps import BlockUnitStart

PROGRAMS = {
    DockerInfo(): ("docker",),
    FileText("/etc/passwd"): ("grep", "head", "base64"),
    InspectedContainer("abc"): ("docker",),
    InspectedImage("sha256:abc"): ("docker",),
    ListeningSockets(): ("ss",),
    Processes(): ("grep", "head", "base64"),
    ReaderId(): ("id",),
    RpmVersion("mesos"): ("rpm",),
    RunningContainers(): ("docker",),
    Unit("docker"): ("systemctl",),
}
FAULTS = {
    "fails": "echo 'out of luck' >&2; exit 1",
    "hangs": "exec sleep 60",
    "is silent": "exit 0",
    "babbles": "echo {",
}
SECRET = "Tr0ub4dor"


def test_every_fact_has_a_case_and_a_script_that_only_fetches() -> None:
    assert kinds(Fact) == set(map(type, PROGRAMS))
    assert [kind for kind in kinds(Fact) if re.search(r"\b(awk|sed|tr|cut|eval|source)\b|(^|\s)\. ", kind.script)] == []


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize(("fact", "program"), [(fact, name) for fact in PROGRAMS for name in PROGRAMS[fact]], ids=str)
def test_a_fault_makes_only_its_own_fact_unknown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fact: AnyFact, program: str, fault: str
) -> None:
    if fault == "hangs":
        monkeypatch.setattr(type(fact), "seconds", 0.2)
    write_program(tmp_path, "rpm", "echo other 1-1")
    write_program(tmp_path, program, FAULTS[fault])
    host = LocalHost("dash", tmp_path, environment={"PATH": f"{tmp_path}:{os.defpath}"}).facts()
    other = ReaderId() if program == "rpm" else RpmVersion("other")
    host.load([fact, other])
    assert isinstance(host[other], Found)
    cause = {"fails": "out of luck", "hangs": "did not answer within 0.2 s"}.get(fault, "no answer|malformed")
    with pytest.raises(FactUnknown, match=f"{cause}|grep: /proc/"):  # a process may end while grep reads
        host.value(fact)


def test_a_script_that_outlives_its_signals_hides_no_other_fact(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    unlimited = fetching.script_of
    monkeypatch.setattr(fetching, "script_of", lambda batch: "sleep 60" if batch.kind is Unit else unlimited(batch))
    # The first execution may take 5 s, and one without the unit as long as usual.
    monkeypatch.setattr(Unit, "seconds", 5 - fetching.GRACE - FileText.seconds - ReaderId.seconds)
    asked = [FileText("/none"), Unit("docker"), ReaderId()]
    with fleet.hosts(Mode.APPLY) as hosts:
        host = fetching.host_facts(hosts.session("node1"), Mode.APPLY)
        host.load(asked)
    assert [type(host[fact]).__name__ for fact in asked] == ["Missing", "Unknown", "Found"]


def test_an_unknown_fact_has_no_truth_value() -> None:
    with pytest.raises(TypeError):
        bool(Unknown("no answer"))


def test_a_broken_database_of_rpm_blocks_no_start(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    broken = "echo 'error: cannot open Packages database' >&2; echo 'package mesos is not installed'; exit 1"
    monkeypatch.setattr(RpmVersion, "script", broken)
    with fleet.hosts(Mode.PLAN) as hosts, pytest.raises(ApplyFailed) as failed:
        hosts.only("node1").apply([BlockUnitStart("mesos-master", "mesos")])
    (result,) = failed.value.result
    assert result.status is Status.FAILED
    assert "could not ask rpm: error: cannot open Packages database" in result.summary


def test_no_answer_or_error_shows_a_secret(tmp_path: Path) -> None:
    inspected = f'[{{"Id": "a", "Image": "i", "State": {{"Pid": 1}}, "Config": {{"Env": ["A={SECRET}"]}}}}]'
    outputs = {
        DockerInfo(): Fetched(0, f"Server Version: 1.11.1\nHttp Proxy: http://me:{SECRET}@proxy\n"),
        FileText("/a"): files_shown({"/a": SECRET}),
        InspectedContainer("a"): Fetched(0, inspected),
        InspectedImage("a"): Fetched(0, inspected),
        InspectedImage("cut"): Fetched(0, inspected[:-3]),
        RunningContainers(): Fetched(0, f"CONTAINER ID\na|b|c|d|e|f|serve {SECRET}\n"),
        Unit("a"): Fetched(1, "", f"cannot run with --password={SECRET}"),
    }
    shown = [repr((fetched, printing({type(fact): fetched})[fact])) for fact, fetched in outputs.items()]
    with subprocess.Popen("cat", stdin=subprocess.PIPE, env={"A": SECRET}):
        shown.append(repr(LocalHost("dash", tmp_path).facts()[Processes()]))
    assert [text for text in shown if SECRET in text] == []
    assert sum("Found" in text for text in shown) == 6
