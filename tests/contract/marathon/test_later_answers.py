"""The runbook's clients with the answers that Marathon 1.8.222 and Mesos 1.11.0 gave (tests/payloads)."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from rehearsal_support.recorded_programs import LATER_MARATHON, LATER_MESOS
from rehearsal_support.recorded_server import serving
from rehearsal_support.recordings import LATER_VERDICTS

from runbook import errors
from runbook.services.marathon.apps.diagnose import explain_app
from runbook.services.marathon.apps.validity import refusals
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import differences, dropped_fields, without_fields
from runbook.services.marathon.model import MarathonApp, MarathonTask
from runbook.services.marathon.tables import apps_table, tasks_table
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.flags import flag_value
from runbook.services.mesos.slave.maintenance import MachineState
from runbook.site import HostParameters

HOST = HostParameters.model_validate({"name": "node1", "address": "127.0.0.1", "roles": ["mesos_slave"]})
ACCEPTED = [name for name, verdict in LATER_VERDICTS.items() if "stored" in verdict]


@contextmanager
def marathon(*names: str, otherwise: str = "app-unknown-404") -> Iterator[Marathon]:
    with serving(LATER_MARATHON, ("info", *names), otherwise) as url, Marathon({"recorded": url}) as client:
        yield client


@contextmanager
def master(*names: str) -> Iterator[MesosMaster]:
    with serving(LATER_MESOS, names, otherwise="drain-unknown-400") as url, MesosMaster(url) as client:
        yield client


def body(name: str) -> Any:
    return LATER_MARATHON.load(name)["body"]


@pytest.mark.parametrize("name", ACCEPTED)
def test_an_accepted_definition_is_valid_and_does_not_differ_from_what_was_stored(name: str) -> None:
    app, stored = LATER_VERDICTS[name]["app"], LATER_VERDICTS[name]["stored"]
    dropped = dropped_fields(app, "1.8.222")
    assert list(refusals(app, None, body("info"), list)) == []
    assert differences(without_fields(app, dropped), without_fields(stored, dropped)) == []


@pytest.mark.parametrize(
    ("name", "error", "words"),
    [
        ("app-unknown-404", errors.NotFound, "does not exist"),
        ("app-exists-409", errors.AppExists, "already exists"),
        ("locked-409", errors.AppLocked, body("locked-409")["deployments"][0]["id"]),
        ("type-422", errors.AppInvalid, "error.expected.jsnumber"),
        ("both-networks-422", errors.AppInvalid, "must not specify both"),
    ],
)
def test_a_refusal_raises_its_error(name: str, error: type[Exception], words: str) -> None:
    with marathon(otherwise=name) as client, pytest.raises(error, match=words):
        client.scale("/web", 1)


def test_a_created_app_has_a_deployment_and_no_difference() -> None:
    desired = LATER_MARATHON.load("app-create")["request"]["body"]
    with marathon("app-create") as client:
        assert client.put(desired).deployment == body("app-create")["deployments"][0]["id"]
    with marathon("app-healthy") as client:
        assert client.put(desired).outcome == "unchanged"


@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("app-scale", lambda client: client.scale("/web", 2)),
        ("app-noop", lambda client: client._parse_change("/web", client._send("PUT", "/v2/apps/web", {}))),
        ("restart", lambda client: client.restart("/web")),
        ("kill-and-scale", lambda client: client.kill_and_scale("/web", ["web.1"])),
        ("app-delete", lambda client: client.delete("/web")),
    ],
)
def test_a_change_returns_its_deployment(name: str, change: Callable[[Marathon], Any]) -> None:
    with marathon("app-healthy", name) as client:
        assert change(client).deployment == body(name)["deploymentId"]


def test_apps_tasks_and_deployments_are_understood() -> None:
    with marathon("apps", "tasks", "deployments-stuck") as client:
        assert apps_table(client.apps())[["app", "running"]].to_dict("records") == [{"app": "/web", "running": 1}]
        assert list(tasks_table(client.tasks())["state"]) == ["healthy"]
        assert client.deployments()[0]["steps"] == [[{"action": "RestartApplication", "app": "/web"}]]
    assert len(MarathonApp.of(body("app-stuck")["app"]).outdated) == 1


def test_a_failed_task_is_listed_but_is_no_instance() -> None:
    assert [MarathonTask.of(task).is_instance for task in body("app-failing")["app"]["tasks"]] == [False]
    with marathon("app-failing", "queue-backoff", "tasks-failing", "pod-deployments") as client:
        assert "Command exited with status 3" in str(explain_app(client, "/fails"))
        assert list(tasks_table(body("tasks-failing")["tasks"])["state"]) == ["failed"]


def test_a_pod_is_not_taken_for_an_app() -> None:
    with marathon("pods", "pod-queue", "pod-deployments") as client:
        assert [pod["id"] for pod in client.pods()] == ["/pod"]
        assert client.queue() == []
        assert client.deployments()[0]["steps"] == [[{"action": "RestartPod", "pod": "/pod"}]]


def test_a_standby_master_names_the_leader_and_its_flags() -> None:
    with master("standby-redirect", "standby-flags") as client:
        assert f"master@{client.leader_address()}" == LATER_MESOS.load("state-idle")["body"]["pid"]
        names = "max_slave_ping_timeouts", "slave_ping_timeout", "slave_reregister_timeout"
        assert [flag_value(client.flags(), name) for name in names] == ["6", "20secs", "10mins"]


@pytest.mark.parametrize(
    ("state", "mode", "tasks", "has_drained"),
    [
        ("state-running", "up", ["sleeper"], True),
        ("state-deactivated", "draining", ["sleeper"], True),
        ("state-draining", "down", ["sleeper"], False),
        ("state-drained", "down", [], True),
        ("state-reactivated", "up", [], True),
    ],
)
def test_each_stage_of_a_drain_is_recognised(state: str, mode: str, tasks: list[str], has_drained: bool) -> None:
    with master(state, "schedule-empty", "status-empty") as client:
        machine = MachineState.ask(client, HOST)
    assert (machine.mode, machine.tasks, machine.has_drained().holds) == (mode, tasks, has_drained)
    assert machine.is_active
    assert machine.has_agent_calls


@pytest.mark.parametrize(("state", "mode"), [("state-idle", "draining"), ("state-down", "down")])
def test_a_machine_in_a_window_gets_no_agent_calls(state: str, mode: str) -> None:
    with master(state, "schedule", f"status-{mode}") as client:
        machine = MachineState.ask(client, HOST)
    assert (machine.mode, machine.has_agent_calls) == (mode, False)
