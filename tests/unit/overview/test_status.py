"""`runbook status`: the verdict on each part, and the command."""

import json
import socket
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.cluster.causes import ExaminedCluster
from runbook.errors import EndpointUnreachable
from runbook.overview import parts as cluster_status
from runbook.overview.parts import (
    apps_status,
    framework_problem,
    marathon_status,
    masters_status,
    slaves_status,
    zookeeper_status,
)
from runbook.overview.status import ClusterStatus
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.marathon.instances import checks
from runbook.services.mesos import questions
from runbook.services.mesos.client import Masters
from runbook.services.mesos.election import Election, MasterRecord, MasterView
from runbook.services.mesos.model import ClusterState
from runbook.services.zookeeper.client import parse_srvr
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember
from runbook.site import Site
from runbook.views.findings import Severity
from tests.support.doubles.http_server import Loopback, Request, answer
from tests.support.doubles.marathon import marathon_site
from tests.support.doubles.marathon import parameters as fake_parameters
from tests.support.samples.mesos_site import site

OK, WARNING, PROBLEM = Severity.OK, Severity.WARNING, Severity.PROBLEM
SRVR = """\
Zookeeper version: 3.4.6-1569965, built on 02/20/2014 09:09 GMT
Latency min/avg/max: 0/0/0
Received: 1
Sent: 0
Connections: 1
Outstanding: 0
Zxid: 0x1
Mode: {}
Node count: 9
"""


@pytest.mark.parametrize(
    ("modes", "state", "summary"),
    [
        ("follower leader follower", OK, "node2 leads; 3 of 3 voters, quorum 2"),
        ("follower leader -", WARNING, "node2 leads; 2 of 3 voters, quorum 2; node3: no answer"),
        ("standalone leader follower", WARNING, "2 of 3 voters, quorum 2; node1: standalone"),
        ("- - -", PROBLEM, "no leader; 0 of 3 voters"),
        ("leader leader follower", PROBLEM, "node1 and node2 lead"),
        ("standalone", OK, "node1 leads; 1 of 1 voter"),
    ],
)
def test_zookeeper(modes: str, state: Severity, summary: str) -> None:
    members = (
        EnsembleMember(
            f"node{number}", None if mode == "-" else parse_srvr(SRVR.format(mode)), runs=mode != "-", synced=2
        )
        for number, mode in enumerate(modes.split(), start=1)
    )
    part = zookeeper_status(Ensemble(tuple(members)))
    assert (part.state, summary in part.summary) == (state, True), part


def master(state: str) -> MasterView | EndpointUnreachable:
    if state == "-":
        error = EndpointUnreachable("refused")
        error.__cause__ = ConnectionRefusedError()
        return error
    if state == "?":
        return EndpointUnreachable("no route to host")
    elected = datetime(2016, 5, 12, tzinfo=UTC) if state in ("leader", "recovering") else None
    return MasterView("a:1", "0.28.0", "a:1", elected, 2, state == "leader", None)


@pytest.mark.parametrize(
    ("states", "state"),
    [
        ("leader standby standby", OK),
        ("leader standby -", WARNING),
        ("leader - -", PROBLEM),  # it still leads, but can no longer write its registry
        ("leader standby ?", WARNING),
        ("leader - ?", Severity.UNKNOWN),
        ("? ? ?", Severity.UNKNOWN),
        ("- - ?", PROBLEM),
        ("leader leader ?", PROBLEM),
        ("recovering standby standby", PROBLEM),
    ],
)
def test_masters(states: str, state: Severity) -> None:
    views = {f"node{number}": master(word) for number, word in enumerate(states.split(), start=1)}
    assert masters_status(views, quorum=2).state is state


def test_marathon() -> None:
    leader, standby = InstanceView("a", "a:1", leader="a:1"), InstanceView("b", "b:1", leader="a:1")
    silent = InstanceView("a", "a:1", problem="refused")
    assert marathon_status([leader, standby]).summary == "a leads; 2 of 2 instances"
    assert marathon_status([silent, standby]).state is WARNING
    assert marathon_status([silent]).state is PROBLEM


@pytest.mark.parametrize(("elected", "word"), [(True, "leader"), (False, "knows no leader")])
def test_marathon_that_announces_a_name(elected: bool, word: str, monkeypatch: pytest.MonkeyPatch) -> None:
    view = InstanceView("node1", "127.0.0.1:1", leader="node1.test:1", elected=elected)
    monkeypatch.setattr(Marathon, "views", lambda marathon: [view])
    monkeypatch.setattr(checks, "same_machines", lambda host, flag, name, other: name == "node1.test")
    with marathon_site() as (running, _):
        assert next(cluster_status.ask_marathon(ExaminedCluster(running))).members == {"node1": word}


def test_a_leader_whose_followers_could_not_be_counted_is_not_well() -> None:
    leader = EnsembleMember("node1", parse_srvr(SRVR.format("leader")), problem="timed out")
    ensemble = Ensemble((leader, EnsembleMember("node2", parse_srvr(SRVR.format("follower")))))
    assert (ensemble.led().holds, zookeeper_status(ensemble).state) == (False, WARNING)


@pytest.mark.parametrize(("elected", "replicas", "state"), [("a:1", 3, OK), ("b:1", 3, WARNING), ("a:1", 1, WARNING)])
def test_masters_are_not_well_if_verify_fails(
    elected: str, replicas: int, state: Severity, monkeypatch: pytest.MonkeyPatch
) -> None:
    views = {"node1": master("leader"), "node2": master("standby"), "node3": master("standby")}
    election = Election((MasterRecord(1, elected, elected),), ("a:1", "b:1", "c:1")[:replicas])
    monkeypatch.setattr(Masters, "views", lambda masters: views)
    monkeypatch.setattr(questions, "session_of", lambda site, timeout: nullcontext())
    monkeypatch.setattr(questions, "read_election", lambda zookeeper, path: election)
    assert next(cluster_status.ask_mesos(ExaminedCluster(site()))).state is state


def test_a_slave_that_registered_again_counts_once() -> None:
    def slave(number: int, active: bool) -> dict[str, Any]:
        return {"id": "S", "hostname": f"h{number}", "pid": f"slave(1)@198.51.100.1{number}:5051", "active": active}

    part = slaves_status(site(), ClusterState.of({"slaves": [slave(1, True), slave(1, False), slave(2, False)]}))
    assert (part.state, part.members) == (WARNING, {"node1": "active", "node2": "inactive", "node3": "not registered"})


@pytest.mark.parametrize(
    ("app", "word", "state"),
    [
        ({}, "running", OK),
        ({"instances": 0, "tasksRunning": 0}, "suspended", OK),
        ({"tasksRunning": 1}, "1 of 2 tasks", WARNING),
        ({"tasksUnhealthy": 1}, "unhealthy", WARNING),
        ({"tasksRunning": 0, "deployments": [{"id": "d"}]}, "down", PROBLEM),
        ({"deployments": [{"id": "d"}]}, "deploying", WARNING),
        ({"healthChecks": [{}], "tasksHealthy": 1}, "health unknown", WARNING),
        (
            {"versionInfo": {"lastConfigChangeAt": "2016-06-02"}, "tasks": [{"version": "2016-06-01"}]},
            "outdated",
            WARNING,
        ),
        ({"tasksRunning": 0}, "down", PROBLEM),
    ],
)
def test_apps(app: dict[str, Any], word: str, state: Severity) -> None:
    part = apps_status([{"id": "/shop", "instances": 2, "tasksRunning": 2} | app])
    assert (part.members, part.state) == ({"/shop": word}, state)


def test_a_declared_app_that_marathon_lacks_is_a_problem() -> None:
    part = apps_status([{"id": "/shop", "instances": 1, "tasksRunning": 1}], declared=["shop", "team/mail"])
    assert (part.members, part.state) == ({"/shop": "running", "/team/mail": "missing"}, PROBLEM)


@pytest.mark.parametrize(("instances", "word"), [(0, "down"), (1, "1 of 2 tasks"), (3, "running")])
def test_an_app_is_compared_with_its_declared_instances(instances: int, word: str) -> None:
    part = apps_status([{"id": "/shop", "instances": instances, "tasksRunning": instances}], {"shop": 2})
    assert part.members == {"/shop": word}


def test_declared_mysql_is_missed() -> None:
    with marathon_site() as (bare, _):
        image = f"images: {{mysql: {{tag: 'mysql:5.7', file: m.tar, sha256: '{'0' * 64}'}}}}"
        status = ClusterStatus.ask(Site.parse(fake_parameters(bare.marathon.http_port) + image, Path("site.yml")))
    assert (status.parts[-1].state, status.parts[-1].members) == (PROBLEM, {"/mysql": "missing"})


def test_a_cluster_whose_tunnel_fails_is_unknown() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = closed.getsockname()[1]
        text = fake_parameters(port).replace("docker,", "docker, registry,")
        text += f"ssh: {{port: {port}, tunnel: always}}\n"
        status = ClusterStatus.ask(Site.parse(text, Path("site.yml")))
    assert {part.state for part in status.parts} == {Severity.UNKNOWN}
    assert all("SSH" in part.summary for part in status.parts if part.members), status
    assert {state for part in status.parts for state in part.members.values()} == {"unknown"}


def test_nothing_to_ask_is_not_well() -> None:
    assert ClusterStatus("test", ()).exit_status == 1


def test_the_name_of_an_app_does_not_mask_its_state(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    part = apps_status([{"id": "/api-token", "instances": 1, "tasksRunning": 0}])
    monkeypatch.setattr(ClusterStatus, "ask", lambda site, **_: ClusterStatus(site.name, (part,)))
    Path("site.yml").write_text("name: test\nhosts: [{name: node1, address: 127.0.0.1, roles: [docker]}]")
    text, data = (CliRunner().invoke(main, ["status", "site.yml", *more]).stdout for more in ([], ["--json"]))
    assert "/api-token: down" in text
    assert json.loads(data)["parts"][0]["members"] == {"/api-token": "down"}


def test_the_command_reports_what_does_not_answer_and_leaves_no_record(working_directory: Path) -> None:
    def reply(request: Request) -> Iterator[bytes]:
        apps = [{"id": "/shop", "instances": 1, "tasksRunning": 1}]
        yield answer(200, {"version": "1.1.1", "leader": marathon.address, "apps": apps})

    with ExitStack() as stack:
        marathon = stack.enter_context(Loopback(reply))
        closed = [stack.enter_context(socket.socket()) for _ in range(2)]
        for item in closed:
            item.bind(("127.0.0.1", 0))  # reserved, and refusing connections
        zookeeper, master = (item.getsockname()[1] for item in closed)
        parameters = {
            "name": "test",
            "hosts": [{"name": "node1", "address": "127.0.0.1", "roles": ["zookeeper", "mesos_master", "marathon"]}],
            "zookeeper": {"allow_even": True, "client_port": zookeeper},
            "mesos": {"master": {"allow_even": True, "port": master}},
            "marathon": {"http_port": marathon.port},
            "open_ports": "1024-65535",
        }
        Path("site.yml").write_text(json.dumps(parameters))
        text, data = (CliRunner().invoke(main, ["status", "site.yml", *more]) for more in ([], ["--json"]))
    assert (text.exit_code, data.exit_code) == (1, 1)
    assert text.output.splitlines()[-1] == "test: problem (no host could be read)"
    assert json.loads(data.output)["no_host_read"] is True
    assert "1 app, 1 of 1 task" in text.output
    states = {part["part"]: part["state"] for part in json.loads(data.output)["parts"]}
    assert states == {"ZooKeeper": "problem", "masters": "problem", "Marathon": "unknown", "apps": "ok"}
    assert not list((working_directory / "outputs").iterdir())


@pytest.mark.parametrize(
    ("listed", "completed", "problem"),
    [
        ([{"id": "F", "active": True}], [], ""),
        ([{"id": "F", "active": False}], [], "its framework is not active in Mesos"),
        ([{"id": "other", "active": True}], [{"id": "F"}], "Mesos has removed its framework"),
    ],
)
def test_a_marathon_that_answers_needs_its_framework(listed: list[Any], completed: list[Any], problem: str) -> None:
    assert framework_problem("F", ClusterState.of({"frameworks": listed, "completed_frameworks": completed})) == problem


def test_a_site_without_a_service_gets_a_reason() -> None:
    text = "name: test\nhosts: [{name: node1, address: 127.0.0.1, roles: [docker]}]"
    status = ClusterStatus.ask(Site.parse(text, Path("site.yml")), explain=True)
    assert (status.state, "no host has a role" in status.not_seen[0]) == (Severity.UNKNOWN, True)
