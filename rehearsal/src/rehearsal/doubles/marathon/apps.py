"""App definitions: defaults, updates, service ports, and which changes replace tasks.

A definition is the JSON object that the API shows, with all defaults and an absolute id, but without the number of
tasks and the deployments. Sources: `AppDefinition`, `AppUpdate` and `Container` of Marathon 1.1.
"""

import json
import zlib
from collections.abc import Collection
from datetime import UTC, datetime, timedelta
from itertools import chain, repeat
from typing import Any

from ..common.http import Json
from ..common.releases import LATER
from . import later
from .errors import Refused, malformed
from .ids import absolute
from .schema import check_types

DEFAULTS: Json = {
    "cmd": None,
    "args": None,
    "user": None,
    "env": {},
    "instances": 1,
    "cpus": 1.0,
    "mem": 128.0,
    "disk": 0.0,
    "executor": "",
    "constraints": [],
    "uris": [],
    "fetch": [],
    "storeUrls": [],
    "ports": [0],
    "requirePorts": False,
    "backoffSeconds": 1,
    "backoffFactor": 1.15,
    "maxLaunchDelaySeconds": 3600,
    "container": None,
    "healthChecks": [],
    "readinessChecks": [],
    "dependencies": [],
    "upgradeStrategy": {"minimumHealthCapacity": 1.0, "maximumOverCapacity": 1.0},
    "labels": {},
    "acceptedResourceRoles": None,
    "ipAddress": None,
    "residency": None,
}
HEALTH_CHECK: Json = {
    "protocol": "HTTP",
    "gracePeriodSeconds": 300,
    "intervalSeconds": 60,
    "timeoutSeconds": 20,
    "maxConsecutiveFailures": 3,
    "ignoreHttp1xx": False,
}
READINESS_CHECK: Json = {
    "name": "readinessCheck",
    "protocol": "HTTP",
    "path": "/",
    "portName": "http-api",
    "intervalSeconds": 30,
    "timeoutSeconds": 10,
    "httpStatusCodesForReady": [200],
    "preserveLastResponse": False,
}
IP_ADDRESS: Json = {"groups": [], "labels": {}, "discovery": {"ports": []}}
RESIDENCY: Json = {"relaunchEscalationTimeoutSeconds": 3600, "taskLostBehavior": "WAIT_FOREVER"}
RESIDENT_STRATEGY: Json = {"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0.0}
DOCKER: Json = {"image": None, "privileged": False, "parameters": [], "forcePullImage": False}
FETCH: Json = {"extract": True, "executable": False, "cache": False}
ARCHIVES = (".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".zip")  # FetchUri.scala
PORT_MAPPING: Json = {"containerPort": 0, "hostPort": 0, "servicePort": 0, "protocol": "tcp", "labels": {}}
if LATER:
    DEFAULTS |= later.DEFAULTS


class Clock:
    """A source of versions: unique times in UTC, with milliseconds."""

    def __init__(self) -> None:
        self._last = datetime.fromtimestamp(0, UTC)

    def version(self) -> str:
        self._last = max(datetime.now(UTC), self._last + timedelta(milliseconds=1))
        return timestamp(self._last)


def timestamp(moment: datetime | None = None) -> str:
    """Return a time, by default the current one, in Marathon's format."""
    return (moment or datetime.now(UTC)).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def read(body: bytes) -> Json:
    """Return the JSON object in a request. Raises Refused."""
    if not body:
        details = "No content to map due to end-of-input\n at [Source: [B@0; line: 1, column: 1]"
        raise Refused(400, {"message": "Please specify data in JSON format", "details": details})
    try:
        value = json.loads(body)
    except ValueError as error:
        raise Refused(400, {"message": "Invalid JSON", "details": str(error)}) from error
    if not isinstance(value, dict):
        raise malformed("", "error.expected.jsobject")
    return value


def created(app_id: str, definition: Json, *, base: str) -> Json:
    """Return the definition of an app that is sent as a whole: by POST, or in a group. Raises Refused.

    Its dependencies may be relative to `base`. The defaults differ from those after a PUT (Formats.scala): only
    archives among the `uris` are extracted, and an app with an IP address has no ports.
    """
    given = {name: value for name, value in definition.items() if value is not None}
    check_types(given)
    given = {name: value for name, value in given.items() if value or name not in ("uris", "fetch")}
    if "uris" in given and "fetch" not in given:
        given["fetch"] = [{"uri": uri, "extract": uri.endswith(ARCHIVES)} for uri in given.pop("uris")]
    if "ipAddress" in given:
        if given.get("ports") or given.get("portDefinitions"):
            raise malformed("", "You cannot specify both an IP address and ports")
        given["ports"] = []
    if "residency" not in given:
        given.setdefault("upgradeStrategy", DEFAULTS["upgradeStrategy"])
    given["dependencies"] = [absolute(path, base) for path in given.get("dependencies", [])]
    return updated(None, app_id, given)


def updated(before: Json | None, app_id: str, update: Json) -> Json:
    """Return the definition `before`, or the defaults if it is None, with an update applied. Raises Refused.

    The update replaces top-level fields; those that are null in the update stay as they are. The result is not
    validated. Service ports of 0 are assigned later, by `assign_ports`.
    """
    given = {name: value for name, value in update.items() if value is not None}
    check_types(given)
    if LATER:
        before = before and later.with_defaults(before)
        given = later.with_both_forms(given, before)
    app = {"id": app_id, **(before or DEFAULTS), **{name: value for name, value in given.items() if name in DEFAULTS}}
    app["container"] = _container(app["container"])
    app["readinessChecks"] = [_readiness_check(check) for check in app["readinessChecks"]]
    app["dependencies"] = sorted({absolute(path, app_id) for path in app["dependencies"]})
    app["healthChecks"] = _as_set([_health_check(check) for check in app["healthChecks"]])
    app["constraints"] = _as_set(app["constraints"])
    app["upgradeStrategy"] = _filled(DEFAULTS["upgradeStrategy"], app["upgradeStrategy"])
    if app["acceptedResourceRoles"] is not None:
        app["acceptedResourceRoles"] = _as_set(app["acceptedResourceRoles"])
    if app["ipAddress"] is not None:
        app["ipAddress"] = {name: _filled(IP_ADDRESS, app["ipAddress"])[name] for name in IP_ADDRESS}
    if app["residency"] is not None or (before is None and persistent_volumes(app)):
        app["residency"] = _filled(RESIDENCY, app["residency"] or {})
        if before is None and "upgradeStrategy" not in given:
            app["upgradeStrategy"] = RESIDENT_STRATEGY
    if "uris" in given and "fetch" in given:
        raise malformed("", "You cannot specify both uris and fetch fields")
    if "uris" in given:
        app["fetch"] = [{"uri": uri} for uri in given["uris"]]
    app["fetch"] = [_filled(FETCH, entry) for entry in app["fetch"]]
    app["uris"] = [entry["uri"] for entry in app["fetch"]]
    app["portDefinitions"] = _port_definitions(app, given)
    app["ports"] = [definition["port"] for definition in app["portDefinitions"]]
    return app


def assign_ports(app: Json, before: Json | None, taken: Collection[int], first: int, last: int) -> None:
    """Replace each service port of 0 in `app`: by one that the definition `before` had, else by a free one.

    A free port is one from `first` to `last` that is not in `taken`.
    """
    previous = [port for port in (before["ports"] if before else []) if first <= port <= last]
    candidates = chain(previous, (port for port in range(first, last + 1) if port not in taken))
    for definition in app["portDefinitions"]:
        if definition["port"] == 0:
            used = [other["port"] for other in app["portDefinitions"]]
            definition["port"] = next(port for port in candidates if port not in used)
    app["ports"] = [definition["port"] for definition in app["portDefinitions"]]
    for mapping, port in zip(port_mappings(app) or [], app["ports"], strict=False):
        mapping["servicePort"] = port


def persistent_volumes(app: Json) -> list[Json]:
    return [volume for volume in (app["container"] or {}).get("volumes", []) if "persistent" in volume]


def port_mappings(app: Json) -> list[Json] | None:
    """Return the port mappings of an app with a Docker container on the bridge, or None for other apps."""
    docker = (app["container"] or {}).get("docker") or {}
    mappings: list[Json] | None = docker.get("portMappings") if docker.get("network") == "BRIDGE" else None
    return mappings


def is_upgrade(before: Json, after: Json) -> bool:
    """Return whether the definitions differ in anything but `instances`, so that tasks must be replaced."""
    before, after = later.definition(before), later.definition(after)
    ignored = {"instances", "version", "versionInfo"}
    return any(_comparable(before, name) != _comparable(after, name) for name in (before | after).keys() - ignored)


def _comparable(app: Json, name: str) -> object:
    """Return the value of a field, in a fixed order if it is a set."""
    value = app.get(name)
    if value and name in ("constraints", "healthChecks", "acceptedResourceRoles"):
        return sorted(json.dumps(element, sort_keys=True) for element in value)
    return value


def _as_set(values: list[Any]) -> list[Any]:
    """Return values like a set of Scala: without duplicates, and in the order of a hash if there are five or more."""
    unique = {json.dumps(value, sort_keys=True): value for value in values}
    keys = sorted(unique, key=lambda key: zlib.crc32(key.encode())) if len(unique) >= 5 else unique
    return [unique[key] for key in keys]


def _filled(defaults: Json, given: Json) -> Json:
    """Return `given` with defaults for the fields that are missing or null."""
    return {**defaults, **{name: value for name, value in given.items() if value is not None}}


def _health_check(given: Json) -> Json:
    """Add defaults to a health check. Without a port, the port index is 0."""
    check = _filled(HEALTH_CHECK, given)
    return check if check.get("port") is not None else {"portIndex": 0, **check}


def _readiness_check(given: Json) -> Json:
    check = _filled(READINESS_CHECK, given)
    return {**check, "httpStatusCodesForReady": _as_set(check["httpStatusCodesForReady"])}


def _port_definitions(app: Json, given: Json) -> list[Json]:
    """Return the port definitions after the update `given`. On the bridge, there is one for each port mapping."""
    if "portDefinitions" in given:
        definitions = given["portDefinitions"]
        if "ports" in given and given["ports"] != [definition.get("port", 0) for definition in definitions]:
            raise malformed("", "You cannot specify both ports and port definitions")
    elif "ports" in given or "portDefinitions" not in app:
        definitions = [{"port": port} for port in app["ports"]]
    else:
        definitions = app["portDefinitions"]
    if (mappings := port_mappings(app)) is not None:
        padded = chain[Json](definitions, repeat({}))
        definitions = [{**next(padded), "port": mapping["servicePort"]} for mapping in mappings]
    return [_filled({"port": 0, "protocol": "tcp", "labels": {}}, definition) for definition in definitions]


def _container(given: Json | None) -> Json | None:
    if given is None:
        return None
    container: Json = {"type": given.get("type") or "DOCKER", "volumes": given.get("volumes") or []}
    if (docker := given.get("docker")) is not None:
        container["docker"] = _filled(DOCKER, docker)
        if docker.get("portMappings") is not None:
            defaults = dict(PORT_MAPPING)
            if LATER and docker["network"] == "USER":
                del defaults["hostPort"]
            container["docker"]["portMappings"] = [_filled(defaults, mapping) for mapping in docker["portMappings"]]
    return container
