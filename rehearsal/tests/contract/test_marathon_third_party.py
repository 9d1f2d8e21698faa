"""`marathon` from PyPI, a client library of another project, works with Marathon and so with its double."""

import collections
import collections.abc
import threading
from collections.abc import Iterator, Set
from typing import Any

import pytest
from marathon import MarathonApp, MarathonClient, NotFoundError
from marathon.exceptions import ConflictError, MarathonHttpError
from marathon.models.app import MarathonHealthCheck, MarathonUpgradeStrategy
from marathon.models.container import MarathonContainer
from marathon.models.events import MarathonDeploymentSuccess, MarathonEvent, MarathonStatusUpdateEvent
from rehearsal_support.daemons import eventually
from rehearsal_support.marathons import SERVER, Contract, Instance, fresh

pytestmark = pytest.mark.long(part="variants")


@pytest.fixture
def client(contract: Contract, marathon: Instance, monkeypatch: pytest.MonkeyPatch) -> Iterator[MarathonClient]:
    """A client that knows all instances. It needs `collections.Iterable`, which Python 3.10 removed."""
    monkeypatch.setattr(collections, "Iterable", collections.abc.Iterable, raising=False)
    client = MarathonClient([instance.url for instance in (contract.standby, contract.leader) if instance])
    yield client
    client.session.close()
    client.sse_session.close()


def settle(client: MarathonClient) -> None:
    eventually(lambda: client.list_deployments() == [], "all deployments end")


def await_tasks(client: MarathonClient, name: str, count: int, replaced: Set[str] = frozenset()) -> set[str]:
    """Wait for `count` running tasks, none of them in `replaced`, and the end of their deployment. Return their ids.

    Marathon 1.1.1 answers a change before it lists the deployment, so an empty list alone proves nothing.
    """

    def find() -> set[str] | None:
        tasks = client.list_tasks(name)
        ids = {task.id for task in tasks}
        return ids if len(ids) == count and all(task.started_at for task in tasks) and not ids & replaced else None

    ids = eventually(find, f"{count} tasks of {name} run")
    settle(client)
    return ids


def test_an_app_from_its_creation_to_its_deletion(client: MarathonClient) -> None:
    name = fresh("theirs")
    check = MarathonHealthCheck(protocol="TCP", grace_period_seconds=20, interval_seconds=1, port_index=0)
    app = MarathonApp(
        cmd=SERVER,
        cpus=0.01,
        mem=16,
        instances=2,
        constraints=[("hostname", "UNIQUE")],
        health_checks=[check],
        labels={"team": "a"},
        upgrade_strategy=MarathonUpgradeStrategy(minimum_health_capacity=0.5, maximum_over_capacity=0.5),
    )
    created = client.create_app(name, app)
    assert (created.id, created.instances, created.constraints[0].operator) == (name, 2, "UNIQUE")
    (deployment,) = [deployment for deployment in client.list_deployments() if name in deployment.affected_apps]
    assert deployment.total_steps == 2
    settle(client)
    current = client.get_app(name, embed_tasks=True)
    assert (current.tasks_running, current.tasks_healthy, current.health_checks[0].protocol) == (2, 2, "TCP")
    tasks = client.list_tasks(name)
    assert {task.id for task in tasks} == {task.id for task in current.tasks}
    assert all(task.started_at >= task.staged_at and task.health_check_results[0].alive for task in tasks)
    assert name in [endpoint.app_id for endpoint in client.list_endpoints()]
    assert [app.id for app in client.list_apps(app_id=name, label="team==a")] == [name]
    assert client.list_apps(app_id=name, label="team==b") == []
    (version,) = client.list_versions(name)
    assert client.get_version(name, version).cmd == SERVER
    assert client.kill_task(name, tasks[0].id).id == tasks[0].id
    eventually(lambda: tasks[0].id not in [task.id for task in client.list_tasks(name)], "the killed task ends")
    eventually(lambda: client.get_app(name).tasks_healthy == 2, "it is replaced, and the app is no longer locked")
    assert client.kill_given_tasks([tasks[1].id], scale=True)
    settle(client)
    assert client.get_app(name).instances == 1
    assert client.delete_app(name)["deploymentId"]
    settle(client)
    with pytest.raises(NotFoundError):
        client.get_app(name)


def test_scaling_updating_restarting_and_going_back(client: MarathonClient) -> None:
    name = fresh("scaled")
    client.create_app(name, MarathonApp(cmd="exec sleep 1000", cpus=0.01, mem=16))
    first = await_tasks(client, name, 1)
    client.scale_app(name, delta=2)
    assert first < await_tasks(client, name, 3)
    assert client.get_app(name).tasks_running == 3
    client.scale_app(name, instances=1)
    tasks = await_tasks(client, name, 1)
    version = client.get_app(name).version
    client.update_app(name, MarathonApp(env={"A": "1"}))
    tasks = await_tasks(client, name, 1, replaced=tasks)
    assert client.get_app(name).env == {"A": "1"}
    client.rollback_app(name, version)
    tasks = await_tasks(client, name, 1, replaced=tasks)
    assert client.get_app(name).env == {}
    client.restart_app(name)
    await_tasks(client, name, 1, replaced=tasks)


def test_a_docker_app_keeps_its_ports_and_volumes(client: MarathonClient) -> None:
    name = fresh("docked")
    container: Any = MarathonContainer.from_json(
        {
            "docker": {
                "image": "nowhere/none:1",
                "network": "BRIDGE",
                "portMappings": [{"containerPort": 3306, "hostPort": 0}],
            },
            "volumes": [{"containerPath": "/data", "hostPath": "/tmp", "mode": "RW"}],
        }
    )
    client.create_app(name, MarathonApp(container=container, cpus=0.01, mem=16, instances=0))
    settle(client)
    app = client.get_app(name)
    (mapping,) = app.container.docker.port_mappings
    assert (mapping.container_port, mapping.service_port) == (3306, app.ports[0])
    assert app.container.volumes[0].host_path == "/tmp"


def test_conflicts_queue_and_deployments(client: MarathonClient) -> None:
    name = fresh("stuck")
    client.create_app(name, MarathonApp(cmd="sleep 1", cpus=1000))
    with pytest.raises(ConflictError, match="already exists"):
        client.create_app(name, MarathonApp(cmd="sleep 1"))
    with pytest.raises(ConflictError, match="locked by one or more deployments"):
        client.scale_app(name, instances=2)
    with pytest.raises(MarathonHttpError, match="Object is not valid"):
        client.create_app(fresh("empty"), MarathonApp())
    item = eventually(lambda: [item for item in client.list_queue() if item.app.id == name], "the app waits")[0]
    assert (item.count, item.delay.overdue) == (1, True)
    client.reset_delay(name.lstrip("/"))
    (deployment,) = client.get_app(name, embed_deployments=True).deployments
    assert client.delete_deployment(deployment.id)["deploymentId"] != deployment.id
    settle(client)
    assert client.list_apps(app_id=name) == []


def test_leader_info_and_metrics(client: MarathonClient) -> None:
    info = client.get_info()
    assert (info.version, info.elected, info.leader) == ("1.1.1", True, client.get_leader()["leader"])
    assert info.marathon_config.failover_timeout == 604800
    assert client.ping().strip() == b"pong"
    assert "gauges" in client.get_metrics()


def test_the_client_reads_the_event_stream(client: MarathonClient, contract: Contract) -> None:
    """It reads 512 bytes at a time, so an event may wait for the next ones: deleting the app creates enough."""
    name = fresh("streamed")
    events: list[MarathonEvent] = []

    def listen() -> None:
        for event in client.event_stream():
            events.append(event)
            if isinstance(event, MarathonDeploymentSuccess):
                return

    listener = threading.Thread(target=listen)
    with contract.leader.events("event_stream_attached") as attached:
        next(attached)
        listener.start()
        next(attached)
    client.create_app(name, MarathonApp(cmd="exec sleep 1000", cpus=0.01, mem=16))
    settle(client)
    client.delete_app(name)
    listener.join(30)
    assert not listener.is_alive()
    running = [event for event in events if isinstance(event, MarathonStatusUpdateEvent)]
    assert [(event.app_id, event.task_status) for event in running] == [(name, "TASK_RUNNING")]
