"""The client of Marathon: its requests, its results, and the named error for each refusal."""

import contextlib
import json
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from runbook.errors import (
    AppExists,
    AppInvalid,
    AppLocked,
    ConnectionCut,
    DeploymentLimit,
    EndpointTimeout,
    EndpointUnreachable,
    LeaderUnreachable,
    NoLeader,
    NotFound,
    NotReady,
    RequestMalformed,
    ServiceError,
    UnexpectedAnswer,
)
from runbook.services.common.http.client import Timeouts
from runbook.services.marathon.client import Marathon
from tests.support.doubles.http_server import Loopback, Piece, Request, Reset, answer
from tests.support.samples.marathon_answers import JETTY, LOCKED, VERSION, in_11, in_15, task

Json = dict[str, Any]
HELLO: Json = {"id": "hello", "cmd": "sleep 1", "cpus": 0.1, "mem": 16}
DEPLOYED = {"version": VERSION, "deploymentId": "5ed4c0c5-9ff8-4a6f-a0cd-f57f59a34b43"}
NO_LEADER = JETTY.format(status=503, reason="Could not determine the current leader")
REFUSED = JETTY.format(status=502, reason="Connection to leader refused.")
TIMED_OUT = {"message": "Futures timed out after [10000 milliseconds]"}
TOO_MANY = JETTY.format(status=503, reason="Too many concurrent requests! Allowed: 100.")
PROXYING = JETTY.format(status=500, reason="java.lang.RuntimeException: while proxying")
LIMIT = {
    "message": "Max number (100) of running deployments is achieved. Wait for existing deployments to complete or "
    "cancel oneusing force=true parameter."
}


def html(status: int, text: str) -> bytes:
    return answer(status, text, kind="text/html; charset=ISO-8859-1")


@contextlib.contextmanager
def marathon(*replies: Callable[[Request], Piece] | Piece | None) -> Iterator[tuple[Marathon, list[Loopback]]]:
    """Start instances m0, m1, …, each with one reply to everything; None is an instance that is down."""
    with contextlib.ExitStack() as stack:
        servers, urls = [], {}
        for number, reply in enumerate(replies):
            server = Loopback(_function(reply))
            servers.append(server)
            urls[f"m{number}"] = server.url
            if reply is None:
                server.refuse()
            else:
                stack.enter_context(server)
        yield stack.enter_context(Marathon(urls, timeouts=Timeouts(read=1, whole=2))), servers


def _function(reply: Callable[[Request], Piece] | Piece | None) -> Callable[[Request], list[Piece]]:
    if callable(reply):
        return lambda request: [reply(request)]
    return lambda request: [] if reply is None else [reply]


def by_path(answers: dict[str, bytes]) -> Callable[[Request], Piece]:
    """Return a reply that depends on the method and path of the request."""

    def reply(request: Request) -> Piece:
        key = f"{request.method} {request.target.partition('?')[0]}"
        return answers.get(key) or answer(404, {"message": f"{key} does not exist"})

    return reply


def requested(server: Loopback) -> list[str]:
    return [f"{request.method} {request.target}" for request in server.requests]


# refusals


@pytest.mark.parametrize(
    ("reply", "error", "text"),
    [
        (answer(409, LOCKED), AppLocked, "App is locked by one or more deployments"),
        (
            answer(409, {"message": "An app with id [/hello] already exists."}),
            AppExists,
            "An app with id [/hello] already exists.",
        ),
        (
            answer(
                422,
                {
                    "message": "Object is not valid",
                    "details": [
                        {"path": "/upgradeStrategy/minimumHealthCapacity", "errors": ["is greater than 1"]},
                        {"path": "/instances", "errors": ["a", "b"]},
                    ],
                },
            ),
            AppInvalid,
            "Object is not valid: /upgradeStrategy/minimumHealthCapacity is greater than 1; /instances a, b",
        ),
        (answer(422, {"message": "cannot do that"}), AppInvalid, "cannot do that"),
        (
            answer(400, {"message": "Invalid JSON", "details": "Unexpected end-of-input"}),
            RequestMalformed,
            "Invalid JSON: Unexpected end-of-input",
        ),
        (
            answer(
                400,
                {"message": "Invalid JSON", "details": [{"path": "/id", "errors": ["error.expected.jsstring"]}]},
            ),
            RequestMalformed,
            "Invalid JSON: /id error.expected.jsstring",
        ),
        (answer(404, {"message": "App '/hello' does not exist"}), NotFound, "App '/hello' does not exist"),
        (html(503, NO_LEADER), NoLeader, "503 Error 503 HTTP ERROR: 503 Problem accessing /v2/apps. Reason: Could not"),
        (html(502, REFUSED), LeaderUnreachable, "Connection to leader refused."),
        (html(502, JETTY.format(status=502, reason="Detected proxying loop.")), LeaderUnreachable, "proxying loop"),
        (
            html(504, JETTY.format(status=504, reason="Connection to leader timed out.")),
            LeaderUnreachable,
            "leader timed out",
        ),
        (html(503, "<html>starting</html>"), NotReady, "503 starting"),
        (html(503, TOO_MANY), NotReady, "Too many concurrent requests! Allowed: 100."),
        (html(503, JETTY.format(status=503, reason="/v2/apps/leader-board")), NotReady, "leader-board"),
        (answer(503), NotReady, "503 (nothing)"),
        (answer(503, TIMED_OUT), EndpointTimeout, "Futures timed out after [10000 milliseconds]; the leader may have"),
        (answer(503, {"message": "the leader is busy"}), EndpointTimeout, "the leader is busy"),
        (answer(503, "upstream reset", kind="text/plain"), EndpointTimeout, "upstream reset"),
        (html(502, JETTY.format(status=502, reason="Could not determine the current leader")), NoLeader, "Could not"),
        (html(503, JETTY.format(status=503, reason="Connection to leader refused.")), NoLeader, "refused"),
        (html(500, PROXYING), LeaderUnreachable, "while proxying"),
        (answer(403, LIMIT), DeploymentLimit, "Max number (100) of running deployments"),
        (answer(403, {"message": "Not Authorized to perform this action!"}), UnexpectedAnswer, "Not Authorized"),
        (html(404, "<html>nginx</html>"), UnexpectedAnswer, "does not answer like Marathon"),
        (answer(500, {"message": "boom"}), UnexpectedAnswer, "boom"),
        (answer(401, {"message": "Invalid username or password."}), UnexpectedAnswer, "Invalid username or password."),
    ],
)
def test_a_refusal_raises_a_named_error_with_the_reason(reply: bytes, error: type[ServiceError], text: str) -> None:
    with marathon(reply) as (client, _), pytest.raises(error) as refused:
        client.delete("hello")
    assert type(refused.value) is error
    assert text in refused.value.message
    assert "m0" in refused.value.message or "127.0.0.1" in refused.value.message
    assert refused.value.hint
    assert refused.value.answer is not None


def test_a_reason_that_quotes_the_request_shows_no_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RUNBOOK_TEST_SECRET", "gr4ndfather-clock")
    app = {**HELLO, "env": {"PASSWORD": {"secret": "env:RUNBOOK_TEST_SECRET"}}}

    def quoting(request: Request) -> Piece:
        return answer(400, {"message": "Invalid JSON", "details": f"at [Source: {request.body.decode()}; line: 1]"})

    replies = by_path({"GET /v2/apps/hello": answer(404, {"message": "App '/hello' does not exist"})})
    with (
        marathon(lambda request: quoting(request) if request.body else replies(request)) as (client, _),
        pytest.raises(RequestMalformed, match="PASSWORD") as refused,
    ):
        client.put(app)
    assert "gr4ndfather-clock" not in str(refused.value)


def test_the_limit_of_deployments_is_no_matter_of_credentials() -> None:
    """From 1.5.9 on (`TooManyRunningDeploymentsException` of Exception.scala)."""
    with marathon(answer(403, LIMIT)) as (client, _), pytest.raises(DeploymentLimit) as refused:
        client.delete("hello")
    assert "credentials" not in str(refused.value.hint)
    assert "until a deployment ends" in str(refused.value.hint)


def test_a_lock_names_the_deployments_that_hold_it() -> None:
    with marathon(answer(409, LOCKED)) as (client, _), pytest.raises(AppLocked) as locked:
        client.delete("hello")
    assert locked.value.deployments == ("97c136bf-5a28-4821-9d94-480d9fbb01c8",)
    assert "97c136bf-5a28-4821-9d94-480d9fbb01c8" in locked.value.message


# changes


def test_a_deletion_is_forced_only_on_request() -> None:
    with marathon(answer(200, DEPLOYED)) as (client, (server,)):
        client.delete("hello")
        client.delete("hello", force=True)
    assert requested(server) == ["DELETE /v2/apps/hello?force=false", "DELETE /v2/apps/hello?force=true"]


def test_a_missing_app_is_created() -> None:
    created = in_11(HELLO, deployments=[{"id": "d1"}])
    with marathon(by_path({"POST /v2/apps": answer(201, created)})) as (client, (server,)):
        change = client.put(HELLO)
    assert (change.app_id, change.outcome, change.deployment, change.version) == ("/hello", "created", "d1", VERSION)
    assert requested(server)[-1] == "POST /v2/apps"
    assert json.loads(server.requests[-1].body) == {**HELLO, "id": "/hello"}


def test_a_different_app_is_changed() -> None:
    replies = by_path(
        {"GET /v2/apps/hello": answer(200, {"app": in_11(HELLO)}), "PUT /v2/apps/hello": answer(200, DEPLOYED)}
    )
    with marathon(replies) as (client, (server,)):
        change = client.put({**HELLO, "cpus": 0.2})
    assert (change.outcome, change.deployment) == ("changed", DEPLOYED["deploymentId"])
    assert requested(server)[-1] == "PUT /v2/apps/hello?force=false"
    assert json.loads(server.requests[-1].body)["cpus"] == 0.2


@pytest.mark.parametrize("answered", [in_11, in_15])
def test_an_equal_app_is_not_changed(answered: Callable[..., Json]) -> None:
    current = answered(HELLO, deployments=[{"id": "running"}])
    with marathon(by_path({"GET /v2/apps/hello": answer(200, {"app": current})})) as (client, (server,)):
        change = client.put(HELLO)
    assert (change.outcome, change.deployment) == ("unchanged", "running")
    assert [request.method for request in server.requests] == ["GET"]


def test_an_app_is_scaled_only_to_another_number() -> None:
    replies = by_path(
        {"GET /v2/apps/hello": answer(200, {"app": in_11(HELLO)}), "PUT /v2/apps/hello": answer(200, DEPLOYED)}
    )
    with marathon(replies) as (client, (server,)):
        assert client.scale("hello", 1).outcome == "unchanged"
        assert client.scale("hello", 4).outcome == "changed"
    assert [request.method for request in server.requests] == ["GET", "GET", "PUT"]
    assert json.loads(server.requests[-1].body) == {"instances": 4}


# reading


def test_deployments_of_all_versions_have_lists_of_actions() -> None:
    """Lists up to 0.15; in 1.1.1 an action has its `type`, later its `action` (Formats.scala)."""
    actions = [{"action": "ScaleApplication", "app": "/hello"}]
    typed = [{"type": "ScaleApplication", "app": "/hello"}]
    for steps in ([actions], [{"actions": actions}], [{"actions": typed}]):
        deployment = {"id": "d1", "version": VERSION, "affectedApps": ["/hello"], "steps": steps}
        with marathon(answer(200, [deployment])) as (client, _):
            assert client.deployments()[0]["steps"] == [actions]


def test_apps_tasks_queue_and_leader_are_read() -> None:
    replies = by_path(
        {
            "GET /v2/apps": answer(200, {"apps": [in_11(HELLO)]}),
            "GET /v2/tasks": answer(200, {"tasks": [task(1)]}),
            "GET /v2/apps/a/b/tasks": answer(200, {"tasks": []}),
            "GET /v2/queue": answer(200, {"queue": []}),
            "GET /v2/leader": answer(200, {"leader": "node1:8080"}),
            "GET /v2/info": answer(200, {"version": "1.1.1", "leader": "node1:8080", "frameworkId": "f"}),
        }
    )
    with marathon(replies) as (client, (server,)):
        assert [app["id"] for app in client.apps()] == ["/hello"]
        assert "embed=apps.lastTaskFailure" in server.requests[0].target
        assert client.tasks() == [task(1)]
        assert client.tasks("a/b") == []
        assert (client.queue(), client.leader()) == ([], "node1:8080")
        assert client.info()["frameworkId"] == "f"
        assert client.find("a/b?c") is None
        assert requested(server)[-1].startswith("GET /v2/apps/a/b%3Fc?"), "ids are quoted"


def test_waiting_pods_are_left_out_of_the_queue() -> None:
    """From 1.4 on an item may have a `pod` in the place of its `app`; the delay is optional (queue.raml)."""
    delay = {"timeLeftSeconds": 7, "overdue": False}
    queue = [
        {"pod": {"id": "/web"}, "count": 1, "delay": delay},
        {"app": {"id": "/hello"}, "count": 2, "delay": delay},
        {"app": {"id": "/other"}, "count": 1},
    ]
    with marathon(answer(200, {"queue": queue})) as (client, _):
        delays = {item["app"]["id"]: item["delay"]["timeLeftSeconds"] for item in client.queue()}
    assert delays == {"/hello": 7, "/other": 0}


@pytest.mark.parametrize("body", [{}, [], {"apps": {}}, None])
def test_json_of_another_service_is_refused(body: object) -> None:
    with marathon(answer(200, body)) as (client, _):
        with pytest.raises(UnexpectedAnswer, match="does not answer like Marathon"):
            client.apps()
        if not isinstance(body, list):
            with pytest.raises(UnexpectedAnswer, match="does not answer like Marathon"):
                client.deployments()


def test_a_marathon_without_a_leader_is_named() -> None:
    reply = answer(404, {"message": "There is no leader"})
    with marathon(reply) as (client, _), pytest.raises(NoLeader, match="There is no leader"):
        client.leader()


# several instances


def test_the_next_instance_is_asked_if_one_does_not_answer() -> None:
    apps = answer(200, {"apps": []})
    with marathon(None, html(503, NO_LEADER), html(502, REFUSED), apps) as (client, servers):
        assert client.apps() == []
        assert client.apps() == []
        assert client.url == servers[-1].url
    assert [len(server.requests) for server in servers] == [0, 1, 1, 2], "the one that answered is asked again"


@pytest.mark.parametrize(
    ("reply", "error"),
    [
        (Reset(), ConnectionCut),
        (html(504, "<html>timed out</html>"), LeaderUnreachable),
        (html(500, PROXYING), LeaderUnreachable),
        (answer(503, TIMED_OUT), EndpointTimeout),
        (answer(503, {"message": "no leader"}), EndpointTimeout),
        (answer(503, b"{cut", kind="application/json"), EndpointTimeout),
    ],
)
def test_a_change_that_a_leader_may_have_received_is_not_repeated(reply: Piece, error: type[ServiceError]) -> None:
    with marathon(reply, answer(200, DEPLOYED)) as (client, (_, second)):
        with pytest.raises(error):
            client.delete("hello")
        assert second.requests == []


@pytest.mark.parametrize(
    "reply", [html(503, NO_LEADER), html(502, NO_LEADER.replace("503", "502")), html(503, TOO_MANY), answer(503)]
)
def test_a_change_that_no_leader_received_is_repeated_at_the_next_instance(reply: bytes) -> None:
    with marathon(None, reply, answer(200, DEPLOYED)) as (client, (*_, last)):
        client.delete("hello")
        assert len(last.requests) == 1


@pytest.mark.parametrize("reply", [answer(503, TIMED_OUT), html(500, PROXYING)])
def test_reading_is_repeated_after_a_leader_timed_out(reply: bytes) -> None:
    with marathon(reply, answer(200, {"apps": []})) as (client, _):
        assert client.apps() == []


def test_the_error_names_every_instance_if_none_answers() -> None:
    with marathon(None, html(503, NO_LEADER)) as (client, _), pytest.raises(NoLeader) as failed:
        client.apps()
    assert "marathon on m0" in failed.value.message
    assert "Could not determine the current leader" in failed.value.message
    with marathon(None) as (client, _), pytest.raises(EndpointUnreachable, match="marathon on m0"):
        client.apps()
    with pytest.raises(ValueError, match="at least one instance"):
        Marathon({})


def test_every_instance_has_a_view_or_a_problem() -> None:
    def info(request: Request) -> Piece:
        return answer(200, {"version": "1.1.1", "leader": request.headers["host"], "frameworkId": "f"})

    with marathon(info, None, html(503, NO_LEADER)) as (client, servers):
        first, second, third = client.views()
    assert (first.leader, first.version, first.framework_id) == (servers[0].address, "1.1.1", "f")
    assert second.problem is not None
    assert "m1" in second.problem
    assert third.problem is not None
    assert "Could not determine the current leader" in third.problem
