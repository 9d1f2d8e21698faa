"""Every step that ends, moves, restarts or adds a task of an app with data has a gate that names the data."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

import pytest

from runbook.engine.change import Change
from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode, Status
from runbook.errors import CheckFailed, GateRefused
from runbook.pages.board.actions import KillTask, Restart, RollBack, Scale
from runbook.places.volumes import data_volumes
from runbook.services.marathon.apps.data import MOVE_DATA, RESTART_STATEFUL, AppTransition, SharedVolume
from runbook.services.marathon.apps.deployments import AbsentApp, DeployedApp, NamedAppStep, ScaledApp
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.definitions import App, tied_to
from runbook.services.marathon.model import DEFINITION
from runbook.site import Site
from runbook.steps.api import ApiStep
from tests.support.doubles.marathon import FakeMarathon, marathon_site
from tests.support.samples.marathon_answers import VERSION, in_11

Cluster = tuple[Site, FakeMarathon]
SHARED = "two of its tasks may write to the same data"
ELSEWHERE = [["hostname", "CLUSTER", "127.0.0.2"]]


def container(*volumes: dict[str, Any], **docker: Any) -> App:
    return {"type": "DOCKER", "docker": {"image": "db:1", **docker}, "volumes": list(volumes)}


def directory(path: str, mode: str = "RW") -> dict[str, str]:
    return {"containerPath": "/data", "hostPath": path, "mode": mode}


DB: App = {
    "id": "/db",
    "instances": 1,
    "container": container(directory("/opt/db")),
    "constraints": [["hostname", "CLUSTER", "127.0.0.1"]],
    "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
}
UNTIED: App = {"constraints": []}
PERSISTENT: App = {"container": container({"containerPath": "d", "persistent": {"size": 1}}), **UNTIED}
EXTERNAL: App = {"container": container({"containerPath": "d", "external": {"name": "ebs"}}), **UNTIED}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with marathon_site() as (site, fake):
        fake.put(DB)
        yield site, fake


def planned(site: Site, step: ApiStep[Marathon, Any]) -> Change:
    with Marathon.of(site) as marathon:
        change = step.plan(step.read(marathon))
    assert change is not None
    return change


@pytest.mark.parametrize(
    ("current", "update", "gate"),
    [
        ({}, {"mem": 64}, RESTART_STATEFUL),
        ({}, {"instances": 0}, RESTART_STATEFUL),
        ({}, {"instances": 2}, MOVE_DATA),
        ({}, {"constraints": ELSEWHERE}, MOVE_DATA),
        ({}, UNTIED, MOVE_DATA),
        ({}, {"container": container(directory("/opt/other"))}, MOVE_DATA),
        ({}, {"container": container(directory("/opt/db", "RO"))}, MOVE_DATA),
        ({}, {"container": container()}, MOVE_DATA),
        (UNTIED, {"mem": 64}, MOVE_DATA),
        (UNTIED, {"constraints": DB["constraints"]}, RESTART_STATEFUL),  # tied to the host on which it runs
        ({"container": container()}, {"container": DB["container"]}, RESTART_STATEFUL),
        ({"container": container(parameters=[{"key": "v", "value": "/opt/db:/data"}])}, {"mem": 64}, RESTART_STATEFUL),
        ({"instances": 0}, {"instances": 1}, None),
        ({"instances": 0}, {"mem": 64}, None),
        ({"instances": 0}, {"constraints": ELSEWHERE}, MOVE_DATA),
        ({"instances": 0, **UNTIED}, {"instances": 1}, MOVE_DATA),
        (PERSISTENT, {"mem": 64}, RESTART_STATEFUL),
        (PERSISTENT, {"instances": 2}, None),
        (EXTERNAL, {"mem": 64}, RESTART_STATEFUL),
        (EXTERNAL, {"instances": 2}, MOVE_DATA),
        ({"container": container(directory("/etc/ssl", "RO")), **UNTIED}, {"mem": 64}, None),
    ],
)
def test_gate_of_an_update(cluster: Cluster, current: App, update: App, gate: str | None) -> None:
    site, fake = cluster
    fake.put(DB | current)
    assert planned(site, DeployedApp(site, DB | current | update)).gate == gate
    if update.keys() == {"instances"}:
        assert planned(site, ScaledApp(site, "db", update["instances"])).gate == gate


def test_refused_move_changes_nothing_and_shows_both_places(cluster: Cluster) -> None:
    site, fake = cluster
    step = DeployedApp(site, DB | {"constraints": ELSEWHERE})
    evidence = planned(site, step).evidence
    assert evidence is not None
    assert evidence.to_numpy().tolist() == [["db.0", "node1", "/opt/db", "/opt/db on 127.0.0.2"]]
    with pytest.raises(GateRefused, match=r"move-app-data.*/opt/db on node1"):
        step.run(Mode.APPLY)
    assert all(request.startswith("GET") for request in fake.asked)
    assert step.run(Mode.APPLY, Approval(yes=True)).results[0].status is Status.CHANGED


def test_creation_and_rerun_ask_nothing(cluster: Cluster) -> None:
    site, fake = cluster
    fake.apps.clear()
    step = DeployedApp(site, DB | {"id": "/new"} | UNTIED)
    assert [step.run(Mode.APPLY).results[0].status for _ in range(2)] == [Status.CHANGED, Status.OK]


def test_overlapping_upgrade_is_named(cluster: Cluster) -> None:
    site, fake = cluster
    assert SHARED not in planned(site, Restart(site, "db")).consequence
    fake.put(DB | {"upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 1}})
    assert SHARED in planned(site, Restart(site, "db")).consequence
    assert SHARED not in planned(site, KillTask(site, "db", "db.0")).consequence


def test_steps_with_a_gate_keep_it_unless_the_data_may_move(cluster: Cluster) -> None:
    site, fake = cluster
    steps: list[ApiStep[Marathon, Any]] = [
        *(Restart(site, "db"), KillTask(site, "db", "db.0")),
        *(Scale(site, "db", 0), AbsentApp(site, "db")),
    ]
    assert [planned(site, step).gate for step in steps] == ["change-app", "kill-task", "change-app", "delete-app"]
    assert all("/opt/db on node1" in planned(site, step).consequence for step in steps)
    fake.put(DB | UNTIED)
    assert [planned(site, step).gate for step in steps] == [MOVE_DATA, MOVE_DATA, "change-app", "delete-app"]
    assert [planned(site, step).covered_gates for step in steps[:2]] == [("change-app",), ("kill-task",)]


@pytest.mark.parametrize(("previous", "gate"), [({"mem": 64}, "change-app"), ({"constraints": ELSEWHERE}, MOVE_DATA)])
def test_rollback_is_judged_by_the_previous_definition(cluster: Cluster, previous: App, gate: str) -> None:
    site, fake = cluster
    fake.versions["/db"] = {VERSION: in_11(DB), "2015-01-01T00:00:00.000Z": in_11(DB | previous)}
    fake.deployments = [{"id": "d7", "affectedApps": ["/db"], "version": VERSION, "steps": []}]
    change = planned(site, RollBack(site, "d7"))
    assert change.gate == gate
    assert "/opt/db on node1" in change.consequence


@dataclass(frozen=True)
class Careless(NamedAppStep[None]):
    """A step that restarts an app without asking for its data."""

    def read(self, client: Marathon) -> None:
        return None

    def plan(self, state: None) -> Change:
        return Change("restart")

    def request(self, client: Marathon) -> AppChange:
        return client.restart(self.app)


def test_step_that_does_not_name_the_data_is_refused(cluster: Cluster) -> None:
    site, fake = cluster
    with pytest.raises(CheckFailed, match="/opt/db on node1"):
        Careless(site, "db").run(Mode.APPLY, Approval(yes=True))
    assert all(request.startswith("GET") for request in fake.asked)


@pytest.mark.parametrize(
    ("constraint", "host"),
    [
        (["hostname", "CLUSTER", "a"], "a"),
        (["hostname", "LIKE", r"10\.0\.0\.1"], "10.0.0.1"),
        (["@hostname", "IS", "a"], "a"),
        (["hostname", "LIKE", "a|b"], ""),
        (["hostname", "CLUSTER"], ""),
        (["rack", "CLUSTER", "a"], ""),
    ],
)
def test_constraints_that_tie_an_app_to_one_host(constraint: list[str], host: str) -> None:
    assert tied_to({"constraints": [constraint]}) == host


@pytest.mark.parametrize(
    ("more", "gate"),
    [
        ({}, None),
        ({"instances": 2}, MOVE_DATA),
        ({"instances": 2, "constraints": [["hostname", "UNIQUE"]]}, None),
        ({"instances": 2, "container": container()}, None),
    ],
)
def test_creation_asks_only_if_tasks_may_share_data(cluster: Cluster, more: App, gate: str | None) -> None:
    site, fake = cluster
    fake.apps.clear()
    change = planned(site, DeployedApp(site, DB | {"id": "/new"} | more))
    assert change.gate == gate
    assert (f"/opt/db on node1; {SHARED}" in change.consequence) is (gate is not None)


@pytest.mark.parametrize("nulls", [{}, {"container": None}])
def test_rollback_drops_a_volume_that_the_previous_definition_lacks(cluster: Cluster, nulls: App) -> None:
    site, fake = cluster
    previous = {name: value for name, value in in_11(DB).items() if name != "container"} | nulls
    fake.versions["/db"] = {VERSION: in_11(DB), "2015-01-01T00:00:00.000Z": previous}
    fake.deployments = [{"id": "d7", "affectedApps": ["/db"], "version": VERSION, "steps": []}]
    change = planned(site, RollBack(site, "d7"))
    assert (change.gate, "afterwards it uses no volume" in change.consequence) == (MOVE_DATA, True)


@pytest.mark.parametrize(("only", "shares"), [(None, True), (frozenset({"t"}), False)])
def test_unique_does_not_keep_a_new_version_from_the_old_one(only: frozenset[str] | None, shares: bool) -> None:
    unique = {"constraints": [["hostname", "UNIQUE"]], "upgradeStrategy": {}, "tasks": [{"id": "t", "host": "a"}]}
    transition = AppTransition(DB | unique, DB | unique, only=only)
    assert (SHARED in transition.describe({})) is shares


def test_the_successor_of_an_outdated_task_may_meet_another_one() -> None:
    tasks = [{"id": host, "host": host, DEFINITION: DB} for host in "ab"]
    app = DB | {"instances": 2, "constraints": [["hostname", "UNIQUE"]], "tasks": tasks}
    assert AppTransition.killing(app, "a").shares_data
    assert not AppTransition.killing(app, "a", "b").shares_data


def test_an_ended_task_that_is_still_listed_does_not_hide_a_new_writer() -> None:
    ended = {"id": "t", "host": tied_to(DB), "state": "TASK_KILLED"}
    scaling = AppTransition.scaling(DB | {"instances": 0, "tasks": [ended]}, 1)
    beside = replace(scaling, shared=(SharedVolume("/other", "/opt/db", data_volumes(DB)[0]),))
    assert (scaling.gate, beside.gate, beside.cost) == (None, MOVE_DATA, "starts 1 task")
