"""Marathon's answers, compared with the recordings in tests/payloads/marathon-1.1.1/http (see replay.py).

Each test starts with no app and no group, so that lists and service ports are the recorded ones.
"""

import json
import socket
from collections.abc import Iterator
from typing import Any

import pytest
import requests
from rehearsal_support.daemons import eventually, free_port
from rehearsal_support.marathons import SERVER, SLEEP, Instance, Marathons, address, elected, over_mesos
from rehearsal_support.programs import is_real
from rehearsal_support.recorded_programs import MARATHON
from rehearsal_support.replay import JSON_HEADERS, Replay, answer_to, exchange_of, replaying

Json = dict[str, Any]
IDLE = {**SLEEP, "instances": 0}
WEB = {
    "id": "/web",
    "cmd": "exec python3 -m http.server $PORT --bind $HOST",
    "cpus": 0.01,
    "mem": 16,
    "healthChecks": [{"intervalSeconds": 2}],
}
SITES = {
    "id": "/sites",
    "groups": [
        {"id": "db", "apps": [{"id": "mysql", **SLEEP}]},
        {
            "id": "blog",
            "dependencies": ["../db"],
            "apps": [{"id": "wordpress", **SLEEP, "dependencies": ["/sites/db/mysql"]}],
        },
    ],
}
OF_REQUESTS = ("api_post_event", "group_change_success")
"""Events that the thread of a request publishes, at no fixed place among those of its deployment."""


@pytest.fixture(scope="module")
def instances(zookeeper_for_doubles: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Marathons]:
    with over_mesos(zookeeper_for_doubles, tmp_path_factory.mktemp("recorded"), slaves=1) as marathons:
        for _ in range(2):
            marathons.instance("--scale_apps_initial_delay", "3600000")
        yield marathons


@pytest.fixture
def leader(instances: Marathons) -> Iterator[Instance]:
    yield instances.leader()
    leader = instances.leader()
    assert leader.ask("DELETE", "/v2/groups", force="true").ok
    leader.settle()


@pytest.fixture
def standby(instances: Marathons) -> Instance:
    return instances.standby()


@pytest.fixture
def replay() -> Iterator[Replay]:
    with replaying(MARATHON, real=is_real("marathon")) as replay:
        yield replay


def bridged(**mapping: int) -> Json:
    docker = {"image": "t:1", "network": "BRIDGE", "portMappings": [{"containerPort": 80, **mapping}]}
    return {"container": {"type": "DOCKER", "docker": docker}}


def is_scaling(deployments: list[Json]) -> bool:
    return bool(deployments and deployments[0]["currentStep"] == 2)


def test_an_instance_without_apps(replay: Replay, leader: Instance, standby: Instance) -> None:
    replay.send("empty-apps", leader.url, "GET", "/v2/apps")
    replay.send("empty-groups", leader.url, "GET", "/v2/groups")
    replay.send("info", leader.url, "GET", "/v2/info")
    replay.send("info-through-standby", standby.url, "GET", "/v2/info", to="standby")
    replay.send("leader", leader.url, "GET", "/v2/leader")
    replay.send("ping", leader.url, "GET", "/ping")
    replay.send("pods-404", leader.url, "GET", "/v2/pods")
    replay.send("app-unknown-404", leader.url, "GET", "/v2/apps/nothing")


def test_the_life_of_an_app(replay: Replay, leader: Instance, standby: Instance) -> None:
    replay.send("app-create", leader.url, "POST", "/v2/apps", WEB)
    leader.settle()
    replay.send("app-healthy", leader.url, "GET", "/v2/apps/web")
    replay.send(
        "apps", leader.url, "GET", "/v2/apps?embed=apps.counts&embed=apps.deployments&embed=apps.lastTaskFailure"
    )
    replay.send("app-tasks", leader.url, "GET", "/v2/apps/web/tasks")
    replay.send("tasks", leader.url, "GET", "/v2/tasks")
    replay.send("tasks-text", leader.url, "GET", "/v2/tasks", headers={"Accept": "text/plain"})
    replay.send("app-exists-409", leader.url, "POST", "/v2/apps", {"id": "/web", **SLEEP})
    replay.send("app-scale", leader.url, "PUT", "/v2/apps/web?force=false", {"instances": 2})
    leader.settle()
    restart = "/v2/apps/web/restart?force=false"
    replay.send("restart-through-standby-415", standby.url, "POST", restart, to="standby")
    replay.send("restart-through-standby-with-type", standby.url, "POST", restart, headers=JSON_HEADERS, to="standby")
    leader.settle()
    replay.send("restart", leader.url, "POST", restart)
    leader.settle()
    replay.send("app-noop", leader.url, "PUT", "/v2/apps/web", {})
    replay.send("app-versions", leader.url, "GET", "/v2/apps/web/versions")
    replay.send("kill-and-scale", leader.url, "POST", "/v2/tasks/delete?scale=true", {"ids": [min(leader.ids("/web"))]})
    leader.settle()
    replay.send("app-delete", leader.url, "DELETE", "/v2/apps/web?force=false")


def test_the_events_of_a_creation_and_a_scaling(replay: Replay, leader: Instance) -> None:
    headers = {"Accept": "text/event-stream"}
    request = {"to": "leader", "method": "GET", "path": "/v2/events", "headers": headers, "body": None}
    with answer_to(leader.url, request) as response:
        stream = (json.loads(line[5:]) for line in response if line.startswith(b"data:"))
        events = [next(stream)]
        for method, path, body in (("POST", "/v2/apps", WEB), ("PUT", "/v2/apps/web", {"instances": 2})):
            assert leader.ask(method, path, body).ok
            events.append(next(stream))
            while events[-1]["eventType"] != "deployment_success":
                events.append(next(stream))
    events = [event for event in events if event["eventType"] != "event_stream_detached"]
    events.sort(key=lambda event: event["eventType"] if event["eventType"] in OF_REQUESTS else "")
    replay.check("events", exchange_of(request, response, events))


def test_a_task_that_is_being_killed_locks_its_app(replay: Replay, leader: Instance) -> None:
    (task,) = leader.deploy({"id": "/slow", **SLEEP, "cmd": f"trap '' TERM; {SERVER}"})["tasks"]
    eventually(lambda: requests.get(address(task), timeout=5).ok, "the task ignores SIGTERM")
    replay.send("kill-task", leader.url, "DELETE", f"/v2/apps/slow/tasks/{task['id']}")
    replay.send("locked-without-deployment-409", leader.url, "PUT", "/v2/apps/slow?force=false", {"instances": 2})
    eventually(lambda: leader.ask("PUT", "/v2/apps/slow", {"instances": 0}).ok, "the lock ends with the task")
    assert task["id"] not in leader.ids("/slow")


def test_a_change_that_cannot_start_is_cancelled(replay: Replay, leader: Instance) -> None:
    leader.deploy(WEB)
    stuck = leader.ask("PUT", "/v2/apps/web", {"cpus": 100}).json()["deploymentId"]
    replay.send("queue-waiting", leader.url, "GET", "/v2/queue", until=lambda body: body["queue"])
    replay.send("deployments-stuck", leader.url, "GET", "/v2/deployments")
    replay.send("locked-409", leader.url, "PUT", "/v2/apps/web", {"instances": 3})
    replay.send("rollback", leader.url, "DELETE", f"/v2/deployments/{stuck}")
    leader.settle()
    stuck = leader.ask("PUT", "/v2/apps/web", {"cpus": 100}).json()["deploymentId"]
    eventually(lambda: leader.get("/v2/queue")["queue"], "the new task waits")
    replay.send("cancel-forced", leader.url, "DELETE", f"/v2/deployments/{stuck}?force=true")
    leader.settle()
    app = replay.send("app-after-forced-cancel", leader.url, "GET", "/v2/apps/web")["app"]
    assert app["tasks"][0]["version"] < app["versionInfo"]["lastConfigChangeAt"]
    eventually(lambda: leader.get("/v2/queue") == {"queue": []}, "nothing waits")


def test_the_steps_of_deployments_that_wait_for_resources(replay: Replay, leader: Instance) -> None:
    leader.ask("POST", "/v2/apps", {**WEB, "cpus": 100})
    replay.send("deployments-start", leader.url, "GET", "/v2/deployments", until=is_scaling)
    leader.ask("DELETE", "/v2/apps/web")
    leader.settle()
    too_big = {"id": "db", "apps": [{"id": "mysql", **SLEEP, "cpus": 100}]}
    leader.ask("POST", "/v2/groups", {**SITES, "groups": [too_big, SITES["groups"][1]]})
    replay.send("deployments-group", leader.url, "GET", "/v2/deployments", until=is_scaling)


def test_an_app_that_fails(replay: Replay, leader: Instance) -> None:
    leader.ask("POST", "/v2/apps", {"id": "/fails", **SLEEP, "cmd": "exit 3", "backoffSeconds": 60})

    def is_delayed(body: Json) -> bool:
        return any(not item["delay"]["overdue"] for item in body["queue"])

    replay.send("queue-backoff", leader.url, "GET", "/v2/queue", until=is_delayed)
    replay.send("app-failing", leader.url, "GET", "/v2/apps/fails", until=lambda body: "lastTaskFailure" in body["app"])


def test_an_app_that_is_not_healthy(replay: Replay, leader: Instance) -> None:
    check = {"gracePeriodSeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 0}
    leader.ask("POST", "/v2/apps", {"id": "/sick", **SLEEP, "healthChecks": [check]})
    replay.send("app-unhealthy", leader.url, "GET", "/v2/apps/sick", until=lambda body: body["app"]["tasksUnhealthy"])


def test_an_app_that_is_not_ready(replay: Replay, leader: Instance) -> None:
    ports, checks = [{"port": 0, "name": "http-api"}], [{"intervalSeconds": 2, "timeoutSeconds": 1}]
    leader.ask("POST", "/v2/apps", {"id": "/unready", **SLEEP, "portDefinitions": ports, "readinessChecks": checks})
    path = "/v2/apps/unready?embed=app.readiness"
    replay.send("app-not-ready", leader.url, "GET", path, until=lambda body: body["app"].get("readinessCheckResults"))
    replay.send("deployments-not-ready", leader.url, "GET", "/v2/deployments")


def test_a_change_with_no_instances_leaves_the_tasks(replay: Replay, leader: Instance) -> None:
    leader.deploy({"id": "/zero", **SLEEP})
    assert leader.ask("PUT", "/v2/apps/zero", {"mem": 17, "instances": 0}).ok
    leader.settle()
    replay.send("app-changed-and-scaled-to-0", leader.url, "GET", "/v2/apps/zero")


def test_a_group_has_dependencies_that_a_single_app_cannot_have(replay: Replay, leader: Instance) -> None:
    replay.send("group-create", leader.url, "POST", "/v2/groups", SITES)
    leader.settle()
    replay.send("groups", leader.url, "GET", "/v2/groups")
    path = "/v2/apps/sites/blog/wordpress"
    replay.send("scale-with-dependency-outside-group-422", leader.url, "PUT", path, {"instances": 2})
    before = leader.ids("/sites/blog/wordpress")
    app = {**leader.get("/v2/groups/sites/blog")["apps"][0], "instances": 2}
    omitted = ("version", "versionInfo", "ports", "uris")
    app = {name: value for name, value in app.items() if value is not None and name not in omitted}
    replay.send("scale-through-group", leader.url, "PUT", "/v2/groups/sites/blog", {"apps": [app]})
    leader.settle()
    assert before < leader.ids("/sites/blog/wordpress")


def test_definitions_are_shown_with_defaults_and_as_sets(replay: Replay, leader: Instance) -> None:
    leader.deploy({"id": "/bridge", **IDLE, **bridged(servicePort=10002)})
    replay.send("app-docker-bridge", leader.url, "GET", "/v2/apps/bridge")
    other = {"id": "/other", **IDLE, **bridged(servicePort=10002)}
    replay.send("service-port-conflict-422", leader.url, "POST", "/v2/apps", other)
    sets = {"acceptedResourceRoles": list("abcde"), "constraints": [["hostname", "UNIQUE"]] * 2, "ipAddress": {}}
    leader.deploy({"id": "/sets", **IDLE, **sets})
    app = replay.send("app-sets", leader.url, "GET", "/v2/apps/sets")["app"]
    assert app["acceptedResourceRoles"] != list("abcde")


def test_an_id_collides_with_a_route(replay: Replay, leader: Instance) -> None:
    assert leader.ask("POST", "/v2/apps", {"id": "/shop/tasks", **IDLE, "ports": [10003]}).ok
    leader.settle()
    replay.send("app-named-tasks-404", leader.url, "GET", "/v2/apps/shop/tasks")
    replay.send("app-named-tasks-405", leader.url, "PUT", "/v2/apps/shop/tasks", {"mem": 17})
    replay.send("app-named-restart-405", leader.url, "GET", "/v2/apps/shop/restart")
    replay.send("app-named-tasks-listed", leader.url, "GET", "/v2/apps?id=/shop/tasks")


def persistent(**volume: object) -> Json:
    volume = {"containerPath": "d", "mode": "RW", "persistent": {"size": 10}, **volume}
    return {"container": {"type": "MESOS", "volumes": [volume]}}


NAMED = {"portDefinitions": [{"port": 0, "name": "http-api"}]}
RESIDENT = {"upgradeStrategy": {"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0}}
REFUSED: dict[str, object] = {
    "body-broken-400": '{"id": ',
    "body-empty-400": "",
    "dependency-outside-group-422": {"id": "/shop/worker", **IDLE, "dependencies": ["/db"]},
    "dependency-in-subgroup-422": {"id": "/shop/worker", **IDLE, "dependencies": ["/shop/db/main"]},
    "mesos-http-check-400": {"id": "/r", **IDLE, "healthChecks": [{"protocol": "MESOS_HTTP"}]},
    "persistent-volume-422": {"id": "/p", **IDLE, **persistent()},
    "readiness-without-port-422": {"id": "/r", **IDLE, "readinessChecks": [{"path": "/up"}]},
    "readiness-twice-422": {"id": "/r", **IDLE, **NAMED, "readinessChecks": [{}, {"name": "other"}]},
    "readiness-timeout-422": {"id": "/r", **IDLE, **NAMED, "readinessChecks": [{"intervalSeconds": 5}]},
    "readiness-other-port-422": {"id": "/r", **IDLE, **NAMED, "readinessChecks": [{"portName": "admin"}]},
    "persistent-path-422": {"id": "/p", **IDLE, **RESIDENT, **persistent(containerPath="/d", mode="RO")},
    "persistent-size-422": {"id": "/p", **IDLE, **RESIDENT, **persistent(persistent={"size": 0})},
    "persistent-roles-422": {"id": "/p", **IDLE, **RESIDENT, **persistent(), "acceptedResourceRoles": ["a"]},
    "residency-without-volume-422": {"id": "/p", **IDLE, "residency": {}},
    "id-422": {"id": "/Upper", **IDLE},
    "port-name-422": {"id": "/r", **IDLE, "portDefinitions": [{"port": 0, "name": "A_b"}]},
    "port-names-422": {"id": "/r", **IDLE, "portDefinitions": [{"port": 0, "name": "a"}] * 2},
    "port-twice-400": {"id": "/r", **IDLE, "ports": [10005, 10005]},
    "health-check-without-port-422": {"id": "/r", **IDLE, "ports": [], "healthChecks": [{"port": 80}]},
    "mesos-with-docker-422": {"id": "/r", **IDLE, "container": {"type": "MESOS", "docker": {"image": "t:1"}}},
    "roles-empty-400": {"id": "/r", **IDLE, "acceptedResourceRoles": []},
    "backoff-fraction-400": {"id": "/r", **IDLE, "backoffSeconds": 0.5},
    "args-empty-422": {"id": "/r", **IDLE, "args": []},
    "ip-address-with-ports-400": {"id": "/r", **IDLE, "ipAddress": {}, "ports": [0]},
}


def test_definitions_that_are_refused(replay: Replay, leader: Instance) -> None:
    for name, body in REFUSED.items():
        replay.send(name, leader.url, "POST", "/v2/apps", body)


def test_a_resident_app_keeps_its_volumes_and_resources(replay: Replay, leader: Instance) -> None:
    replay.send("persistent-create", leader.url, "PUT", "/v2/apps/p", {**IDLE, **persistent()})
    leader.settle()
    replay.send("app-persistent", leader.url, "GET", "/v2/apps/p")
    replay.send("persistent-change-422", leader.url, "PUT", "/v2/apps/p", {"mem": 17, **persistent(containerPath="e")})


def test_changes_that_conflict_with_other_apps(replay: Replay, leader: Instance) -> None:
    leader.deploy({"id": "/shop/a", **IDLE, **bridged(servicePort=10002), "dependencies": ["/shop/b"]})
    for name, method, path, body in (
        ("dependency-cycle-422", "POST", "/v2/apps", {"id": "/shop/b", **IDLE, "dependencies": ["/shop/a"]}),
        ("app-with-id-of-group-422", "POST", "/v2/apps", {"id": "/shop", **IDLE}),
        ("service-port-in-group-422", "PUT", "/v2/apps/shop/c", {**IDLE, **bridged(servicePort=10002)}),
        ("service-port-in-other-group", "PUT", "/v2/apps/other/c", {**IDLE, **bridged(servicePort=10002)}),
        ("change-422", "PUT", "/v2/apps/shop/a", {"mem": -1}),
        ("group-exists-409", "POST", "/v2/groups", {"id": "/shop"}),
        ("group-invalid-422", "POST", "/v2/groups", {"id": "/new", "apps": [{"id": "a", **IDLE, "mem": -1}]}),
        ("group-unknown-404", "GET", "/v2/groups/nothing", None),
        ("group-delete-404", "DELETE", "/v2/groups/nothing", None),
        ("delete-unknown-404", "DELETE", "/v2/apps/nothing", None),
        ("restart-unknown-404", "POST", "/v2/apps/nothing/restart", None),
    ):
        replay.send(name, leader.url, method, path, body)


def test_the_leader_abdicates(replay: Replay, instances: Marathons, standby: Instance) -> None:
    replay.send("abdicate", instances.leader().url, "DELETE", "/v2/leader")
    eventually(lambda: instances.leader() is standby, "the standby leads")


def test_a_leader_that_does_not_answer_is_200_without_a_body(replay: Replay, without_mesos: Marathons) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        elected(without_mesos, f"127.0.0.1:{silent.getsockname()[1]}"),
    ):
        standby = without_mesos.instance("--leader_proxy_read_timeout", "500").knows_a_leader()
        replay.send("leader-silent-get-200", standby.url, "GET", "/v2/apps", to="standby")
        replay.send("leader-silent-put-200", standby.url, "PUT", "/v2/apps/bridge", {"mem": 17}, to="standby")


def test_a_leader_that_refuses_connections_is_502(replay: Replay, without_mesos: Marathons) -> None:
    with elected(without_mesos, f"127.0.0.1:{free_port()}"):
        standby = without_mesos.instance().knows_a_leader()
        replay.send("leader-refuses-502", standby.url, "GET", "/v2/apps", to="standby")


def test_a_request_without_credentials_is_401(replay: Replay, without_mesos: Marathons) -> None:
    instance = without_mesos.instance("--http_credentials", "user:word").knows_a_leader()
    replay.send("unauthorized-401", instance.url, "GET", "/v2/apps", headers={})
