"""MySQL and the registry are judged from the slaves and their containers, and Docker's settings in the containers."""

import json
from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from runbook.errors import EndpointTimeout, EndpointUnreachable, HostUnreachable, LoginRefused, NotReady, TunnelFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.replies import HttpReply, Reply
from runbook.overview.mysql_row import ask_mysql
from runbook.services.docker.rules.bridged import to_registry
from runbook.services.docker.rules.defaults import not_reached
from runbook.services.marathon.questions import listed_apps
from runbook.services.mysql.host_cache import count_allowed_errors
from runbook.services.mysql.rules import app_hosts, clients
from runbook.services.mysql.rules.clients import ServerState, server_state
from runbook.site import Site
from tests.support.models.cluster import ModelCluster
from tests.support.models.docker import run_in_container, running_docker

SITE = Site.parse(
    """
    name: x
    hosts:
    - {name: node1, address: 192.0.2.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker, registry]}
    - {name: node2, address: 192.0.2.2, roles: [mesos_slave, docker]}
    zookeeper: {allow_even: true}
    mesos: {master: {allow_even: true}}
    images:
      mysql: {tag: 'mysql:5.7', file: m.tar, sha256: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
    """,
    Path("x.yml"),
)
APP = {
    "id": "/mysql",
    "container": {"docker": {"image": "mysql", "network": "BRIDGE", "portMappings": [{"containerPort": 3306}]}},
    "healthChecks": [{"protocol": "TCP"}],
    "tasks": [{"id": "mysql.1", "version": "1", "startedAt": "2016-08-03T07:33:00Z", "ports": [8501]}],
}
WEB = 40
SILENT = EndpointTimeout("no answer in time")
ISOLATING = {"icc": False, "userland-proxy": False}


def with_web(settings=None, created="1970-01-01T00:00:00Z", **config):
    """Return a host with a container on the bridge, which is older than daemon.json."""
    host = run_in_container(running_docker(), "web", WEB, "httpd", ports={})
    inspected = host.given[InspectedContainer("id-web")].inspected
    inspected |= {"NetworkSettings": {"IPAddress": "172.17.0.2"}, "Created": created}
    inspected["State"] |= {"ExitCode": 0, "FinishedAt": ""}
    inspected["HostConfig"] |= {"LogConfig": {"Type": "json-file"}, "Runtime": "runc", "ShmSize": 64 << 20} | config
    return host.write(SETTINGS, json.dumps(settings or {}), 100.0)


@pytest.fixture
def cluster(monkeypatch):
    """Its `errors` are those of a login, by host and pid."""
    answers = {listed_apps: [APP], server_state: ServerState()}
    cluster = ModelCluster(SITE, {"node1": with_web(), "node2": with_web()}, answers, (app_hosts.failed_login,))
    cluster.errors = {}

    def server_from(_, name, pid, address):
        return Mock(session=MagicMock(side_effect=cluster.errors.get((name, pid))))

    for module in (app_hosts, clients):
        monkeypatch.setattr(module, "server_from", server_from)
        monkeypatch.setattr(module, "Account", Mock())
    return cluster


def ask_row(cluster):
    (row,) = ask_mysql(cluster, ["node1", "node2"])
    return row


@pytest.mark.parametrize(
    ("pid", "error", "cause"),
    [
        (0, LoginRefused("Host 'node2' is blocked (1129)"), "mysql.host-blocked"),
        (WEB, LoginRefused("Host 'node2' is blocked (1129)"), "mysql.host-blocked"),
        (0, LoginRefused("denied (1045)"), "mysql.host-refused"),
        (0, SILENT, "mysql.unreachable"),
        (WEB, SILENT, "docker.containers-cut-off"),
    ],
)
def test_a_slave_that_cannot_log_in_is_a_warning(cluster, pid, error, cause):
    assert ask_row(cluster).state == "ok"
    cluster.errors["node2", pid] = error
    (finding,) = cluster.found(app_hosts.from_slave, "node2")
    assert (finding.id, finding.subject) == (cause, "node2")
    assert ask_row(cluster).state == "warning"
    assert [row.state for row in ask_mysql(cluster)] == ["ok"]  # --without hosts


def test_a_container_that_ends_meanwhile_and_a_busy_server_are_no_faults(cluster):
    cluster.errors = {("node2", WEB): TunnelFailed("nsenter: no such file"), ("node1", 0): NotReady("busy (1203)")}
    assert (ask_row(cluster).state, ask_row(cluster).is_seen) == ("unknown", False)
    del cluster.models["node2"].processes[WEB]
    assert ask_row(cluster).state == "ok"


@pytest.mark.parametrize(("name", "cause"), [("node1", "containers-isolated"), ("node2", "containers-cut-off")])
def test_icc_explains_only_the_services_of_the_same_host(cluster, name, cause):
    cluster.errors[name, WEB] = SILENT
    host = cluster.models[name] = with_web(ISOLATING)
    host.given[HttpReply] = lambda fact: Reply(error="no answer") if fact.pid else Reply("HTTP/1.0 200 OK")
    for rule in (app_hosts.from_slave, to_registry):
        assert [finding.id for finding in cluster.found(rule, name)] == [f"docker.{cause}"]


@pytest.mark.parametrize("reply", [Reply("HTTP/1.0 401 Unauthorized"), Reply(error="Connection refused")])
def test_containers_that_fare_as_their_host_are_not_blamed(cluster, reply):
    cluster.models["node2"].given[HttpReply] = reply
    assert cluster.found(to_registry, "node2") == []


@pytest.mark.parametrize("own", [EndpointUnreachable("refused"), LoginRefused("not allowed (1130)")])
@pytest.mark.parametrize(
    ("errors", "state", "words"),
    [
        ((), "ok", "accepts logins by way of node2"),
        ((EndpointUnreachable("refused"),), "problem", "does not answer"),
        ((TunnelFailed("no bash"),), "unknown", "not seen"),
        (None, "unknown", "not seen"),
    ],
)
def test_a_slave_logs_in_if_this_machine_is_kept_out(cluster, monkeypatch, own, errors, state, words):
    monkeypatch.setattr(clients, "ask", lambda server, *_: ServerState(errors if isinstance(server, Mock) else (own,)))
    cluster.derived.add(server_state)
    if errors is None:
        cluster.models["node2"] = Unknown("", HostUnreachable("no SSH"))
    row = ask_row(cluster)
    assert (row.state, words in row.summary) == (state, True)


@pytest.mark.parametrize(
    ("changed", "limit"),
    [
        ({}, 100),
        ({"skip_name_resolve": "ON"}, 0),
        ({"host_cache_size": "0"}, 0),
        ({"max_connect_errors": "99999999"}, 0),
    ],
)
def test_a_server_that_counts_health_checks_is_a_risk(cluster, changed, limit):
    variables = {"skip_name_resolve": "OFF", "host_cache_size": "279", "max_connect_errors": "100"} | changed
    assert count_allowed_errors(variables) == limit
    cluster.given[server_state] = ServerState(blocks_after=limit)
    assert len(cluster.found(app_hosts.counted_checks)) == bool(limit)
    cluster.given[listed_apps] = [APP | {"healthChecks": []}]
    assert cluster.found(app_hosts.counted_checks) == []


LIMITED = {"log-opts": {"max-size": "100m"}}
OWN_LIMIT = {"Type": "json-file", "Config": {"max-size": "1m"}}
NEWER = "1970-01-02T00:00:00Z"


@pytest.mark.parametrize(
    ("host", "lacking"),
    [
        (with_web(LIMITED), "log-opts max-size"),
        (with_web(LIMITED, NEWER), "log-opts max-size"),
        (with_web(LIMITED, LogConfig=OWN_LIMIT), "log-opts max-size"),
        (with_web(LIMITED, NEWER, LogConfig=OWN_LIMIT), None),
        (with_web(LIMITED, LogConfig={"Type": "syslog"}), None),
        (with_web({"log-opts": {"max-size": "1m"}}, LogConfig=OWN_LIMIT), None),
        (with_web({"log-driver": "journald", "default-shm-size": "1g"}), "default-shm-size, log-driver"),
        (with_web({"log-driver": "journald", "default-shm-size": "1g"}, NEWER), None),
        (with_web({"default-runtime": "crun"}), "default-runtime"),
    ],
)
def test_containers_are_named_that_a_setting_has_not_reached(host, lacking):
    findings = ModelCluster(SITE, {"node1": host}).found(not_reached, "node1")
    assert [item.evidence for item in findings] == [f"web: created without Docker's {lacking}"] * bool(lacking)
