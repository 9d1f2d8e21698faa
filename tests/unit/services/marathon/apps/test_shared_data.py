"""Apps that can write to the data of others: in a rollout, on the board, in a restore, and when an image is loaded."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.change import Change
from runbook.engine.modes import Mode, Status
from runbook.errors import EndpointTimeout, GateRefused, StepFailed
from runbook.hosts.facts.images import ImageDetails, InspectedImage
from runbook.operations.backup.apps.restore import AppPlanner, SavedApp
from runbook.pages.board.actions import Restart, RollBack, Scale
from runbook.services.marathon.apps import shared_data
from runbook.services.marathon.apps.data import MOVE_DATA, RESTART_STATEFUL
from runbook.services.marathon.apps.deployments import DeployedApp, ScaledApp
from runbook.services.marathon.apps.images import guard_replacement
from runbook.services.marathon.apps.own_apps import dependency_runs
from runbook.services.marathon.apps.rollback import rollback_command
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from runbook.steps import images
from tests.support.doubles.marathon import FakeMarathon, marathon_site, parameters
from tests.support.models.docker import running_docker
from tests.support.samples.marathon_answers import VERSION

Json = dict[str, Any]
Cluster = tuple[Site, FakeMarathon]
HERE = "hostname CLUSTER 127.0.0.1"
MYSQL = f"mysql: {{volume: /opt/db}}\nimages: {{mysql: {{tag: 'mysql:8', file: m.tar, sha256: '{'0' * 64}'}}}}\n"
LATER = "2030-01-01T00:00:00.000Z"


def app(name: str, path: str = "/opt/db", rule: str = HERE, mode: str = "RW", **fields: Any) -> Json:
    """Return an app with one volume. A `path` with a colon is given as Docker's parameter."""
    container: Json = {"type": "DOCKER", "docker": {"image": "db:1"}}
    if ":" in path:
        container["docker"]["parameters"] = [{"key": "volume", "value": path}]
    else:
        container["volumes"] = [{"containerPath": "/data", "hostPath": path, "mode": mode}]
    return {"id": name, "container": container, "constraints": [rule.split()] if rule else [], **fields}


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    others = {"node1.example": "node1", "127.0.0.2": "node2", "127.0.0.3": "node3"}
    monkeypatch.setattr(shared_data, "host_names", lambda site: {**site.names, **others})
    with marathon_site() as running:
        yield running


def extended(site: Site, more: str) -> Site:
    return Site.parse(parameters(site.marathon.http_port) + more, Path("site.yml"))


def planned(step: Any) -> Change:
    with Marathon.of(step.site) as marathon:
        return step.plan(step.read(marathon))


def timing_out(marathon: Marathon) -> None:
    raise EndpointTimeout("timed out")


@pytest.mark.parametrize(
    ("old", "new", "shares"),
    [
        *[({}, {"path": path}, True) for path in ("/opt/db", "/opt//db/", "/opt/db/wal", "/opt", "/opt/db/:/x")],
        *[({"path": path}, {"path": path}, False) for path in ("/run/db", "/var/log/", "/sys/fs/cgroup")],
        *[({"path": path}, {"path": path}, True) for path in ("/var/log/db", "/dev/sdb", "/system")],
        ({"path": "/"}, {}, False),
        ({}, {"path": "/"}, False),
        ({"path": "/var/log"}, {"path": "/var/log/new"}, False),
        *[({}, {"path": path}, False) for path in ("/opt/db2", "/opt/d", "/opt/db:/x:ro")],
        ({"path": "pg:/a"}, {"path": "pg:/b"}, True),
        ({"mode": "RO"}, {}, False),
        ({}, {"mode": "RO"}, False),
        ({"instances": 0}, {}, True),
        ({}, {"instances": 0}, False),
        ({}, {"rule": ""}, True),
        ({}, {"rule": "hostname CLUSTER node1.example"}, True),
        ({}, {"rule": "hostname CLUSTER 127.0.0.2"}, False),
        ({}, {"rule": "hostname CLUSTER unexplained.example"}, True),
        ({"rule": "hostname CLUSTER db"}, {"rule": "hostname CLUSTER db.example"}, True),
        ({"rule": ""}, {"rule": "hostname CLUSTER 127.0.0.2"}, True),
        ({}, {"rule": "hostname LIKE 127.0.0.[12]"}, True),
        ({}, {"rule": "hostname LIKE 127.0.0.."}, True),
        ({}, {"rule": "hostname LIKE 127.0.0.2|127.0.0.3"}, False),
        ({}, {"rule": "hostname UNLIKE 127.*"}, False),
        ({}, {"rule": "rack CLUSTER a"}, True),
        ({"rule": "rack CLUSTER b"}, {"rule": "rack CLUSTER a"}, False),
    ],
)
def test_a_new_app_beside_another(cluster: Cluster, old: Json, new: Json, shares: bool) -> None:
    site, fake = cluster
    fake.put(app("/db", **old))
    change = planned(DeployedApp(site, app("/new", **new)))
    assert (change.gate, "/db can also write" in change.consequence) == (MOVE_DATA if shares else None, shares)


def test_a_renamed_app_does_not_start_unasked(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(app("/db"))
    with pytest.raises(GateRefused):
        DeployedApp(site, app("/shop/db")).run(Mode.APPLY)
    assert not fake.sent


def test_a_declared_app_is_named_alike_before_and_after_its_start(cluster: Cluster) -> None:
    site, fake = cluster
    declared = {name: value for name, value in app("/db").items() if name != "id"}
    step = DeployedApp(extended(site, f"apps: {json.dumps({'db': declared})}"), app("/new"))
    before = planned(step)
    fake.put(app("/db"))
    assert (before.gate, before) == (MOVE_DATA, planned(step))


def test_a_pod_is_named(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Marathon, "pods", lambda _: [{"id": "/p", "volumes": [{"name": "v", "host": "/opt/db"}]}])
    assert "pod /p can also write to /opt/db" in planned(DeployedApp(cluster[0], app("/new"))).consequence


@pytest.mark.parametrize("place", ["/opt/db", "unknown volumes"])
def test_an_outdated_task_writes_where_its_own_definition_does(cluster: Cluster, place: str) -> None:
    site, fake = cluster
    fake.put(app("/db", "/opt/elsewhere"))
    fake.apps["/db"]["versionInfo"] = {"lastConfigChangeAt": LATER}
    if place == "/opt/db":
        fake.versions["/db"] = {VERSION: app("/db")}
    assert f"/db can also write to {place}" in planned(DeployedApp(site, app("/new"))).consequence


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.APPLY])
@pytest.mark.parametrize("listing", ["apps_with_tasks", "pods"])
def test_an_unread_listing_refuses(cluster: Cluster, monkeypatch: pytest.MonkeyPatch, listing: str, mode: Mode) -> None:
    monkeypatch.setattr(Marathon, listing, timing_out)
    with pytest.raises(StepFailed, match="could not list the other apps"):
        DeployedApp(cluster[0], app("/new")).run(mode)


def test_scaling_and_restoring_name_the_other_writer(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(app("/db"))
    fake.put(app("/new", instances=0))
    assert [planned(kind(site, "/new", 1)).gate for kind in (ScaledApp, Scale)] == [MOVE_DATA] * 2
    with Marathon.of(site) as marathon:
        for current in (None, marathon.app("/new")):
            item = AppPlanner(site, marathon, "").plan(SavedApp(app("/new", instances=1), (), True, ()), current)
            assert (item.gates, "/db can also write" in item.rows[0][-1]) == ((MOVE_DATA,), True)


def test_a_restart_adds_no_writer(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(app("/mysql"))
    fake.put(app("/new"))
    change = planned(Restart(site, "/new"))
    assert (change.gate, "/mysql can also write" in change.consequence) == ("change-app", True)


def test_a_rollback_to_data_is_offered_only_behind_its_gate(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(app("/db"))
    fake.put(app("/new", mode="RO"))
    fake.versions["/new"] = {VERSION: app("/new")}
    fake.deployments = [{"id": "d", "version": LATER, "affectedApps": ["/new"]}]
    assert planned(RollBack(site, "d")).gate == MOVE_DATA
    with Marathon.of(site) as marathon:
        assert rollback_command(site, marathon, fake.deployments[0]).startswith("runbook ")


def test_the_directory_of_mysql_is_refused_also_without_its_app(cluster: Cluster) -> None:
    site = extended(cluster[0], MYSQL)
    for path in ("/opt/db/", "/opt/db/shop", "/opt"):
        with pytest.raises(StepFailed, match="where MySQL"):
            planned(DeployedApp(site, app("/new", path)))
    assert planned(DeployedApp(site, app("/new", mode="RO"))).gate is None
    with Marathon.of(site) as marathon:
        assert "where MySQL" in AppPlanner(site, marathon, "").plan(SavedApp(app("/new"), (), True, ()), None).obstacle


def test_mysql_does_not_start_beside_a_running_writer(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(app("/db"))
    fake.put(app("/mysql", "/opt/db:/var/lib/mysql", instances=0))
    with pytest.raises(StepFailed, match="/db writes to /opt/db"):
        planned(Scale(site, "/mysql", 1))


def test_another_directory_of_mysql_may_be_shared_behind_the_gate(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(app("/mysql", "/srv/dumps"))
    assert planned(DeployedApp(site, app("/upload", "/srv/dumps"))).gate == MOVE_DATA


def test_patterns_are_matched_with_the_name_of_mysqls_slave(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_data, "registered_hostname", lambda site, host: "node1.example")
    site = extended(cluster[0], MYSQL)
    assert planned(DeployedApp(site, app("/new", rule="hostname UNLIKE node1.*"))).gate is None
    with pytest.raises(StepFailed, match="where MySQL"):
        planned(DeployedApp(site, app("/new", rule="hostname LIKE node[12].example")))


def test_no_pattern_excludes_a_slave_whose_name_is_unknown(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_data, "registered_hostname", lambda site, host: None)
    site = extended(cluster[0], MYSQL)
    assert planned(DeployedApp(site, app("/new", rule="hostname CLUSTER 127.0.0.2"))).gate is None
    with pytest.raises(StepFailed, match="where MySQL"):
        planned(DeployedApp(site, app("/new", rule="hostname LIKE node[12].example")))


def test_mysql_keeps_the_roles_that_no_parameter_can_state(cluster: Cluster) -> None:
    site, fake = cluster
    fake.put(app("/mysql", acceptedResourceRoles=["*"]))
    assert planned(DeployedApp(site, app("/mysql"))) is None


@pytest.mark.parametrize("deployments", [[], [{"id": "d"}]])
def test_a_version_that_never_started_is_not_rolled_out(cluster: Cluster, deployments: list[Json]) -> None:
    site, fake = cluster
    fake.put(app("/shop/db"))
    fake.apps["/shop/db"] |= {"versionInfo": {"lastConfigChangeAt": LATER}, "deployments": deployments}
    assert [result.status for result in DeployedApp(site, app("/shop/db")).run(Mode.VERIFY)] == [Status.WOULD_CHANGE]
    with Marathon.of(site) as marathon:
        assert not any(dependency_runs(marathon, name).holds for name in ("/shop/db", "/shop"))


def test_another_image_for_an_app_with_data_has_a_gate(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    site, fake = cluster
    fake.put(app("/web", mode="RO"))
    assert guard_replacement(site, Change("load"), ["db:1"]).gate is None
    fake.put(app("/db"))
    assert "the next task of /db runs it on /opt/db" in guard_replacement(site, Change("load"), ["db:1"]).consequence
    with pytest.raises(StepFailed, match="also replaces the image mysql:8"):
        guard_replacement(extended(site, MYSQL), Change("load"), ["mysql:8"])
    monkeypatch.setattr(Marathon, "apps", timing_out)
    assert guard_replacement(site, Change("load"), ["other:1"]).gate == RESTART_STATEFUL


def test_an_archive_replaces_the_images_of_all_its_tags(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(images, "archived", lambda file: {"web:1": "a", "db:1": "b", "same:1": "c"})
    step = images.Image("web:1", Path("all.tar"), "0" * 64, guard=lambda change, tags: Change(" ".join(tags)))
    host = running_docker()
    for tag, image_id in {"db:1": "old", "same:1": "c"}.items():
        host.given[InspectedImage(tag)] = ImageDetails({"Id": image_id, "RepoDigests": []})
    assert host.plan(step).summary == "db:1"


@pytest.mark.parametrize(("state", "gate"), [("TASK_KILLED", None), ("TASK_UNREACHABLE", MOVE_DATA)])
def test_a_task_on_the_apps_former_host_writes_until_it_ends(cluster: Cluster, state: str, gate: str | None) -> None:
    site, fake = cluster
    fake.put(app("/db", rule="hostname CLUSTER 127.0.0.2"))
    fake.apps["/db"]["tasks"][0]["state"] = state
    assert planned(DeployedApp(site, app("/new"))).gate == gate
