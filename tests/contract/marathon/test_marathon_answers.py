"""The runbook's client with the answers that Marathon 1.1.1 gave (tests/payloads/marathon-1.1.1/http)."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from rehearsal_support.recorded_programs import MARATHON
from rehearsal_support.recorded_server import serving

from runbook import errors
from runbook.pages.board.readers import event_of
from runbook.services.marathon.apps.diagnose import explain_app
from runbook.services.marathon.apps.validity import require_valid
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.definitions import differences
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.tables import apps_table, tasks_table

Json = dict[str, Any]
Serve = Callable[..., Marathon]
REFUSALS = sorted(file.stem for file in MARATHON.directory.glob("*-[45]??.json") if "locked" not in file.stem)


def update(client: Marathon, name: str) -> AppChange:
    """Send an update without any field, and without first reading the app, as it was recorded."""
    return client._parse_change(name, client._send("PUT", f"/v2/apps{name}", {}))


@pytest.fixture
def serve() -> Iterator[Serve]:
    """Return a client of a server that has these recordings (`serving`)."""
    with ExitStack() as stack:

        def start(*names: str, otherwise: str = "app-unknown-404", path: str = "") -> Marathon:
            url = stack.enter_context(serving(MARATHON, names, otherwise, path))
            return stack.enter_context(Marathon({"recorded": url}))

        yield start


def body(name: str) -> Any:
    return MARATHON.load(name)["body"]


# Refusals

ERRORS: dict[int, type[Exception]] = {
    400: errors.RequestMalformed,
    401: errors.UnexpectedAnswer,
    404: errors.NotFound,
    405: errors.UnexpectedAnswer,
    409: errors.AppExists,
    415: errors.UnexpectedAnswer,
    422: errors.AppInvalid,
    502: errors.LeaderUnreachable,
}


@pytest.mark.parametrize("name", REFUSALS)
def test_a_refusal_raises_its_error_with_the_reasons(serve: Serve, name: str) -> None:
    exchange = MARATHON.load(name)
    with pytest.raises(ERRORS[exchange["status"]]) as refused:
        update(serve(otherwise=name), "/web")
    content = exchange["body"] if isinstance(exchange["body"], dict) else {}
    details = content["details"] if isinstance(content.get("details"), list) else []
    for reason in (content.get("message") or "", *(error for detail in details for error in detail["errors"])):
        assert reason in str(refused.value)


NOT_BY_REQUIRE_VALID = ("app-", "id-", "dependency-", "service-port-")
"""Refusals that depend on other apps, or that `require_valid` does not foresee."""
POSTED = {name: MARATHON.load(name)["request"] for name in REFUSALS if not name.startswith(NOT_BY_REQUIRE_VALID)}
DEFINITIONS = {
    name: request["body"]
    for name, request in POSTED.items()
    if request["path"] == "/v2/apps" and isinstance(request["body"], dict)
}


@pytest.mark.parametrize("name", DEFINITIONS)
def test_a_definition_that_was_refused_is_refused_in_the_plan(name: str) -> None:
    with pytest.raises(errors.AppInvalid):
        require_valid(DEFINITIONS[name], None, body("info"), list)


def test_a_request_without_credentials_names_the_parameter(serve: Serve) -> None:
    with pytest.raises(errors.UnexpectedAnswer, match=r"marathon\.credentials"):
        serve("unauthorized-401").apps()


@pytest.mark.parametrize("name", ["leader-silent-get-200", "leader-silent-put-200"])
def test_the_empty_answer_of_a_standby_is_no_success(serve: Serve, name: str) -> None:
    client = serve(otherwise=name)
    for request in (client.apps, client.abdicate, lambda: client.kill_task("/web", "web.1")):
        with pytest.raises(errors.LeaderUnreachable):
            request()


def test_a_lock_names_its_deployment(serve: Serve) -> None:
    with pytest.raises(errors.AppLocked) as locked:
        serve("app-healthy", "locked-409").scale("/web", 3)
    assert locked.value.deployments == (body("locked-409")["deployments"][0]["id"],)


def test_a_lock_without_a_deployment_is_awaited(serve: Serve) -> None:
    client = serve("locked-without-deployment-409", "app-noop", path="/v2/apps/slow")
    assert update(client, "/slow").deployment == body("app-noop")["deploymentId"]


# Changes


def test_a_created_app_has_a_deployment_and_no_difference(serve: Serve) -> None:
    desired, created = MARATHON.load("app-create")["request"]["body"], body("app-create")
    change = serve("info", "app-create").put(desired)
    assert (change.outcome, change.deployment) == ("created", created["deployments"][0]["id"])
    assert serve("info", "app-healthy").put(desired).outcome == "unchanged"


@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("app-scale", lambda client: client.scale("/web", 2)),
        ("app-noop", lambda client: update(client, "/web")),
        ("restart-through-standby-with-type", lambda client: client.restart("/web")),
        ("kill-and-scale", lambda client: client.kill_and_scale("/web", ["web.1"])),
        ("app-delete", lambda client: client.delete("/web")),
    ],
)
def test_a_change_returns_its_deployment(serve: Serve, name: str, change: Callable[[Marathon], Any]) -> None:
    assert change(serve("app-healthy", name)).deployment == body(name)["deploymentId"]


def test_sets_and_defaults_are_no_difference() -> None:
    idle = {"cmd": "exec sleep 1000", "cpus": 0.01, "mem": 16, "instances": 0}
    sets = {"acceptedResourceRoles": list("abcde"), "constraints": [["hostname", "UNIQUE"]] * 2, "ipAddress": {}}
    assert differences({"id": "/sets", **idle, **sets}, body("app-sets")["app"]) == []
    docker = {"image": "t:1", "network": "BRIDGE", "portMappings": [{"containerPort": 80}]}
    assert (
        differences({"id": "/bridge", **idle, "container": {"docker": docker}}, body("app-docker-bridge")["app"]) == []
    )


@pytest.mark.parametrize(
    ("name", "count"), [("app-healthy", 0), ("app-after-forced-cancel", 1), ("app-changed-and-scaled-to-0", 1)]
)
def test_tasks_of_an_earlier_definition_are_outdated(name: str, count: int) -> None:
    assert len(MarathonApp.of(body(name)["app"]).outdated) == count


# Reading


def test_apps_tasks_groups_and_deployments_are_understood(serve: Serve) -> None:
    client = serve("apps", "tasks", "groups", "deployments-group", "info", "pods-404")
    assert apps_table(client.apps())[["app", "running"]].to_dict("records") == [{"app": "/web", "running": 1}]
    assert tasks_table(client.tasks())[["app", "state"]].to_dict("records") == [{"app": "/web", "state": "healthy"}]
    assert client.group_dependencies() == {"/sites/blog": ["/sites/db"]}
    assert [len(step) for step in client.deployments()[0]["steps"]] == [2, 1, 1]
    assert client.pods() == []


def test_a_standby_names_the_leader(serve: Serve) -> None:
    (view,) = serve("info-through-standby").views()
    assert (view.version, view.leader, view.problem) == ("1.1.1", body("info-through-standby")["leader"], None)


@pytest.mark.parametrize(
    ("app", "names", "words"),
    [
        ("/fails", ("app-failing", "queue-backoff"), "Command exited with status 3"),
        ("/sick", ("app-unhealthy", "queue-waiting", "deployments-stuck"), "Connection attempt to"),
        ("/unready", ("app-not-ready", "queue-waiting", "deployments-not-ready"), "readinessCheck fails"),
    ],
)
def test_an_app_that_does_not_run_is_explained(serve: Serve, app: str, names: tuple[str, ...], words: str) -> None:
    assert words in str(explain_app(serve(*names), app))


def test_events_reach_the_board_in_their_order(serve: Serve) -> None:
    recorded = body("events")
    stream = filter(None, serve("events").events())
    events = [next(stream) for _ in recorded]
    assert events == recorded
    assert [event.app for event in map(event_of, events) if event.kind == "status update"] == ["/web"] * 2
