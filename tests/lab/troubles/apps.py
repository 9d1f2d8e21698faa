"""Troubles of a new app, whose deployment therefore does not end."""

from functools import partial
from typing import Any

from tests.lab.troubles.trouble import HOST, Action, Trouble
from tests.soak.cluster import REGISTRY_PORT, Cluster
from tests.soak.schedule import HOSTS
from tests.support.lab.asking import wait_for

APP = "/troubled"
IMAGE = "lab/userland:1"
PLAIN = {"id": APP, "cmd": "sleep 3600", "cpus": 0.05, "mem": 16, "instances": 1, "maxLaunchDelaySeconds": 5}
SERVER = "exec python3 -m http.server --bind $HOST $PORT0"
CHECK = {"path": "/", "intervalSeconds": 2, "timeoutSeconds": 1, "maxConsecutiveFailures": 0}
"""Without a check, a deployment ends as soon as a task has run for a moment."""


def in_docker(image: str) -> dict[str, Any]:
    return {"type": "DOCKER", "docker": {"image": image}}


def _send(cluster: Cluster, method: str, body: object = None) -> None:
    def is_accepted() -> bool:
        leader = next(filter(lambda host: cluster.leads(host, "marathon"), HOSTS), HOST)
        answer = cluster.request(method, cluster.url(leader, "marathon", f"/v2/apps{APP}?force=true"), body)
        assert answer is None or answer.status_code not in (400, 422), answer.text
        return answer is not None and answer.status_code in (200, 201, 404)

    wait_for(is_accepted)


def deploy(**fields: object) -> Action:
    return lambda cluster: _send(cluster, "PUT", PLAIN | fields)


def deploy_pinned(cluster: Cluster, image: str = IMAGE) -> None:
    """Deploy a container that can run only on `HOST`."""
    container = in_docker(image)
    container["docker"]["forcePullImage"] = image != IMAGE
    deploy(container=container, constraints=[["hostname", "CLUSTER", cluster.addresses[HOST]]])(cluster)


def remove(cluster: Cluster) -> None:
    _send(cluster, "DELETE")


def _app(cluster: Cluster) -> dict[str, Any]:
    return (cluster.marathon(f"/v2/apps{APP}") or {}).get("app", {})


def is_waiting(cluster: Cluster) -> bool:
    app = _app(cluster)
    return bool(app) and app["tasksRunning"] < app["instances"] and not app["tasksStaged"]


def is_failing(cluster: Cluster) -> bool:
    app = _app(cluster)
    return "lastTaskFailure" in app and not app["tasksRunning"]


def is_unhealthy(cluster: Cluster) -> bool:
    app = _app(cluster)
    return bool(app.get("tasksRunning")) and not app["tasksHealthy"] and bool(app["tasksUnhealthy"])


def _deploy_unknown_tag(cluster: Cluster) -> None:
    deploy(container=in_docker(f"{cluster.addresses['node1']}:{REGISTRY_PORT}/lab/userland:7"))(cluster)


_of_the_app = partial(Trouble, subject=APP, undo=remove)

TROUBLES = [
    _of_the_app(
        name="app-too-large",
        source="d2iq-archive/marathon#1969",
        plant=deploy(mem=64000),
        is_there=is_waiting,
        cause="app.too-big",
        mentions="mem",
    ),
    _of_the_app(
        name="image-not-in-the-registry",
        source="d2iq-archive/marathon#2602",
        plant=_deploy_unknown_tag,
        is_there=is_failing,
        cause="app.image-missing",
        mentions="userland:7",
    ),
    _of_the_app(
        name="command-fails",
        source="d2iq-archive/marathon#632",
        plant=deploy(cmd="echo no database >&2; exit 1", healthChecks=[CHECK]),
        is_there=is_failing,
        cause="app.tasks-fail",
        mentions="no database",
    ),
    _of_the_app(
        name="health-check-is-wrong",
        source="nicgrayson/terraform-provider-marathon#34",
        plant=deploy(cmd=SERVER, healthChecks=[CHECK | {"path": "/helth", "gracePeriodSeconds": 0}]),
        is_there=is_unhealthy,
        cause="app.unhealthy",
        mentions="404",
    ),
    _of_the_app(
        name="port-not-offered",
        source="d2iq-archive/marathon#3272",
        plant=deploy(ports=[32080], requirePorts=True),
        is_there=is_waiting,
        cause="app.port-not-offered",
        mentions="32080",
    ),
    _of_the_app(
        name="constraint-cannot-be-met",
        source="d2iq-archive/marathon#1425",
        plant=deploy(instances=4, constraints=[["hostname", "UNIQUE"]]),
        is_there=lambda cluster: _app(cluster).get("tasksRunning") == len(HOSTS),
        cause="app.constraint-unmet",
        mentions="UNIQUE",
    ),
    _of_the_app(
        name="task-outgrows-its-memory",
        source="d2iq-archive/marathon#1306",
        plant=deploy(container=in_docker(IMAGE), cmd="exec dd if=/dev/zero of=/dev/null bs=64M", healthChecks=[CHECK]),
        is_there=is_failing,
        cause="app.out-of-memory",
        mentions="16 MB",
    ),
    _of_the_app(
        name="uri-cannot-be-fetched",
        source="d2iq-archive/marathon#2369",
        plant=deploy(uris=["http://127.0.0.1:5051/shop.tgz"]),
        is_there=is_failing,
        cause="app.fetch-fails",
        mentions="fetch",
    ),
]
