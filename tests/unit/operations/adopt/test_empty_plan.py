"""The file that `adopt` writes describes what runs. The chapters' own sections judge it, on models of the hosts.

ADOPT_SEEDS=500 draws more clusters.
"""

import os
import re
import socket
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from runbook.engine.hosts import Hosts
from runbook.engine.modes import Status
from runbook.errors import ApplyFailed, EndpointUnreachable, ParameterError
from runbook.operations.adopt import adoption
from runbook.operations.adopt.discovery import Access, Discovery, members
from runbook.operations.adopt.parameters import parameters
from runbook.operations.adopt.survey import HostSurvey
from runbook.services.common import zookeeper_session
from runbook.services.common.http.client import Endpoint
from runbook.services.docker.chapter import DockerHosts
from runbook.services.marathon.chapter import MarathonChapter
from runbook.services.mesos.master.chapter import MesosMasters
from runbook.services.mesos.slave.chapter import MesosSlaves
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.services.zookeeper.guard import MemberGuard
from runbook.services.zookeeper.steps import settings
from runbook.site import Site
from runbook.views.findings import Finding, Severity
from tests.support.models.adopted_hosts import PRELIMINARY
from tests.support.models.daemons import LATER, start, write_unit
from tests.support.models.drawn_clusters import DrawnCluster
from tests.support.models.host import on_models

PATH = Path("/srv/test.yml")
SEEDS = range(int(os.environ.get("ADOPT_SEEDS", "12")))
SECTIONS = {
    ZooKeeper: ("write_connection_string", "write_member_ids", "write_member_list", "start"),
    MesosMasters: ("set_quorum", "set_addresses", "set_flags", "start"),
    MesosSlaves: ("start",),
    MarathonChapter: ("start",),
    DockerHosts: ("start",),
}


@dataclass
class Adopted:
    data: dict[str, Any]
    findings: list[Finding]

    @property
    def site(self) -> Site:
        return Site.parse(yaml.safe_dump(self.data, sort_keys=False), PATH)

    def differences(self, mode: str = "plan") -> dict[tuple[str, str], str]:
        """Return the status, summary and diff of each step that is not ok, by host and label."""
        hosts, results = Hosts.of(self.site, mode=mode), []
        for kind, names in SECTIONS.items():
            chapter = kind.included(hosts)
            for name in names:
                try:
                    results += getattr(chapter, name)()
                except ApplyFailed as error:
                    results += error.result
        assert {result.host for result in results} == {host.name for host in hosts}
        others = [result for result in results if result.status is not Status.OK]
        return {(other.host, other.step): f"{other.status}: {other.summary}\n{other.diff}" for other in others}


@pytest.fixture
def adopt(monkeypatch: pytest.MonkeyPatch):
    def refuse(*_: object, **__: object) -> None:
        raise EndpointUnreachable("the models have no network", "none")

    monkeypatch.setattr(socket.socket, "connect", Mock(side_effect=ConnectionRefusedError))
    monkeypatch.setattr(Endpoint, "request", refuse)
    monkeypatch.setattr(zookeeper_session, "session", refuse)
    monkeypatch.setattr(adoption, "left_behind", lambda *_: ())

    def adopt(cluster: DrawnCluster) -> Adopted:
        on_models(monkeypatch, cluster.hosts.__getitem__)
        surveys = [
            HostSurvey.read(PRELIMINARY, ip, cluster.hosts[name].facts()) for name, ip in cluster.addresses.items()
        ]
        discovery = Discovery(surveys)
        discovery.announce(members(surveys), "zookeeper")
        draft = parameters(discovery, Access(), "test", [])
        findings = adoption.describe_hosts(draft, adoption.accepted(draft, PATH)[1], PATH)
        text, _ = adoption.accepted(draft, PATH)
        print(text)
        return Adopted(yaml.safe_load(text), [*draft.findings, *findings])

    return adopt


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_the_plan_is_empty(adopt, seed: int) -> None:
    adopted = adopt(DrawnCluster(seed))
    assert adopted.differences("plan") == {}
    assert adopted.differences("verify") == {}
    assert [finding for finding in adopted.findings if finding.severity is Severity.PROBLEM] == []
    assert adopted.site.without_effect() == []


@pytest.mark.parametrize("seed", SEEDS[::4])
def test_one_line_changes_one_thing(adopt, seed: int) -> None:
    cluster = DrawnCluster(seed)
    adopted = adopt(cluster)
    slave = adopted.data.setdefault("mesos", {}).setdefault("slave", {})
    slave.setdefault("flags", {})["recovery_timeout"] = "30mins"
    differences = adopted.differences()
    steps = ("file /etc/mesos-slave/recovery_timeout", "service mesos-slave")
    assert differences.keys() == {(host, step) for host in cluster.hosts for step in steps}
    assert set(re.findall(r"--\w+", "".join(differences.values()))) == {"--recovery_timeout"}


MASTERS = "198.51.100.11:5050,198.51.100.12:5050"
ODD_FLAGS = [
    ("marathon", "master", MASTERS),
    ("marathon", "master", "local"),
    ("marathon", "hostname", "node_1.Example.org"),
    ("mesos-master", "ip", "0.0.0.0"),
    ("mesos-master", "quorum", "+1"),
    ("mesos-master", "work_dir", "relative/dir/"),
    ("mesos-master", "cluster", "file:///srv/gone"),
    ("mesos-slave", "master", MASTERS),
    ("mesos-slave", "master", "master@198.51.100.11:5050"),
    ("mesos-slave", "resources", "file:///srv/gone"),  # removed since the daemon read it
    ("mesos-slave", "attributes", "file:///srv/gone"),
    ("mesos-slave", "hostname", "file:///srv/gone"),
    ("mesos-slave", "containerizers", "docker,mesos,"),
    ("mesos-slave", "executor_registration_timeout", "file:///srv/gone"),
]


def with_flag(unit: str, flag: str, value: str) -> DrawnCluster:
    """Return a cluster in which a daemon of node1 runs with this flag."""
    cluster = DrawnCluster(2)
    directory = "/etc/marathon/conf" if unit == "marathon" else f"/etc/{unit}"
    start(cluster.hosts["node1"].write(f"{directory}/{flag}", f"{value}\n"), unit)
    return cluster


@pytest.mark.parametrize(("unit", "flag", "value"), ODD_FLAGS)
def test_an_odd_flag_is_kept(adopt, unit: str, flag: str, value: str) -> None:
    assert "node1" in adopt(with_flag(unit, flag, value)).site.as_found[f"{unit.replace('-', '_')}.{flag}"]


@pytest.mark.parametrize(("unit", "flag", "value"), [("mesos-master", "quorum", "+1"), ("marathon", "master", MASTERS)])
def test_an_odd_flag_stays_where_a_host_has_it(adopt, unit: str, flag: str, value: str) -> None:
    assert adopt(with_flag(unit, flag, value)).differences() == {}


@pytest.mark.parametrize("flag", ["resources", "attributes"])
def test_a_value_that_was_unknown_is_never_written(adopt, flag: str) -> None:
    differences = adopt(with_flag("mesos-slave", flag, "file:///srv/gone")).differences()
    assert {host for host, _ in differences} == {"node1"}
    assert f"is not a value for mesos_slave.{flag}" in differences["node1", "settings of mesos-slave"]
    assert not any(step.startswith("file ") for _, step in differences)


@pytest.mark.parametrize(
    ("unit", "flag", "value", "slip"),
    [
        ("mesos-master", "ip", "0.0.0.0", "192.0.2.300"),
        ("mesos-slave", "containerizers", "docker,mesos,", "docker, mesos"),
        ("marathon", "hostname", "node_1.Example.org", "n3 n4"),
    ],
)
def test_a_slip_in_an_entry_fails_only_the_settings_of_its_daemon(
    adopt, unit: str, flag: str, value: str, slip: str
) -> None:
    adopted, entry = adopt(with_flag(unit, flag, value)), f"{unit.replace('-', '_')}.{flag}"
    adopted.data["as_found"][entry]["node1"] = slip
    differences = adopted.differences()
    assert f"as_found.{entry}.node1: {slip!r} is not a value" in differences.pop(("node1", f"settings of {unit}"))
    assert [result for result in differences.values() if not result.startswith("skipped")] == []


RESOURCES = "/etc/mesos-slave/resources"
RESERVED = "cpus(*):2;cpus(storage):1"
WRAPPER = "ExecStart=/usr/bin/mesos-init-wrapper slave"


@pytest.fixture
def cluster() -> DrawnCluster:
    """One whose node1 has reservations in a private file, and a unit of its own."""
    cluster = DrawnCluster(2)
    node = cluster.hosts["node1"].write(RESOURCES, f"{RESERVED}\n", mode=0o600)
    start(write_unit(node, "mesos-slave", WRAPPER), "mesos-slave")
    return cluster


def test_a_later_edit_is_drift_and_returns_to_what_was_found(adopt, cluster: DrawnCluster) -> None:
    adopted = adopt(cluster)
    assert adopted.data["as_found"]["mesos_slave.resources"]["node1"] == RESERVED
    node = cluster.hosts["node1"].write(RESOURCES, "cpus:8\n", mode=0o644)
    start(write_unit(node, "mesos-slave", WRAPPER, "Nice=5"), "mesos-slave")
    drift = adopted.differences("verify")
    assert f"-cpus:8\n+{RESERVED}\n-mode: 644\n+mode: 600\n" in drift["node1", f"file {RESOURCES}"]
    assert drift["node1", "unit of mesos-slave"].startswith("kept: edited since it was found")


def test_a_newer_file_is_accepted_once(adopt, cluster: DrawnCluster) -> None:
    files = cluster.hosts["node1"].files
    files[RESOURCES] = replace(files[RESOURCES], modified=LATER)
    adopted = adopt(cluster)
    assert f"time of {RESOURCES}" in [finding.evidence for finding in adopted.findings]
    assert adopted.differences() == {}
    files[RESOURCES] = replace(files[RESOURCES], modified=LATER + 1)
    assert adopted.differences().keys() == {("node1", "service mesos-slave")}


def test_a_further_flag_that_waits_is_reported_and_restarts_nothing(adopt, cluster: DrawnCluster) -> None:
    cluster.hosts["node1"].write("/etc/mesos-slave/recovery_timeout", "1secs\n", modified=LATER)
    adopted = adopt(cluster)
    assert "a setting is not in force" in [finding.cause for finding in adopted.findings]
    assert "recovery_timeout" not in str(adopted.data)
    assert adopted.differences().keys() == {("node1", "foreign flags of mesos-slave")}


def test_the_running_value_is_kept_and_not_one_that_waits(adopt, cluster: DrawnCluster) -> None:
    cluster.hosts["node1"].write(RESOURCES, "cpus:8\n", modified=LATER)
    adopted = adopt(cluster)
    assert "mesos_slave: the next start changes resources" in [finding.evidence for finding in adopted.findings]
    assert f"-cpus:8\n+{RESERVED}\n" in adopted.differences()["node1", f"file {RESOURCES}"]


def test_a_parameter_that_an_entry_displaces_is_named(adopt, cluster: DrawnCluster) -> None:
    adopted = adopt(cluster)
    next(host for host in adopted.data["hosts"] if host["name"] == "node1").setdefault("slave", {})["cpus"] = 4
    (warning,) = adopted.site.without_effect()
    assert warning.message == "no effect, because as_found has mesos_slave.resources"


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ("mesos_slave.resourses: {a: x}", "unknown entry: no step reads this name"),
        ("mesos_master.zk: {a: 'zk://a:2181/other'}", "the znode in this URL differs from mesos.zk_path"),
        ("mode of /etc: {b: '755'}", "no host is called b"),
        ("mode of /etc: {a: u+x}", "not a value for mode of /etc"),
        ("owner of /etc: {a: null}", "not a value for owner of /etc"),
        ("marathon.hostname: {a: x}", "no effect, because a does not have the role marathon"),
        ("mesos_master.zk: {a: 'zk://user:violet-crane@a:2181/mesos'}", "the value has a secret"),
    ],
)
def test_a_wrong_entry_is_refused(entry: str, message: str) -> None:
    host = "{name: a, address: 198.51.100.11, roles: [zookeeper, mesos_master]}"
    with pytest.raises(ParameterError) as error:
        Site.parse(f"name: test\nhosts: [{host}]\nas_found:\n  {entry}\n", PATH)
    assert (4, message) in [(problem.line, problem.message) for problem in error.value.problems]


def test_a_new_file_for_a_flag_that_was_unset_is_removed(adopt) -> None:
    cluster = DrawnCluster(10)
    adopted = adopt(cluster)
    assert adopted.data["as_found"]["mesos_slave.log_dir"]["node1"] is None
    start(cluster.hosts["node1"].write("/etc/mesos-slave/log_dir", "/data/logs\n"), "mesos-slave")
    assert any("/etc/mesos-slave/log_dir" in step for _, step in adopted.differences("verify"))


def test_ports_can_change_beside_reservations(adopt, cluster: DrawnCluster) -> None:
    adopted = adopt(cluster)
    node = next(host for host in adopted.data["hosts"] if host["name"] == "node1")
    node.setdefault("overrides", {})["mesos.slave.ports"] = "31000-31500"
    assert f"+{RESERVED};ports:[31000-31500]\n" in adopted.differences()["node1", f"file {RESOURCES}"]


def test_a_member_alone_may_start_and_gets_its_limits_when_others_join(adopt, cluster: DrawnCluster) -> None:
    adopted = adopt(cluster)
    assert MemberGuard(adopted.site).may_run("node1", frozenset()).holds
    adopted.data["hosts"] += [{"name": f"n{n}", "address": f"198.51.100.{n}", "roles": ["zookeeper"]} for n in (21, 22)]
    site = adopted.site
    edit, _ = Hosts.of(site).only("node1").apply(settings(site, site.host("node1")))
    assert {"+initLimit=10", "+syncLimit=5"} <= set(edit.diff.splitlines())
