"""The parts `apps` and `mesos` of a backup, with a Marathon and a master on the loopback."""

import json
from collections.abc import Iterator
from itertools import repeat
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from runbook.engine.hosts import Hosts
from runbook.errors import AppInvalid, BackupError, CheckFailed, EndpointUnreachable, NoLeader
from runbook.operations.backup.apps.part import AppDefinitions
from runbook.operations.backup.mesos import MesosSettings
from runbook.operations.backup.selection import BackupSelection
from runbook.services.marathon.apps.deployments import DeployedApp
from runbook.services.marathon.client import Marathon
from runbook.services.registry.client import Registry
from runbook.site import Site
from runbook.store import Backup, Store
from tests.support.doubles.http_server import Loopback, Piece, Request, answer
from tests.support.doubles.marathon import FakeMarathon, parameters
from tests.support.models.parts import FORMAT_1, saved
from tests.support.samples.marathon_answers import fail_task, task

Json = dict[str, Any]
DATA = {
    "type": "DOCKER",
    "docker": {"image": "db"},
    "volumes": [{"containerPath": "/d", "hostPath": "/srv", "mode": "RW"}],
}
PERSISTENT = {**DATA, "volumes": [{"containerPath": "d", "mode": "RW", "persistent": {"size": 1}}]}


def hosts(text: str, second: str = "127.0.0.2", more: str = "") -> Hosts:
    """Return a site with a further host, which has the registry and is never contacted."""
    node2 = f"}}, {{name: node2, address: {second}, roles: [mesos_slave, docker, registry]}}]\n"
    return Hosts.of(Site.parse(text.replace("}]\n", node2, 1) + more, Path("test.yml")))


class Apps:
    """A Marathon, and the part for it."""

    def __init__(self, fake: FakeMarathon, port: int, directory: Path) -> None:
        self.fake, self.port, self.directory = fake, port, directory

    def part(self, *names: str, second: str = "127.0.0.2", more: str = "") -> AppDefinitions:
        return AppDefinitions(hosts(parameters(self.port), second, more), BackupSelection(apps=names))

    def put(self, name: str, **fields: Any) -> None:
        self.fake.put({"id": name, "cmd": "serve", **fields})

    def save(self) -> Backup:
        return saved(self.part(), self.directory)

    def restore(self, backup: Backup, part: AppDefinitions | None = None) -> list[str]:
        """Restore, and return the requests that changed something."""
        part = part or self.part()
        self.fake.asked.clear()
        assert not part.restore(backup, part.plan(backup))
        assert part.compare(backup) == ()
        return [request for request in self.fake.asked if not request.startswith("GET")]


@pytest.fixture
def apps(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Apps]:
    """The registry does not answer, whatever listens at its address on this machine."""
    monkeypatch.setattr(Registry, "of", Mock(side_effect=EndpointUnreachable("connection refused")))
    fake = FakeMarathon()
    with Loopback(fake.reply) as server:
        yield Apps(fake, server.port, tmp_path)


def test_apps_return_in_the_order_of_their_dependencies(apps: Apps, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Marathon, "group_dependencies", lambda _: {"/shop": ["/z"]})
    apps.put("/a", dependencies=["/shop"])
    apps.put("/shop/api", dependencies=["../db"])
    apps.put("/shop/db")
    apps.put("/z")
    backup = apps.save()
    apps.fake.apps.clear()
    assert apps.part().plan(backup).requests == ()
    apps.restore(backup)
    assert list(apps.fake.apps) == ["/z", "/shop/db", "/shop/api", "/a"]


@pytest.mark.parametrize("restored", [["app /good", "app /web"], []], ids=["restored", "rerun"])
def test_a_restored_app_whose_tasks_keep_failing_is_reported(apps: Apps, restored: list[str]) -> None:
    apps.put("/good")
    apps.put("/web")
    backup = apps.save()
    apps.part().check_working(backup, restored)
    fail_task(apps.fake.apps["/web"])
    with pytest.raises(CheckFailed, match="/web does not stay up: on node1, the command of the app is missing"):
        apps.part().check_working(backup, restored)
    apps.part("/good").check_working(backup, restored)


def test_the_end_of_a_restore_awaits_an_election(apps: Apps, monkeypatch: pytest.MonkeyPatch) -> None:
    apps.put("/web")
    backup, ask = apps.save(), Mock(side_effect=[NoLeader("no leader"), {}])
    monkeypatch.setattr("runbook.operations.backup.apps.part.leader_info", ask)
    apps.part().check_working(backup, ["app /web"])
    assert ask.call_count == 2


@pytest.mark.parametrize(("deployed", "holds"), [("/web", False), ("/same", True)])
def test_deployment_that_locks_an_app_is_found_before_any_change(
    apps: Apps, monkeypatch: pytest.MonkeyPatch, deployed: str, holds: bool
) -> None:
    apps.put("/same")
    apps.put("/web")
    backup = apps.save()
    apps.put("/web", cmd="fail")
    (condition,) = apps.part().preconditions(backup, apps.part().plan(backup))
    monkeypatch.setattr(Marathon, "deployments", lambda _: [{"id": "stuck", "affectedApps": [deployed]}])
    assert condition.probe().holds is holds


def test_only_changed_apps_are_sent_and_each_task_is_named_without_secrets(apps: Apps) -> None:
    apps.put("/same")
    apps.put("/web", instances=2, env={"DB": "saved-value"})
    backup = apps.save()
    apps.put("/web", instances=2, env={"DB": "later-value"})
    apps.put("/new")
    plan = apps.part().plan(backup)
    (request,) = plan.requests
    assert request.name == "change-app"
    assert [row["task"] for row in request.rows] == [item["id"] for item in apps.fake.apps["/web"]["tasks"]]
    assert [item.summary for item in plan.differences] == ["change env.DB; restarts 2 tasks"]
    assert "-value" not in request.text
    assert plan.notes == ("not in the backup, and left as they are: /new",)
    assert [text.partition("?")[0] for text in apps.restore(backup)] == ["PUT /v2/apps/web"]
    assert apps.fake.apps["/web"]["env"] == {"DB": "saved-value"}


def test_the_apps_of_format_1_are_restored(apps: Apps) -> None:
    apps.restore(Store.open(FORMAT_1).find())
    assert (apps.fake.apps["/web"]["instances"], apps.fake.apps["/web"]["env"]) == (2, {"GREETING": "hello"})


def test_one_app_is_restored_alone(apps: Apps) -> None:
    apps.put("/a")
    apps.put("/b")
    backup = apps.save()
    apps.fake.apps.clear()
    apps.restore(backup, apps.part("/b"))
    assert list(apps.fake.apps) == ["/b"]
    with pytest.raises(BackupError, match="has no app /c"):
        apps.part("/c").needs(backup)


def test_a_task_that_no_gate_named_is_not_ended(apps: Apps) -> None:
    apps.put("/web")
    apps.put("/x", dependencies=["/web"])
    apps.put("/y")
    backup = apps.save()
    apps.fake.apps.clear()
    apps.put("/web", cmd="later")
    plan = apps.part().plan(backup)
    apps.fake.apps["/web"]["tasks"] = [task(7, app="/web", host="127.0.0.1")]
    failures = apps.part().restore(backup, plan)
    assert "changed since the plan" in failures.pop("app /web")
    assert failures == {"app /x": "not changed, because it depends on /web"}
    assert {name: app["cmd"] for name, app in apps.fake.apps.items()} == {"/web": "later", "/y": "serve"}


def test_an_app_whose_instances_do_not_run_is_not_restored_yet(apps: Apps) -> None:
    apps.put("/web")
    apps.fake.runs = False
    apps.put("/broken")
    backup = apps.save()
    apps.put("/web")
    assert [(item.subject, item.overwrites) for item in apps.part().compare(backup)] == [("app /web", False)]


def test_constraints_and_images_follow_a_host_to_its_new_address(apps: Apps) -> None:
    constraints = [["hostname", "CLUSTER", "127.0.0.2"], ["hostname", "LIKE", r"127\.0\.0\.2|127\.0\.0\.22"]]
    container = {"type": "DOCKER", "docker": {"image": "127.0.0.2:5000/web:1"}}
    apps.put("/web", constraints=constraints, container=container, env={"DB": "127.0.0.2:3306"})
    backup = apps.save()
    apps.fake.apps.clear()
    part = apps.part(second="127.0.0.3")
    assert "env.DB has a former address" in part.plan(backup).notes[0]
    apps.restore(backup, part)
    web = apps.fake.apps["/web"]
    assert [words[2] for words in web["constraints"]] == ["127.0.0.3", r"127\.0\.0\.3|127\.0\.0\.22"]
    assert web["container"]["docker"]["image"] == "127.0.0.3:5000/web:1"


def test_data_that_is_not_saved_is_named_and_starting_elsewhere_needs_a_gate(apps: Apps) -> None:
    apps.put("/free", container=DATA)
    apps.put("/tied", container=DATA, constraints=[["hostname", "CLUSTER", "127.0.0.1"]])
    backup = apps.save()
    apps.put("/tied", cmd="later", container=DATA, constraints=[["hostname", "CLUSTER", "127.0.0.1"]])
    del apps.fake.apps["/free"]
    assert "the backup does not have the data of /free in /srv" in apps.part().plan(backup).notes
    rows = [(request.name, row["app"]) for request in apps.part().plan(backup).requests for row in request.rows]
    assert rows == [("move-app-data", "/free"), ("restart-stateful-app", "/tied")]
    del apps.fake.apps["/tied"]
    assert apps.part("/tied").plan(backup).requests == ()


def test_the_app_of_mysql_is_left_to_the_rollout(apps: Apps) -> None:
    more = f"images: {{mysql: {{file: m.tar, sha256: '{'0' * 64}', tag: 'mysql:5.7'}}}}\n"
    name = f"/{apps.part(more=more).site.mysql.app}"
    apps.put(name)
    backup = apps.save()
    apps.fake.apps.clear()
    assert apps.part(more=more).compare(backup) == ()
    with pytest.raises(BackupError, match="is MySQL"):
        apps.part(name, more=more).needs(backup)


@pytest.mark.parametrize("version", ["1.1.1", "1.4.0"])
def test_an_app_that_gained_a_field_is_deleted_and_created(
    apps: Apps, version: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Marathon, "pods", lambda _: [])
    apps.fake.info["version"] = version
    apps.put("/web", instances=2)
    backup = apps.save()
    assert backup.manifest.health("apps").holds == {"app /web"}
    apps.put("/web", instances=2, user="nobody")
    (request,) = apps.part().plan(backup).requests
    assert request.gates == ("delete-app", "change-app")
    assert [row["task"] for row in request.rows] == [item["id"] for item in apps.fake.apps["/web"]["tasks"]]
    assert [text.split()[0] for text in apps.restore(backup)] == ["DELETE", "POST"]
    assert not apps.fake.apps["/web"].get("user")


def test_deleting_an_app_with_data_also_needs_the_gate_for_its_data(apps: Apps) -> None:
    apps.put("/db", container=DATA)
    backup = apps.save()
    apps.put("/db", container=DATA, user="nobody")
    assert [request.name for request in apps.part().plan(backup).requests] == ["delete-app", "move-app-data"]


@pytest.mark.parametrize(
    ("fields", "version", "risk"),
    [
        ({"container": PERSISTENT}, "1.1.1", "destroys its persistent volumes"),
        ({"executor": "//"}, "1.1.1", "would not create it as it was saved: executor"),
        ({"dependencies": ["/b"]}, "1.1.1", "would lose its dependency on /b"),
        ({}, "1.3.0", "1.3.0 is not known to accept"),
    ],
)
def test_an_app_that_may_not_come_back_is_not_deleted(apps: Apps, fields: Json, version: str, risk: str) -> None:
    apps.put("/shop/a", **fields)
    apps.put("/b")
    backup = apps.save()
    apps.fake.apps.clear()
    apps.put("/shop/a", user="nobody", **fields)
    apps.fake.info["version"] = version
    plan = apps.part().plan(backup)
    assert (plan.requests, apps.part().restore(backup, plan)) == ((), {})
    (left,) = apps.part().compare(backup)
    assert risk in left.obstacle
    assert apps.fake.apps["/shop/a"]["user"] == "nobody"


def test_the_version_is_not_asked_for_each_app(apps: Apps) -> None:
    for name in "abcde":
        apps.put(f"/{name}")
    backup = apps.save()
    apps.fake.apps.clear()
    apps.restore(backup)
    assert 0 < apps.fake.asked.count("GET /v2/info") <= 3  # plan, restore, comparison


def test_no_task_is_started_or_replaced_without_its_image(apps: Apps) -> None:
    def empty(request: Request) -> Iterator[Piece]:
        yield answer(404, {"errors": [{"code": "MANIFEST_UNKNOWN"}]})

    container = {"type": "DOCKER", "docker": {"image": f"{apps.part().site.registry_address}/web:1"}}
    for name, instances in {"/absent": 1, "/changed": 1, "/gained": 1, "/suspended": 0}.items():
        apps.put(name, container=container, instances=instances)
    backup = apps.save()
    apps.fake.apps.clear()
    apps.put("/changed", container=container, cmd="later")
    apps.put("/gained", container=container, user="nobody")
    with Loopback(empty) as server, pytest.MonkeyPatch.context() as patch:
        patch.setattr(Registry, "of", lambda site: Registry(f"http://127.0.0.1:{server.port}"))
        plan = apps.part().plan(backup)
        failures = apps.part().restore(backup, plan)
        assert all(item.probe().holds for item in apps.part().preconditions(backup, plan))
        named = apps.part("/absent")
        unmet = [item.claim for item in named.preconditions(backup, named.plan(backup)) if not item.probe().holds]
        assert unmet == ["/absent has its image"]
        named.coming = frozenset({"image web:1"})
        assert all(item.probe().holds for item in named.preconditions(backup, named.plan(backup)))
    assert [item.subject for item in plan.feasible] == ["app /suspended"]
    assert list(failures) == ["app /absent", "app /changed", "app /gained"]
    assert "--images web:1" in failures["app /absent"]
    assert [app["id"] for app in apps.fake.sent] == ["/suspended"]
    assert "/gained" in apps.fake.apps


def test_no_app_is_deleted_while_the_registry_does_not_answer(apps: Apps) -> None:
    container = {"type": "DOCKER", "docker": {"image": f"{apps.part().site.registry_address}/web:1"}}
    for name in ("/absent", "/gained"):
        apps.put(name, container=container)
    backup = apps.save()
    apps.fake.apps.clear()
    apps.put("/gained", container=container, user="nobody")
    failures = apps.part().restore(backup, apps.part().plan(backup))
    assert list(failures) == ["app /gained"]
    assert "start the registry" in failures["app /gained"]
    assert apps.fake.apps["/gained"]["user"] == "nobody"


def test_a_failure_after_the_deletion_of_an_app_names_it(apps: Apps, monkeypatch: pytest.MonkeyPatch) -> None:
    apps.put("/web")
    backup = apps.save()
    apps.put("/web", user="nobody")
    monkeypatch.setattr(DeployedApp, "apply", Mock(side_effect=AppInvalid("refused by a plugin")))
    failures = apps.part().restore(backup, apps.part().plan(backup))
    assert failures["app /web"].startswith("/web is deleted, and its creation failed: refused by a plugin")


# Mesos


class Master:
    """The endpoints of a leader for maintenance and quotas, as in the documentation of Mesos 0.28."""

    def __init__(self) -> None:
        self.windows: list[Json] = []
        self.quotas: dict[str, Json] = {}
        self.recovered: Iterator[bool] = repeat(True)

    def reply(self, request: Request) -> Iterator[Piece]:
        body = json.loads(request.body or "{}")
        content: Json = {}
        match request.method, request.target.removeprefix("/master/").split("/"):
            case "GET", ["", "metrics", "snapshot"]:
                content = {"master/elected": 1} | ({"registrar/registry_size_bytes": 1} if next(self.recovered) else {})
            case "GET", ["maintenance", "schedule"]:
                content = {"windows": self.windows}
            case "POST", ["maintenance", "schedule"]:
                self.windows = body["windows"]
            case "GET", ["quota"]:
                content = {"infos": list(self.quotas.values())}
            case "POST", ["quota"] if body["role"] == "refused":
                yield answer(400, {})
                return
            case "POST", ["quota"] if body["role"] not in self.quotas:
                self.quotas[body["role"]] = body
            case "DELETE", ["quota", role]:
                del self.quotas[role]
        yield answer(200, content)


def window(address: str) -> Json:
    return {"machine_ids": [{"hostname": address, "ip": address}], "unavailability": {"start": {"nanoseconds": 1}}}


def quota(role: str, cpus: float) -> dict[str, Json]:
    return {role: {"role": role, "guarantee": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": cpus}}]}}


@pytest.mark.parametrize("recovered", [(False, False, True), (True, True, False)], ids=["not yet", "no longer"])
def test_empty_answers_of_a_master_without_the_registry_are_not_saved(
    recovered: tuple[bool, ...], tmp_path: Path
) -> None:
    master = Master()
    master.recovered = iter(recovered)
    with Loopback(master.reply) as server:
        part = MesosSettings(hosts(parameters(5).replace("port: 2", f"port: {server.port}")), BackupSelection())
        with pytest.raises(NoLeader, match="node1 no longer leads, or has not recovered"):
            saved(part, tmp_path)


def test_windows_and_quotas_are_restored_and_later_ones_kept(tmp_path: Path) -> None:
    master = Master()
    master.windows, master.quotas = [window("127.0.0.2")], quota("web", 2) | quota("batch", 1)
    with Loopback(master.reply) as server:
        text = parameters(5).replace("port: 2", f"port: {server.port}")
        backup = saved(MesosSettings(hosts(text), BackupSelection()), tmp_path)
        master.windows, master.quotas = [window("127.0.0.1")], quota("web", 4) | quota("later", 1)
        part = MesosSettings(hosts(text, "127.0.0.3"), BackupSelection())
        plan = part.plan(backup)
        assert [(row["setting"], row["change"]) for row in plan.requests[0].rows] == [
            ("maintenance of 127.0.0.3", "set"),
            ("quota of batch", "set"),
            ("quota of web", "replace"),
        ]
        assert [line[0] + line[-7:] for line in plan.differences[2].diff.splitlines()] == ['-": 4}}}', '+": 2}}}']
        part.restore(backup, plan)
        assert part.compare(backup) == ()
    assert (master.windows, master.quotas.keys()) == (
        [window("127.0.0.1"), window("127.0.0.3")],
        {"web", "batch", "later"},
    )


def test_a_quota_that_is_refused_fails_alone(tmp_path: Path) -> None:
    master = Master()
    master.quotas = quota("refused", 1) | quota("web", 2)
    with Loopback(master.reply) as server:
        part = MesosSettings(hosts(parameters(5).replace("port: 2", f"port: {server.port}")), BackupSelection())
        backup = saved(part, tmp_path)
        master.quotas = {}
        assert list(part.restore(backup, part.plan(backup))) == ["quota of refused"]
        master.quotas |= quota("refused", 3)
        assert "is removed" in part.restore(backup, part.plan(backup))["quota of refused"]
    assert backup.manifest.health("mesos").holds == {"quota of refused", "quota of web"}
    assert list(master.quotas) == ["web"]


def test_a_service_port_that_another_app_has_got_is_replaced_by_one_that_nobody_needs(apps: Apps) -> None:
    apps.put("/a", ports=[10000])
    apps.put("/b", ports=[10001])
    backup = apps.save()
    apps.fake.apps.clear()
    apps.put("/new", ports=[10000])
    assert "/a gets the service port 10002: /new now uses its port 10000" in apps.part().plan(backup).notes
    apps.restore(backup)
    assert [app["portDefinitions"][0]["port"] for app in apps.fake.sent] == [10002, 10001]


def test_an_app_that_marathon_would_refuse_fails_alone_and_the_plan_says_so(apps: Apps) -> None:
    apps.put("/a", healthChecks=[{"protocol": "MESOS_HTTP"}], tasksHealthy=1)
    apps.put("/b")
    backup = apps.save()
    apps.fake.apps.clear()
    plan = apps.part().plan(backup)
    assert "would refuse it: healthChecks[0].protocol" in plan.differences[0].obstacle
    assert apps.part().restore(backup, plan) == {}
    assert list(apps.fake.apps) == ["/b"]


def test_an_app_returns_without_a_dependency_that_marathon_refuses(apps: Apps) -> None:
    apps.put("/db")
    apps.put("/shop/worker", dependencies=["/db"])
    backup = apps.save()
    apps.fake.apps.clear()
    assert "/shop/worker: the dependency on /db sets the order, but is not sent" in apps.part().plan(backup).notes[0]
    apps.restore(backup)
    assert [(app["id"], app["dependencies"]) for app in apps.fake.sent] == [("/db", []), ("/shop/worker", [])]
