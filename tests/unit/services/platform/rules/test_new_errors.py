"""The daily check quotes each error of a running server once."""

import tarfile
from pathlib import Path

import pytest

from runbook.cluster.causes import Area
from runbook.cluster.causes.baseline import Baseline
from runbook.hosts.facts.containers import ContainerMatches
from runbook.hosts.facts.files import LinkStatus
from runbook.hosts.facts.logs import JournalMatches, LogEnd, LogLines, LogMatches
from runbook.hosts.facts.paths import HostFile
from runbook.services.marathon.normal_form import app_id
from runbook.services.mysql.rules.clients import ServerState, server_state
from runbook.services.mysql.steps import data_host
from runbook.services.platform.rules.new_errors import RULES, STORED, ServerLog, collect_fingerprints
from runbook.services.zookeeper.report import START_LINE
from runbook.site import Site
from runbook.views.findings import Finding
from tests.support.models.cluster import ModelCluster
from tests.support.models.docker import add_container, running_docker
from tests.support.models.host import CLOCK, ModelHost
from tests.support.paths import CHECKOUT, PAYLOADS
from tests.support.recorded.zookeeper import running_member
from tests.support.recorded.zookeeper import site as zookeeper_site

SITE = Site.parse("name: x\nhosts: [{name: node1, address: 198.51.100.11, roles: [docker]}]", Path("x.yml"))
RULE = next(rule for rule in RULES if rule.area is Area.DOCKER)
FULL = 'level=error msg="cannot write layer 17"'


def logging(*lines: tuple[float, str]) -> ModelHost:
    """Return a host whose Docker started 100 s after the boot."""
    host = ModelHost().unit("docker", 7, properties={"ExecMainStartTimestampMonotonic": "100000000"})
    host.given[JournalMatches] = LogLines(tuple(f"[{time:12.6f}] node1 dockerd[7]: {text}" for time, text in lines))
    return host.run(7, "/usr/bin/dockerd")


def check(host: ModelHost, previous: Baseline | None = None) -> tuple[list[Finding], Baseline]:
    """Return the findings of a check, and what it stores for the next."""
    cluster = ModelCluster(SITE, {"node1": host}, baseline=previous or Baseline())
    stored = {"node1": {STORED: collect_fingerprints(cluster, cluster.host("node1"))}}
    return cluster.found(RULE, "node1"), Baseline(1.0, stored)


def test_the_errors_since_the_start_are_quoted() -> None:
    (finding,), _ = check(logging((50, "level=error of the former process"), (200, FULL)))
    assert (finding.id, finding.severity) == ("daemon.new-errors", "note")
    assert finding.cause == "docker has logged new errors"
    assert finding.evidence.endswith(FULL)
    assert "former" not in finding.evidence


def test_the_next_check_quotes_only_other_errors() -> None:
    _, first = check(logging((200, FULL)))
    (finding,), _ = check(logging((300, FULL.replace("17", "18")), (400, "level=fatal no space")), first)
    assert "no space" in finding.evidence
    assert "layer" not in finding.evidence
    assert len(finding.items) == 1


def test_a_server_that_is_down_keeps_its_known_errors() -> None:
    _, first = check(logging((200, FULL)))
    findings, second = check(ModelHost().unit("docker"), first)
    assert (findings, second) == ([], first)


@pytest.mark.parametrize(
    ("line", "is_error"),
    [
        ("2027-01-04  8:49:32 19 [ERROR] mysqld: Index for table './shop/visits' is corrupt", True),
        ("E0104 08:49:32.000001  7 slave.cpp:1] Container failed to start", True),
        ("2027-01-04 08:49:32,001 [myid:1] - ERROR [main:Leader@1] - Unexpected exception", True),
        ("[2027-01-04 08:49:32,001] ERROR Deployment failed", True),
        ("2027-01-04  8:49:32 19 [Warning] Got an error reading communication packets", False),
        ("E0104 08:49:32.000001  7 process.cpp:1] Failed to shutdown socket with fd 9", False),
        ('level=error msg="Attempting next endpoint for push after error: tls: oversized record received"', False),
        ('level=error msg="Not continuing with pull after error: unauthorized"', True),
    ],
)
def test_the_level_of_a_line_decides(line: str, is_error: bool) -> None:
    assert bool(ServerLog("server", [line], "").index_errors()) is is_error


def test_healthy_days_of_the_2016_stack_have_no_errors_but_two_mistyped_pulls() -> None:
    with tarfile.open(PAYLOADS / "2016-stack" / "healthy-days.tar.xz") as archive:
        logs = {name: archive.extractfile(name).read().decode() for name in archive.getnames()}
    del logs["node1-registry.log"]  # the check does not read it
    errors = [line for log in logs.values() for line in ServerLog("", log.splitlines(), "").index_errors().values()]
    assert [line.rpartition("Error: ")[2] for line in errors] == [
        'image shop/web not found"',
        'image no/such not found"',
    ]


@pytest.mark.parametrize(
    ("age", "current", "is_quoted"), [(60, "", True), (60, START_LINE, False), (30 * 3600, "", False)]
)
def test_a_rotated_log_of_a_member_is_searched(age: int, current: str, is_quoted: bool) -> None:
    texts = {"/logs/zookeeper.log.1": "[myid:1] - ERROR cannot write", "/logs/zookeeper.log": current}
    host = running_member().write("/logs/zookeeper.log.1", "", CLOCK.now - age).write("/logs/zookeeper.log", "")
    host.given |= dict.fromkeys((LogMatches, LogEnd), lambda fact: LogLines((texts[fact.path],)))
    cluster = ModelCluster(zookeeper_site(3, log_dir="/logs"), {"node1": host})
    assert bool(cluster.found(next(rule for rule in RULES if rule.area is Area.ZOOKEEPER), "node1")) is is_quoted


@pytest.mark.parametrize("log_error", ["stderr", "/dev/stderr", "/var/log/mysqld.log", "./db.err"])
def test_the_errors_of_mysql_are_warnings_wherever_it_logs(log_error: str) -> None:
    site = Site.load(CHECKOUT / "parameters/production.yml")
    name, rule = data_host(site).name, next(rule for rule in RULES if rule.area is Area.MYSQL)
    state = {"Running": True, "ExitCode": 0, "FinishedAt": "", "Pid": 40}
    host = add_container(running_docker(), "mesos-1", app=app_id(site.mysql.app), **state)
    error = "19 [ERROR] Index for table 'visits' is corrupt"
    if "stderr" in log_error:
        host.given[ContainerMatches] = LogLines((f"2027-01-04T08:49:32.1Z {error}",))
    for path in ("/proc/40/root/var/log/mysqld.log", "/proc/40/root/var/lib/mysql/db.err"):
        host.given[LinkStatus(path)] = HostFile(path)
    host.given[LogMatches] = LogLines(("[ERROR] of an earlier server", "mysqld starting as process 1", error))
    cluster = ModelCluster(site, {name: host}, {server_state: ServerState(log_error=log_error)})
    (finding,) = cluster.found(rule, name)
    assert (finding.id, finding.severity, finding.evidence) == ("mysql.new-errors", "warning", f"MySQL: {error}")


def test_the_line_of_mesos_about_a_task_that_has_ended_is_routine() -> None:
    line = (PAYLOADS / "mesos-0.28.0/operations/slave-cleans-up-after-docker-restart.log").read_text().strip()
    assert check(logging((200, line)))[0] == []
    assert check(logging((200, line.replace("on status update for terminal task", ""))))[0]


def test_a_peer_that_hangs_up_on_the_leader_of_zookeeper_is_routine() -> None:
    line = "[myid:2] - ERROR [LearnerHandler-/198.51.100.13:40120:LearnerHandler@719] - Unexpected exception in Learner"
    assert check(logging((200, line)))[0] == []
    assert check(logging((200, line.replace("Unexpected exception", "Unable to write"))))[0]
