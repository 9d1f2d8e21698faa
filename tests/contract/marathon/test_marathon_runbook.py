"""The runbook's own client and steps with Marathon: requests are accepted, and answers are understood."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from kazoo.client import KazooClient
from rehearsal_support.daemons import eventually
from rehearsal_support.marathons import SERVE, SLEEP, Contract, Instance, Marathons, fresh

from runbook._util.concurrency import poll
from runbook.cluster.cluster import Cluster
from runbook.errors import AppInvalid, AppLocked, DeploymentFailed, NotFound, RequestMalformed
from runbook.services.marathon.apps import deployments
from runbook.services.marathon.apps.deployments import Progress, follow
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.questions import stored_state
from runbook.services.marathon.tables import apps_table, tasks_table
from runbook.services.mesos.client import MesosMaster
from runbook.site import Site
from tests.support.samples.capacity import capacity_of

Json = dict[str, Any]


@pytest.fixture
def client(contract: Contract, marathon: Instance) -> Iterator[Marathon]:
    instances = {"leader": contract.leader.url}
    if contract.standby is not None:
        instances = {"standby": contract.standby.url, **instances}
    with Marathon(instances) as client:
        yield client


def test_an_app_is_changed_only_if_its_definition_differs(client: Marathon) -> None:
    name = fresh("put")
    check = {"protocol": "HTTP", "gracePeriodSeconds": 20, "intervalSeconds": 1}
    app = {"id": name, **SERVE, "instances": 2, "healthChecks": [check], "labels": {"a": "b"}, "env": {"X": "1"}}
    created = client.put(app)
    assert created.outcome == "created"
    last = follow(client, created, deadline=60)
    assert (last.running, last.healthy) == (2, 2)
    again = client.put(app)
    assert (again.outcome, again.deployment) == ("unchanged", None)
    other = {**app, "env": {"X": "2"}, "labels": {}}
    _, found = client.compare(other)
    assert list(map(str, found)) == ['env.X: "1" -> "2"', 'labels.a: "b" -> nothing']
    assert follow(client, client.put(other), deadline=60).old == 0
    assert client.put(other).outcome == "unchanged"
    del app["healthChecks"], app["env"]
    assert client.put(app).outcome == "changed"
    assert client.app(name)["healthChecks"] == []


def test_the_defaults_of_a_docker_app_are_no_difference(client: Marathon) -> None:
    docker = {"image": "nowhere/none:1", "network": "BRIDGE", "portMappings": [{"containerPort": 80, "hostPort": 0}]}
    volumes = [{"containerPath": "/data", "hostPath": "/tmp", "mode": "RW"}]
    container = {"type": "DOCKER", "docker": docker, "volumes": volumes}
    app: Json = {"id": fresh("docker"), "cpus": 0.1, "mem": 16, "instances": 0, "container": container}
    app |= {"constraints": [["hostname", "UNIQUE"]], "healthChecks": [{"protocol": "TCP"}]}
    assert client.put(app).outcome == "created"
    eventually(lambda: client.app(app["id"])["deployments"] == [], "the deployment ends")
    assert client.put(app).outcome == "unchanged"


def test_scaling_restarting_and_deleting_are_followed(client: Marathon) -> None:
    name = fresh("moved")
    follow(client, client.put({"id": name, **SLEEP}), deadline=60)
    assert follow(client, client.scale(name, 3), deadline=60).running == 3
    assert client.put({"id": name, **SLEEP, "instances": 1}, keep_instances=True).outcome == "unchanged"
    last = follow(client, client.restart(name), deadline=60)  # through the standby
    assert (last.running, last.old) == (3, 0)
    follow(client, client.delete(name), deadline=60)
    assert client.find(name) is None


@pytest.mark.long(part="servers")
def test_an_app_with_a_dependency_outside_its_group_is_scaled(client: Marathon, marathon: Instance) -> None:
    group = fresh("shop")
    apps = [{"id": "worker", **SLEEP, "dependencies": ["/outside"]}, {"id": "other", **SLEEP, "uris": []}]
    assert marathon.ask("POST", "/v2/groups", {"id": group, "apps": apps}).status_code == 201
    marathon.settle()
    worker, other = marathon.ids(f"{group}/worker"), marathon.app(f"{group}/other")
    follow(client, client.scale(f"{group}/worker", 2), deadline=60)
    assert worker < marathon.ids(f"{group}/worker")
    assert marathon.app(f"{group}/other") == other
    created = client.put({"id": f"{group}/new", **SLEEP, "instances": 0, "dependencies": ["/outside"]})
    assert created.outcome == "created"


@pytest.mark.long(part="servers")
def test_a_change_right_after_a_kill_succeeds(client: Marathon, marathon: Instance) -> None:
    name = fresh("killed")
    (task,) = marathon.deploy({"id": name, **SLEEP})["tasks"]
    client.kill_task(name, task["id"])
    assert follow(client, client.scale(name, 2), deadline=60).running == 2


@pytest.mark.long(part="servers")
def test_tasks_that_a_forced_cancel_left_are_a_difference(client: Marathon, marathon: Instance) -> None:
    app = {"id": fresh("left"), **SLEEP}
    (old,) = marathon.deploy(app)["tasks"]
    stuck = marathon.ask("PUT", f"/v2/apps{app['id']}", {"cpus": 1000}).json()["deploymentId"]
    eventually(lambda: marathon.get("/v2/queue")["queue"], "the new task waits")
    marathon.ask("DELETE", f"/v2/deployments/{stuck}", force="true")
    marathon.settle()
    assert client.compare({**app, "cpus": 1000})[1] != []
    follow(client, client.put(app), deadline=60)
    assert old["id"] not in marathon.ids(app["id"])


@pytest.mark.long(part="servers")
def test_a_deployment_that_cannot_end_is_explained(client: Marathon, marathon: Instance) -> None:
    name = fresh("too-big")
    app = {"id": name, "cmd": "sleep 1", "cpus": 1000}
    change = client.put(app)
    with pytest.raises(DeploymentFailed, match="1 waiting") as failed:
        follow(client, change, deadline=3)
    assert "tasks wait to be launched" in str(failed.value)
    with pytest.raises(AppLocked) as locked:
        client.put({"id": name, **SLEEP})
    assert locked.value.deployments == (change.deployment,)
    again = client.put(app)
    assert (again.outcome, again.deployment) == ("unchanged", change.deployment), "a later run follows the same one"
    assert marathon.ask("DELETE", f"/v2/deployments/{change.deployment}").ok
    with pytest.raises(DeploymentFailed, match="the app does not exist"):
        follow(client, change, deadline=30)


@pytest.mark.long(part="servers")
def test_a_failing_app_is_explained_by_its_failure(client: Marathon) -> None:
    app = {"id": fresh("fails"), "cmd": "exit 3", "cpus": 0.01, "mem": 16, "backoffSeconds": 3}
    app["healthChecks"] = [{"protocol": "TCP"}]  # without one the deployment ends as soon as Mesos reports that it runs
    change = client.put(app)
    eventually(lambda: client.app(app["id"]).get("lastTaskFailure"), "a task fails")
    with pytest.raises(DeploymentFailed, match="Command exited with status 3"):
        follow(client, change, deadline=1)


def test_refusals_raise_named_errors(client: Marathon) -> None:
    name = fresh("refused")
    with pytest.raises(NotFound, match=f"App '{name}' does not exist"):
        client.delete(name)
    with pytest.raises(AppInvalid, match="Object is not valid: / AppDefinition must either contain"):
        client.put({"id": name})
    with pytest.raises(RequestMalformed, match=r"Invalid JSON: /instances error\.expected\.jsnumber"):
        client.put({"id": name, **SLEEP, "instances": "many"})


def test_apps_tasks_and_queue_are_understood(client: Marathon) -> None:
    name, waits = fresh("shown"), fresh("waits")
    follow(client, client.put({"id": name, **SLEEP}), deadline=60)
    client.put({"id": waits, "cmd": "true", "cpus": 1000})
    apps = apps_table(client.apps()).set_index("app")
    assert (apps.loc[name, "running"], apps.loc[waits, "running"]) == (1, 0)
    (task,) = tasks_table(client.tasks(name)).to_dict("records")
    assert (task["app"], task["state"]) == (name, "running")
    (deployment,) = (item for item in client.deployments() if item["affectedApps"] == [waits])
    assert deployment["currentActions"][0]["action"] in ("StartApplication", "ScaleApplication")
    queued = eventually(lambda: [item for item in client.queue() if item["app"]["id"] == waits], "the app waits")
    assert queued[0]["count"] == 1


def test_all_instances_name_the_same_elected_leader(client: Marathon) -> None:
    views = client.views()
    assert {view.version for view in views} == {"1.1.1"}
    assert all(view.elected and view.problem is None for view in views)
    assert {view.leader for view in views} == {client.leader()}
    assert client.info()["frameworkId"]


@pytest.mark.long(part="servers")
def test_stored_state_is_measured_in_the_layouts_of_all_versions(zookeeper_for_doubles: str) -> None:
    """From 1.4 on it is /state/CATEGORY/BUCKET/ID, with old versions below (`ZkPersistenceStore.scala`)."""
    address, _, port = zookeeper_for_doubles.partition(":")
    path = fresh("stored").replace("/", "/runbook-")
    text = (
        f"name: stored\nmarathon: {{zk_path: {path}}}\nzookeeper: {{allow_even: true, client_port: {port}}}\n"
        f"mesos: {{master: {{allow_even: true}}}}\n"
        f"hosts: [{{name: node1, address: {address}, roles: [zookeeper, mesos_master, marathon]}}]\n"
    )
    site = Site.parse(text, Path("stored.yml"))
    sizes = {
        "group:root": 30,
        "apps/3/hello": 10,
        "apps/3/hello/2016-05-31T07:32:16.123Z": 20,
        "deployments/f/5ed4c0c5": 500 * 1024,
    }
    zookeeper = KazooClient(zookeeper_for_doubles)
    zookeeper.start()
    try:
        assert stored_state(Cluster(site)).sizes == {}
        for name, size in sizes.items():
            zookeeper.create(f"{path}/state/{name}", b"x" * size, makepath=True)
        stored = stored_state(Cluster(site))
    finally:
        zookeeper.delete(path, recursive=True)
        zookeeper.stop()
        zookeeper.close()
    assert stored.sizes == sizes
    assert stored.within_limit().text == "near ZooKeeper's limit of 1024 KB: deployments/f/5ed4c0c5 (500 KB)"
    assert stored.table()["kind"].tolist() == ["apps", "deployments", "group"]


@pytest.mark.long(part="servers")
def test_a_deployment_is_followed_beyond_the_end_of_its_leader(marathons: Marathons) -> None:
    for _ in range(2):
        marathons.instance()
    leader = marathons.leader()
    survivor = next(instance for instance in marathons.instances if instance is not leader)
    with (
        Marathon({"leader": leader.url, "survivor": survivor.url}) as client,
        MesosMaster(marathons.mesos.leader().url) as master,
    ):

        def end_leader(_: Progress) -> None:
            leader.stop()  # at the first progress; does nothing later

        def has_taken_over() -> bool:
            queue = survivor.ask("GET", "/v2/queue")
            return queue.ok and "/big" in queue.text

        def poll_until_then(look: Callable[[], Progress], until: Callable[[Progress], object], **times: Any) -> None:
            """Let the deadline pass after one look at the new leader."""
            poll(look, until=lambda progress: until(progress) or has_taken_over(), **times)
            look()

        change = client.put({"id": "/big", "cmd": "exec sleep 1000", "cpus": 3, "mem": 16})
        with (
            mock.patch.object(deployments, "poll", poll_until_then),
            pytest.raises(DeploymentFailed, match="did not end within 30 s") as failed,
        ):
            follow(
                client,
                change,
                deadline=30,
                slaves=lambda: capacity_of(master.state()),
                report=end_leader,
            )
        for host in ("127.0.0.1", "127.0.0.2"):
            assert f"{host}: an instance does not fit: cpus: 3 needed, 1 of 1 free" in str(failed.value)
        follow(client, client.put({"id": "/big", **SLEEP}, force=True), deadline=60)
