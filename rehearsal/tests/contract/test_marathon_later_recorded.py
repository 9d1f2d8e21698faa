"""The later Marathon's answers, compared with the recordings in tests/payloads/marathon-1.8.222/http (see replay.py).

Each test starts with no app and no group.
"""

from collections.abc import Iterator
from typing import Any

import pytest
from rehearsal_support.daemons import TIMEOUT, eventually
from rehearsal_support.marathons import SLEEP, Instance, Marathons, over_mesos
from rehearsal_support.programs import is_real, later_releases
from rehearsal_support.recorded_programs import LATER_MARATHON
from rehearsal_support.replay import Replay, replaying
from rehearsal_support.znodes import layout

Json = dict[str, Any]
IDLE = {**SLEEP, "instances": 0}
PORT = {"portDefinitions": [{"port": 10001}]}
WEB = {
    "id": "/web",
    **SLEEP,
    **PORT,
    "cmd": "exec python3 -m http.server $PORT --bind $HOST",
    "healthChecks": [{"intervalSeconds": 2}],
}
MAPPINGS = {"portMappings": [{"containerPort": 80, "servicePort": 10002}]}
DOCKER = {"type": "DOCKER", "docker": {"image": "t:1"}}
NETWORKS: dict[str, Json] = {
    "network-default": {},
    "network-host": {"networks": [{"mode": "host"}], "container": DOCKER, **PORT},
    "network-bridge": {"networks": [{"mode": "container/bridge"}], "container": DOCKER | MAPPINGS},
    "network-named": {"networks": [{"mode": "container", "name": "shop"}], "container": DOCKER | MAPPINGS},
    "network-old-host": {
        "container": {"type": "DOCKER", "docker": {"image": "t:1", "network": "HOST"}},
        "ports": [10001],
    },
    "network-old-bridge": {
        "container": {"type": "DOCKER", "docker": {"image": "t:1", "network": "BRIDGE", **MAPPINGS}}
    },
    "network-old-user": {
        "container": {"type": "DOCKER", "docker": {"image": "t:1", "network": "USER", **MAPPINGS}},
        "ipAddress": {"networkName": "shop"},
    },
    "network-old-address": {"ipAddress": {"networkName": "shop"}},
}
POD: Json = {
    "id": "/pod",
    "containers": [{"name": "c", "exec": {"command": {"shell": "sleep 1000"}}, "resources": {"cpus": 0.1, "mem": 32}}],
}


@pytest.fixture(scope="module")
def instances(zookeeper_for_doubles: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Marathons]:
    with later_releases(), over_mesos(zookeeper_for_doubles, tmp_path_factory.mktemp("later"), slaves=1) as marathons:
        for _ in range(2):
            marathons.instance("--scale_apps_initial_delay", "3600000")
        marathons.standby()
        yield marathons


@pytest.fixture
def leader(instances: Marathons) -> Iterator[Instance]:
    leader = instances.leader()
    yield leader
    assert leader.ask("DELETE", "/v2/groups", force="true").ok
    leader.settle()


@pytest.fixture
def replay(instances: Marathons) -> Iterator[Replay]:
    private = {instances.mesos.path.removesuffix("/mesos"): ""}
    with replaying(LATER_MARATHON, real=is_real("marathon"), private=private) as replay:
        yield replay


def test_the_life_of_an_app(replay: Replay, leader: Instance, instances: Marathons) -> None:
    replay.send("app-create", leader.url, "POST", "/v2/apps", WEB)
    leader.settle()
    replay.send("app-healthy", leader.url, "GET", "/v2/apps/web", until=lambda body: body["app"]["tasksHealthy"])
    replay.send("apps", leader.url, "GET", "/v2/apps?embed=apps.counts&embed=apps.deployments")
    replay.send("tasks", leader.url, "GET", "/v2/tasks")
    replay.check("znodes", layout(instances.mesos.zookeeper, instances.zk.partition(instances.mesos.zookeeper)[2]))
    replay.send("app-exists-409", leader.url, "POST", "/v2/apps", {"id": "/web", **SLEEP})
    replay.send("restart", instances.standby().url, "POST", "/v2/apps/web/restart?force=false", to="standby")
    leader.settle()
    replay.send("app-scale", leader.url, "PUT", "/v2/apps/web?force=false", {"instances": 2})
    leader.settle()
    replay.send("app-noop", leader.url, "PUT", "/v2/apps/web", {})
    leader.settle()
    replay.send("kill-and-scale", leader.url, "POST", "/v2/tasks/delete?scale=true", {"ids": [min(leader.ids("/web"))]})
    leader.settle()
    replay.send("app-delete", leader.url, "DELETE", "/v2/apps/web?force=false")


def test_the_leader_and_a_standby(replay: Replay, leader: Instance, instances: Marathons) -> None:
    standby = instances.standby().url
    replay.send("info", standby, "GET", "/v2/info", to="standby")
    replay.send("leader", leader.url, "GET", "/v2/leader")
    replay.send("standby-events", standby, "GET", "/v2/events", headers={"Accept": "text/event-stream"}, to="standby")


def test_each_form_of_network_is_shown_in_the_new_form(replay: Replay, leader: Instance) -> None:
    for name, fields in NETWORKS.items():
        leader.deploy({"id": "/net", **IDLE, **fields})
        replay.send(name, leader.url, "GET", "/v2/apps/net")
        leader.ask("DELETE", "/v2/apps/net")
        leader.settle()


def test_a_change_that_cannot_start_is_rolled_back(replay: Replay, leader: Instance) -> None:
    leader.deploy(WEB)
    stuck = leader.ask("PUT", "/v2/apps/web", {"cpus": 100}).json()["deploymentId"]
    replay.send("queue-waiting", leader.url, "GET", "/v2/queue", until=lambda body: body["queue"])
    replay.send("deployments-stuck", leader.url, "GET", "/v2/deployments")
    replay.send("app-stuck", leader.url, "GET", "/v2/apps/web")
    replay.send("locked-409", leader.url, "PUT", "/v2/apps/web", {"instances": 3})
    replay.send("rollback", leader.url, "DELETE", f"/v2/deployments/{stuck}")


def test_an_app_that_fails(replay: Replay, leader: Instance) -> None:
    leader.ask("POST", "/v2/apps", {"id": "/fails", **SLEEP, **PORT, "cmd": "exit 3", "backoffSeconds": 200})

    def is_delayed(body: Json) -> bool:
        return any(item["delay"]["timeLeftSeconds"] > 0 for item in body["queue"])

    replay.send("queue-backoff", leader.url, "GET", "/v2/queue", until=is_delayed)
    replay.send("app-failing", leader.url, "GET", "/v2/apps/fails", until=lambda body: "lastTaskFailure" in body["app"])
    replay.send("tasks-failing", leader.url, "GET", "/v2/tasks")
    replay.send("app-tasks-failing", leader.url, "GET", "/v2/apps/fails/tasks")


def test_requests_that_are_refused(replay: Replay, leader: Instance) -> None:
    both = NETWORKS["network-old-bridge"] | {"networks": [{"mode": "container/bridge"}]}
    for name, method, path, body in (
        ("app-unknown-404", "GET", "/v2/apps/nothing", None),
        ("delete-unknown-404", "DELETE", "/v2/apps/nothing", None),
        ("deployment-unknown-404", "DELETE", "/v2/deployments/nothing", None),
        ("type-422", "POST", "/v2/apps", {"id": "/r", **IDLE, "mem": "much"}),
        ("no-command-422", "POST", "/v2/apps", {"id": "/r"}),
        ("both-networks-422", "POST", "/v2/apps", {"id": "/r", **IDLE, **both}),
    ):
        replay.send(name, leader.url, method, path, body)


def test_a_pod(replay: Replay, leader: Instance) -> None:
    """The double refuses the pod (known_differences.py). The recordings serve the tests of the runbook's client."""
    replay.send("pods-empty", leader.url, "GET", "/v2/pods")
    replay.send("pod-create", leader.url, "POST", "/v2/pods", POD)
    leader.settle()
    replay.send("pods", leader.url, "GET", "/v2/pods")
    replay.send("tasks-with-pod", leader.url, "GET", "/v2/tasks")
    too_big = {**POD["containers"][0], "resources": {"cpus": 100, "mem": 32}}
    leader.ask("PUT", "/v2/pods/pod", {"id": "/pod", "containers": [too_big]})
    eventually(lambda: len(leader.get("/v2/queue")["queue"]) == len(leader.get("/v2/pods")), "each pod waits")
    replay.send("pod-queue", leader.url, "GET", "/v2/queue")
    replay.send("pod-deployments", leader.url, "GET", "/v2/deployments")


def test_a_leader_ends_when_it_abdicates_or_loses_the_master(replay: Replay, instances: Marathons) -> None:
    """The last test: it leaves no instance."""
    leader, standby = instances.leader(), instances.standby()
    assert leader.process
    assert standby.process
    replay.send("abdicate", leader.url, "DELETE", "/v2/leader")
    assert leader.process.wait(TIMEOUT) == 103
    eventually(lambda: instances.leader() is standby, "the standby leads")
    standby.deploy({"id": "/connected", **SLEEP})
    instances.mesos.leader().stop()
    assert standby.process.wait(TIMEOUT) == 103
