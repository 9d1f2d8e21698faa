"""Programs of 0.3.0 that use its diagnoses, its known failures, and the board's state."""

from __future__ import annotations

import json
import pkgutil
import re
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from runbook import Finding, Hosts, Site
from runbook._released.removed import REMOVED
from runbook.causes import Area, diagnosis
from runbook.causes.thresholds import Thresholds
from runbook.services.common.http.client import Answer
from runbook.site.ports import PortRanges

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")

PORTS = "[8401-8599, 8601-9100]"
SLAVE = {"id": "s1", "hostname": "node1", "active": True, "resources": {"cpus": 2, "ports": PORTS}}
TASK = {"id": "web.1", "name": "web", "slave_id": "s1", "state": "TASK_FAILED", "statuses": [{"timestamp": 100}]}
FRAMEWORK = {"id": "f", "used_resources": {"cpus": 1}, "completed_tasks": [TASK] * 20}
STATE = {"pid": "master", "slaves": [SLAVE], "frameworks": [FRAMEWORK]}


def old(path: str) -> Any:
    return import_module(f"runbook.{path}")


def test_known_failures_are_selected_and_found() -> None:
    common = old("services.common.known_failures")
    known = (*old("services.mesos.diagnose").KNOWN, *old("services.registry.diagnose").KNOWN)
    assert {failure.key for failure in common.select(known, *common.FailureKey)} == set(common.FailureKey)
    with pytest.raises(KeyError, match="port_taken"):
        common.select((), common.FailureKey.PORT_TAKEN)

    own = common.KnownFailure("own", re.compile("oops"), "it broke", "mend {it}", "a test", at_least=2)
    assert common.find_failures(["oops 1"], [own]) == []
    [logged] = common.find_failures(["oops 1", "fine", "oops 2\n"], [own])
    assert logged.finding("node1") == Finding("node1", "it broke", "oops 2", "mend {it}")


@pytest.mark.parametrize(
    ("module", "name", "line"),
    [
        ("docker.known_failures", "OF_DAEMON", "specified both as a flag and in the configuration file"),
        ("mysql.known_failures", "KNOWN", "password option is not specified"),
        ("registry.known_failures", "OF_STORAGE", "no space left on device"),
        ("registry_web.diagnose", "KNOWN", "java.lang.OutOfMemoryError"),
        ("zookeeper.known_failures", "NOT_STARTING", "Snapshot directory has log files"),
    ],
)
def test_the_table_of_a_service_matches_its_log(module: str, name: str, line: str) -> None:
    failures = getattr(old(f"services.{module}"), name)
    assert old("services.common.known_failures").find_failures([line], failures)


def test_an_error_of_docker_is_explained() -> None:
    registry = old("services.registry.diagnose")
    assert registry.find_known("connection refused").name in registry.TRANSIENT
    assert registry.find_known("pushed") is None
    assert registry.explain("connection refused")[0].startswith("no process listens")


def test_the_diagnosis_of_mesos_is_a_module_and_a_function() -> None:
    diagnose = old("services.mesos").diagnose
    assert diagnose.duration("5mins").seconds == 300
    assert list(diagnose.slave_warnings({}, ports=PortRanges.of([80]), open_ports=PortRanges.of([81])))
    assert diagnose(["port is already allocated"])[0].count == 1


def test_each_diagnosis_searches_its_area(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def find_causes(cluster: object, areas: list[Area], hosts: object) -> diagnosis.Diagnosis:
        return diagnosis.Diagnosis({Finding(str(hosts), areas[-1].name, "", ""): ()})

    monkeypatch.setattr(diagnosis, "find_causes", find_causes)
    text = "name: s\nhosts: [{name: a, address: 127.0.0.1, roles: [docker, registry]}]"
    site = Site.parse(text, tmp_path / "site.yml")
    with Hosts.of(site) as hosts:
        [registry] = old("services.registry.diagnose").diagnose(hosts)
    [zookeeper] = old("services.zookeeper.diagnose").diagnose(site, outputs={"a": None}, serving={})
    [web_ui] = old("services.registry_web.diagnose").diagnose(site, registry=None, web_uis=())
    assert [registry.cause, zookeeper.cause, web_ui.cause] == ["REGISTRY", "ZOOKEEPER", "WEB_UI"]
    assert registry.subject == zookeeper.subject == "['a']"


def test_the_daily_check_judges_a_given_state() -> None:
    scheduling = old("operations.cluster_check.scheduling")
    finding, _ = scheduling.capacity(STATE, Thresholds())
    assert finding.evidence == "1 CPUs in use, 0 without node1"
    assert [finding.subject for finding in scheduling.failures(STATE, Thresholds(), 200.0)] == ["web"]
    assert list(scheduling.failures(STATE, Thresholds(), 1e9)) == []


def test_stranded_tasks_are_found_in_a_given_state() -> None:
    stranded = old("operations.cluster_check.stranded")
    task = {"id": "web.1", "appId": "/web", "slaveId": "gone", "host": "b", "version": "2016-01-01T00:00:00.000Z"}
    [finding] = stranded.stranded_tasks(STATE, [task], {"b": "node2"}, 1e9)
    assert (finding.subject, finding.cause) == ("node2", stranded.CAUSE)


def test_connections_are_counted() -> None:
    assert old("operations.cluster_check.zookeeper").connections(" /192.0.2.1:5[1](queued=0)") == {"192.0.2.1": 1}


def test_the_board_decodes_ports_as_text() -> None:
    state = old("board.state").decode_state(Answer("state", 200, {}, json.dumps(STATE).encode()))
    [slave] = state.slaves
    assert json.dumps(slave.resources.ports) == json.dumps(PORTS)
    assert state.failures[0].resources.ports == ""
    assert slave.free.ports == (slave.resources + slave.used_resources).ports == PortRanges.of_mesos(PORTS)


@pytest.mark.parametrize("module", REMOVED)
def test_a_removed_name_is_refused_with_what_to_use(module: str) -> None:
    names, instead = REMOVED[module]
    assert pkgutil.resolve_name(instead)
    for name in names.split():
        with pytest.raises(ImportError, match=f"{name} was removed: use {instead}"):
            exec(f"from {module} import {name}", {})
        with pytest.raises(AttributeError, match=f"{name} was removed: use {instead}"):
            getattr(import_module(module), name)
