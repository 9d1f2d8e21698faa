"""The operator's own apps with a Marathon on the loopback: chapters, order, gates, failures, drift, and requests."""

import json
import os
import ssl
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, NoReturn
from unittest import mock
from unittest.mock import patch

import pytest
import tenacity

from runbook.engine.change import Change
from runbook.engine.hosts import Hosts, Output
from runbook.engine.modes import Status, Verdict
from runbook.engine.targets import SCOPE_VARIABLE
from runbook.errors import (
    ApplyFailed,
    ChapterFailed,
    CheckFailed,
    DriftFound,
    EndpointUnreachable,
    GateRefused,
    ParameterError,
    TunnelFailed,
)
from runbook.hosts.facts import Found, Missing, Unknown
from runbook.records import closing, journal, record
from runbook.records.history import History
from runbook.run.notebooks import hashes, sources
from runbook.run.resuming import scope
from runbook.run.resuming.attempts import Resumption
from runbook.run.resuming.interval import Span
from runbook.run.resuming.left_out import apps_left_out
from runbook.services.docker.chapter import DockerHosts
from runbook.services.marathon.apps import temporary
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.deployments import DeployedApp
from runbook.services.marathon.apps.replacing import with_replacement
from runbook.services.marathon.apps.room import Room
from runbook.services.marathon.chapter import MarathonChapter
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import body_of, differences, update_of
from runbook.services.mysql.chapter import MySql
from runbook.services.registry.chapter import RegistryChapter
from runbook.site import Site
from runbook.site.app_chapters import own_apps
from tests.support.doubles.drill_notes import keep_notes_in_memory
from tests.support.doubles.marathon import DRILLS, FakeMarathon, marathon_site, parameters
from tests.support.samples.capacity import capacity_of
from tests.support.samples.demonstrations import DEMONSTRATIONS
from tests.support.samples.marathon_answers import VERSION, task

Json = dict[str, Any]
SHA = "0" * 64


def app(*dependencies: str, image: str = "", **fields: Any) -> Json:
    container = {"container": {"type": "DOCKER", "docker": {"image": image}}} if image else {}
    return {"cmd": "serve", "cpus": 0.1, "mem": 16, "dependencies": list(dependencies), **container, **fields}


SHOP = {"shop/web": app("/shop/api"), "shop/api": app("../db"), "shop/db": app(), "other": app()}


def slaves(*memories: float) -> ClusterCapacity:
    """Return idle slaves with this much memory."""
    resources = ({"cpus": 4.0, "mem": mem, "disk": 100.0, "ports": "[9000-9009]"} for mem in memories)
    listed = [
        {"id": f"S-node{number}", "hostname": f"node{number}", "active": True, "resources": offered}
        for number, offered in enumerate(resources, 1)
    ]
    return capacity_of({"slaves": listed, "frameworks": []})


class Cluster:
    """A fake Marathon, and the chapters of a site with it."""

    def __init__(self, directory: Path, port: int, fake: FakeMarathon) -> None:
        self.file, self.port, self.fake = directory / "site.yml", port, fake
        self.roles = ""

    def open(
        self, mode: str, apps: Json | None, *, yes: bool = False, kind: Any = MarathonChapter, more: str = ""
    ) -> Any:
        text = parameters(self.port).replace(", docker", f", docker{self.roles}") + DRILLS
        self.file.write_text(text + ("" if apps is None else f"apps: {json.dumps(apps)}\n") + more)
        self.fake.asked.clear()
        self.chapter = kind.open(self.file, mode, approve_all=yes)
        return self.chapter

    def has(self, apps: Json) -> None:
        for name, definition in apps.items():
            self.fake.put(body_of({"id": name, **definition}))

    def recorded(self, kind: str) -> list[Any]:
        return [entry for entry in journal.read(self.chapter.directory / journal.NAME) if entry["event"] == kind]

    @property
    def statuses(self) -> dict[str, str]:
        return {event["step"].removeprefix("app "): event["status"] for event in self.recorded("step")}

    @property
    def changes(self) -> list[str]:
        return [request for request in self.fake.asked if not request.startswith("GET")]


@pytest.fixture
def cluster(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Nothing is polled, every script succeeds, and there is one slave with 100 MB."""
    keep_notes_in_memory(monkeypatch)
    monkeypatch.setenv("OWN_PASSWORD", "own-password")
    monkeypatch.setattr(tenacity, "stop_after_delay", lambda _: tenacity.stop_after_attempt(1))
    monkeypatch.setattr(Hosts, "run", lambda self, *_, **__: {host.name: Output("", "", 0) for host in self})
    monkeypatch.setattr("runbook.services.marathon.apps.own_apps.slaves_of", lambda site: slaves(100))
    monkeypatch.setattr(temporary, "slaves_of", lambda site: slaves(1000))
    monkeypatch.setattr(DockerHosts, "explain_failure", lambda *_: None)
    with marathon_site() as (site, fake):
        running = Cluster(working_directory, site.marathon.http_port, fake)
        yield running
        running.chapter.close()


def in_rollout(monkeypatch: pytest.MonkeyPatch, notebook: str) -> None:
    running = replace(scope.EVERYTHING, span=Span(), notebook=notebook)
    monkeypatch.setenv(SCOPE_VARIABLE, running.environment()[SCOPE_VARIABLE])


def test_the_temporary_container_is_kept_on_docker_by_the_names_of_slaves(monkeypatch: pytest.MonkeyPatch) -> None:
    text = parameters(5).replace("hosts: [", "hosts: [{name: node2, address: 127.0.0.2, roles: [mesos_slave]}, ")
    site = Site.parse(text.replace("slave: {", "slave: {containerizers: mesos, "), Path("site.yml"))
    monkeypatch.setattr(temporary, "slaves_of", lambda site: slaves(100, 100))
    monkeypatch.setattr(temporary, "host_names", lambda site: {"node1": "node1", "node2": "node2", **site.names})
    assert temporary.clock(site, "x:1")["constraints"] == [["hostname", "LIKE", r"127\.0\.0\.1|node1"]]


# which chapter


@pytest.mark.parametrize(
    ("roles", "chapters"),
    [
        (", docker, registry", "command 4 image 5 after-image 5 after-mysql 6 private 7 after-private 7"),
        (", docker", "command 4 image 5 after-image 5 after-mysql 6 private 5 after-private 5"),
        ("", "command 4 image 4 after-image 4 after-mysql 6 private 4 after-private 4"),
    ],
)
def test_an_app_belongs_to_the_first_chapter_after_which_it_can_start(roles: str, chapters: str) -> None:
    apps = {"command": app(), "image": app(image="x:1"), "private": app(image="127.0.0.1:5000/x:1")}
    apps |= {f"after-{name}": app(f"/{name}") for name in ("image", "mysql", "private")}
    text = parameters(5).replace(", docker", roles) + "registry: {port: 5000}\n" * ("registry" in roles)
    text += f"images: {{mysql: {{tag: 'mysql:5.7', file: m.tar, sha256: '{SHA}'}}}}\napps: {json.dumps(apps)}\n"
    text = text if roles else text.replace("slave: {", "slave: {containerizers: mesos, ")
    words = chapters.split()
    assert own_apps(Site.parse(text, Path("site.yml"))) == dict(zip(words[::2], words[1::2], strict=True))


def test_the_id_alone_makes_no_demonstration() -> None:
    assert own_apps(Site.parse(parameters(5) + DRILLS, Path("site.yml"))) == {}
    apps = {"hello": app(), "centos-marathon": app(image="centos:7")}
    site = Site.parse(parameters(5) + DRILLS + f"apps: {json.dumps(apps)}\n", Path("site.yml"))
    assert own_apps(site) == {"hello": "4", "centos-marathon": "5"}


# apply


def test_apps_are_created_after_their_dependencies_and_only_once(cluster: Cluster) -> None:
    cluster.has({"foreign": app()})
    cluster.open("apply", SHOP).deploy_own_apps()
    assert [name for name in cluster.fake.apps if "shop" in name] == ["/shop/db", "/shop/api", "/shop/web"]
    assert cluster.changes == ["POST /v2/apps"] * 4
    chapter = cluster.open("apply", SHOP)
    assert chapter.deploy_own_apps().counts == {Status.OK: 4}
    assert cluster.fake.asked == ["GET /v2/apps"]
    chapter.show_apps()
    assert cluster.recorded("note")[-1]["text"].endswith("left alone: /foreign")


def test_a_failed_app_stops_those_that_depend_on_it(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    put = cluster.fake.put

    def put_without_db(definition: Json) -> None:
        cluster.fake.runs = definition["id"] != "/shop/db"
        put(definition)

    monkeypatch.setattr(cluster.fake, "put", put_without_db)
    with pytest.raises(ApplyFailed, match=r"(?s)/shop/db \(.*site.yml:8\).*did not end.*: /shop/api, /shop/web"):
        cluster.open("apply", SHOP).deploy_own_apps()
    assert cluster.statuses == {
        "/shop/db": "failed",
        "/shop/api": "skipped",
        "/shop/web": "skipped",
        "/other": "changed",
    }
    assert set(cluster.fake.apps) == {"/shop/db", "/other"}


def test_the_dependencies_of_a_group_order_its_apps(cluster: Cluster) -> None:
    front = {
        "id": "front",
        "dependencies": ["/shop/back"],
        "apps": [{"id": "web", **app(image="x:1")}, {"id": "a", **app()}],
    }
    back = {"id": "back", "apps": [{"id": "db", **app(image="x:1")}]}
    (cluster.file.parent / "shop.json").write_text(json.dumps({"id": "/shop", "groups": [front, back]}))
    assert not cluster.open("apply", None, more="app_files: [shop.json]\n").deploy_own_apps().results
    cluster.open("apply", None, kind=DockerHosts, more="app_files: [shop.json]\n").deploy_own_apps()
    assert list(cluster.fake.apps) == ["/shop/back/db", "/shop/front/web", "/shop/front/a"]


def test_a_dependency_of_an_earlier_chapter_must_run(cluster: Cluster) -> None:
    apps = {"db": app(), "web": app("/db", image="x:1")}
    with pytest.raises(ApplyFailed, match="Marathon has no app or group /db"):
        cluster.open("apply", apps, kind=DockerHosts).deploy_own_apps()
    cluster.fake.runs = False
    cluster.has({"db": app()})
    with pytest.raises(ApplyFailed, match=r"/db \(0 of 1 running\)"):
        cluster.open("apply", apps, kind=DockerHosts).deploy_own_apps()
    assert cluster.changes == []


@pytest.mark.parametrize(("dependency", "existing"), [("/theirs", "theirs/db"), ("/mysql", "mysql")])
def test_a_plan_fails_for_a_dependency_that_exists_nowhere(cluster: Cluster, dependency: str, existing: str) -> None:
    chapter = cluster.open("plan", {"web": app(dependency)})
    chapter.deploy_own_apps()
    with pytest.raises(ChapterFailed, match=f"/web cannot start: Marathon has no app or group {dependency}"):
        chapter.finish()
    cluster.has({existing: app()})
    assert cluster.open("plan", {"web": app(dependency)}).deploy_own_apps().counts == {Status.WOULD_CHANGE: 1}


@pytest.mark.parametrize(
    ("error", "outcome"),
    [
        (ConnectionRefusedError(), Status.WOULD_CHANGE),
        (TunnelFailed("broke"), Status.UNREACHABLE),
        (ssl.SSLError(), Status.UNREACHABLE),
    ],
    ids=["not installed", "tunnel", "TLS"],
)
def test_a_plan_does_not_take_a_marathon_out_of_reach_for_an_empty_one(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, error: Exception, outcome: Status
) -> None:
    def fail(*_: object) -> NoReturn:
        raise error

    handshake = "runbook.services.common.http.routed_pools._PlainConnection.connect"
    monkeypatch.setattr(
        handshake if isinstance(error, ssl.SSLError) else "runbook.hosts.ssh.routes._connect_directly", fail
    )
    cluster.open("plan", {"web": app()}).deploy_own_apps()
    assert cluster.statuses == {"/web": outcome}


def test_a_failed_change_offers_the_previous_version(cluster: Cluster) -> None:
    cluster.has({"web": app()})
    earlier = "2016-05-01T00:00:00.000Z"
    cluster.fake.versions["/web"] = {earlier: {"id": "/web", "version": earlier}, VERSION: {"id": "/web"}}
    cluster.fake.deployments = [{"id": "d1", "currentActions": [], "currentStep": 1, "totalSteps": 1}]
    cluster.fake.deployments[0] |= {"affectedApps": ["/web"], "version": VERSION}
    with pytest.raises(
        ApplyFailed, match=rf"previous version: runbook operate app SITE .*action=revert -p version={earlier}"
    ):
        cluster.open("apply", {"web": app(cmd="broken")}, yes=True).deploy_own_apps()
    assert cluster.changes == ["PUT /v2/apps/web?force=false"]


# chapters 6 and 7

LATE = {"api": app("/mysql"), "web": app("/api", image="127.0.0.1:5000/web:1"), "job": app("/web")}
IMAGES = {
    name: {"tag": tag, "file": f"{name}.tar", "sha256": SHA}
    for name, tag in (("mysql", "mysql:5.7.13"), ("registry", "registry:2.4.1"))
}


def late(cluster: Cluster, mode: str, kind: Any, apps: Json = LATE) -> Any:
    """Open a chapter on a site that also has MySQL and a registry."""
    cluster.roles = ", registry"
    passwords = "mysql: {password: 'env:OWN_PASSWORD', root_password: 'env:OWN_PASSWORD'}\n"
    with patch.dict(os.environ, OWN_PASSWORD="own-password"):
        return cluster.open(
            mode, apps, kind=kind, more=f"images: {json.dumps(IMAGES)}\nregistry: {{port: 5000}}\n{passwords}"
        )


def test_chapters_6_and_7_plan_apply_and_verify_their_apps(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def statuses(mode: str) -> list[dict[str, str]]:
        recorded = []
        for kind in (MySql, RegistryChapter):
            in_rollout(monkeypatch, kind.number)
            chapter = late(cluster, mode, kind)
            chapter.deploy_own_apps()
            chapter.finish()
            recorded.append(cluster.statuses)
        return recorded

    def all_are(status: Status) -> list[dict[str, str]]:
        return [{"/api": status}, {"/web": status, "/job": status}]

    assert statuses("plan") == all_are(Status.WOULD_CHANGE)
    cluster.has({"mysql": app()})
    assert statuses("apply") == all_are(Status.CHANGED)
    assert list(cluster.fake.apps) == ["/mysql", "/api", "/web", "/job"]
    assert statuses("apply") == statuses("verify") == all_are(Status.OK)
    cluster.has({"api": app("/mysql", mem=32)})
    with pytest.raises(DriftFound, match="app /api: mem"):
        statuses("verify")


@pytest.mark.parametrize(("kind", "needed"), [(MySql, "/mysql"), (RegistryChapter, "/api")])
def test_chapters_6_and_7_deploy_nothing_before_its_dependency(cluster: Cluster, kind: Any, needed: str) -> None:
    with pytest.raises(ApplyFailed, match=f"Marathon has no app or group {needed}"):
        late(cluster, "apply", kind).deploy_own_apps()
    assert cluster.changes == []


def test_a_change_in_chapter_7_needs_the_gate(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.services.marathon.apps.next_start.find_unserved", lambda *_: set())
    cluster.has({"mysql": app(), **LATE, "web": app("/api", image="127.0.0.1:5000/web:0")})
    with pytest.raises(GateRefused, match="change-app"):
        late(cluster, "apply", RegistryChapter).deploy_own_apps()
    assert cluster.changes == []


# gates and cost


@pytest.mark.parametrize(
    ("fields", "cost"),
    [
        ({"env": {"A": "1"}}, "restarts 2 tasks"),
        ({"instances": 1}, "ends 1 task"),
        ({"instances": 3, "mem": 20}, "restarts 2 tasks, starts 1 task"),
    ],
)
def test_ending_tasks_needs_a_gate_that_names_the_cost(cluster: Cluster, fields: Json, cost: str) -> None:
    cluster.has({"db": app(instances=2)})
    apps = {"db": app(instances=2) | fields, "web": app("/db")}
    planned, _ = cluster.open("plan", apps).deploy_own_apps()
    (expected,) = cluster.recorded("gate_expected")
    assert cost in planned.summary
    assert all(f"+{name}" in planned.diff for name in fields)
    assert (expected["name"], len(expected["table"])) == ("change-app", 2)
    assert expected["question"].endswith(cost)
    with pytest.raises(GateRefused, match="change-app"):
        cluster.open("apply", apps).deploy_own_apps()
    assert (cluster.changes, cluster.statuses) == ([], {"/db": "skipped", "/web": "skipped"})
    assert cluster.recorded("gate")[0]["plan"] == expected["plan"]
    assert cluster.open("apply", apps, more="approvals: [change-app]\n").deploy_own_apps().counts == {Status.CHANGED: 2}


def test_more_instances_need_no_gate_and_send_nothing_else(cluster: Cluster) -> None:
    cluster.has({"web": app()})
    (result,) = cluster.open("apply", {"web": app(instances=3, killSelection="OLDEST_FIRST")}).deploy_own_apps()
    assert result.summary == "instances: 1 -> 3; starts 2 tasks"
    desired = {"id": "/web", **app(instances=3)}
    assert update_of(desired, differences(desired, desired | {"instances": 1})) == {"id": "/web", "instances": 3}


def test_a_declared_demonstration_replaces_an_own_hello_only_behind_the_gate(cluster: Cluster) -> None:
    cluster.has({"hello": app()})
    with pytest.raises(GateRefused, match="restarts 1 task"):
        cluster.open("apply", DEMONSTRATIONS).deploy_app()
    assert cluster.open("apply", DEMONSTRATIONS).scale_app(instances=4).counts == {Status.SKIPPED: 1}
    assert cluster.changes == []


def test_a_file_without_apps_starts_a_demonstration_only_by_name(cluster: Cluster) -> None:
    assert not cluster.open("apply", None).deploy_own_apps().having(Status.CHANGED)
    cluster.open("apply", None).deploy_app()
    assert "/hello" not in cluster.fake.apps
    cluster.open("apply", None).deploy_app("hello")
    assert "/hello" in cluster.fake.apps


def test_a_plan_adds_up_what_the_apps_need(cluster: Cluster) -> None:
    one, two = cluster.open("plan", {"a": app(mem=60), "b": app(mem=30, instances=2)}).deploy_own_apps()
    assert one.summary == "create; starts 1 task; fits"
    assert two.summary.endswith("DOES NOT FIT: room for 1 of 2 instances (node1: mem: 30 needed, 10 of 100 free)")
    assert (one.lacks_room, two.lacks_room) == (False, True)


def test_a_restart_needs_room_beside_the_old_tasks_unless_they_end_first() -> None:
    current = {"id": "/a", **app(mem=60), "tasks": [task(0, app="/a")]}
    assert "no room for a new task beside the old ones" in str(Room(lambda: slaves(40)).take(current, current))
    stops_first = current | {"upgradeStrategy": {"minimumHealthCapacity": 0}}
    assert str(Room(lambda: slaves(40)).take(stops_first, current)) == "fits"


def test_room_counts_ports_and_constraints_and_may_be_unknown() -> None:
    for limit in ({"constraints": [["hostname", "UNIQUE"]]}, {"ports": [9001], "requirePorts": True}):
        assert "room for 2 of 3" in str(Room(lambda: slaves(100, 100)).take(app(instances=3, **limit)))

    def silent() -> NoReturn:
        raise EndpointUnreachable("refused")

    assert str(Room(silent).take(app())) == "unknown whether it fits: Mesos does not answer"


# verify


@pytest.mark.parametrize(("by_hand", "field"), [({"A": "2"}, "A"), ({"A": "1", "B": "1"}, "B"), ({}, "A")])
def test_an_env_value_changed_by_hand_is_drift(cluster: Cluster, by_hand: Json, field: str) -> None:
    cluster.has({"web": app(env=by_hand)})
    apps = {"web": app(env={"A": "1"})}
    chapter = cluster.open("verify", apps)
    chapter.deploy_own_apps()
    with pytest.raises(DriftFound, match=rf"app /web: env\.{field}: "):
        chapter.finish()
    cluster.open("apply", apps, yes=True).deploy_own_apps()
    assert cluster.fake.apps["/web"]["env"] == {"A": "1"}


def test_verify_fails_for_an_app_without_its_instances(cluster: Cluster) -> None:
    cluster.fake.runs = False
    cluster.has({"web": app()})
    chapter = cluster.open("verify", {"web": app()})
    chapter.deploy_own_apps()
    with pytest.raises(ChapterFailed, match=r"/web \(0 of 1 running\)"):
        chapter.finish()


@pytest.mark.parametrize(("instances", "error"), [(1, DriftFound), (0, ChapterFailed)])
def test_verify_reports_outdated_tasks(cluster: Cluster, instances: int, error: type[Exception]) -> None:
    cluster.has({"web": app()})
    stored = cluster.fake.apps["/web"]
    stored["instances"], stored["tasks"][0]["version"] = instances, "2016-05-30T00:00:00.000Z"
    chapter = cluster.open("verify", {"web": app(instances=instances)})
    chapter.deploy_own_apps()
    with pytest.raises(error, match=r"1 outdated|1 of earlier versions"):
        chapter.finish()


@pytest.mark.parametrize("mode", ["plan", "verify"])
def test_many_apps_take_one_listing(cluster: Cluster, mode: str) -> None:
    apps = {f"app{number}": app(killSelection="OLDEST_FIRST") for number in range(40)}
    cluster.has({name: app(mem=16 + number % 2) for number, name in enumerate(apps)})
    assert cluster.open(mode, apps).deploy_own_apps().counts == {Status.OK: 20, Status.WOULD_CHANGE: 20}
    assert cluster.fake.asked == ["GET /v2/apps", "GET /v2/info"]


def test_a_relative_dependency_is_compared_and_sent_as_marathon_stores_it() -> None:
    desired = {"id": "/shop/web", **app("../db")}
    assert differences(desired, desired | {"dependencies": ["/shop/db"]}) == []
    assert body_of(desired)["dependencies"] == ["/shop/db"]


@pytest.mark.parametrize("field", ["cmd", "args", "labels", "uris"])
def test_a_secret_outside_env_is_compared_and_never_shown(field: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def having(value: object) -> Json:
        return {"id": "/web", field: {"cmd": value, "labels": {"key": value}}.get(field, ["first", value])}

    monkeypatch.setenv("OWN_APP_VALUE", "current-own-value")
    desired = having({"secret": "env:OWN_APP_VALUE"})
    assert differences(desired, having("current-own-value")) == []
    (difference,) = differences(desired, having("former-own-value"))
    assert "own-value" not in f"{difference} {difference.diff}"


# partial runs


@pytest.mark.parametrize("notebook", ["remove_web", "9"])
def test_another_notebook_that_opens_the_chapter_deploys_no_apps(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, notebook: str
) -> None:
    cluster.has({"web": app()})
    in_rollout(monkeypatch, notebook)
    chapter = cluster.open("apply", {"web": app(), "other": app()}, yes=True)
    chapter.delete_app("web")
    chapter.finish()
    assert cluster.fake.apps == {}


def test_apps_of_other_chapters_are_named_as_left_out(cluster: Cluster) -> None:
    chapter = cluster.open("plan", {"db": app(), "web": app(image="x:1")})
    chapter.deploy_own_apps()
    assert apps_left_out(chapter.site, record.history_of(chapter.directory)) == ["apps of chapter 5 left out: /web"]


def test_a_resumed_rollout_notices_edited_and_added_app_files(tmp_path: Path) -> None:
    (tmp_path / "apps").mkdir()
    (tmp_path / "apps" / "a.json").write_text(json.dumps({"id": "a", **app()}))
    site_file = tmp_path / "site.yml"
    site_file.write_text(parameters(5) + "app_files: [apps]\n")
    recorded = hashes(sources(site_file, (), {}, Site.load(site_file).app_paths))
    history = History(inputs={"sources": recorded, "options": {}})
    for name in ("a", "b"):
        (tmp_path / "apps" / f"{name}.json").write_text(json.dumps({"id": name, **app(mem=20)}))
    with patch.object(closing, "resumable", return_value=history), pytest.raises(ParameterError) as refused:
        Resumption.of(tmp_path, site_file, tmp_path)
    assert [problem.file.name for problem in refused.value.problems] == ["a.json", "b.json"]


# the temporary app


def test_a_temporary_app_stands_in_for_an_own_hello(cluster: Cluster) -> None:
    cluster.has({"hello": app()})
    chapter = cluster.open("apply", {"hello": app()})
    assert chapter.deploy_app().holds
    assert chapter.scale_app(instances=4).holds
    assert len(chapter.show_tasks().frame) == 4
    chapter.deploy_own_apps()
    assert chapter.finish().outcome == "ok"
    assert list(cluster.fake.apps) == ["/hello"]
    assert not [request for request in cluster.changes if "hello" in request]


@pytest.mark.parametrize("mode", ["plan", "verify"])
def test_only_apply_creates_a_temporary_app(cluster: Cluster, mode: str) -> None:
    chapter = cluster.open(mode, {})
    results = [chapter.deploy_app(), chapter.check_app_answers(), chapter.scale_app(), chapter.run_crash_drill()]
    assert chapter.show_tasks().caption.startswith("no demonstration app runs")
    chapter = cluster.open(mode, {}, kind=DockerHosts)
    results += [chapter.deploy_app(), chapter.check_containers(), chapter.check_app_output()]
    assert {result.verdict for result in results} == {Verdict.NOT_EVALUATED}
    assert cluster.fake.apps == {}
    listed = {event["subject"] for event in cluster.recorded("active_check")}
    assert listed == ({temporary.CONTAINER, temporary.IMAGE_TRIAL.subject} if mode == "plan" else set())


def test_summaries_list_the_temporary_app_only_while_its_drill_is_due(cluster: Cluster) -> None:
    def list_tests(mode: str) -> list[str]:
        cluster.open(mode, {}).deploy_app()
        return [line for line in cluster.chapter.finish().remarks() if line.startswith("Tests ")]

    listed = "(not counted as changes): temporary app /runbook-temporary"
    assert list_tests("verify") == []
    assert list_tests("plan") == [f"Tests that the apply may run {listed}"]
    assert list_tests("apply") == [f"Tests that ran {listed}"]
    assert list_tests("plan") == list_tests("apply") == []


def test_a_second_apply_creates_no_temporary_app(cluster: Cluster) -> None:
    assert cluster.open("apply", {}).deploy_app().holds
    cluster.chapter.finish()
    cluster.fake.asked.clear()
    assert cluster.open("apply", {}).deploy_app().verdict is Verdict.NOT_EVALUATED
    assert cluster.changes == []


def test_an_app_whose_deployment_is_not_selected_fails_no_apply(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(SCOPE_VARIABLE, scope.Scope.of_options({"hosts": "node1"}).environment()[SCOPE_VARIABLE])
    result = cluster.open("apply", DEMONSTRATIONS).check_app_answers()
    assert result.outcome.text == "not selected: the deployment of the app; there is no app /hello"


def test_a_temporary_app_is_removed_after_a_failure(cluster: Cluster) -> None:
    cluster.fake.runs = False
    with pytest.raises(CheckFailed, match="did not end"):
        cluster.open("apply", {}).deploy_app()
    assert cluster.changes == ["POST /v2/apps?force=true", "DELETE /v2/apps/runbook-temporary?force=true"]


def test_what_a_killed_run_left_is_drift_and_the_next_apply_removes_it(cluster: Cluster) -> None:
    cluster.fake.put(temporary.greeter())
    chapter = cluster.open("verify", {})
    chapter.deploy_own_apps()
    with pytest.raises(DriftFound, match="temporary app that an earlier run left behind"):
        chapter.finish()
    assert cluster.open("apply", None).deploy_own_apps().changed
    assert cluster.fake.apps == {}


def test_another_app_with_the_temporary_id_is_left_alone(cluster: Cluster) -> None:
    cluster.has({temporary.COMMAND: app()})
    chapter = cluster.open("apply", {})
    assert chapter.deploy_app().verdict is Verdict.NOT_EVALUATED
    chapter.deploy_own_apps()
    with pytest.raises(ChapterFailed, match=r"incomplete\n.*belongs to another app"):
        chapter.finish()
    assert cluster.changes == []


def test_a_full_cluster_gets_no_temporary_app(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(temporary, "slaves_of", lambda site: slaves(8))
    result = cluster.open("apply", {}).deploy_app()
    assert (result.verdict, cluster.changes) == (Verdict.NOT_EVALUATED, [])
    assert "mem: 32 needed" in result.outcome.text
    assert cluster.recorded("active_check") == []


@pytest.mark.parametrize("image", [Missing(), Unknown("no answer")], ids=repr)
def test_an_image_that_docker_might_pull_is_not_run(image: object) -> None:
    hosts = mock.Mock(Hosts, ask=lambda fact: {"node1": image})
    assert not temporary.can_run_clock(hosts, "base:1")
    hosts.run.assert_not_called()


def test_the_temporary_container_needs_a_declared_image(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Hosts, "ask", lambda self, fact: {host.name: Found("the image") for host in self})
    assert cluster.open("apply", {}, kind=DockerHosts).deploy_app().verdict is Verdict.NOT_EVALUATED
    images = f"images: {{base: {{tag: 'base:1', file: b.tar, sha256: '{SHA}'}}}}\n"
    chapter = cluster.open("apply", {}, kind=DockerHosts, more=images)
    assert chapter.deploy_app().holds
    assert cluster.fake.apps[temporary.CONTAINER]["container"]["docker"]["image"] == "base:1"
    chapter.close()
    assert cluster.fake.apps == {}


# a deployment that locks the app


def lock(cluster: Cluster, deployment: str, *others: str) -> None:
    """Let a deployment of /web run until the next change of that app."""
    cluster.fake.apps["/web"]["deployments"] = [{"id": deployment}]
    details = {"id": deployment, "version": VERSION, "affectedApps": ["/web", *others], "currentActions": []}
    cluster.fake.deployments = [{**details, "currentStep": 1, "totalSteps": 1}]


@pytest.mark.parametrize(("deployment", "is_ours"), [("d1", True), ("d0", False)])
def test_a_plan_names_who_started_the_deployment_that_it_cancels(cluster: Cluster, deployment: str, is_ours: bool):
    first = cluster.open("apply", {"web": app(cmd="sever")})
    first.deploy_own_apps()
    lock(cluster, deployment)
    (result,) = cluster.open("plan", {"web": app()}).deploy_own_apps()
    assert f"cancels the unfinished deployment {deployment}" in result.summary
    assert (first.directory.name in result.summary, "someone else" in result.summary) == (is_ours, not is_ours)
    assert cluster.changes == []


@pytest.mark.parametrize("serving", [0, 1])
def test_the_gates_do_not_depend_on_the_tasks_that_a_stuck_deployment_has_just_now(cluster: Cluster, serving: int):
    cluster.has({"web": app(cmd="sever", instances=2)})
    lock(cluster, "d0")
    old, staging = cluster.fake.apps["/web"]["tasks"]
    staging["version"] = cluster.fake.deployments[0]["version"] = "2030-01-01T00:00:00.000Z"
    earlier = [old] * serving
    asked = []
    for tasks in (earlier, [*earlier, staging]):
        cluster.fake.apps["/web"]["tasks"] = tasks
        cluster.open("plan", {"web": app(instances=2)}).deploy_own_apps()
        asked.append({gate["name"]: gate["plan"] for gate in cluster.recorded("gate_expected")})
    assert asked[0] == asked[1]
    assert list(asked[0]) == ["change-app", "replace-deployment"]


def test_a_deployment_is_replaced_only_behind_its_own_gate(cluster: Cluster):
    cluster.has({"web": app(cmd="sever")})
    lock(cluster, "d0")
    with pytest.raises(GateRefused, match="replace-deployment"):
        cluster.open("apply", {"web": app()}, more="approvals: [change-app]\n").deploy_own_apps()
    with pytest.raises(GateRefused, match="change-app"):
        cluster.open("apply", {"web": app()}, more="approvals: [replace-deployment]\n").deploy_own_apps()
    assert cluster.changes == []
    cluster.open("apply", {"web": app()}, yes=True).deploy_own_apps()
    assert cluster.changes == ["PUT /v2/apps/web?force=true"]


def test_a_deployment_of_several_apps_is_not_replaced(cluster: Cluster):
    cluster.has({"web": app(cmd="sever")})
    lock(cluster, "d0", "/other")
    (result,) = cluster.open("verify", {"web": app()}).deploy_own_apps()
    assert (cluster.statuses, "it also changes /other" in result.summary) == ({"/web": "would change"}, True)
    cluster.open("plan", {"web": app()}).deploy_own_apps()
    assert cluster.statuses == {"/web": "failed"}
    with pytest.raises(ApplyFailed, match="it also changes /other"):
        cluster.open("apply", {"web": app()}, yes=True).deploy_own_apps()
    assert cluster.changes == []


def test_no_gate_offers_to_cancel_a_deployment_of_several_apps():
    """One may begin while a gate waits, and thus after `require_accepted`."""
    deployment = {"id": "d0", "version": VERSION, "affectedApps": ["/web", "/other"]}
    change = with_replacement(Change("update"), {"id": "/web", "deployments": [deployment]})
    assert (tuple(change.gates), change.actions) == ((), ())


def test_a_deployment_that_no_gate_named_is_not_forced(cluster: Cluster):
    cluster.has({"web": app(cmd="sever")})
    lock(cluster, "later")
    site = cluster.open("apply", {"web": app()}).site
    with Marathon.of(site) as marathon:
        DeployedApp(site, {"id": "web", **app()}, replaces=("d0",)).request(marathon)
    assert cluster.changes == ["PUT /v2/apps/web?force=false"]
