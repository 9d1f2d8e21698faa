"""The actions of the board: each asks at its gate, and ends when Marathon has accepted the change."""

from collections.abc import Iterator

import pytest

from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.errors import AppLocked, GateRefused, StepFailed
from runbook.pages.board.actions import KillTask, Restart, RollBack, Scale
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from runbook.steps import api
from tests.support.doubles.marathon import FakeMarathon, marathon_site

YES = Approval(yes=True)


@pytest.fixture
def cluster() -> Iterator[tuple[Site, FakeMarathon]]:
    with marathon_site() as (site, fake):
        fake.put({"id": "/web", "instances": 3})
        yield site, fake


def perform(site: Site, step: api.ApiStep[Marathon, object], mode: Mode = Mode.APPLY) -> StepResult:
    with Marathon.of(site) as marathon:
        (result,) = api.run(step, marathon, mode, YES).results
    return result


@pytest.mark.parametrize(("instances", "summary"), [(5, "instances: 3 -> 5"), (0, "instances: 3 -> 0")])
def test_an_app_is_scaled(cluster: tuple[Site, FakeMarathon], instances: int, summary: str) -> None:
    site, fake = cluster
    result = perform(site, Scale(site, "/web", instances))
    assert (result.status, result.summary) == (Status.CHANGED, summary)
    assert fake.apps["/web"]["instances"] == instances


def test_a_plan_changes_nothing(cluster: tuple[Site, FakeMarathon]) -> None:
    site, fake = cluster
    assert perform(site, Scale(site, "/web", 0), Mode.PLAN).status is Status.WOULD_CHANGE
    assert fake.apps["/web"]["instances"] == 3


def test_a_refused_action_changes_nothing(cluster: tuple[Site, FakeMarathon]) -> None:
    site, fake = cluster
    with Marathon.of(site) as marathon, pytest.raises(GateRefused, match="suspend /web: 3 instances at the moment"):
        api.run(Scale(site, "/web", 0), marathon, Mode.APPLY, Approval())
    assert fake.apps["/web"]["instances"] == 3


def test_a_locked_app_is_explained(cluster: tuple[Site, FakeMarathon]) -> None:
    site, fake = cluster
    fake.locked = True
    with pytest.raises(AppLocked, match="locked by") as locked:
        perform(site, Scale(site, "/web", 1))
    assert "DEPLOYMENT_ID" not in locked.value.message


def test_no_one_is_asked_about_an_app_that_a_deployment_locks(cluster: tuple[Site, FakeMarathon]) -> None:
    site, fake = cluster
    fake.apps["/web"]["deployments"] = [{"id": "d7"}]
    for step in (Scale(site, "/web", 0), Restart(site, "/web")):
        with Marathon.of(site) as marathon, pytest.raises(api.ChangeDeclined, match="/web is locked"):
            api.run(step, marathon, Mode.APPLY, Approval())


def test_an_app_that_was_deleted_meanwhile_is_named(cluster: tuple[Site, FakeMarathon]) -> None:
    site, _ = cluster
    with pytest.raises(StepFailed, match="/gone does not exist"):
        perform(site, Restart(site, "/gone"))


def test_all_tasks_of_an_app_are_replaced(cluster: tuple[Site, FakeMarathon]) -> None:
    site, fake = cluster
    assert perform(site, Restart(site, "/web")).summary == "replace 3 tasks"
    assert "POST /v2/apps/web/restart?force=false" in fake.asked


def test_a_task_is_killed(cluster: tuple[Site, FakeMarathon]) -> None:
    site, fake = cluster
    task = fake.apps["/web"]["tasks"][0]["id"]
    assert perform(site, KillTask(site, "/web", task)).status is Status.CHANGED
    assert task not in [item["id"] for item in fake.apps["/web"]["tasks"]]
    assert perform(site, KillTask(site, "/web", task)).status is Status.OK


def test_a_deployment_is_rolled_back(cluster: tuple[Site, FakeMarathon]) -> None:
    site, fake = cluster
    fake.deployments = [{"id": "d7", "affectedApps": ["/web"], "version": "2016-05-31T07:32:16.123Z", "steps": []}]
    assert perform(site, RollBack(site, "d7")).summary == "restore /web"
    assert "DELETE /v2/deployments/d7" in fake.asked
