"""What the real Marathon 1.1.1 does, although its documentation does not say so, and how the steps deal with it."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from runbook.cluster.causes import Area
from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode, Status
from runbook.errors import AppInvalid, ApplyFailed, GateRefused, StepFailed
from runbook.pages.board import actions
from runbook.services.marathon import groups
from runbook.services.marathon.apps.completeness import is_rolled_out, with_known_health
from runbook.services.marathon.apps.deployments import DeployedApp, ScaledApp, _fetch_progress
from runbook.services.marathon.apps.diagnose import STUCK, explain, explain_app
from runbook.services.marathon.apps.validity import require_free_id
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.definitions import differences, update_of
from runbook.services.marathon.instances import stalls
from runbook.site import Site
from runbook.steps import api
from tests.support.doubles.http_server import Loopback, answer
from tests.support.doubles.marathon import FakeMarathon, marathon_site, site_of
from tests.support.hosts.local import PRESENT, LocalHost, write_program
from tests.support.logged_ids import logged_ids
from tests.support.samples.marathon_answers import VERSION, in_11, task

Json = dict[str, Any]
Cluster = tuple[Site, FakeMarathon]
RECORDED = Path(__file__).parents[3] / "payloads" / "marathon-1.1.1"
WEB: Json = {"id": "/web", "cmd": "serve", "instances": 2}
WORKER: Json = {"id": "/shop/worker", "cmd": "work", "instances": 1, "dependencies": ["/mysql", "/shop/api"]}
DATA = {"docker": {"image": "web"}, "volumes": [{"containerPath": "/d", "hostPath": "/old", "mode": "RW"}]}
EARLIER, LATER = "2016-05-30T00:00:00.000Z", "2016-06-01T00:00:00.000Z"
YES = Approval(yes=True)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with marathon_site() as site_and_fake:
        yield site_and_fake


def changes(fake: FakeMarathon) -> list[str]:
    return [request.partition("?")[0] for request in fake.asked if not request.startswith("GET")]


def status(step: DeployedApp | ScaledApp, mode: Mode = Mode.APPLY) -> Status:
    return step.run(mode, YES).results[0].status


# dependencies outside the group


@pytest.mark.parametrize(
    ("version", "confines"),
    [("1.1.1", True), ("1.1.5", True), ("1.1.6", False), ("1.3.6", True), ("1.3.10", False), ("1.4.0", False)],
)
def test_which_releases_confine_dependencies(version: str, confines: bool) -> None:
    assert groups.confines_dependencies(version) is confines


@pytest.mark.parametrize(("version", "sent"), [("1.1.1", ["/shop/api"]), ("1.4.13", ["/mysql", "/shop/api"])])
def test_a_dependency_that_is_refused_is_neither_sent_nor_drift(cluster: Cluster, version: str, sent: Any) -> None:
    site, fake = cluster
    fake.info["version"] = version
    assert status(DeployedApp(site, WORKER)) is Status.CHANGED
    assert fake.apps["/shop/worker"]["dependencies"] == sent
    assert status(DeployedApp(site, WORKER), Mode.VERIFY) is Status.OK


def test_an_app_that_has_such_a_dependency_is_changed_through_its_group(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(WORKER)
    fake.put({"id": "/shop/api", "cmd": "serve", "uris": ["http://files/a.tgz"]})
    sibling = fake.apps["/shop/api"]
    assert status(DeployedApp(site, WORKER), Mode.VERIFY) is Status.OK
    assert status(ScaledApp(site, "/shop/worker", 3)) is Status.CHANGED
    assert status(DeployedApp(site, {**WORKER, "mem": 64})) is Status.CHANGED
    assert changes(fake) == ["PUT /v2/groups/shop"] * 2
    for body in fake.sent:
        sent = {app["id"]: app for app in body["apps"]}
        assert sent["/shop/worker"]["dependencies"] == WORKER["dependencies"]
        assert differences(sent["/shop/api"], sibling) == []
        assert sent["/shop/api"].keys().isdisjoint({"uris", "ports", "version", "tasks"})


# tasks of an earlier definition


def with_outdated_tasks(fake: FakeMarathon, earlier: Json | None = WEB) -> None:
    fake.put(WEB)
    fake.versions = {"/web": {EARLIER: earlier}} if earlier else {}
    fake.apps["/web"]["tasks"] = [task(number, app="/web", version=EARLIER) for number in range(2)]


def test_tasks_that_a_forced_cancel_left_are_drift_and_restart_behind_the_gate(cluster: Cluster) -> None:
    site, fake = cluster
    with_outdated_tasks(fake)
    step = DeployedApp(site, WEB, gated=True)
    assert not is_rolled_out(fake.apps["/web"])
    assert step.run(Mode.VERIFY).results[0].summary == 'tasks: "2 outdated" -> "up to date"'
    with pytest.raises(GateRefused, match="change-app"):
        step.run(Mode.APPLY, Approval())
    assert (status(step), changes(fake)) == (Status.CHANGED, ["POST /v2/apps/web/restart"])
    assert status(step, Mode.VERIFY) is Status.OK


@pytest.mark.parametrize(("earlier", "words"), [(WEB | {"container": DATA}, "keeps data in /old"), (None, "elsewhere")])
def test_the_gate_names_the_data_that_outdated_tasks_use(cluster: Cluster, earlier: Json | None, words: str) -> None:
    site, fake = cluster
    with_outdated_tasks(fake, earlier)
    with pytest.raises(GateRefused, match=f"move-app-data.*{words}"):
        DeployedApp(site, WEB, gated=True).run(Mode.APPLY, Approval())


def test_outdated_tasks_that_scaling_down_ends_are_not_restarted_first(cluster: Cluster) -> None:
    site, fake = cluster
    with_outdated_tasks(fake)
    assert status(DeployedApp(site, {**WEB, "instances": 1})) is Status.CHANGED
    assert changes(fake)[0] == "PUT /v2/apps/web"


def test_scaling_does_not_leave_outdated_tasks(cluster: Cluster) -> None:
    site, fake = cluster
    with_outdated_tasks(fake)
    step = DeployedApp(site, {**WEB, "instances": 3}, gated=True)
    with pytest.raises(GateRefused):
        step.run(Mode.APPLY, Approval())
    assert (status(step), changes(fake)) == (Status.CHANGED, ["POST /v2/apps/web/restart", "PUT /v2/apps/web"])


def test_tasks_that_a_running_deployment_will_replace_are_no_difference() -> None:
    current = in_11(WEB, tasks=[task(0, version=EARLIER)], deployments=[{"id": "d1"}])
    assert differences(WEB, current) == []
    assert [found.field for found in differences({**WEB, "instances": 7}, current)] == ["instances", "tasks"]


def test_an_app_is_scaled_to_0_before_its_definition_changes(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(WEB)
    assert status(DeployedApp(site, {**WEB, "instances": 0, "mem": 17})) is Status.CHANGED
    assert [(body["instances"], body.get("mem")) for body in fake.sent] == [(0, None), (0, 17)]


def test_a_restart_whose_deployment_is_not_listed_yet_is_not_done(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(WEB)
    with Marathon.of(site) as marathon:
        progress = _fetch_progress(marathon, AppChange("/web", "changed", "d1", LATER, restarts=True))
    assert (progress.done, progress.old) == (False, 2)


# locks


def test_a_change_is_repeated_while_a_killed_task_ends(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(WEB)
    fake.killing = 2
    assert (status(ScaledApp(site, "/web", 3)), len(changes(fake))) == (Status.CHANGED, 3)


def test_a_kill_that_marathon_drops_is_no_change(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    site, fake = cluster
    fake.put(WEB)
    monkeypatch.setattr(actions, "ENDED", 0.0)
    monkeypatch.setattr(Marathon, "kill_task", lambda *_: None)
    with Marathon.of(site) as marathon, pytest.raises(StepFailed, match=r"still lists web\.0"):
        api.run(actions.KillTask(site, "/web", "web.0"), marathon, Mode.APPLY, YES)


# deployments that do not end


def test_an_upgrade_that_is_stuck_after_an_election_is_not_rolled_back(cluster: Cluster) -> None:
    site, fake = cluster
    recorded = json.loads((RECORDED / "upgrade-stuck-after-election.json").read_text())
    app = recorded["app"].get("app", recorded["app"])
    fake.apps[app["id"]], fake.deployments = app, recorded["deployments"]
    fake.versions[app["id"]] = {EARLIER: {**app, "version": EARLIER}}
    with pytest.raises(ApplyFailed) as raised:
        ScaledApp(site, app["id"], app["instances"], deadline=0).run(Mode.APPLY)
    assert STUCK.cause in raised.value.message
    assert "?force=true" in raised.value.hint
    assert "previous version" not in raised.value.hint


def test_a_failing_readiness_check_is_named(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put({**WEB, "instances": 1})
    fake.apps["/web"]["deployments"] = [{"id": "d1"}]
    results = [{"name": "readinessCheck", "taskId": "web.0", "ready": False}]
    action = {"action": "RestartApplication", "app": "/web", "readinessCheckResults": results}
    fake.deployments = [{"id": "d1", "version": VERSION, "currentActions": [action]}]
    with Marathon.of(site) as marathon:
        assert [finding.cause for finding in explain_app(marathon, "/web")] == ["a task is not ready"]


def test_health_is_awaited_after_an_election() -> None:
    unknown = in_11({**WEB, "healthChecks": [{}]}, tasksRunning=2)
    healthy, unhealthy = {**unknown, "tasksHealthy": 2}, {**unknown, "tasksUnhealthy": 1}
    assert with_known_health([unknown], lambda: [healthy]) == [healthy]
    assert with_known_health([unhealthy], lambda: [healthy]) == [unhealthy]


# comparing


@pytest.mark.parametrize(
    ("desired", "current"),
    [
        ({"acceptedResourceRoles": list("abcde")}, {"acceptedResourceRoles": list("aedbc")}),
        ({"constraints": [["hostname", "UNIQUE"]] * 2}, {"constraints": [["hostname", "UNIQUE"]]}),
        ({"healthChecks": [{"path": "/up"}] * 2}, {"healthChecks": [{"path": "/up"}]}),
        (
            {"readinessChecks": [{"httpStatusCodesForReady": [200, 201, 202, 203, 204]}]},
            {"readinessChecks": [{"name": "readinessCheck", "httpStatusCodesForReady": [202, 201, 204, 200, 203]}]},
        ),
        ({"ipAddress": {}}, {"ipAddress": {"groups": [], "labels": {}, "discovery": {"ports": []}}}),
    ],
)
def test_sets_and_defaults_are_no_difference(desired: Json, current: Json) -> None:
    assert differences(WEB | desired, in_11(WEB | current)) == []


@pytest.mark.parametrize(("desired", "current"), [({"groups": ["b"]}, {"groups": ["a"]}), ({}, None), (None, {})])
def test_every_change_of_ip_address_is_a_difference(desired: Json | None, current: Json | None) -> None:
    app = {**WEB, "container": {"docker": {"image": "web", "network": "HOST"}}}
    (difference,) = differences({**app, "ipAddress": desired}, in_11(app, ipAddress=current))
    assert difference.field.startswith("ipAddress")


def test_an_update_extracts_what_the_creation_did() -> None:
    desired = {**WEB, "mem": 64, "uris": ["http://files/a.jar", "http://files/b.tgz"]}
    assert update_of(desired, differences(desired, in_11({**desired, "mem": 32}))).keys().isdisjoint({"uris", "fetch"})
    fetch = update_of(desired, differences(desired, in_11(WEB)))["fetch"]
    assert [entry["extract"] for entry in fetch] == [False, True]
    before = in_11({**desired, "uris": ["http://files/a.jar", "http://files/older.tgz"]})
    assert update_of(desired, differences(desired, before))["fetch"] == fetch


# refusals before the request


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.APPLY])
@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"backoffSeconds": 0.5}, "backoffSeconds: must be a whole number"),
        ({"id": "/shop/tasks"}, "mistakes `/tasks` in an id for one of its own paths"),
        ({"id": "/shop/versions/web"}, "takes `/versions`"),
        ({"id": "/shop/restart"}, "takes `/restart`"),
    ],
)
def test_what_marathon_would_refuse_is_never_sent(cluster: Cluster, mode: Mode, fields: Json, reason: str) -> None:
    site, fake = cluster
    with pytest.raises(AppInvalid, match=reason):
        DeployedApp(site, WEB | fields).run(mode, YES)
    assert changes(fake) == []


def test_the_plan_of_a_new_cluster_refuses_by_the_version_in_the_parameters() -> None:
    with pytest.raises(AppInvalid, match="protocol: must be one of"):
        DeployedApp(site_of(5), {**WEB, "healthChecks": [{"protocol": "MESOS_HTTP"}]}).run(Mode.PLAN)


@pytest.mark.parametrize("name", ["/shop", "/shop/api/v2"])
def test_an_id_is_an_app_or_a_group(name: str) -> None:
    require_free_id(name, ["/shopping", "/shop-api"])
    with pytest.raises(AppInvalid, match="cannot exist beside /shop/api"):
        require_free_id(name, ["/shop/api"])


def test_every_change_has_a_content_type() -> None:
    types = []

    def reply(request: Any) -> Iterator[bytes]:
        types.append({name.lower(): value for name, value in request.headers.items()}.get("content-type"))
        yield answer(200, {"version": VERSION, "deploymentId": "d1"})

    with Loopback(reply) as server, Marathon({"a": f"http://{server.address}"}) as marathon:
        marathon.restart("/web")
    assert types == ["application/json"]


# logs


@pytest.mark.parametrize(
    ("log", "failures"),
    [
        ("start-leader", []),
        ("start-standby", []),
        ("unknown-flag", ["marathon.unknown-flag"]),
        ("flag-twice", ["marathon.invalid-flag"]),
        ("no-master", ["marathon.no-master"]),
        ("zookeeper-down", ["marathon.zookeeper-unreachable"]),
        ("zk-without-port", ["marathon.zk-url-invalid"]),
        ("zk-without-path", ["marathon.zk-url-invalid"]),
        ("zk-acl", ["marathon.zookeeper-denies"]),
        ("port-in-use", ["mesos.cannot-bind"]),
        ("znode-too-large", ["marathon.znode-refused"]),
        ("framework-removed", ["marathon.framework-removed"]),
        ("frozen-leader-resumes", ["marathon.failed-over"]),
    ],
)
def test_a_real_log_reveals_its_failure_and_no_other(log: str, failures: list[str]) -> None:
    lines = (RECORDED / "logs" / f"{log}.log").read_text().splitlines()
    assert logged_ids(lines, Area.MARATHON) == failures


@pytest.mark.parametrize(
    ("log", "stalled"), [("standby-stalled", True), ("leader-rejoins", False), ("start-standby", False)]
)
def test_the_journal_shows_a_stalled_standby(tmp_path: Path, log: str, stalled: bool) -> None:
    unit = "LoadState=loaded\nActiveState=active\nExecMainStartTimestamp=Sun 2026-12-27 05:16:11 UTC"
    write_program(tmp_path, "systemctl", f"echo '{unit}'")
    write_program(
        tmp_path, "journalctl", f'[ "$6" = "2026-12-27 05:16:11" ] && cat "{RECORDED}/logs/{log}.log" || exit 2'
    )
    host = LocalHost(PRESENT[-1], tmp_path / "state", environment={"PATH": f"{tmp_path}:/usr/bin:/bin"})
    assert stalls.is_stalled(host.facts()) is stalled
    write_program(tmp_path, "journalctl", "echo 'Failed to open journal' >&2; exit 1")
    with pytest.raises(StepFailed, match="Failed to open journal"):
        stalls.is_stalled(host.facts())


@pytest.mark.parametrize(
    ("message", "hint"),
    [
        ("Abnormal executor termination", "read the slave's log"),
        ("Failed to launch container: discarded; Abnormal executor termination", "in advance"),
    ],
)
def test_the_terse_failures_of_mesos_do_not_blame_the_command(message: str, hint: str) -> None:
    failure = {"timestamp": VERSION, "state": "TASK_FAILED", "message": message, "taskId": "web.0", "host": "node1"}
    (finding,) = explain(in_11(WEB, lastTaskFailure=failure), [])
    assert hint in finding.hint
