"""How the board reads each system, from recorded answers and from doubles."""

import json
import threading
from collections import deque
from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from runbook.cluster.cluster import Cluster
from runbook.engine.hosts import Hosts
from runbook.errors import EndpointUnreachable, HostUnreachable, UnexpectedAnswer
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.fact import Fetched
from runbook.pages.board import readers
from runbook.pages.board.health import ClusterReadings, node_states
from runbook.pages.board.rows import app_rows, container_rows, repository_rows, slave_rows, task_rows
from runbook.pages.board.sources import Reading
from runbook.pages.board.state import MarathonEvent, MarathonState, MesosState, RegistryState
from runbook.services.common.http.client import Answer
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.mesos.client import Masters, MesosMaster
from runbook.services.mesos.model import ClusterState, decode_answer
from runbook.services.zookeeper import questions
from tests.support.doubles.http_server import Loopback, Piece, Request, Silence, answer
from tests.support.doubles.marathon import marathon_site, site_of
from tests.support.doubles.registry import FakeRegistry
from tests.support.models.given_facts import on_hosts
from tests.support.recorded.docker import NO_DOCKER, with_a_task
from tests.support.recorded.mesos import text
from tests.support.recorded.zookeeper import recorded as text_of
from tests.support.recorded.zookeeper import site
from tests.support.samples.mesos_site import site as mesos_site

ENSEMBLE = site()
STATE = "one-node/master_state.json"


def mesos_of(content: bytes) -> MesosState:
    return MesosState(decode_answer(Answer("http://master/state", 200, {}, content), ClusterState))


def test_slaves_and_tasks_of_a_recorded_state() -> None:
    mesos = mesos_of(text(STATE).encode())
    ((_, host, state, cpus, memory, _, ports, tasks, _),) = slave_rows(mesos, {"198.51.100.154": "node1"})
    assert (host, state, cpus.text, ports.text, tasks) == ("node1", "active", "0.1 / 2", "1 / 699", 2)
    assert memory.text == "32 MB / 23,081 MB"
    rows = {row[1]: row for row in task_rows(mesos, {})}
    assert rows["dock"][4:7] == ("9010", "running", 1795550061.05472)


def test_a_slave_that_the_master_has_removed_has_a_row() -> None:
    endpoints = {"node1": "198.51.100.154:5051", "node2": "198.51.100.155:5051"}
    rows = slave_rows(mesos_of(text(STATE).encode()), {"198.51.100.154": "node1"}, endpoints)
    assert [row[1:3] for row in rows] == [("node1", "active"), ("node2", "not registered")]
    assert len(rows[0]) == len(rows[1])


def test_a_task_shows_when_its_predecessor_failed() -> None:
    content = json.loads(text(STATE))
    framework = content["frameworks"][0]
    framework["tasks"][0]["name"] = "fails"
    rows = task_rows(mesos_of(json.dumps(content).encode()), {})
    assert next(row for row in rows if row[1] == "fails")[7] == 1795550057.60797


def test_another_answer_is_refused() -> None:
    with pytest.raises(UnexpectedAnswer, match="does not answer as Mesos does"):
        mesos_of(b'{"hello": 1}')


@pytest.mark.parametrize(("status", "draining"), [(200, "draining"), (404, "active")])
def test_slaves_in_maintenance_are_draining(status: int, draining: str) -> None:
    machine = {"id": {"hostname": "198.51.100.154", "ip": "198.51.100.154"}}

    def reply(request: Request) -> Iterator[Piece]:
        match request.target:
            case "/metrics/snapshot":
                yield answer(200, {"master/elected": 1})
            case "/master/state":
                yield answer(200, text(STATE))
            case "/master/maintenance/status":
                yield answer(status, {"draining_machines": [machine]})

    with Loopback(reply) as server, Masters([MesosMaster(server.url)]) as masters:
        mesos = readers.mesos_state(masters)
    assert [row[2] for row in slave_rows(mesos, {})] == [draining]


def test_apps_and_the_reason_why_one_waits() -> None:
    mesos = mesos_of(text(STATE).encode())
    slaves = ClusterCapacity(mesos.cluster.slaves)
    app = {"id": "/web", "cpus": 1, "mem": 32}
    assert readers.reason_to_wait(app, [], slaves).startswith("waits for an offer: room on")
    reason = readers.reason_to_wait({**app, "cpus": 64}, [], slaves)
    assert reason == "none of 1 slave has room: cpus on 1"
    with marathon_site() as (site, fake), Marathon.of(site) as marathon:
        fake.put({"id": "/web", "instances": 2})
        state = readers.marathon_state(marathon, lambda: mesos)
    ((_, name, word, *counts, _, _),) = app_rows(state)
    assert (name, word, counts) == ("/web", "running", [2, 2, None])


def test_events_arrive_one_by_one_and_closing_ends_the_stream() -> None:
    event = {"eventType": "status_update_event", "timestamp": "2016-05-31T07:32:16.123Z", "appId": "/web"}
    content = json.dumps({**event, "taskStatus": "TASK_FAILED", "host": "node1"})

    def reply(request: Request) -> Iterator[Piece]:
        assert request.headers["accept"] == "text/event-stream"
        yield b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n"
        yield f"event: status_update_event\r\ndata: {content}\r\n\r\n".encode()
        yield Silence()

    published: list[tuple[MarathonEvent, ...]] = []
    arrived, ended = threading.Event(), threading.Event()

    def publish(events: Any) -> None:
        published.append(events)
        if events:
            arrived.set()

    def read(marathon: Marathon) -> None:
        readers.marathon_events(marathon, publish, deque())
        ended.set()

    with Loopback(reply) as server:
        marathon = Marathon({"node1": server.url})
        thread = threading.Thread(target=read, args=[marathon])
        thread.start()
        assert arrived.wait(10)
        marathon.close()
        assert ended.wait(10)
        thread.join()
    (found,) = published[-1]
    assert (found.kind, found.app, found.text) == ("status update", "/web", "failed · node1")


def test_members_of_the_ensemble_and_the_states_of_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    def ask(address: str, port: int, word: str) -> str:
        if address.endswith("3"):
            raise EndpointUnreachable("node3 does not listen", "start it") from ConnectionRefusedError()
        return text_of(f"zookeeper-3.4.6/leader.{word}.txt")

    monkeypatch.setattr(questions, "four_letter_word", ask)
    found = questions.monitored_members(Cluster(ENSEMBLE))
    leader = found[0]
    assert (leader.mode, leader.count("outstanding_requests"), leader.count("watch_count")) == ("leader", 0, 88)
    states = node_states(ENSEMBLE, ClusterReadings(zookeeper=Reading(found, 1.0)))
    assert [states[host.name, "zookeeper"] for host in ENSEMBLE.hosts] == ["leader", "leader", "no answer"]


def test_earlier_states_are_not_shown_while_their_source_fails() -> None:
    parameters = site_of(9)
    leader = InstanceView("node1", "a:8080", leader="a:8080")
    reading = Reading(cast(MarathonState, SimpleNamespace(instances=[leader])), 1.0)
    assert node_states(parameters, ClusterReadings(marathon=reading))["node1", "marathon"] == "leader"
    failing = replace(reading, error=EndpointUnreachable("no instance answers", "start one"))
    assert node_states(parameters, ClusterReadings(marathon=failing))["node1", "marathon"] == "unknown"


def test_containers_of_each_host(monkeypatch: pytest.MonkeyPatch) -> None:
    answers = {
        "node1": with_a_task(),
        "node2": NO_DOCKER,
        "node3": {RunningContainers: Fetched(124)},
        "node4": Unknown("no route", HostUnreachable("no route")),
    }
    on_hosts(monkeypatch, answers.get)
    containers = readers.docker_containers(Hosts.of(mesos_site(slaves=4)))
    hung = "Docker did not answer within 30 s"
    assert containers.errors == {"node2": "not installed", "node3": hung, "node4": "no route"}
    assert containers.unreachable == {"node4"}
    rows = container_rows(containers)
    assert rows
    assert {row[1] for row in rows} == {"node1"}


def test_repositories_are_listed_before_their_images_are_read() -> None:
    registry = FakeRegistry(["empty"])
    registry.push("web/shop", "1.0", "base", "one")
    registry.push("web/shop", "1.1", "base", "two")
    published: list[RegistryState] = []
    readers.registry_repositories(registry, published.append)
    assert [row[2] for row in repository_rows(published[0])] == [None, None]
    empty, shop = repository_rows(published[-1])
    assert empty[1:4] == ("empty", 0, 0)
    assert shop[1:4] == ("web/shop", 2, 12_000)


@pytest.mark.parametrize(("used", "shown"), [(1072, "1,072 MB / 1,536 MB"), (1024, "1 GB / 1.5 GB")])
def test_both_amounts_of_a_share_have_one_unit(used: int, shown: str) -> None:
    state = json.loads(text(STATE))
    state["slaves"][0]["resources"]["mem"], state["slaves"][0]["used_resources"]["mem"] = 1536, used
    (row,) = slave_rows(mesos_of(json.dumps(state).encode()), {})
    assert row[4].text == shown


def test_a_later_reading_of_the_registry_is_published_whole() -> None:
    registry = FakeRegistry()
    registry.push("web/shop", "1.0", "base")
    published: list[RegistryState] = []
    readers.registry_repositories(registry, published.append, gradually=False)
    assert [[item.tags for item in state] for state in published] == [[1]]
