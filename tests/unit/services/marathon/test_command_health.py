"""An app with a COMMAND health check after an election of Marathon, as recorded from Marathon 1.1.1 and Mesos 1.0.4."""

import json
from pathlib import Path

import pytest

from runbook.errors import NoLeader, SecretError
from runbook.services.marathon import command_health
from runbook.services.marathon.apps.completeness import app_state
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.model import ClusterState
from tests.support.doubles.marathon import marathon_site

PAYLOADS = Path(__file__).parents[3] / "payloads" / "upgrade-to-1.0.4"


def recorded(name: str) -> dict:
    return json.loads((PAYLOADS / name).read_text(encoding="utf-8"))


@pytest.fixture
def states(monkeypatch: pytest.MonkeyPatch):
    """Returns the states of the recorded app in all three listings, given the function for the master's state."""

    def read(state, **fields) -> set[str]:
        monkeypatch.setattr(command_health.leader_state, "ask", lambda _: ClusterState.of(state()))
        with marathon_site() as (site, fake), Marathon.of(site) as marathon:
            fake.apps["/worker"] = recorded("app-after-election.json")["app"] | fields
            return {app_state(app) for app in (marathon.app("/worker"), *marathon.apps(), *marathon.apps_with_tasks())}

    return read


@pytest.mark.parametrize(
    ("task", "expected"),
    [
        ({}, "running"),
        ({"statuses": [{"healthy": True}, {"healthy": False}]}, "unhealthy"),
        ({"statuses": [{"state": "TASK_RUNNING"}]}, "health unknown"),
        ({"state": "TASK_LOST"}, "health unknown"),
    ],
)
def test_the_master_has_the_results_that_the_new_leader_lacks(states, task: dict, expected: str) -> None:
    state = recorded("master-tasks.json")
    state["frameworks"][0]["tasks"][0] |= task
    assert states(lambda: state) == {expected}


@pytest.mark.parametrize(("active", "expected"), [(True, "running"), (False, "health unknown")])
def test_only_a_connected_slave_vouches_for_its_task(states, active: bool, expected: str) -> None:
    state = recorded("master-tasks.json")
    state["slaves"] = [{"id": state["frameworks"][0]["tasks"][0]["slave_id"], "active": active}]
    assert states(lambda: state) == {expected}


@pytest.mark.parametrize("error", [NoLeader("no master leads"), SecretError("the password of Mesos is not set")])
def test_without_an_answer_of_mesos_health_stays_unknown(states, error: Exception) -> None:
    def silent() -> dict:
        raise error

    assert states(silent) == {"health unknown"}


def test_a_command_does_not_stand_in_for_another_check(states) -> None:
    checks = [{"protocol": "COMMAND"}, {"protocol": "HTTP"}]
    assert states(lambda: recorded("master-tasks.json"), healthChecks=checks) == {"health unknown"}
