"""Marathon's REST API for deployments, tasks and the queue."""

from typing import Any

import pytest
import requests
from rehearsal_support.daemons import eventually
from rehearsal_support.marathons import SERVE, SLEEP, Instance, assert_deployed, assert_is, fresh

pytestmark = pytest.mark.long(part="variants")

Json = dict[str, Any]
LOCKED = (
    "App is locked by one or more deployments. Override with the option '?force=true'. "
    "View details at '/v2/deployments/<DEPLOYMENT_ID>'."
)
TOO_BIG = {"cmd": "sleep 1", "cpus": 1000}
"""An app that fits on no slave, so its deployment does not end by itself."""


def assert_locked(answer: requests.Response, deployment: str) -> None:
    assert answer.status_code == 409
    assert answer.json() == {"message": LOCKED, "deployments": [{"id": deployment}]}


# Scaling, restarting and killing


def test_scaling_keeps_the_remaining_tasks(marathon: Instance) -> None:
    name = fresh("scaling")
    (first,) = marathon.deploy({"id": name, **SLEEP})["tasks"]
    assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"instances": 3}))
    marathon.settle()
    assert first["id"] in [task["id"] for task in marathon.running(name, 3)]
    assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"instances": 1}))
    marathon.settle()
    assert [task["id"] for task in marathon.running(name, 1)] == [first["id"]]


def test_a_restart_replaces_all_tasks(marathon: Instance) -> None:
    name = fresh("restarted")
    before = marathon.deploy({"id": name, **SLEEP, "instances": 2})
    assert_deployed(marathon.ask("POST", f"/v2/apps{name}/restart"))
    marathon.settle()
    after = marathon.running(name, 2)
    assert not {task["id"] for task in before["tasks"]} & {task["id"] for task in after}
    app = marathon.app(name)
    assert {task["version"] for task in after} == {app["version"]}
    assert app["versionInfo"] == {"lastScalingAt": app["version"], "lastConfigChangeAt": before["version"]}


def test_a_killed_task_is_replaced(marathon: Instance) -> None:
    name = fresh("killed")
    (task,) = marathon.deploy({"id": name, **SLEEP})["tasks"]
    answer = marathon.ask("DELETE", f"/v2/apps{name}/tasks/{task['id']}")
    assert answer.status_code == 200
    assert answer.json()["task"]["id"] == task["id"]
    assert not answer.json()["task"].keys() & {"appId", "servicePorts", "healthCheckResults"}
    eventually(lambda: task["id"] not in marathon.ids(name), "the task ends")
    marathon.running(name, 1)


def test_killing_with_scale_reduces_the_instances(marathon: Instance) -> None:
    name = fresh("shrinking")
    first, *others = (task["id"] for task in marathon.deploy({"id": name, **SLEEP, "instances": 3})["tasks"])
    assert_deployed(marathon.ask("DELETE", f"/v2/apps{name}/tasks/{first}", scale="true"))
    marathon.settle()
    assert {task["id"] for task in marathon.running(name, 2)} == {*others}
    assert marathon.app(name)["instances"] == 2
    answer = marathon.ask("DELETE", f"/v2/apps{name}/tasks", scale="false")
    assert {task["id"] for task in answer.json()["tasks"]} == {*others}
    eventually(lambda: not {*others} & marathon.ids(name), "all old tasks end")
    kept, condemned = marathon.running(name, 2)
    assert_deployed(marathon.ask("POST", "/v2/tasks/delete", {"ids": [condemned["id"]]}, scale="true"))
    marathon.settle()
    assert [task["id"] for task in marathon.running(name, 1)] == [kept["id"]]
    assert_deployed(marathon.ask("DELETE", f"/v2/apps{name}/tasks", scale="true"))
    marathon.settle()
    assert (marathon.app(name)["instances"], marathon.tasks(name)) == (0, [])


def test_killing_an_unknown_task(marathon: Instance) -> None:
    """With `scale`, 404 names the app if it has no task at all. Otherwise there is an empty deployment."""
    empty, name = fresh("empty"), fresh("one")
    marathon.deploy({"id": empty, **SLEEP, "instances": 0})
    (task,) = marathon.deploy({"id": name, **SLEEP})["tasks"]
    answer = marathon.ask("DELETE", f"/v2/apps{empty}/tasks/not-existing")
    assert (answer.status_code, answer.json()) == (404, {"message": "Task 'not-existing' does not exist"})
    answer = marathon.ask("DELETE", f"/v2/apps{empty}/tasks", scale="true")
    assert (answer.status_code, answer.json()) == (404, {"message": f"App '{empty}' does not exist"})
    assert_deployed(marathon.ask("DELETE", f"/v2/apps{name}/tasks/not-existing", scale="true"))
    assert_deployed(marathon.ask("POST", "/v2/tasks/delete", {"ids": ["not.existing"]}, scale="true"))
    marathon.settle()
    assert [known["id"] for known in marathon.running(name, 1)] == [task["id"]]
    for method, path in (("DELETE", f"/v2/apps{name}/tasks"), ("POST", "/v2/tasks/delete")):
        answer = marathon.ask(method, path, {"ids": [task["id"]]}, scale="true", wipe="true")
        message = "You cannot use scale and wipe at the same time."
        assert (answer.status_code, answer.json()) == (400, {"message": message})


def test_an_unknown_status_selects_all_tasks(marathon: Instance) -> None:
    (task,) = marathon.deploy({"id": fresh("status"), **SLEEP})["tasks"]
    assert task["id"] in [known["id"] for known in marathon.get("/v2/tasks", status="odd")["tasks"]]
    assert task["id"] not in [known["id"] for known in marathon.get("/v2/tasks", status="staging")["tasks"]]


def test_tasks_of_a_locked_app_are_not_killed(marathon: Instance) -> None:
    """`KillTasks` needs the app's lock (MarathonSchedulerActor.scala), but the answer is 200."""
    name = fresh("held")
    (task,) = marathon.deploy({"id": name, **SLEEP})["tasks"]
    deployment = assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"cpus": 1000}))["deploymentId"]
    answers = [
        marathon.ask("DELETE", f"/v2/apps{name}/tasks/{task['id']}"),
        marathon.ask("DELETE", f"/v2/apps{name}/tasks"),
        marathon.ask("POST", "/v2/tasks/delete", {"ids": [task["id"]]}),
    ]
    assert [answer.status_code for answer in answers] == [200] * 3
    (shown,) = answers[2].json()["tasks"]
    assert (shown["id"], shown["appId"]) == (task["id"], name)
    assert marathon.ask("DELETE", f"/v2/deployments/{deployment}", force="true").status_code == 202
    marathon.settle()
    assert [known["id"] for known in marathon.running(name, 1)] == [task["id"]]


# Deployments


def test_a_running_deployment_shows_its_steps(marathon: Instance) -> None:
    name = fresh("stuck")
    created = marathon.ask("POST", "/v2/apps", {"id": name, **TOO_BIG}).json()

    def scaling() -> Json | None:
        deployments = [known for known in marathon.get("/v2/deployments") if known["affectedApps"] == [name]]
        return deployments[0] if deployments and deployments[0]["currentStep"] == 2 else None

    deployment = eventually(scaling, "the app is started, and scaled next")
    assert_is("Deployment", deployment)
    start, scale = ({"type": action, "app": name} for action in ("StartApplication", "ScaleApplication"))
    assert deployment == {
        "id": created["deployments"][0]["id"],
        "version": created["version"],
        "affectedApps": [name],
        "steps": [{"actions": [start]}, {"actions": [scale]}],
        "currentActions": [{"action": "ScaleApplication", "app": name, "readinessCheckResults": []}],
        "currentStep": 2,
        "totalSteps": 2,
    }
    assert marathon.app(name)["deployments"] == [{"id": deployment["id"]}]


def test_a_deployment_locks_its_app_unless_forced(marathon: Instance) -> None:
    name = fresh("locked")
    (first,) = marathon.ask("POST", "/v2/apps", {"id": name, **TOO_BIG}).json()["deployments"]
    assert_locked(marathon.ask("PUT", f"/v2/apps{name}", SLEEP), first["id"])
    assert_locked(marathon.ask("POST", f"/v2/apps{name}/restart"), first["id"])
    assert_locked(marathon.ask("DELETE", f"/v2/apps{name}", force="false"), first["id"])
    exists = marathon.ask("POST", "/v2/apps", {"id": name, **SLEEP})
    assert (exists.status_code, exists.json()) == (409, {"message": f"An app with id [{name}] already exists."})
    second = assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", SLEEP, force="true"))
    assert first["id"] not in [deployment["id"] for deployment in marathon.get("/v2/deployments")]
    marathon.settle()
    assert [task["version"] for task in marathon.running(name, 1)] == [second["version"]]


def test_a_delete_is_forced_by_default(marathon: Instance) -> None:
    name = fresh("deleted")
    marathon.ask("POST", "/v2/apps", {"id": name, **TOO_BIG})
    assert_deployed(marathon.ask("DELETE", f"/v2/apps{name}"))
    marathon.settle()


def test_cancelling_a_deployment_restores_the_app(marathon: Instance) -> None:
    name = fresh("rolled-back")
    before = marathon.deploy({"id": name, **SLEEP})
    deployment = assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"cpus": 1000}))["deploymentId"]
    rollback = assert_deployed(marathon.ask("DELETE", f"/v2/deployments/{deployment}"))
    assert rollback["deploymentId"] != deployment
    marathon.settle()
    assert marathon.app(name)["cpus"] == before["cpus"]
    marathon.running(name, 1)


def test_cancelling_the_creation_of_an_app_deletes_it(marathon: Instance) -> None:
    name = fresh("never")
    (deployment,) = marathon.ask("POST", "/v2/apps", {"id": name, **TOO_BIG}).json()["deployments"]
    assert_deployed(marathon.ask("DELETE", f"/v2/deployments/{deployment['id']}"))
    marathon.settle()
    assert marathon.ask("GET", f"/v2/apps{name}").status_code == 404


def test_a_forced_cancellation_does_not_restore_the_app(marathon: Instance) -> None:
    name = fresh("abandoned")
    (deployment,) = marathon.ask("POST", "/v2/apps", {"id": name, **TOO_BIG}).json()["deployments"]
    answer = marathon.ask("DELETE", f"/v2/deployments/{deployment['id']}", force="true")
    assert (answer.status_code, answer.text) == (202, "")
    eventually(lambda: marathon.get("/v2/deployments") == [], "the deployment is gone")
    assert marathon.app(name)["cpus"] == 1000


# The queue


def test_the_queue_shows_apps_that_fit_nowhere(marathon: Instance) -> None:
    name = fresh("waiting")
    marathon.ask("POST", "/v2/apps", {"id": name, **TOO_BIG, "instances": 2})
    (item,) = eventually(lambda: queued(marathon, name), "the app waits")
    assert_is("QueueItem", item)
    assert (item["count"], item["app"]["cpus"]) == (2, 1000)
    assert item["delay"] == {"timeLeftSeconds": 0, "overdue": True}
    assert marathon.ask("DELETE", f"/v2/queue{name}/delay").status_code == 204


def queued(marathon: Instance, name: str) -> list[Json]:
    return [item for item in marathon.get("/v2/queue")["queue"] if item["app"]["id"] == name]


def test_each_failure_increases_the_delay_of_an_app(marathon: Instance) -> None:
    name = fresh("failing")
    failing = {"cmd": "exit 3", "cpus": 0.01, "mem": 16, "backoffSeconds": 1, "backoffFactor": 100}
    marathon.ask("POST", "/v2/apps", {"id": name, **failing})

    def long_delay() -> Json | None:
        items = queued(marathon, name)
        return items[0]["delay"] if items and items[0]["delay"]["timeLeftSeconds"] > 60 else None

    delay = eventually(long_delay, "the second failure multiplies the delay")
    assert delay["overdue"] is False
    failure = marathon.app(name)["lastTaskFailure"]
    assert (failure["appId"], failure["state"]) == (name, "TASK_FAILED")
    assert failure["message"] == "Command exited with status 3"
    assert failure.keys() >= {"host", "taskId", "timestamp", "version", "slaveId"}
    assert marathon.ask("DELETE", f"/v2/queue{name}/delay").status_code == 204
    eventually(
        lambda: marathon.app(name).get("lastTaskFailure", failure)["taskId"] != failure["taskId"],
        "without a delay it is started again, and fails",
    )


def test_a_crashed_task_is_replaced(marathon: Instance) -> None:
    name = fresh("crashing")
    (task,) = marathon.deploy({"id": name, **SERVE, "cmd": "sleep 2; exit 1"})["tasks"]
    eventually(
        lambda: [known for known in marathon.tasks(name) if known["startedAt"] and known["id"] != task["id"]],
        "another task runs",
    )
    assert marathon.app(name)["lastTaskFailure"]["taskId"] == task["id"]
