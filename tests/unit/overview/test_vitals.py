"""`ok` means that a service can do its job, and what `status` could not see changes no verdict."""

import json
from dataclasses import asdict, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.engine.restartable import DaemonReading
from runbook.engine.undo import host_note
from runbook.engine.undo.life_cycle import HostUndo, OpenRestart
from runbook.errors import (
    AuthenticationRefused,
    BecomeFailed,
    EndpointTimeout,
    HostUnreachable,
    LoginRefused,
    NotReady,
    SecretError,
    TunnelFailed,
)
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.disks import Disk, DiskSpace
from runbook.hosts.facts.logs import JournalLines, LogLines
from runbook.overview import vital_rules
from runbook.overview.mysql_row import ask_mysql
from runbook.overview.open_changes import find_running_apply
from runbook.overview.parts import PartStatus
from runbook.overview.status import ClusterStatus, _doubt_rows_of_dead_hosts
from runbook.overview.vitals import Vitals
from runbook.run.locks.holder import HOST_FILE, Holder
from runbook.run.locks.lock import SiteLock
from runbook.services.marathon.questions import listed_apps
from runbook.services.mysql.rules.clients import ServerState, published_port, server_state
from runbook.services.platform.rules.access import UNREACHABLE
from runbook.site import Site
from runbook.views.findings import Severity
from tests.support.models.cluster import ModelCluster
from tests.support.models.daemons import install_mesos, start
from tests.support.models.docker import running_docker, stopped_docker
from tests.support.models.system import with_system

WELL = PartStatus("ZooKeeper", Severity.OK, "node1 leads", {})
WITH_MYSQL = Site.parse(
    """
    name: x
    hosts: [{name: node1, address: 192.0.2.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}]
    zookeeper: {allow_even: true}
    mesos: {master: {allow_even: true}}
    images:
      mysql: {tag: 'mysql:5.7', file: m.tar, sha256: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
    """,
    Path("x.yml"),
)


def with_mysql(state=None, network="BRIDGE", started="2016-08-03T07:33:00Z"):
    docker = {"image": "mysql", "network": network, "portMappings": [{"containerPort": 9104}, {"containerPort": 3306}]}
    task = {"id": "mysql.1", "version": "1", "startedAt": started, "ports": [8501, 8502]}
    app = {"id": "/mysql", "instances": 1, "container": {"docker": docker}, "tasks": [task]}
    return ModelCluster(WITH_MYSQL, answers={listed_apps: [app], server_state: state})


@pytest.mark.parametrize(
    ("state", "verdict", "words"),
    [
        (ServerState(max_connections=151), "ok", "0 of 151 connections"),
        (ServerState((NotReady("Too many connections (1040)"),)), "problem", "no connection left"),
        (ServerState(refuses_writes=True), "problem", "read-only"),
        (ServerState(recovery=1), "problem", "forced recovery"),
        (ServerState(recovery=5, is_mariadb=True), "problem", "forced recovery"),
        (ServerState(recovery=4, is_mariadb=True), "ok", "accepts logins"),
        (ServerState(lock="locked"), "problem", "a lock"),
        (ServerState((EndpointTimeout("no answer in time"),)), "unknown", "does not answer"),
        (ServerState((LoginRefused("denied (1045)"),)), "unknown", "refuses the passwords"),
        (ServerState(root_refusal=LoginRefused("denied (1045)")), "ok", "locks and read_only were not checked"),
        (SecretError("MYSQL_PW is not set"), "unknown", "not seen"),
        (TunnelFailed("SSH is closed"), "unknown", "not seen: SSH is closed"),
    ],
)
def test_mysql_is_judged_by_a_login(state, verdict, words):
    (row,) = ask_mysql(with_mysql(state))
    assert words in row.summary
    assert ClusterStatus("x", (WELL, row)).state == verdict


def test_mysql_without_a_running_task_is_a_problem():
    (row,) = ask_mysql(with_mysql(started=None))
    assert (row.state, row.summary) == ("problem", "no task runs")


@pytest.mark.parametrize(("network", "port"), [("BRIDGE", 8502), ("HOST", 3306)])
def test_the_port_of_mysql_is_known_without_ssh(network, port):
    assert published_port(with_mysql(network=network)) == port


def machine(free=50):
    host = with_system(running_docker())
    host.given[Disk] = DiskSpace("/", "xfs", 100 << 30, (100 - free) << 30, free << 30, 10_000, 9_000)
    return host


def vitals_of(*hosts):
    models = {f"node{number}": host for number, host in enumerate(hosts, 1)}
    lines = [f"- {{name: {name}, address: 192.0.2.{name[4:]}, roles: [docker]}}" for name in models]
    return Vitals.ask(ModelCluster(Site.parse("\n".join(["name: x", "hosts:", *lines]), Path("x.yml")), models))


def test_a_fault_of_a_host_is_a_warning_although_all_services_answer():
    read_only = machine().write("/proc/mounts", "/dev/sda1 / xfs ro 0 0\n")
    parts = vitals_of(machine(), read_only).added_to([WELL])
    assert ClusterStatus("x", parts).exit_status == 3
    assert parts[-1].ill == {"node2": "troubled"}
    assert "node2: a filesystem is mounted read-only" in parts[-1].summary


def test_a_network_of_docker_that_contains_another_host_is_named():
    route = "Iface\nbr-0123456789ab 000200C0 00000000 0001 0 0 0 FCFFFFFF 0 0 0\n"
    (finding,) = vitals_of(machine(), machine().write("/proc/net/route", route)).faults["hosts"]
    assert finding.evidence == "the route 192.0.2.0/30 leads to br-0123456789ab, and is used for node1 (192.0.2.1)"


def test_the_file_that_turns_forwarding_off_at_boot_is_named():
    host = machine().write("/proc/net/dev", "docker0: 0").write("/proc/sys/net/ipv4/ip_forward", "0\n")
    host.write("/etc/sysctl.d/zz-own.conf", "net.ipv4.ip_forward = 0\n")
    evidence = [finding.evidence for finding in vitals_of(host).faults["hosts"]]
    assert "net.ipv4.ip_forward is 0; at boot, /etc/sysctl.d/zz-own.conf sets it" in evidence


def with_open_restart():
    """A host on which a killed run has begun to restart Docker. Another process runs by now."""
    restart = OpenRestart("service docker", DaemonReading("1 since 1", ("/etc/docker/daemon.json",)), record="killed")
    note = json.dumps({"format": host_note.FORMAT, **asdict(HostUndo(restarts=(restart,)))})
    return machine().write(host_note.fact().path, note)


def test_an_open_restart_is_named_only_while_its_daemon_is_not_known_to_be_healthy():
    assert [part.part for part in vitals_of(with_open_restart()).added_to([])] == ["hosts"]
    troubled = vitals_of(with_open_restart().write("/proc/mounts", "/dev/sda1 / xfs ro 0 0\n"))
    assert troubled.added_to([])[0].summary.startswith("unfinished on node1: service docker is not known to be back")
    assert [part.part for part in troubled.added_to([], running="killed")] == ["hosts"]


def test_status_finds_the_apply_that_holds_the_lock(tmp_path, monkeypatch):
    monkeypatch.setenv("RUNBOOK_LOCKS", str(tmp_path))
    site = Site.parse("name: x\nhosts: [{name: a, address: 127.0.0.1, roles: [docker]}]", Path("x.yml"))
    assert find_running_apply(site, []) is None
    with SiteLock(site, Holder.here("at-work")) as lock:
        assert find_running_apply(site, []) == lock.holder
    elsewhere = machine().write(HOST_FILE, f"4711 {lock.holder.data()}\n")
    assert find_running_apply(site, [elsewhere.facts()]) is None  # its shell was killed
    elsewhere.run(4711, "sh")
    assert find_running_apply(site, [elsewhere.facts()]) == lock.holder


def test_a_disk_that_hangs_is_a_fault():
    host = machine()
    host.given[Disk("/var/lib/docker")] = Unknown("df did not answer within 5 s", has_hung=True)
    assert [finding.id for finding in vitals_of(host).faults["hosts"]] == ["host.disk-hangs"]


def test_a_docker_that_has_failed_is_a_fault():
    host = with_system(stopped_docker()).unit("docker", active="failed", properties={"Result": "start-limit"})
    host.given[JournalLines] = LogLines(())
    assert [finding.id for finding in vitals_of(host).faults["hosts"]] == ["daemon.failed"]


def test_a_risk_is_left_to_the_daily_check():
    assert ClusterStatus("x", vitals_of(machine(free=3)).added_to([WELL])).exit_status == 0


@pytest.mark.parametrize("error", [AuthenticationRefused("wrong key"), HostUnreachable("no TCP connection")])
def test_a_host_that_cannot_be_read_is_named_and_changes_no_verdict(error):
    vitals = vitals_of(Unknown("", error))
    assert ClusterStatus("x", vitals.added_to([WELL])).exit_status == 0
    assert error.message in vitals.not_seen[0]


def test_the_row_of_the_hosts_has_no_tick_if_one_was_not_read():
    [row] = Vitals({}, ["node1", "node2"], [], failed=["node3"]).added_to([])
    assert (row.state, row.summary, row.is_unwell) == ("unknown", "2 read over SSH; not read: node3", False)


@pytest.mark.parametrize(("task_hosts", "apps"), [({"node1", "node2"}, "warning"), ({"node1"}, "ok")])
def test_no_row_has_a_tick_while_it_counts_on_a_dead_host(monkeypatch, task_hosts, apps):
    site = Site.parse("name: x\nhosts: [{name: node2, address: 192.0.2.2, roles: [docker]}]", Path("x.yml"))
    rows = (
        PartStatus("slaves", Severity.OK, "", {"node2": "active"}),
        PartStatus("apps", Severity.OK, "8 of 8 tasks", {}),
        PartStatus("registry", Severity.OK, "answers", {}),
        PartStatus("MySQL", Severity.OK, "accepts logins", {}),
    )
    diagnosis = Diagnosis({UNREACHABLE.finding("node2", "no answer", address="192.0.2.2"): ()})
    cluster = SimpleNamespace(site=site)
    monkeypatch.setattr("runbook.overview.status.list_task_hosts", lambda _: pytest.fail("no host is dead"))
    assert _doubt_rows_of_dead_hosts(rows, Diagnosis({}), cluster) == rows
    monkeypatch.setattr("runbook.overview.status.list_task_hosts", lambda _: task_hosts)
    doubted = _doubt_rows_of_dead_hosts(rows, diagnosis, cluster)
    assert [row.state for row in doubted] == ["warning", apps, "warning", "ok"]
    assert doubted[2].summary == "answers; not checked from node2, which does not answer"


def test_a_refused_password_is_named_with_its_warning():
    vitals = vitals_of(machine(), Unknown("", BecomeFailed("sudo refused", "another try may lock the account")))
    assert (vitals.read, vitals.failed) == (["node1"], ["node2"])
    assert vitals.not_seen[0].endswith("sudo refused; another try may lock the account")


def test_the_many_workers_of_a_large_cluster_are_left_to_the_daily_check():
    vitals = vitals_of(*[machine()] * 17)
    assert (vitals.added_to([WELL]), vitals.not_seen) == ((WELL,), [])
    row = replace(vitals, read=["node1"]).added_to([])[0]
    assert row.summary == "1 read over SSH; the daily check reads the 17 hosts that only run tasks"


def test_what_was_not_seen_is_never_ok():
    assert ClusterStatus("x", (WELL,), not_seen=("disks of node1: no key",)).exit_status == 1


@pytest.mark.parametrize(("quorum", "faults"), [("2", []), ("3", ["master.quorum-wrong"])])
def test_as_found_excuses_only_the_value_that_was_adopted(quorum, faults, monkeypatch):
    site = """
    name: x
    hosts: [{name: node1, address: 192.0.2.1, roles: [zookeeper, mesos_master]}]
    zookeeper: {allow_even: true}
    mesos: {master: {allow_even: true}}
    as_found: {mesos_master.quorum: {node1: '2'}}
    """
    monkeypatch.setattr(vital_rules, "VITAL_RULES", {"masters": vital_rules.VITAL_RULES["masters"]})
    host = start(install_mesos(machine(), "mesos-master", {"quorum": quorum}), "mesos-master")
    found, gaps = vital_rules.examine(ModelCluster(Site.parse(site, Path("x.yml")), {"node1": host}), ["node1"])
    assert ([finding.id for finding in found["masters"]], gaps) == (faults, [])
