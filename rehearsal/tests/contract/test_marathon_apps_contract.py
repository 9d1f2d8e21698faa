"""Marathon's REST API for apps: creation, validation, changes and versions.

Sources: Marathon's documentation, 'REST API', and the classes of 1.1.1 that the tests name.
"""

import re
from typing import Any

import pytest
import requests
from rehearsal_support.daemons import eventually
from rehearsal_support.marathons import SERVE, SLEEP, Instance, address, assert_deployed, assert_is, fresh

pytestmark = pytest.mark.long(part="variants")

Json = dict[str, Any]
NO_COMMAND = "AppDefinition must either contain one of 'cmd' or 'args', and/or a 'container'."
OPERATORS = "Constraint operator must be one of the following: [UNIQUE, LIKE, CLUSTER, GROUP_BY, UNLIKE]"


def test_an_app_from_its_creation_to_its_deletion(marathon: Instance) -> None:
    name = fresh("whole")
    answer = marathon.ask("POST", "/v2/apps", {"id": name, **SERVE, "instances": 2})
    assert answer.status_code == 201
    created = answer.json()
    assert (created["id"], created["instances"], created["cpus"], created["mem"]) == (name, 2, 0.01, 16)
    defaults = {"disk": 0, "env": {}, "constraints": [], "healthChecks": [], "uris": [], "backoffSeconds": 1}
    defaults |= {"backoffFactor": 1.15, "maxLaunchDelaySeconds": 3600, "requirePorts": False, "container": None}
    defaults |= {"upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 1}, "labels": {}}
    assert {key: created[key] for key in defaults} == defaults
    assert [list(deployment) for deployment in created["deployments"]] == [["id"]]
    assert "versionInfo" not in created
    assert (created["ports"], created["portDefinitions"][0]["port"]) == ([0], 0)
    tasks = marathon.running(name, 2)
    marathon.settle()
    app = marathon.app(name)
    (port,) = app["ports"]
    assert 10000 <= port <= 20000
    assert app["versionInfo"] == {"lastScalingAt": created["version"], "lastConfigChangeAt": created["version"]}
    assert_is("App", app, *marathon.get("/v2/apps")["apps"], *marathon.get("/v2/apps", embed="apps.tasks")["apps"])
    assert (app["tasksRunning"], app["tasksStaged"], app["deployments"]) == (2, 0, [])
    for task in tasks:
        assert re.fullmatch(rf"{name[1:]}\.[0-9a-f]{{8}}(-[0-9a-f]{{4}}){{3}}-[0-9a-f]{{12}}", task["id"])
        assert task.keys() >= {"id", "host", "ports", "startedAt", "stagedAt", "version", "slaveId", "appId"}
        assert (task["appId"], len(task["ports"])) == (name, 1)
        assert "servicePorts" not in task
        assert task["stagedAt"] <= task["startedAt"]
    all_tasks = marathon.get("/v2/tasks")["tasks"]
    assert_is("Task", *tasks, *marathon.get(f"/v2/apps{name}/tasks")["tasks"], *all_tasks)
    assert [task["servicePorts"] for task in all_tasks if task["appId"] == name] == [[port]] * 2
    assert [known["id"] for known in marathon.get("/v2/apps", id=name)["apps"]] == [name]
    assert_deployed(marathon.ask("DELETE", f"/v2/apps{name}"))
    assert marathon.ask("GET", f"/v2/apps{name}").status_code == 404
    marathon.settle()
    assert [task for task in marathon.get("/v2/tasks")["tasks"] if task["appId"] == name] == []


def test_a_task_has_the_documented_environment(marathon: Instance) -> None:
    name = fresh("environment")
    app = marathon.deploy(
        {"id": name, **SERVE, "ports": [0, 18500], "env": {"OWN": "a b", "HOST": "mine"}, "labels": {"a.-b": "c"}}
    )
    (task,) = app["tasks"]
    actual = eventually(lambda: requests.get(address(task), timeout=5).json(), "the task answers")
    first, second = map(str, task["ports"])
    expected = {"PORT": first, "PORT0": first, "PORT1": second, "PORTS": f"{first},{second}", "PORT_18500": second}
    expected |= {"MARATHON_APP_ID": name, "MARATHON_APP_VERSION": task["version"], "MESOS_TASK_ID": task["id"]}
    expected |= {"MARATHON_APP_RESOURCE_MEM": "16.0", "MARATHON_APP_LABEL_A_B": "c"}
    expected |= {"OWN": "a b", "HOST": "mine", f"PORT_{app['ports'][0]}": first}
    assert {key: actual.get(key) for key in expected} == expected


def test_an_id_can_have_several_parts(marathon: Instance) -> None:
    name = fresh("group/part.of/app")
    app = marathon.deploy({"id": name.lstrip("/"), **SLEEP})
    assert app["id"] == name
    assert app["tasks"][0]["id"].startswith(name[1:].replace("/", "_") + ".")


# Refusals


@pytest.mark.parametrize(
    ("change", "path", "error"),
    [
        (
            {"upgradeStrategy": {"minimumHealthCapacity": 1.2}},
            "/upgradeStrategy/minimumHealthCapacity",
            "got 1.2, expected between 0.0 and 1.0",
        ),
        ({"cpus": -3}, "/cpus", "got -3.0, expected 0.0 or more"),
        ({"instances": -3}, "/instances", "got -3, expected 0 or more"),
        ({"container": {"type": "DOCKER"}}, "/container/docker", "must not be empty"),
        ({"cmd": None}, "/", NO_COMMAND),
        ({"args": ["sleep", "1"]}, "/", NO_COMMAND),
    ],
)
def test_an_invalid_app_is_refused_with_422(marathon: Instance, change: Json, path: str, error: str) -> None:
    answer = marathon.ask("POST", "/v2/apps", {"id": fresh("invalid"), **SLEEP, **change})
    assert answer.status_code == 422
    assert answer.json() == {"message": "Object is not valid", "details": [{"path": path, "errors": [error]}]}


@pytest.mark.parametrize(
    ("change", "path", "error"),
    [
        ({"id": 5}, "/id", "error.expected.jsstring"),
        ({"instances": "three"}, "/instances", "error.expected.jsnumber"),
        ({"requirePorts": 1}, "/requirePorts", "error.expected.jsboolean"),
        ({"cmd": ""}, "/cmd", "error.minLength"),
        ({"constraints": [["hostname", "NEAR"]]}, "/constraints(0)", OPERATORS),
        ({"healthChecks": [{"protocol": "FTP"}]}, "/healthChecks(0)/protocol", "FTP is not a valid protocol"),
        ({"container": {"type": "DOCKER", "docker": {}}}, "/container/docker/image", "error.path.missing"),
    ],
)
def test_a_field_of_the_wrong_type_is_refused_with_400(marathon: Instance, change: Json, path: str, error: str) -> None:
    answer = marathon.ask("POST", "/v2/apps", {"id": fresh("malformed"), **SLEEP, **change})
    assert answer.status_code == 400
    assert answer.json() == {"message": "Invalid JSON", "details": [{"path": path, "errors": [error]}]}


def test_a_body_that_is_not_json_is_refused(marathon: Instance) -> None:
    answer = marathon.ask("POST", "/v2/apps", '{"id": ')
    assert answer.status_code == 400
    assert answer.json()["message"] == "Invalid JSON"
    assert isinstance(answer.json()["details"], str)
    empty = marathon.ask("POST", "/v2/apps", "")
    assert (empty.status_code, empty.json()["message"]) == (400, "Please specify data in JSON format")
    other = requests.post(f"{marathon.url}/v2/apps", "id: a", headers={"Content-Type": "text/plain"}, timeout=20)
    assert other.status_code == 415


@pytest.mark.parametrize(
    ("method", "path", "message"),
    [
        ("GET", "/v2/apps/nothing-here", "App '/nothing-here' does not exist"),
        ("DELETE", "/v2/apps/nothing-here", "App '/nothing-here' does not exist"),
        ("POST", "/v2/apps/nothing-here/restart", "App '/nothing-here' does not exist"),
        ("GET", "/v2/apps/nothing-here/tasks", "App '/nothing-here' does not exist"),
        ("DELETE", "/v2/deployments/nothing-here", "DeploymentPlan nothing-here does not exist"),
        ("GET", "/v2/nothing", "URI not found: /v2/nothing"),
    ],
)
def test_unknown_names_are_404(marathon: Instance, method: str, path: str, message: str) -> None:
    answer = marathon.ask(method, path)
    assert (answer.status_code, answer.json()) == (404, {"message": message})


# Changes


def test_put_creates_and_changes_an_app_and_restores_a_version(marathon: Instance) -> None:
    name = fresh("changing")
    answer = marathon.ask("PUT", f"/v2/apps{name}", {**SLEEP, "env": {"COLOUR": "red"}})
    first = assert_deployed(answer, 201)["version"]
    marathon.settle()
    (old,) = marathon.running(name, 1)
    second = assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"env": {"COLOUR": "blue"}}))["version"]
    marathon.settle()
    app = marathon.app(name)
    assert (app["env"], app["cmd"], app["version"]) == ({"COLOUR": "blue"}, SLEEP["cmd"], second)
    assert [task["version"] for task in app["tasks"]] == [second]
    assert app["tasks"][0]["id"] != old["id"]
    assert marathon.get(f"/v2/apps{name}/versions") == {"versions": [second, first]}
    assert marathon.get(f"/v2/apps{name}/versions/{first}")["env"] == {"COLOUR": "red"}
    assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"version": first}))
    marathon.settle()
    assert marathon.app(name)["env"] == {"COLOUR": "red"}


def test_a_put_without_changes_creates_no_version(marathon: Instance) -> None:
    """Only the deployment gets one (GroupVersioningUtil.scala)."""
    name = fresh("unchanged")
    before = marathon.deploy({"id": name, **SLEEP})
    deployed = assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"id": name, **SLEEP}))
    marathon.settle()
    assert marathon.app(name) == before
    assert deployed["version"] > before["version"]
    assert marathon.get(f"/v2/apps{name}/versions") == {"versions": [before["version"]]}


def test_args_cannot_replace_cmd_nor_the_reverse(marathon: Instance) -> None:
    """`cmd.orElse(app.cmd)`, `args.orElse(app.args)` (AppUpdate.scala)."""
    name, other = fresh("command"), fresh("arguments")
    marathon.deploy({"id": name, **SLEEP, "instances": 0})
    marathon.deploy({"id": other, "args": ["/bin/sleep", "1000"], "cpus": 0.01, "mem": 16, "instances": 0})
    for app, change in ((name, {"args": ["sleep", "1"]}), (other, {"cmd": "sleep 1"})):
        answer = marathon.ask("PUT", f"/v2/apps{app}", change)
        assert answer.status_code == 422
        assert answer.json() == {"message": "Object is not valid", "details": [{"path": "/", "errors": [NO_COMMAND]}]}


def test_args_alone_are_a_command(marathon: Instance) -> None:
    """Without a container, the first of them is the command's value (TaskBuilder.scala)."""
    name = fresh("arguments-run")
    marathon.deploy({"id": name, "args": ["sleep", "1000"], "cpus": 0.01, "mem": 16})
    marathon.running(name, 1)


def test_put_uses_the_id_in_the_path(marathon: Instance) -> None:
    name, other = fresh("path"), fresh("body")
    assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"id": other, **SLEEP, "instances": 0}), 201)
    marathon.settle()
    assert marathon.app(name)["id"] == name
    assert marathon.ask("GET", f"/v2/apps{other}").status_code == 404


def test_wrong_versions_in_a_put_are_refused(marathon: Instance) -> None:
    name = fresh("version")
    version = marathon.deploy({"id": name, **SLEEP, "instances": 0})["version"]
    answer = marathon.ask("PUT", f"/v2/apps{name}", {"version": version, "cpus": 0.02})
    message = "requirement failed: The 'version' field may only be combined with the 'id' field."
    assert (answer.status_code, answer.json()) == (422, {"message": message})
    answer = marathon.ask("PUT", f"/v2/apps{name}", {"version": "2015-01-01T00:00:00.000Z"})
    assert (answer.status_code, answer.json()) == (404, {"message": f"App '{name}' does not exist"})
    assert marathon.ask("GET", f"/v2/apps{name}/versions/latest").status_code == 422


def test_fields_that_exclude_each_other_are_refused(marathon: Instance) -> None:
    """`AppUpdateReads` in Formats.scala."""
    name = fresh("exclusive")
    marathon.deploy({"id": name, **SLEEP, "instances": 0})
    for change, fields in (
        ({"uris": [], "fetch": []}, "uris and fetch fields"),
        ({"ports": [0], "portDefinitions": [{"port": 1}]}, "ports and port definitions"),
    ):
        answer = marathon.ask("PUT", f"/v2/apps{name}", change)
        assert answer.status_code == 400
        assert f"You cannot specify both {fields}" in answer.text


def test_optional_fields_of_containers_and_checks_have_no_defaults(marathon: Instance) -> None:
    docker = {"type": "DOCKER", "docker": {"image": "busybox"}}
    checks = [{"protocol": "TCP"}, {"protocol": "HTTP", "port": 80}]
    app = marathon.deploy({"id": fresh("shown"), **SLEEP, "instances": 0, "container": docker, "healthChecks": checks})
    assert not app["container"]["docker"].keys() & {"network", "portMappings"}
    tcp, http = app["healthChecks"]
    assert ("path" in tcp, tcp["portIndex"]) == (False, 0)
    assert (http["port"], http.keys() & {"path", "portIndex"}) == (80, set())


def test_a_post_extracts_only_archives_and_a_put_all_uris(marathon: Instance) -> None:
    name = fresh("fetched")
    uris = ["http://localhost/a.tar.gz", "http://localhost/b.txt"]
    app = marathon.deploy({"id": name, **SLEEP, "instances": 0, "uris": uris})
    assert [entry["extract"] for entry in app["fetch"]] == [True, False]
    assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"uris": uris[1:]}))
    assert marathon.app(name)["fetch"] == [{"uri": uris[1], "extract": True, "executable": False, "cache": False}]


def test_a_deployment_ends_when_the_readiness_check_succeeds(marathon: Instance) -> None:
    ports, checks = [{"port": 0, "name": "http-api"}], [{"path": "/up", "intervalSeconds": 2, "timeoutSeconds": 1}]
    app = marathon.deploy({"id": fresh("ready"), **SERVE, "portDefinitions": ports, "readinessChecks": checks})
    assert_is("App", app)
    (check,) = app["readinessChecks"]
    assert (check["path"], check["portName"], check["httpStatusCodesForReady"]) == ("/up", "http-api", [200])
    assert requests.get(address(app["tasks"][0]), timeout=5).ok
