"""Apps and tasks in the form of the later release. Inside the double they keep the form of 1.1.1, plus `networks`.

Source: recordings of Marathon 1.8.222 (tests/payloads/marathon-1.8.222).
"""

from ..common.http import Json
from ..common.releases import LATER
from .errors import refuse_invalid

DEFAULTS: Json = {
    "gpus": 0,
    "killSelection": "YOUNGEST_FIRST",
    "maxLaunchDelaySeconds": 300,
    "networks": [{"mode": "host"}],
    "unreachableStrategy": {"inactiveAfterSeconds": 0, "expungeAfterSeconds": 0},
}
HEALTH_CHECK: Json = {"ipProtocol": "IPv4", "delaySeconds": 15}
MODES = {"HOST": "host", "BRIDGE": "container/bridge", "USER": "container"}
DOCKER_NETWORKS = {mode: network for network, mode in MODES.items()}
SHOWN_IF_EMPTY = ("labels", "portDefinitions")


def with_both_forms(update: Json, before: Json | None) -> Json:
    """Return an update that has its network in the fields of both releases. Raises Refused."""
    networks = _networks(update) or (before or DEFAULTS)["networks"]
    both = {**update, "networks": networks}
    container = update.get("container") or (before or {}).get("container") or {}
    if container.get("docker"):
        docker = {**container["docker"], "network": DOCKER_NETWORKS[networks[0]["mode"]]}
        if "portMappings" in container:
            docker["portMappings"] = container["portMappings"]
        both["container"] = {**container, "docker": docker}
    if before is None and not update.keys() & {"ports", "portDefinitions"}:
        both["portDefinitions"] = [{"port": 0, "name": "default"}]
    return both


def _networks(update: Json) -> list[Json]:
    """Return the networks that an update names in either form."""
    older = (update.get("container", {}).get("docker") or {}).get("network")
    if update.get("networks"):
        if older:
            refuse_invalid([("/", "must not specify both container.docker.network and networks")])
        return [{"mode": "container", **network} for network in update["networks"]]
    if "networkName" in update.get("ipAddress", {}):
        return [{"mode": "container", "name": update["ipAddress"]["networkName"]}]
    return [{"mode": MODES[older]}] if older in MODES else []


def definition(app: Json) -> Json:
    """Return a definition as the API of the imitated release shows it."""
    if not LATER:
        return app
    shown = _without(with_defaults(app), "ports", "uris", "ipAddress")
    shown["healthChecks"] = [HEALTH_CHECK | check for check in app["healthChecks"]]
    shown = {name: value for name, value in shown.items() if value not in (None, [], {}) or name in SHOWN_IF_EMPTY}
    docker = (app["container"] or {}).get("docker")
    if docker:
        shown["container"] = {**app["container"], "docker": _without(docker, "network", "portMappings")}
    ports = shown.pop("portDefinitions")
    if shown["networks"][0]["mode"] == "host":
        shown["portDefinitions"] = [port if port["labels"] else _without(port, "labels") for port in ports]
    elif docker:
        shown["container"]["portMappings"] = docker.get("portMappings", [])
    return shown


def with_defaults(app: Json) -> Json:
    """Return a stored definition with the later fields, which it lacks if 1.1.1 stored it."""
    if "networks" in app:
        return app
    given = {name: value for name, value in app.items() if value is not None}
    return {**DEFAULTS, **app, "networks": _networks(given) or DEFAULTS["networks"]}


def task(older: Json) -> Json:
    """Return a task of a list in the later form."""
    instance = {"instanceId": f"instance [{older['id'].partition('._app.')[0]}]"}
    results = [_without(result, "taskId") | instance for result in older.get("healthCheckResults", [])]
    state = "TASK_RUNNING" if older.get("startedAt") else "TASK_STAGING"
    return {"state": state, "servicePorts": [], "localVolumes": [], **_without(older), "healthCheckResults": results}


def ended_task(failure: Json) -> Json:
    """Return the task of a `lastTaskFailure`. It stays in its app's list until it is replaced."""
    kept = {name: failure.get(name) for name in ("appId", "host", "slaveId", "state")}
    addresses = [{"ipAddress": failure["host"], "protocol": "IPv4"}]
    return task({**kept, "id": failure["taskId"], "ports": [], "ipAddresses": addresses})


def _without(fields: Json, *names: str) -> Json:
    """Return the fields without those that are named, and without those that are null."""
    return {name: value for name, value in fields.items() if name not in names and value is not None}
