"""Mesos' scheduler HTTP API, compared with a recorded conversation, and beyond what that shows."""

import time
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlsplit

import pytest
from rehearsal_support.clusters import Cluster, Workload, is_roomy
from rehearsal_support.framework import Framework, post, task
from rehearsal_support.recordings import CONVERSATION
from rehearsal_support.shapes import Shape

Json = dict[str, Any]


def differences(framework: Framework, kind: str) -> list[str]:
    """Return how the events of this kind differ in shape from the recorded ones."""
    events = [entry["event"] for entry in CONVERSATION if "event" in entry]
    shape = Shape.of(event for event in events if event["type"] == kind)
    return [text for event in framework.events if event["type"] == kind for text in shape.differences(event)]


@pytest.fixture
def framework(cluster: Cluster) -> Iterator[Framework]:
    with Framework(cluster.leader) as framework:
        yield framework


def unique(name: str) -> str:
    return f"{name}.{time.time():.3f}"


def ports(offer: Json) -> list[int]:
    ranges = (resource["ranges"]["range"] for resource in offer["resources"] if resource["name"] == "ports")
    return [port for pairs in ranges for pair in pairs for port in range(pair["begin"], pair["end"] + 1)]


def test_a_subscription_is_answered_as_recorded(framework: Framework) -> None:
    headers = next(entry["response"]["headers"] for entry in CONVERSATION if "response" in entry)
    assert framework.headers.keys() == {name.lower() for name in headers}
    assert framework.headers["transfer-encoding"] == "chunked"
    assert framework.headers["content-type"] == headers["Content-Type"]
    framework.wait("HEARTBEAT")
    framework.offer(is_roomy)
    assert framework.events[0]["type"] == "SUBSCRIBED"  # the first HEARTBEAT and OFFERS come in either order
    assert framework.id
    assert framework.id.rpartition("-")[2].isdigit()
    for kind in ("SUBSCRIBED", "HEARTBEAT", "OFFERS"):
        assert differences(framework, kind) == []


@pytest.mark.long(part="variants")
def test_a_task_runs_from_its_offer_to_its_acknowledged_end(framework: Framework) -> None:
    offer = framework.offer(is_roomy)
    port = ports(offer)[0]
    name = unique("killed")
    since = len(framework.events)
    framework.launch(offer, task(name, "sleep 1000", ports=(port,)))
    running = framework.status(name, "TASK_RUNNING")
    assert running["source"] == "SOURCE_EXECUTOR"
    assert running["executor_id"] == running["task_id"] == {"value": name}
    rest = framework.offer(lambda other: other["agent_id"] == offer["agent_id"], since=since)
    assert port not in ports(rest)
    framework.call("KILL", kill={"task_id": {"value": name}})
    killed = framework.status(name, "TASK_KILLED")
    assert killed["message"] == "Command terminated with signal Terminated"
    assert differences(framework, "UPDATE") == []


@pytest.mark.long(part="variants")
def test_the_exit_status_of_a_command_decides_the_state(framework: Framework) -> None:
    offer = framework.offer(is_roomy)
    names = [unique(end) for end in ("fails", "finishes", "signalled")]
    framework.launch(offer, task(names[0], "exit 3"), task(names[1], "true"), task(names[2], "kill -SEGV $$"))
    assert framework.status(names[0], "TASK_FAILED")["message"] == "Command exited with status 3"
    assert framework.status(names[1], "TASK_FINISHED")["message"] == "Command exited with status 0"
    assert framework.status(names[2], "TASK_FAILED")["message"].startswith("Command terminated with signal")


@pytest.mark.long(part="variants")
def test_a_command_has_its_ports_and_sandbox_in_the_environment(framework: Framework) -> None:
    offer = framework.offer(is_roomy)
    port = ports(offer)[0]
    name = unique("environment")
    conditions = [
        "test $PORT = $PORT0",
        f"test $PORT = {port}",
        "test $PWD = $MESOS_SANDBOX",
        "test -n $MESOS_SLAVE_ID",
    ]
    framework.launch(offer, task(name, " && ".join(conditions), ports=(port,)))
    framework.status(name, "TASK_FINISHED")


@pytest.mark.long(part="variants")
def test_reconciliation_sends_the_latest_state(framework: Framework, workload: Workload) -> None:
    offer = framework.offer(is_roomy)
    name = unique("reconciled")
    framework.launch(offer, task(name, "sleep 1000"))
    framework.status(name, "TASK_RUNNING")
    for tasks in ([], [{"task_id": {"value": name}, "agent_id": offer["agent_id"]}]):
        since = len(framework.events)
        framework.call("RECONCILE", reconcile={"tasks": tasks})
        status = framework.wait("UPDATE", since=since)["status"]
        assert (status["task_id"]["value"], status["state"]) == (name, "TASK_RUNNING")
        assert (status["reason"], status["source"]) == ("REASON_RECONCILIATION", "SOURCE_MASTER")
        assert status["message"] == "Reconciliation: Latest task state"
        assert "uuid" not in status
    unknown = {"task_id": {"value": "unknown"}}
    for kind, content in (("RECONCILE", {"tasks": [unknown]}), ("KILL", unknown)):
        since = len(framework.events)
        framework.call(kind, **{kind.lower(): content})
        status = framework.wait("UPDATE", since=since)["status"]
        assert (status["state"], status["message"]) == ("TASK_LOST", "Reconciliation: Task is unknown")
    assert differences(framework, "UPDATE") == []


@pytest.mark.long(part="variants")
def test_declined_resources_are_offered_after_the_filter_or_revive(framework: Framework) -> None:
    offer = framework.offer(is_roomy)

    def is_declined(other: Json) -> bool:
        """Whether it has the same resources. A slave on which other tasks end meanwhile offers more."""
        return bool(other["agent_id"] == offer["agent_id"] and other["resources"] == offer["resources"])

    since = len(framework.events)
    framework.call("DECLINE", decline={"offer_ids": [offer["id"]], "filters": {"refuse_seconds": 3600}})
    with pytest.raises(AssertionError, match="no such OFFERS"):
        framework.wait(
            "OFFERS", lambda offers: any(map(is_declined, offers.get("offers", ()))), since=since, seconds=1.5
        )
    framework.call("REVIVE")
    revived = framework.offer(lambda other: other["agent_id"] == offer["agent_id"], since=since)
    since = len(framework.events)
    framework.call("DECLINE", decline={"offer_ids": [revived["id"]], "filters": {"refuse_seconds": 0.5}})
    framework.offer(lambda other: other["agent_id"] == offer["agent_id"], since=since)


@pytest.mark.long(part="variants")
def test_an_offer_can_be_used_once(framework: Framework) -> None:
    offer = framework.offer(is_roomy)
    framework.call("DECLINE", decline={"offer_ids": [offer["id"]]})
    framework.launch(offer, task("late", "true"))
    status = framework.status("late", "TASK_LOST")
    assert status["reason"] == "REASON_INVALID_OFFERS"
    assert status["message"] == f"Task launched with invalid offers: Offer {offer['id']['value']} is no longer valid"


@pytest.mark.long(part="variants")
def test_a_task_that_exceeds_its_offer_is_an_error(framework: Framework) -> None:
    offer = framework.offer(is_roomy)
    info = task("huge", "true")
    info["resources"][0]["scalar"]["value"] = 10000
    framework.launch(offer, info)
    status = framework.status("huge", "TASK_ERROR")
    assert status["reason"] == "REASON_TASK_INVALID"
    assert status["message"].startswith("Task uses more resources cpus(*):10000; mem(*):32 than available")


@pytest.mark.long(part="variants")
def test_a_framework_that_subscribes_again_keeps_its_id_and_tasks(cluster: Cluster) -> None:
    name = unique("survives")
    with Framework(cluster.leader, name="first", stays=True) as first:
        first.launch(first.offer(is_roomy), task(name, "sleep 1000"))
        first.status(name, "TASK_RUNNING")
        with Framework(cluster.leader, framework_id=first.id, name="first") as second:
            assert second.id == first.id
            assert first.wait("ERROR")["message"] == "Framework failed over"
            first.wait_for_end()
            second.call("RECONCILE", reconcile={"tasks": []})
            assert second.wait("UPDATE")["status"]["task_id"]["value"] == name
    with Framework(cluster.leader, framework_id=first.id) as third:
        assert third.wait("ERROR")["message"] == "Framework has been removed"
        third.wait_for_end()


@pytest.mark.long(part="variants")
def test_a_status_is_sent_again_until_it_is_acknowledged(framework: Framework) -> None:
    name = unique("again")
    framework.launch(framework.offer(is_roomy), task(name, "sleep 1000"))
    first = framework.wait("UPDATE", lambda update: update["status"]["task_id"]["value"] == name)["status"]
    since = len(framework.events)
    assert framework.wait("UPDATE", since=since, seconds=20)["status"] == first


@pytest.mark.long(part="variants")
def test_calls_need_the_id_of_the_current_stream(framework: Framework) -> None:
    call = {"type": "REVIVE", "framework_id": {"value": framework.id}}
    status, text, headers = post(framework.address, call)
    assert (status, text) == (400, "All non-subscribe calls should include the 'Mesos-Stream-Id' header")
    assert "content-type" not in headers
    status, text, _ = post(framework.address, call, Mesos_Stream_Id="another")
    assert status == 400
    assert text.startswith("The stream ID included in this request didn't match the stream ID")


@pytest.mark.long(part="variants")
def test_a_standby_redirects_subscriptions_to_the_leader(cluster: Cluster) -> None:
    if cluster.standby is None:
        pytest.skip("the cluster under test has a single master")
    call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": {"user": "root", "name": "x"}}}
    status, _, headers = post(urlsplit(cluster.standby).netloc, call)
    leader = cluster.leader_json("/state")
    assert status == 307
    assert urlsplit(headers["location"]).netloc == f"{leader['hostname']}:{leader['pid'].rpartition(':')[2]}"
