"""Marathon's leader, info and events, and requests through a standby."""

import threading
from typing import Any

import pytest
from rehearsal_support.daemons import eventually
from rehearsal_support.marathons import SLEEP, Contract, Instance, assert_is, fresh

pytestmark = pytest.mark.long(part="variants")

Json = dict[str, Any]


@pytest.fixture
def standby(contract: Contract) -> Instance:
    if contract.standby is None:
        pytest.skip("the Marathon under test has no standby")
    return contract.standby


def test_info_has_the_fields_of_1_1_1(marathon: Instance) -> None:
    info = marathon.get("/v2/info")
    assert (info["name"], info["version"], info["elected"]) == ("marathon", "1.1.1", True)
    assert info["frameworkId"]
    assert info["leader"] == marathon.get("/v2/leader")["leader"]
    config = info["marathon_config"]
    assert (config["failover_timeout"], config["checkpoint"], config["ha"]) == (604800, True, True)
    assert config["task_launch_timeout"] == 300000
    assert info["zookeeper_config"]["zk"].startswith("zk://")
    assert info.keys() == {
        *("name", "version", "elected", "leader", "frameworkId", "marathon_config", "zookeeper_config"),
        *("event_subscriber", "http_config"),
    }, "buildref comes with 1.3"
    assert config.keys() >= {"features", "task_reservation_timeout"}
    assert "marathon_store_timeout" not in config


def test_ping_and_metrics_answer(marathon: Instance) -> None:
    answer = marathon.ask("GET", "/ping")
    assert (answer.status_code, answer.text.strip()) == (200, "pong")
    assert marathon.get("/metrics").keys() >= {"version", "gauges", "counters", "meters", "timers"}


# Through a standby


def test_answers_name_the_leader_and_the_standby(contract: Contract, standby: Instance) -> None:
    leader = f"http://{contract.leader.get('/v2/leader')['leader']}"
    answer, passed = contract.leader.ask("GET", "/v2/info"), standby.ask("GET", "/v2/info")
    assert answer.headers["X-Marathon-Leader"] == passed.headers["X-Marathon-Leader"] == leader
    assert "X-Marathon-Via" not in answer.headers
    assert passed.headers["X-Marathon-Via"].startswith("1.1 ")
    assert passed.json() == answer.json()


def test_writes_and_errors_pass_through_the_standby(marathon: Instance, standby: Instance) -> None:
    name = fresh("through")
    assert standby.ask("POST", "/v2/apps", {"id": name, **SLEEP}).status_code == 201
    marathon.running(name, 1)
    marathon.settle()
    answer = standby.ask("POST", "/v2/apps", {"id": name, **SLEEP})
    assert (answer.status_code, answer.json()) == (409, {"message": f"An app with id [{name}] already exists."})
    assert standby.ask("DELETE", f"/v2/apps{name}").status_code == 200


def test_events_pass_through_the_standby(marathon: Instance, standby: Instance) -> None:
    events: list[Json] = []
    name = fresh("proxied")

    def listen() -> None:
        with standby.events() as stream:
            for event in stream:
                events.append(event)
                if event.get("appId") == name:
                    return

    listener = threading.Thread(target=listen)
    listener.start()
    eventually(lambda: events, "the stream opens")
    marathon.deploy({"id": name, **SLEEP})
    listener.join(30)
    assert not listener.is_alive()
    assert events[0]["eventType"] == "event_stream_attached"


# Events


def test_events_without_their_media_type_are_refused(marathon: Instance) -> None:
    answer = marathon.ask("GET", "/v2/events")
    assert answer.status_code == 405
    assert answer.headers["Content-Type"].startswith("text/html")
    assert "HTTP method GET is not supported by this URL" in answer.text


def test_the_events_of_a_deployment(marathon: Instance) -> None:
    name = fresh("streamed")
    events: list[Json] = []
    with marathon.events() as stream:
        assert next(stream)["eventType"] == "event_stream_attached"
        created = marathon.ask("POST", "/v2/apps", {"id": name, **SLEEP}).json()
        for event in stream:
            events.append(event)
            if event["eventType"] == "deployment_success":
                break
    assert_is("Event", *events)
    kinds = {event["eventType"] for event in events}
    assert kinds >= {"api_post_event", "deployment_info", "deployment_step_success", "status_update_event"}
    assert all(event["timestamp"] for event in events)
    assert events[-1]["id"] == created["deployments"][0]["id"]
    running = next(event for event in events if event.get("taskStatus") == "TASK_RUNNING")
    (task,) = marathon.tasks(name)
    assert (running["appId"], running["taskId"]) == (name, task["id"])
    copied = ("host", "ports", "slaveId", "version")
    assert [running[key] for key in copied] == [task[key] for key in copied]
    info = next(event for event in events if event["eventType"] == "deployment_info")
    assert info["plan"]["id"] == events[-1]["id"]
    assert info["currentStep"]["actions"][0]["app"] == name
    assert [app["id"] for app in info["plan"]["target"]["apps"] if app["id"] == name] == [name]


def test_a_cancelled_deployment_is_an_event(marathon: Instance) -> None:
    too_big = {"id": fresh("cancelled"), "cmd": "true", "cpus": 1000}
    with marathon.events() as stream:
        next(stream)
        (deployment,) = marathon.ask("POST", "/v2/apps", too_big).json()["deployments"]
        marathon.ask("DELETE", f"/v2/deployments/{deployment['id']}", force="true")
        failed = next(event for event in stream if event["eventType"] == "deployment_failed")
    assert failed["id"] == deployment["id"]
