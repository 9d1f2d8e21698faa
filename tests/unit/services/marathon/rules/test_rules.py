"""The rules for Mesos, Marathon, apps and versions, on a recorded state of the leader and on models of hosts."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from runbook.cluster.causes.baseline import DAY
from runbook.cluster.causes.diagnosis import _Run
from runbook.cluster.causes.thresholds import Thresholds
from runbook.errors import HostUnreachable, LeaderUnreachable, NoLeader, NotReady
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import ContainerDetails, InspectedContainer
from runbook.hosts.facts.logs import JournalLines, LogEnd, LogLines
from runbook.hosts.facts.names import Interfaces, NameAddresses, ResolvedName
from runbook.overview.parts import ask_marathon
from runbook.services.common.daemon import addresses, writing
from runbook.services.common.daemon import desired as daemon_desired
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.http.client import Answer
from runbook.services.common.machines import MachineReport
from runbook.services.common.rules import starting
from runbook.services.common.rules.daemon import HostDaemon
from runbook.services.marathon import questions as marathon
from runbook.services.marathon.apps import questions as app_questions
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.drill_kills import KILLS, RESTARTED
from runbook.services.marathon.apps.stranded import STRANDED
from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.instances import restore_guard
from runbook.services.marathon.instances.checks import Instances, MarathonMember, find_misled_standbys
from runbook.services.marathon.rules import apps as app_rules
from runbook.services.marathon.rules import containers, instances, scheduling
from runbook.services.marathon.rules.daemon import MarathonOnHost
from runbook.services.mesos import questions as mesos
from runbook.services.mesos.election import Election, MasterRecord, MasterView
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.rules import logs, masters, settings, slaves
from runbook.services.mesos.rules.daemons import MasterOnHost, SlaveOnHost
from runbook.services.mesos.slave.tasks import ended_tasks
from runbook.services.platform.rules import versions
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from runbook.views.findings import Finding
from runbook.views.headroom import Gauge
from tests.support.models.cluster import ModelCluster
from tests.support.models.daemons import install_marathon, install_mesos, start
from tests.support.models.docker import add_container, running_docker
from tests.support.models.host import ModelHost
from tests.support.samples.marathon_answers import VERSION, in_11, task

Json = dict[str, Any]
PAYLOADS = Path(__file__).parents[4] / "payloads"
NOW = datetime.fromisoformat(VERSION).timestamp() + 120
LIMITS = Thresholds()
NAMES = ("node1", "node2", "node3")
ADDRESSES = {name: f"198.51.100.1{name[-1]}" for name in NAMES}
ROLES = "[zookeeper, mesos_master, mesos_slave, docker, marathon]"
HOSTS = "".join(f"- {{name: {name}, address: {address}, roles: {ROLES}}}\n" for name, address in ADDRESSES.items())
SITE = Site.parse(f"name: test\nhosts:\n{HOSTS}", Path("test.yml"))
DOWN = Unknown("no route", HostUnreachable("no route"))
STANDBY = MasterView("198.51.100.12:5050", "0.28.0", "198.51.100.11:5050", None, 2, False, None)
LEADER = replace(STANDBY, address="198.51.100.11:5050", elected=datetime.now(UTC), recovered=True)
INSTANCES = [InstanceView(name, f"{name}:8080", "1.1.1", "node1:8080", "F") for name in NAMES]


def model(
    state: Json | Exception,
    apps: Iterable[Json] = (),
    answers: Mapping[Any, Any] | None = None,
    *,
    time: float = NOW,
    limits: Thresholds = LIMITS,
    site: Site = SITE,
    **hosts: ModelHost,
) -> ModelCluster:
    """Return a cluster whose daemons answer. Hosts without a model do not."""
    leader = state if isinstance(state, Exception) else ClusterState.of(state)
    usual = {
        mesos.leader_state: leader,
        mesos.master_views: {"node1": LEADER, "node2": STANDBY, "node3": STANDBY},
        mesos.slave_hosts: {**site.names, **{name: name for name in NAMES}},
        mesos.machines_down: frozenset(),
        mesos.election: Election(),
        marathon.instance_views: INSTANCES,
        marathon.listed_apps: list(apps),
        marathon.launch_queue: [],
        marathon.running_deployments: [],
        app_rules.rollback_commands: {},
        app_questions.capacity: leader if isinstance(leader, Exception) else ClusterCapacity(leader.slaves),
    }
    derived = (slaves.registrations, containers.tasks_by_host)
    cluster = ModelCluster(
        site, dict.fromkeys(NAMES, DOWN) | hosts, {**usual, **(answers or {})}, derived, limits=limits
    )
    cluster.time = time
    return cluster


def three(*inactive: str, tasks: Iterable[Json] = (), ended: Iterable[Json] = ()) -> Json:
    """Return the state of a leader with three empty slaves and Marathon's framework."""
    resources = {"cpus": 2, "mem": 1000, "ports": "[8401-8410]"}
    listed = [
        {"id": f"S-{name}", "hostname": name, "active": name not in inactive, "resources": resources} for name in NAMES
    ]
    framework = {"id": "F", "active": True, "tasks": list(tasks), "completed_tasks": list(ended)}
    return {"slaves": listed, "frameworks": [framework]}


def ids(findings: Iterable[Finding]) -> list[tuple[str, str]]:
    return [(finding.subject, finding.id) for finding in findings]


def roots(cluster: ModelCluster, *rules: Any) -> list[tuple[str, str]]:
    run = _Run(cluster, rules)
    run.examine([None])
    return ids(run.diagnosis().roots)


def causes(items: Iterable[Finding | Gauge]) -> dict[str, Finding]:
    return {item.cause: item for item in items if isinstance(item, Finding)}


def capacity(state: Json, limits: Thresholds) -> Iterable[Finding | Gauge]:
    return scheduling.spare_capacity.function(model(state, limits=limits))


# what the daily check foresees


@pytest.fixture
def state() -> dict[str, Any]:
    """Three slaves, as the leader of a real Mesos 0.28.0 lists them."""
    answer: dict[str, Any] = json.loads((PAYLOADS / "mesos-0.28.0" / "nine-chapters" / "leader_state.json").read_text())
    return answer


def test_recorded_cluster_can_lose_its_largest_slave(state: dict[str, Any]) -> None:
    items = list(capacity(state, LIMITS))
    assert [item for item in items if isinstance(item, Finding)] == []
    gauges = {item.name: item.value for item in items if isinstance(item, Gauge)}
    assert gauges["CPUs"] == "1.2 of 4"  # 2 CPUs on each of three slaves
    assert gauges["ports 8401-8599"] == "2 of 398"


def test_capacity_is_compared_without_the_largest_slave(state: dict[str, Any]) -> None:
    state["frameworks"][0]["used_resources"]["cpus"] = 5.0
    finding = causes(capacity(state, LIMITS))["the tasks do not fit if the largest slave is lost"]
    assert finding.evidence.startswith("5 CPUs in use, 4 without ")
    assert causes(capacity(state, Thresholds(capacity_percent=130))) == {}


def test_large_amounts_are_written_without_an_exponent(state: dict[str, Any]) -> None:
    state["frameworks"][0]["used_resources"]["mem"] = 65536.0
    (finding,) = causes(capacity(state, LIMITS)).values()
    assert finding.evidence.startswith("65,536 MB of memory in use")


def test_gauge_of_capacity_is_relative_to_its_threshold(state: dict[str, Any]) -> None:
    items = capacity(state, Thresholds(capacity_percent=60))
    shares = {item.name: item.share for item in items if isinstance(item, Gauge)}
    assert shares["CPUs"] == pytest.approx(0.5)  # 1.2 of 4


def test_resources_reserved_for_a_role_are_not_counted_for_others(state: dict[str, Any]) -> None:
    for slave in state["slaves"]:
        slave["reserved_resources"] = {"batch": {"cpus": 1.5}}
    finding = causes(capacity(state, LIMITS))["the tasks do not fit if the largest slave is lost"]
    assert finding.evidence.startswith("1.2 CPUs in use, 1 without ")
    state["frameworks"][0]["role"] = "batch"
    assert causes(capacity(state, LIMITS)) == {}


def test_ports_are_compared_for_each_range(state: dict[str, Any]) -> None:
    first, *others = state["slaves"]
    first["resources"]["ports"], first["used_resources"]["ports"] = "[31000-31009]", "[31000-31000]"
    finding = causes(capacity(state, LIMITS))["the tasks do not fit if the largest slave is lost"]
    assert finding.evidence.startswith("1 ports 31000-31009 in use, 0 without ")
    assert len(others) == 2


@pytest.mark.parametrize(
    ("app", "is_reported"),
    [
        ({"mem": 700}, True),
        ({"mem": 600}, False),
        ({"mem": 700, "constraints": [["hostname", "CLUSTER", "node1"]]}, False),  # more room would not help
    ],
)
def test_a_task_that_fits_the_sums_but_no_single_slave_is_reported(app: dict[str, Any], is_reported: bool) -> None:
    site = SITE
    slaves = [
        {"id": host.name, "hostname": host.name, "pid": f"slave(1)@{host.address}:5051"}
        | {"resources": {"cpus": 2, "mem": 1000}, "used_resources": {"mem": used}}
        for host, used in zip(site.hosts, (app["mem"], 400, 400), strict=True)
    ]
    state = {"slaves": slaves, "frameworks": [{"id": "F", "used_resources": {"mem": app["mem"] + 800}}]}
    apps = [app | {"id": "/big", "ports": []}]
    tasks = [{"id": "t", "appId": "/big", "host": "node1", "slaveId": "node1", "version": "2026-11-30T20:00:00.000Z"}]
    cluster = model(state, [apps[0] | {"tasks": tasks}])
    found = [(item.subject, item.evidence) for item in cluster.found(scheduling.crowded_out)]
    assert found == ([("node1", "no other slave has room for a task of /big")] if is_reported else [])
    assert all(item.items == ("/big",) for item in cluster.found(scheduling.crowded_out))


def test_apps_that_fail_repeatedly_are_reported(state: Json) -> None:
    tasks = state["frameworks"][0]["completed_tasks"]
    ended = max(status["timestamp"] for task in tasks for status in task["statuses"])
    failed = [task for task in tasks if task["state"] == "TASK_FAILED"]
    name = failed[0]["name"]
    once = Thresholds(task_failures=len([task for task in failed if task["name"] == name]))
    assert (name, "app.fails-repeatedly") in ids(
        model(state, limits=once, time=ended).found(scheduling.repeated_failures)
    )
    assert model(state, limits=once, time=ended + 2 * DAY).found(scheduling.repeated_failures) == []
    app = failing("Command exited with status 127") | {"id": f"/{name}"}
    findings = model(state, [app], limits=once, time=ended).found(scheduling.repeated_failures)
    assert "provide that program" in next(finding.hint for finding in findings if finding.subject == f"/{name}")


def test_the_failures_of_a_removed_app_are_not_reported(state: Json) -> None:
    ended = max(
        status["timestamp"] for task in state["frameworks"][0]["completed_tasks"] for status in task["statuses"]
    )
    limits = Thresholds(task_failures=1)
    assert model(state, limits=limits, time=ended).found(scheduling.repeated_failures)
    state["frameworks"][0]["id"] = INSTANCES[0].framework_id
    assert model(state, limits=limits, time=ended).found(scheduling.repeated_failures) == []


@pytest.mark.parametrize("count", [5, 900])
@pytest.mark.parametrize("has_last_failure", [False, True])
def test_repeated_failures_are_measured_by_their_number(count: int, has_last_failure: bool) -> None:
    failed = {"id": "hello.0c1d2e3f-1111-11e6-8888-0242ac110002", "slave_id": "S", "state": "TASK_FAILED"}
    app = in_11(HELLO)
    if has_last_failure:
        last = {"taskId": failed["id"], "host": "node1", "state": "TASK_FAILED", "message": "", "timestamp": VERSION}
        app = app | {"lastTaskFailure": last}
    state = three(ended=[failed | {"statuses": [{"timestamp": NOW}]}] * count)
    assert [finding.measure for finding in model(state, [app]).found(scheduling.repeated_failures)] == [count]


@pytest.mark.parametrize(("seconds_after_the_change", "is_reported"), [(-3, False), (3, True)])
def test_failures_before_an_app_was_corrected_do_not_count(seconds_after_the_change: int, is_reported: bool) -> None:
    app = json.loads((PAYLOADS / "2016-stack" / "app-corrected.json").read_text())["app"]
    ended = datetime.fromisoformat(app["version"]).timestamp() + seconds_after_the_change
    failed = {"id": app["lastTaskFailure"]["taskId"], "slave_id": "S", "state": "TASK_FAILED"}
    state = three(ended=[failed | {"statuses": [{"timestamp": ended}]}] * 34)
    findings = model(state, [app], time=ended + 60).found(scheduling.repeated_failures)
    assert ["pull of 198.51.100.11:8600/shop/wbe:1:" in item.evidence for item in findings] == [True] * is_reported


@pytest.mark.parametrize(
    ("lives", "is_dying"),
    [
        ([(110, 75), (74, 39), (38, 3)], True),
        ([(74, 39), (38, 3)], False),
        ([(38, 3)] * 5, False),  # one event has ended all instances
        ([(230, 195), (194, 159), (158, 123)], False),  # the present task has outlived them
        ([(9000, 75), (74, 39), (38, 3)], False),
    ],
)
def test_an_app_that_keeps_dying_is_not_ok(lives: list[tuple[int, int]], is_dying: bool) -> None:
    """`lives`: how many seconds ago each task began and failed."""
    failed = {"id": "hello.0c1d2e3f-1111-11e6-8888-0242ac110002", "slave_id": "S", "state": "TASK_FAILED"}
    ended = [
        failed | {"statuses": [{"state": "TASK_RUNNING", "timestamp": NOW - began}, {"timestamp": NOW - end}]}
        for began, end in lives
    ]
    app = failing("exited") | {"tasks": [], "tasksRunning": 1, "instances": 1, "healthChecks": [], "versionInfo": {}}
    cluster = model(three(ended=ended), [app])
    assert ids(cluster.found(scheduling.dying)) == [("/hello", "app.keeps-dying")] * is_dying
    (_, row) = ask_marathon(cluster)
    assert (row.state, row.ill) == (("warning", {"/hello": "keeps dying"}) if is_dying else ("ok", {}))


def test_an_incomplete_app_is_measured_by_its_missing_instances() -> None:
    app = in_11(HELLO) | {"instances": 10, "tasks": [task(1)], "tasksRunning": 1, "healthChecks": []}
    findings = {finding.id: finding for finding in model(three(), [app]).found(app_rules.tasks)}
    assert findings["app.incomplete"].measure == 9


def test_a_deployment_that_does_not_end_is_reported() -> None:
    answers = {marathon.running_deployments: [{"id": "d1", "version": VERSION, "affectedApps": ["/a", "/b"]}]}
    assert model(three(), [], answers).found(app_rules.endless) == []
    (late,) = model(three(), [], answers, time=NOW + 7080).found(app_rules.endless)
    assert (late.subject, late.involves, late.evidence) == ("/a", ("/b",), "/a, /b: d1, for 2 h 0 min")
    assert late.items == ("d1",)


def test_tasks_on_a_slave_that_the_leader_lacks_are_reported(state: dict[str, Any]) -> None:
    """The leader of the recording was elected at 20:20:47 UTC, and waits 10 min for slaves."""
    elected = state["elected_time"]
    tasks = [
        {"appId": app, "host": slave["hostname"], "slaveId": slave["id"], "version": "2026-11-30T20:00:00.000Z"}
        for slave in state["slaves"]
        for app in ("/a", "/b")
    ]

    def finding(time: float) -> Finding | None:
        return next(iter(model(state, [{"tasks": tasks}], time=time).found(scheduling.stranded)), None)

    assert finding(elected) is None
    state["slaves"][0]["active"] = False
    assert "does not answer the leader" in str(finding(elected))
    state["slaves"][0]["deactivated"] = True
    assert finding(elected) is None
    del state["slaves"][0]
    assert str(finding(elected + 60)).startswith(
        f"node1: {STRANDED.cause}: Marathon lists 2 tasks (/a, /b) on a slave that the leader does not list; "
        "Mesos gives up on it at 20:30 UTC"
    )
    assert "Mesos has given up on it" in str(finding(elected + 601))
    for lost in tasks[:2]:
        lost["state"] = "TASK_LOST"
    assert finding(elected + 601) is None


@pytest.mark.parametrize(
    ("version", "expected"),
    [("0.28.0", set()), ("0.27.1", {"version.slave-too-new"}), ("1.1.0", {"version.slave-too-old"})],
)
def test_versions_of_mesos_that_must_not_meet(state: Json, version: str, expected: set[str]) -> None:
    cluster = model(state, [], {mesos.master_views: {"node1": replace(LEADER, version=version)}})
    assert {finding.id for finding in cluster.found(versions.of_mesos)} == expected


def test_versions_that_differ_between_hosts() -> None:
    def host(of_marathon: str, of_docker: str) -> ModelHost:
        return ModelHost().install("marathon", of_marathon).install(SITE.docker.package, of_docker)

    members = [SimpleNamespace(host=name, stats=SimpleNamespace(version="3.4.6")) for name in NAMES]
    hosts = {"node1": host("1.1.1-1", "1.11.1-1"), "node2": host("1.4.0-1", "1.12.0-1")}
    cluster = model(three(), [], {zookeeper_ensemble: SimpleNamespace(members=members)}, **hosts)
    assert ids(cluster.found(versions.of_marathon)) == [("", "version.marathon-differs")]
    assert ids(cluster.found(versions.of_docker)) == [("", "version.docker-differs")]
    assert cluster.found(versions.of_zookeeper) == []
    members[0].stats.version = "3.4.14"
    assert ids(cluster.found(versions.of_zookeeper)) == [("", "version.zookeeper-differs")]


# daemons


def test_daemons_that_work_give_no_finding() -> None:
    rules = (masters.leader, slaves.registration, instances.leader, instances.framework, app_rules.declared)
    assert roots(model(three()), *rules) == []


def test_services_that_do_not_answer_are_reported() -> None:
    views = [InstanceView("node1", "a:8080", problem="it does not listen")]
    answers = {mesos.master_views: {"node1": NotReady("down")}, marathon.instance_views: views}
    cluster = model(NoLeader("no master leads"), [], answers)
    assert ids(cluster.found(masters.leader)) == [("node1", "master.silent"), ("", "master.no-leader")]
    assert ids(cluster.found(instances.leader)) == [("node1", "marathon.silent"), ("", "marathon.no-leader")]
    assert roots(cluster, masters.leader, slaves.registration, instances.leader) == [("", "master.no-leader")]


def test_a_fault_of_the_election_is_not_one_of_all_masters_while_they_work() -> None:
    election = Election((MasterRecord(1, LEADER.address, "node1:5050"),), (LEADER.address, "198.51.100.99:5050"))
    findings = model(three(), [], {mesos.election: election}).found(masters.znodes)
    assert ids(findings) == [("node1", "master.replicas-missing"), ("node1", "master.replica-unknown")]


def test_a_missing_slave_is_told_from_a_drained_one() -> None:
    cluster = model(three("node1", "node2"), [], {mesos.machines_down: frozenset({ADDRESSES["node2"]})})
    missing, drained = cluster.found(slaves.registration)
    assert ids([missing, drained]) == [("node1", "slave.missing"), ("node2", "slave.in-maintenance")]
    assert drained.command == "runbook operate return_slaves SITE -p hosts=node2"


def test_a_lost_framework_is_reported() -> None:
    state = three()
    state["frameworks"][0]["active"] = False
    assert ids(model(state).found(instances.framework)) == [("", "marathon.framework-inactive")]
    state["completed_frameworks"] = [state["frameworks"].pop()]
    assert ids(model(state).found(instances.framework)) == [("", "marathon.framework-removed")]


def networked(host: ModelHost) -> ModelHost:
    names = {"localhost": ResolvedName(("127.0.0.1",)), "zk2": ResolvedName((ADDRESSES["node2"],))}
    host.given[Interfaces] = (("lo", "127.0.0.1"), ("eth0", ADDRESSES["node1"]), ("docker0", "172.17.0.1"))
    host.given[NameAddresses] = lambda fact: names.get(fact.name)
    return host.write("/var/run/docker.sock", "")


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ({}, []),
        ({"master": "zk://zk2:2181/mesos"}, []),
        ({"master": "zk://localhost:2181/mesos"}, []),
        ({"master": "zk://zk2:2181/other"}, ["mesos.zk-url-wrong"]),
        ({"master": "zk://zk2:2182,gone:2181/mesos"}, ["mesos.zk-url-wrong"]),
        ({"ip": "192.0.2.9"}, ["mesos.ip-wrong"]),
        ({"ip": "172.17.0.1"}, ["mesos.ip-wrong"]),
        ({"ip": "127.0.0.1"}, ["mesos.ip-wrong"]),
        ({"containerizers": None}, ["slave.no-containerizer"]),
    ],
)
def test_the_flags_of_a_slave(flags: Json, expected: list[str]) -> None:
    usual = {"master": SITE.mesos_zk, "ip": ADDRESSES["node1"], "containerizers": "docker,mesos"}
    host = start(install_mesos(networked(ModelHost()), "mesos-slave", usual | flags), "mesos-slave")
    assert [finding.id for finding in model(three(), node1=host).found(settings.of_slave, "node1")] == expected


def test_a_wrong_url_is_shown_without_its_credentials() -> None:
    flags = {"master": "zk://user:secret@zk2:2181/other", "containerizers": "docker"}
    host = start(install_mesos(networked(ModelHost()), "mesos-slave", flags), "mesos-slave")
    (finding,) = model(three(), node1=host).found(settings.of_slave, "node1")
    assert "secret" not in str(finding)


def test_the_quorum_of_a_master_that_is_down_is_read_from_its_file() -> None:
    host = install_mesos(networked(ModelHost()), "mesos-master", {"quorum": "4"}, {"ZK": SITE.mesos_zk})
    (finding,) = model(three(), node1=host).found(settings.of_master, "node1")
    assert finding.evidence == "--quorum=4 (/etc/mesos-master/quorum), expected 2"


@pytest.mark.parametrize(("name", "is_wrong"), [("zk2", False), ("localhost", True), ("gone", True)])
def test_the_name_that_marathon_announces_is_resolved_on_a_peer(name: str, is_wrong: bool) -> None:
    flags = {"master": SITE.mesos_zk, "zk": SITE.marathon_zk, "hostname": name}
    host = start(install_marathon(networked(ModelHost()), flags), "marathon")
    findings = model(three(), node1=host, node2=networked(ModelHost())).found(instances.flags_of_instance, "node1")
    assert ids(findings) == [("node1", "marathon.hostname-wrong")] * is_wrong


@pytest.mark.parametrize(("on_peers", "is_wrong"), [((ADDRESSES["node1"],), False), ((), True), (("127.0.1.1",), True)])
def test_chapter_4_corrects_the_names_that_the_rule_reports(
    on_peers: tuple[str, ...], is_wrong: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def machine_of(host: Any, *_: str) -> MachineReport:
        resolved = (host.address,) if host.name == "node1" else on_peers
        return MachineReport(host.name, "", (host.address,), (), {"m1": resolved})

    monkeypatch.setattr(addresses, "machine_of", machine_of)
    given = {"master": SITE.mesos_zk, "zk": SITE.marathon_zk, "hostname": "m1"}
    host, peer = start(install_marathon(networked(ModelHost()), given), "marathon"), ModelHost()
    peer.given[NameAddresses] = ResolvedName(on_peers) if on_peers else None
    assert bool(model(three(), node1=host, node3=peer).found(instances.flags_of_instance, "node1")) == is_wrong
    flags = daemon_desired.seen_from(SITE, SITE.hosts[0], Flags.read(instances.flag_source(SITE), host.facts()))
    assert bool(writing.edits_for(daemon_desired.own_settings({"hostname": ADDRESSES["node1"]}), flags)) == is_wrong

    # While node1 leads, node2 cannot forward requests. Only a wrong name lets the restarts go on.
    error = LeaderUnreachable("502", answer=Answer("", 502, {}, b""))
    views = {"node1": INSTANCES[0], "node2": InstanceView("node2", "node2:8080", problem="502", error=error)}
    members = (
        MarathonMember(znode="member_1", sequence=1, address="m1:8080"),
        MarathonMember(znode="member_2", sequence=2, address="node2:8080"),
    )
    assert list(find_misled_standbys(SITE, views, members, renamable=["node2"])) == []
    asked = Instances(views, members, misled=tuple(find_misled_standbys(SITE, views, members, renamable=["node1"])))
    assert (asked.is_back("node2").holds, asked.can_spare("node1").holds) == (is_wrong, is_wrong)


@pytest.mark.parametrize(("kept", "is_named"), [("172.17.0.1", True), (ADDRESSES["node1"], False)])
def test_a_hint_begins_with_as_found_if_that_keeps_the_wrong_value(kept: str, is_named: bool) -> None:
    site = Site.parse(f"name: test\nas_found: {{mesos_slave.ip: {{node1: {kept}}}}}\nhosts:\n{HOSTS}", Path("test.yml"))
    flags = {"master": SITE.mesos_zk, "ip": "172.17.0.1", "containerizers": "docker,mesos"}
    host = start(install_mesos(networked(ModelHost()), "mesos-slave", flags), "mesos-slave")
    (finding,) = model(three(), site=site, node1=host).found(settings.of_slave, "node1")
    assert finding.hint.startswith("first remove mesos_slave.ip from as_found; ") == is_named


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("Failed to load unknown flag 'ip.bak'", "mv --backup=numbered /etc/mesos-slave/ip.bak /root/ && systemctl"),
        ("Failed to load flag 'port': Failed to load value 'x'", "runbook apply SITE --chapters 3"),
    ],
)
def test_a_refused_flag_is_traced_to_its_file(line: str, command: str) -> None:
    host = install_mesos(ModelHost(), "mesos-slave", {"ip.bak": "1", "port": "x"})
    host.units["mesos-slave"] = replace(host.units["mesos-slave"], active="activating", sub="auto-restart")
    host.given[JournalLines] = LogLines((f"[  1.5] node1 mesos-slave[7]: {line}",))
    (finding,) = model(three("node1"), node1=host).found(logs.SLAVE_LOG, "node1")
    assert finding.evidence.startswith("/etc/mesos-slave/")
    assert finding.command.startswith(command)


# apps

HELLO: Json = {"id": "hello", "cmd": "sleep 1", "cpus": 0.5, "mem": 256, "instances": 1}
DOCKER: Json = {"container": {"type": "DOCKER", "docker": {"image": "web:1"}}}
APP_RULES = (app_rules.tasks, app_rules.failing, app_rules.placement, slaves.registration)
PULL = "Failed to launch container: Failed to 'docker -H unix:///var/run/docker.sock pull web:1': stderr = "


def queue(delay: int = 0) -> Json:
    return {marathon.launch_queue: [{"app": {"id": "/hello"}, "count": 1, "delay": {"timeLeftSeconds": delay}}]}


def failing(message: str) -> Json:
    failure = {"timestamp": VERSION, "state": "TASK_FAILED", "message": message, "host": "node2", "taskId": "hello.9"}
    return in_11(HELLO | DOCKER, lastTaskFailure=failure | {"slaveId": "S"})


@pytest.mark.parametrize(
    ("app", "cause", "evidence"),
    [
        ({"ports": [32080], "requirePorts": True}, "app.port-not-offered", "node1: port 32080: not among its ports"),
        ({"mem": 4000}, "app.too-big", "none of 3 slaves has room: mem on 3"),
        ({"constraints": [["rack", "CLUSTER", "r9"]]}, "app.constraint-unmet", "it has no rack"),
        ({"constraints": [["hostname", "CLUSTER", "node3"]], "mem": 4000}, "app.too-big", "node3: mem: 4000 needed"),
        ({"acceptedResourceRoles": ["batch"]}, "app.role-not-offered", "cannot use the resources"),
    ],
)
def test_a_waiting_app_has_one_root(app: Json, cause: str, evidence: str) -> None:
    cluster = model(three(), [in_11(HELLO | app)], queue())
    assert roots(cluster, *APP_RULES) == [("/hello", cause)]
    assert evidence in cluster.found(app_rules.placement)[0].evidence


def test_a_missing_slave_explains_the_app_that_is_tied_to_it() -> None:
    app = in_11(HELLO | {"constraints": [["hostname", "CLUSTER", "node3"]]})
    assert roots(model(three("node3"), [app], queue()), *APP_RULES) == [("node3", "slave.missing")]


@pytest.mark.parametrize("command", ["runbook operate app SITE -p app=/hello -p action=revert", "runbook board SITE"])
def test_a_stuck_deployment_is_undone_behind_a_gate(command: str) -> None:
    app = in_11(HELLO | {"mem": 4000}, deployments=[{"id": "d1"}])
    (finding,) = model(three(), [app], queue() | {app_rules.rollback_commands: {"d1": command}}).found(
        app_rules.placement
    )
    assert finding.command == command
    assert ("return to the previous version" in finding.hint) is ("revert" in command)


@pytest.mark.parametrize(
    ("message", "stderr", "log", "cause", "evidence"),
    [
        (
            "Command exited with status 3",
            ["no app.conf", "I0531 07:32:18.1 exec.cpp:1] x"],
            [],
            "tasks-fail",
            "no app.conf",
        ),
        ("Command exited with status 127", ["sh: serve: not found"], [], "command-not-found", "serve"),
        (f"{PULL}Error: image web:1 not found", [], [], "image-missing", "pull of web:1: Error: image"),
        (f"{PULL}no basic auth credentials", [], [], "pull-denied", "credentials"),
        (f"{PULL}dial tcp: connection refused", [], [], "pull-fails", "refused"),
        (f"{PULL}unexpected HTTP status: 403 Forbidden", [], [], "pull-denied", "403"),
        (f"{PULL}Get http://r/v1/_ping: 401 Authorization Required", [], [], "pull-denied", "401"),
        (f"{PULL}denied: requested access to the resource is denied; unauthorized", [], [], "pull-denied", "denied"),
        (
            f"{PULL}web does not exist: denied: requested access to the resource is denied",
            [],
            [],
            "image-missing",
            "web",
        ),
        (f"{PULL}repository does not exist or may require 'docker login'", [], [], "image-missing", "docker login"),
        (f"{PULL}tag does not exist", [], [], "image-missing", "tag"),
        (f"{PULL}denied: requested access to the resource is denied", [], [], "pull-fails", "denied"),
        (f"{PULL}name unknown", [], [], "pull-fails", "name unknown"),
        (
            "exited with status 125",
            ["Bind for 0.0.0.0:8401 failed: port is already allocated"],
            [],
            "port-taken",
            "pid 9 (nc)",
        ),
        (
            "Abnormal executor termination",
            [],
            ["hello.9: None of the enabled containerizers"],
            "no-containerizer",
            "None of",
        ),
        (
            "Abnormal executor termination",
            [],
            ["other.1: None of the enabled containerizers"],
            "executor-ends",
            "Abnormal",
        ),
        ("exited with status 137", [], [], "out-of-memory", "OOMKilled for mesos-S.run"),
    ],
)
def test_a_failure_is_explained_by_its_sandbox(
    message: str, stderr: list[str], log: list[str], cause: str, evidence: str
) -> None:
    host = install_mesos(running_docker(), "mesos-slave", {"work_dir": "/w"}).run(9, "nc").listen(8401, 9)
    host.write("/w/slaves/S/frameworks/F/executors/hello.9/runs/run/stderr", "")
    host.given[LogEnd] = lambda fact: LogLines(tuple(stderr if fact.path.endswith("stderr") else log))
    details = {"Name": "/mesos-S.run", "State": {"OOMKilled": "137" in message}}
    host.given[InspectedContainer("mesos-S.run")] = ContainerDetails(details)
    (finding,) = model(three(), [failing(message)], queue(30), node2=host).found(app_rules.failing)
    assert (finding.subject, finding.id, finding.involves) == ("/hello", f"app.{cause}", ("node2",))
    assert evidence in finding.evidence


def test_a_failure_without_the_id_of_its_slave_is_explained_too() -> None:
    host = install_mesos(running_docker(), "mesos-slave", {"work_dir": "/w"})
    host.write("/w/slaves/S/frameworks/F/executors/hello.9/runs/run/stderr", "")
    host.given[LogEnd] = lambda fact: LogLines(("no app.conf",))
    app = failing("Command exited with status 1")
    app["lastTaskFailure"] = {**app["lastTaskFailure"], "slaveId": None}
    (finding,) = model(three(), [app], queue(30), node2=host).found(app_rules.failing)
    assert "no app.conf" in finding.evidence


def test_the_quoted_output_of_a_task_lacks_the_secrets_of_its_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    host = install_mesos(running_docker(), "mesos-slave", {"work_dir": "/w"})
    host.write("/w/slaves/S/frameworks/F/executors/hello.9/runs/run/stderr", "")
    host.given[LogEnd] = lambda fact: LogLines(("neither tiger nor heron works in live",))
    app = {**failing("Command exited with status 1"), "env": {"API_KEY": "tiger", "MODE": "live"}}
    app["lastTaskFailure"] = {**app["lastTaskFailure"], "version": "2016-01-01T00:00:00.000Z"}
    monkeypatch.setattr(
        "runbook.services.marathon.apps.failure_logs.definition_at", lambda *_: {"env": {"API_KEY": "heron"}}
    )
    (finding,) = model(three(), [app], queue(30), node2=host).found(app_rules.failing)
    assert "stderr: neither *** nor *** works in live" in finding.evidence


def test_the_last_failure_of_an_investigated_app_is_explained_at_any_age() -> None:
    app = failing("Memory limit exceeded")
    app["lastTaskFailure"] = {**app["lastTaskFailure"], "timestamp": "2016-01-01T00:00:00.000Z"}
    cluster = model(three(), [app], [])
    assert cluster.found(app_rules.failing) == []
    cluster.focus = "/hello"
    (finding,) = cluster.found(app_rules.failing)
    assert (finding.id, finding.severity) == ("app.out-of-memory", "warning")
    assert finding.evidence.startswith("last failure, at 2016-01-01")


def test_a_failed_pull_gets_the_hint_for_the_error_of_docker() -> None:
    app = failing(f"{PULL}filesystem layer verification failed for digest sha256:3d64")
    (finding,) = model(three(), [app], queue(30)).found(app_rules.failing)
    assert finding.hint.startswith("a blob in the registry does not match its digest: remove the directory")


def test_an_old_failure_explains_only_a_delayed_app() -> None:
    app = failing("Command exited with status 3")
    assert model(three(), [app], queue(), time=NOW + 3600).found(app_rules.failing) == []
    assert ids(model(three(), [app], queue(9), time=NOW + 3600).found(app_rules.failing)) == [
        ("/hello", "app.tasks-fail")
    ]
    assert roots(model(three(), [app | {"tasks": [task(1)], "tasksRunning": 1}]), *APP_RULES) == []


@pytest.mark.parametrize(("delay", "is_long"), [(9, False), (3000, True)])
def test_a_long_delay_adds_how_to_end_it(delay: int, is_long: bool) -> None:
    (finding,) = model(three(), [failing("Command exited with status 3")], queue(delay)).found(app_rules.failing)
    assert ("DELETE /v2/queue/hello/delay" in finding.hint) == is_long


def test_a_recent_failure_tells_more_than_the_unknown_health_of_the_next_task() -> None:
    app = failing("Command exited with status 3") | {"tasks": [task(1)], "tasksRunning": 1}
    app["healthChecks"] = in_11(HELLO | {"healthChecks": [{"path": "/ok"}]})["healthChecks"]
    assert roots(model(three(), [app]), *APP_RULES) == [("/hello", "app.tasks-fail")]
    assert roots(model(three(), [app], time=NOW + 3600), *APP_RULES) == [("/hello", "app.health-unknown")]


def test_a_task_that_ends_before_its_health_check_does_not_blame_that_check() -> None:
    app = failing("Command exited with status 3") | {"healthChecks": [{}], "tasks": [task(1)], "tasksRunning": 1}
    assert roots(model(three(), [app]), *APP_RULES) == [("/hello", "app.tasks-fail")]
    assert roots(model(three(), [app], time=NOW + 3600), *APP_RULES) == [("/hello", "app.health-unknown")]


@pytest.mark.parametrize(
    ("message", "causes"),
    [
        ("Task was killed since health check failed. Reason: 404", {"app.health-check-kills"}),
        (f"{PULL}Error: image web:1 not found", {"app.unhealthy", "app.image-missing"}),
    ],
)
def test_a_health_check_that_ends_tasks_is_reported_once(message: str, causes: set[str]) -> None:
    sick = task(1, healthCheckResults=[{"alive": False, "lastFailureCause": "404"}])
    app = failing(message) | {"healthChecks": [{}], "tasks": [sick], "tasksRunning": 1, "tasksUnhealthy": 1}
    assert {cause for _, cause in roots(model(three(), [app]), *APP_RULES)} == causes


def test_unhealthy_tasks_give_one_finding() -> None:
    sick = [task(1, host=name, healthCheckResults=[{"alive": False, "lastFailureCause": "404"}]) for name in NAMES]
    app = in_11(HELLO | {"healthChecks": [{"path": "/ok"}]}, tasks=sick, tasksRunning=3, tasksUnhealthy=3)
    finding, _ = model(three(), [app]).found(app_rules.tasks)
    assert (finding.evidence, finding.involves) == (
        "node1: 404 (HTTP /ok of hello.1); the same for 2 further tasks",
        NAMES,
    )


def test_apps_are_compared_with_the_parameters() -> None:
    site = Site.parse(f"name: test\nhosts:\n{HOSTS}apps: {{web: {{cmd: x, instances: 2}}}}", Path("test.yml"))
    assert ids(model(three(), site=site).found(app_rules.declared)) == [("/web", "app.missing")]
    suspended = in_11({"id": "web", "instances": 0})
    assert ids(model(three(), [suspended], site=site).found(app_rules.declared)) == [("/web", "app.scaled-down")]


# tasks and containers


def with_container(task_id: str, **state: Any) -> ModelHost:
    host = add_container(running_docker(), "mesos-S.run")
    details = {"Name": "/mesos-S.run", "Config": {"Env": [f"MESOS_TASK_ID={task_id}"]}}
    started = {"StartedAt": "2016-05-31T07:32:18.123456789Z"}
    host.given[InspectedContainer("id-mesos-S.run")] = ContainerDetails(details | {"State": started | state})
    return host


def test_a_container_is_an_orphan_if_the_leader_knows_that_it_has_no_task() -> None:
    def orphans(state: Json, **of_container: Any) -> list[str]:
        cluster = model(state, node1=with_container("a.1", **of_container))
        return [finding.command for finding in cluster.found(containers.orphans, "node1")]

    def known(state: str, time: float) -> list[Json]:
        return [{"id": "a.1", "slave_id": "S-node1", "state": state, "statuses": [{"timestamp": time}]}]

    assert orphans(three()) == ["docker logs --tail 50 mesos-S.run"]
    assert orphans(three(ended=known("TASK_LOST", NOW - 100))) == ["docker logs --tail 50 mesos-S.run"]
    assert orphans(three(ended=known("TASK_KILLED", NOW - 1))) == []
    assert orphans(three(tasks=known("TASK_RUNNING", 0))) == []
    assert orphans(three(tasks=known("TASK_RUNNING", 9), ended=known("TASK_FAILED", 5))) == []  # launched again
    assert orphans(three("node1")) == []
    assert orphans(three(), StartedAt="2016-05-31T07:34:17Z") == []  # after the reading began


def test_a_task_needs_a_container_that_runs() -> None:
    def found(host: ModelHost, time: float = NOW) -> list[str]:
        cluster = model(three(), [in_11(HELLO | DOCKER, tasks=[task(1)])], time=time, node1=host)
        return [finding.id for finding in cluster.found(containers.of_tasks, "node1")]

    assert found(with_container("hello.1")) == []
    assert found(with_container("hello.1", Paused=True)) == ["app.container-paused"]
    assert found(with_container("other.1")) == ["app.container-gone"]
    assert found(with_container("other.1"), NOW - 100) == []


def test_a_suspended_process_is_reported_if_it_is_a_task() -> None:
    host = ModelHost().run(5, "vi", state="T").run(6, "sleep", environment={"MESOS_TASK_ID": "hello.1"}, state="T")
    (finding,) = model(three(), [in_11(HELLO, tasks=[task(1)])], node1=host).found(containers.suspended, "node1")
    assert (finding.subject, finding.next_step) == ("/hello", "next (on node1): kill -CONT 6")


def test_a_task_that_was_launched_again_under_its_id_has_ended() -> None:
    def run(state: str, time: float) -> list[Json]:
        return [{"id": "a.1", "slave_id": "S-node1", "state": state, "statuses": [{"timestamp": time}]}]

    before = ClusterState.of(three(tasks=run("TASK_RUNNING", 5))).live_tasks
    again = three(tasks=run("TASK_RUNNING", 9), ended=run("TASK_FAILED", 7))
    same = three(tasks=run("TASK_RUNNING", 9), ended=run("TASK_FAILED", 3))
    assert [len(ended_tasks(before, ClusterState.of(state))) for state in (again, same)] == [1, 0]


@pytest.mark.parametrize("form", ["hello.{}", "hello.{}.12", "hello.instance-{}._app.3"])
def test_repeated_failures_belong_to_their_app_in_each_form_of_task_ids(form: str) -> None:
    failed = {"id": form.format("0c1d2e3f-1111-11e6-8888-0242ac110002"), "slave_id": "S", "state": "TASK_FAILED"}
    state = three(ended=[failed | {"statuses": [{"timestamp": NOW}]}] * 50)
    assert ids(model(state, [in_11(HELLO)]).found(scheduling.repeated_failures)) == [("/hello", "app.fails-repeatedly")]


@pytest.mark.parametrize(("noted", "is_reported"), [(NOW - 1, False), (NOW - 3600, True)])
def test_the_kill_of_a_drill_is_no_failure(noted: float, is_reported: bool) -> None:
    name = "hello.0c1d2e3f-1111-11e6-8888-0242ac110002"
    failed = {"id": name, "slave_id": "S-node1", "state": "TASK_FAILED", "statuses": [{"timestamp": NOW}]}
    host = ModelHost().write(KILLS, f"{noted:.0f} {name}\n")
    cluster = model(three(ended=[failed] * 5), [in_11(HELLO)], node1=host)
    assert bool(cluster.found(scheduling.repeated_failures)) is is_reported


@pytest.mark.parametrize(("restarted", "is_reported"), [(NOW - 20, False), (NOW - 3600, True), (NOW + 20, True)])
def test_what_the_runbooks_restart_of_docker_ends_is_no_failure(restarted: float, is_reported: bool) -> None:
    name = "hello.0c1d2e3f-1111-11e6-8888-0242ac110002"
    failed = {"id": name, "slave_id": "S-node1", "state": "TASK_FAILED", "statuses": [{"timestamp": NOW}]}
    cluster = model(three(ended=[failed] * 5), [in_11(HELLO)], node1=ModelHost().write(RESTARTED, "", restarted))
    assert bool(cluster.found(scheduling.repeated_failures)) is is_reported


# starts that could do harm


def why_down(kind: type[HostDaemon], host: ModelHost, answers: Mapping[Any, Any] | None = None) -> list[Finding]:
    return model(three(), [], answers, node1=host).found(starting.down(kind), "node1")


@pytest.mark.parametrize(
    ("quorum", "replica", "harm"),
    [("2", "replicated_log", ""), ("2", "other", "has no replica")],
)
def test_a_master_is_started_only_with_its_replica(quorum: str, replica: str, harm: str) -> None:
    host = install_mesos(ModelHost(), "mesos-master", {"quorum": quorum, "work_dir": "/w"}).mkdir(f"/w/{replica}")
    (finding,) = why_down(MasterOnHost, host)
    assert harm in finding.hint
    assert finding.command.startswith("runbook plan SITE" if harm else "systemctl start")


def test_a_slave_is_started_only_if_it_is_known_not_to_be_drained() -> None:
    host = install_mesos(ModelHost(), "mesos-slave", {})
    (finding,) = why_down(SlaveOnHost, host)
    assert finding.command == "systemctl start mesos-slave"
    assert why_down(SlaveOnHost, host, {mesos.machines_down: frozenset({"node1"})}) == []
    (finding,) = why_down(SlaveOnHost, host, {mesos.machines_down: NoLeader("no leader")})
    assert "runbook plan" in finding.command


@pytest.mark.parametrize(
    ("path", "name"),
    [
        (restore_guard.DROP_IN, "daemon.restore-unfinished"),
        ("/etc/systemd/system/marathon.service.d/unconfigured.conf", "daemon.unconfigured"),
    ],
)
def test_a_start_that_the_runbook_has_blocked_stays_blocked(path: str, name: str) -> None:
    (finding,) = why_down(MarathonOnHost, ModelHost().unit("marathon").write(path, ""))
    assert finding.id == name
    assert "Do not remove the drop-in" in finding.hint


@pytest.mark.parametrize(("program", "flag"), [("mesos-master", "zk"), ("mesos-slave", "master")])
@pytest.mark.parametrize("runs", [True, False])
def test_only_its_chapter_moves_a_stopped_daemon_from_another_znode(program: str, flag: str, runs: bool) -> None:
    host = install_mesos(networked(ModelHost()), program, {flag: "zk://zk2:2181/other"})
    if runs:
        host = start(host, program)
    election = Election(tuple(MasterRecord(number, LEADER.address, "node1:5050") for number in (1, 2)))
    rule = settings.of_master if flag == "zk" else settings.of_slave
    finding, *_ = model(three(), [], {mesos.election: election}, node1=host).found(rule, "node1")
    assert (finding.command.startswith("runbook apply"), "would be refused" in finding.hint) == (not runs, runs)
    assert "are lost" in finding.hint
