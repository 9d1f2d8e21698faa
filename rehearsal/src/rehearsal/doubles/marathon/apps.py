"""App definitions: defaults, validation, updates, and which changes replace tasks.

A definition is the JSON object that the API shows, with all defaults and an absolute id, but without the number of
tasks and the deployments. Sources: `AppDefinition`, `AppUpdate` and `Container` of Marathon 1.1.
"""

import json
import posixpath
import re
from collections.abc import Collection
from datetime import UTC, datetime, timedelta

from ..common.http import Json
from .errors import Refused, invalid, malformed
from .schema import OPERATORS, check_types

ID_SEGMENT = r"(([a-z0-9]|[a-z0-9][a-z0-9\-]*[a-z0-9])\.)*([a-z0-9]|[a-z0-9][a-z0-9\-]*[a-z0-9])"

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
"""ReadinessCheck.scala. Readiness checks are kept and shown, but deployments do not wait for them."""
DOCKER: Json = {"image": None, "privileged": False, "parameters": [], "forcePullImage": False}
FETCH: Json = {"extract": True, "executable": False, "cache": False}
ARCHIVES = (".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".zip")  # FetchUri.scala
PORT_MAPPING: Json = {"containerPort": 0, "hostPort": 0, "servicePort": 0, "protocol": "tcp", "labels": {}}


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


def absolute(app_id: str) -> str:
    """Return the absolute id for an id in a URL or a definition."""
    return "/" + app_id.strip("/")


def read(body: bytes) -> Json:
    """Return the JSON object in a request. Raises Refused."""
    if not body:
        raise Refused(400, {"message": "Please specify data in JSON format"})
    try:
        value = json.loads(body)
    except ValueError as error:
        raise Refused(400, {"message": "Invalid JSON", "details": str(error)}) from error
    if not isinstance(value, dict):
        raise malformed("", "error.expected.jsobject")
    return value


def updated(before: Json | None, app_id: str, update: Json, *, posted: bool = False) -> Json:
    """Return the definition `before`, or the defaults if it is None, with an update applied. Raises Refused.

    The update replaces top-level fields; those that are null in the update stay as they are. Service ports of 0 are
    assigned later, by `assign_ports`. `posted` is true if the app is created by POST: only archives among its `uris`
    are extracted then, but all `uris` after a PUT (Formats.scala).
    """
    given = {name: value for name, value in update.items() if value is not None}
    check_types(given)
    app = {"id": app_id, **(before or DEFAULTS), **{name: value for name, value in given.items() if name in DEFAULTS}}
    app["readinessChecks"] = [_filled(READINESS_CHECK, check) for check in app.get("readinessChecks", [])]
    app["dependencies"] = _canonical(app["dependencies"], app_id)
    app["healthChecks"] = [_health_check(check) for check in app["healthChecks"]]
    app["upgradeStrategy"] = _filled(DEFAULTS["upgradeStrategy"], app["upgradeStrategy"])
    if "uris" in given and "fetch" in given:
        raise malformed("", "You cannot specify both uris and fetch fields")
    defined_ports = [definition.get("port", 0) for definition in given.get("portDefinitions", [])]
    if "ports" in given and "portDefinitions" in given and given["ports"] != defined_ports:
        raise malformed("", "You cannot specify both ports and port definitions")
    if "uris" in given:
        app["fetch"] = [{**FETCH, "uri": uri, "extract": not posted or uri.endswith(ARCHIVES)} for uri in app["uris"]]
    elif "fetch" in given:
        app["fetch"] = [_filled(FETCH, entry) for entry in given["fetch"]]
        app["uris"] = [entry["uri"] for entry in app["fetch"]]
    app["container"] = _container(app["container"])
    mappings = port_mappings(app)
    if "portDefinitions" in given:
        app["portDefinitions"] = [_port_definition(definition) for definition in given["portDefinitions"]]
    elif mappings is not None:
        app["portDefinitions"] = [_port_definition({"port": mapping["servicePort"]}) for mapping in mappings]
    elif "ports" in given or before is None or "container" in given:
        app["portDefinitions"] = [_port_definition({"port": port}) for port in app["ports"]]
    app["ports"] = [definition["port"] for definition in app["portDefinitions"]]
    _validate(app)
    return app


def assign_ports(app: Json, before: Json | None, taken: Collection[int], first: int, last: int) -> None:
    """Replace each service port of 0 in `app`: by the one in the definition `before`, else by a free one.

    A free port is one from `first` to `last` that is not in `taken`.
    """
    previous = before["ports"] if before else []
    free = (port for port in range(first, last + 1) if port not in taken and port not in previous + app["ports"])
    for number, definition in enumerate(app["portDefinitions"]):
        if definition["port"] == 0:
            definition["port"] = previous[number] if number < len(previous) else next(free)
    app["ports"] = [definition["port"] for definition in app["portDefinitions"]]
    for mapping, port in zip(port_mappings(app) or [], app["ports"], strict=False):
        mapping["servicePort"] = port


def port_mappings(app: Json) -> list[Json] | None:
    """Return the port mappings of an app with a Docker container on the bridge, or None for other apps."""
    docker = (app["container"] or {}).get("docker") or {}
    mappings: list[Json] | None = docker.get("portMappings") if docker.get("network") == "BRIDGE" else None
    return mappings


def is_upgrade(before: Json, after: Json) -> bool:
    """Return whether the definitions differ in anything but `instances`, so that tasks must be replaced."""
    ignored = {"instances", "version", "versionInfo"}
    return {k: v for k, v in before.items() if k not in ignored} != {k: v for k, v in after.items() if k not in ignored}


def _canonical(paths: list[str], base: str) -> list[str]:
    """Return the set of absolute ids for paths that may be relative to the app `base` (`withCanonizedIds`)."""
    return sorted({absolute(posixpath.normpath(posixpath.join(base, path))) for path in paths})


def _filled(defaults: Json, given: Json) -> Json:
    """Return `given` with defaults for the fields that are missing or null."""
    return {**defaults, **{name: value for name, value in given.items() if value is not None}}


def _health_check(given: Json) -> Json:
    """Add defaults to a health check. Without a port, the port index is 0."""
    check = _filled(HEALTH_CHECK, given)
    return check if check.get("port") is not None else {"portIndex": 0, **check}


def _port_definition(given: Json) -> Json:
    return _filled({"port": 0, "protocol": "tcp", "labels": {}}, given)


def _container(given: Json | None) -> Json | None:
    if given is None:
        return None
    container: Json = {"type": given.get("type") or "DOCKER", "volumes": given.get("volumes") or []}
    if (docker := given.get("docker")) is not None:
        container["docker"] = _filled(DOCKER, docker)
        if docker.get("portMappings") is not None:
            container["docker"]["portMappings"] = [_filled(PORT_MAPPING, mapping) for mapping in docker["portMappings"]]
    return container


def _validate(app: Json) -> None:
    if not re.fullmatch(rf"(/{ID_SEGMENT})+", app["id"]):
        raise invalid("/id", rf"must fully match regular expression '^{ID_SEGMENT}|(\.|\.\.)$'")
    container = app["container"]
    if bool(app["cmd"]) == bool(app["args"]) and (app["cmd"] or not container):
        raise invalid("/", "AppDefinition must either contain one of 'cmd' or 'args', and/or a 'container'.")
    if app["instances"] < 0:
        raise invalid("/instances", f"got {app['instances']}, expected 0 or more")
    for name in ("cpus", "mem", "disk"):
        if app[name] < 0:
            raise invalid(f"/{name}", f"got {float(app[name])}, expected 0.0 or more")
    for name in DEFAULTS["upgradeStrategy"]:
        value = app["upgradeStrategy"][name]
        if not 0 <= value <= 1:
            raise invalid(f"/upgradeStrategy/{name}", f"got {float(value)}, expected between 0.0 and 1.0")
    for number, constraint in enumerate(app["constraints"]):
        if len(constraint) < OPERATORS[constraint[1]]:
            raise invalid(f"/constraints({number})", "the rehearsal double needs a value here")
        if constraint[1] in ("LIKE", "UNLIKE"):
            try:
                re.compile(constraint[2])
            except re.error as error:
                raise invalid(f"/constraints({number})", f"is no regular expression: {error}") from error
    if container and container["type"] == "DOCKER" and not container.get("docker"):
        raise invalid("/container/docker", "must not be empty")
    if any("persistent" in volume or "external" in volume for volume in (container or {}).get("volumes", [])):
        raise invalid("/container/volumes", "the rehearsal double knows host volumes only")
    if app["ipAddress"] or app["residency"]:
        raise invalid("/", "the rehearsal double knows neither ipAddress nor residency")
    ports = port_mappings(app)
    for number, check in enumerate(app["healthChecks"]):
        if check["protocol"] not in ("HTTP", "TCP"):
            raise invalid(f"/healthChecks({number})/protocol", "the rehearsal double checks by HTTP and TCP only")
        if check.get("portIndex", -1) >= len(app["ports"] if ports is None else ports):
            raise invalid(
                f"/healthChecks({number})",
                "Health check port indices must address an element of the ports array or container port mappings.",
            )
