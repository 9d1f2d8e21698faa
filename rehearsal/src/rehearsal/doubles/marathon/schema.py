"""The types of an app definition's fields, checked with the errors of Marathon's JSON library (play-json).

Sources: Formats.scala of 1.1; AppDefinition.json of the REST API documentation.
"""

from collections.abc import Callable, Iterable
from typing import Any

from ..common.http import Json
from .errors import malformed

OPERATORS = {"UNIQUE": 2, "CLUSTER": 2, "GROUP_BY": 2, "LIKE": 3, "UNLIKE": 3}
"""The operators of constraints, each with the minimum number of elements in the constraint."""

Check = Callable[[Any, str], None]
"""Check a value at a path, such as `/healthChecks(0)/port`. Raises Refused."""


def check_types(fields: Json) -> None:
    """Check the types of an app definition's fields. Unknown fields are ignored. Raises Refused."""
    for name, value in fields.items():
        if name in _FIELDS:
            _FIELDS[name](value, f"/{name}")


def check_group_types(group: Any, path: str) -> None:
    """Check the types of a group's fields, and that each of its apps has an id. Raises Refused."""
    apps, groups = _list(_object("id", id=_string)), _list(check_group_types)
    _object(id=_string, apps=apps, groups=groups, dependencies=_list(_string), scaleBy=_number)(group, path)


def _number(value: Any, path: str) -> None:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise malformed(path, "error.expected.jsnumber")


def _whole(name: str) -> Check:
    def check(value: Any, path: str) -> None:
        _number(value, path)
        if not isinstance(value, int):
            raise malformed(path, f"error.expected.{name}")

    return check


def _of(kind: type, name: str) -> Check:
    def check(value: Any, path: str) -> None:
        if not isinstance(value, kind):
            raise malformed(path, f"error.expected.js{name}")

    return check


_string, _boolean, _map = _of(str, "string"), _of(bool, "boolean"), _of(dict, "object")
_integer, _long = _whole("int"), _whole("long")


def _list(of: Check) -> Check:
    def check(value: Any, path: str) -> None:
        _of(list, "array")(value, path)
        for number, element in enumerate(value):
            of(element, f"{path}({number})")

    return check


def _strings_by_name(value: Any, path: str) -> None:
    _map(value, path)
    for name, element in value.items():
        _string(element, f"{path}/{name}")


def _object(*required: str, **fields: Check) -> Check:
    def check(value: Any, path: str) -> None:
        _map(value, path)
        for name in required:
            if value.get(name) is None:
                raise malformed(f"{path}/{name}", "error.path.missing")
        for name, element in value.items():
            if name in fields and element is not None:
                fields[name](element, f"{path}/{name}")

    return check


def _one_of(*names: str, what: str = "value") -> Check:
    def check(value: Any, path: str) -> None:
        _string(value, path)
        if value not in names:
            raise malformed(path, f"{value} is not a valid {what}")

    return check


def _command(value: Any, path: str) -> None:
    _string(value, path)
    if not value:
        raise malformed(path, "error.minLength")


def _constraint(value: Any, path: str) -> None:
    _list(_string)(value, path)
    if len(value) < 2 or value[1] not in OPERATORS:
        operators = "UNIQUE, LIKE, CLUSTER, GROUP_BY, UNLIKE"
        raise malformed(path, f"Constraint operator must be one of the following: [{operators}]")


def _roles(value: Any, path: str) -> None:
    _list(_string)(value, path)
    if not value:
        raise malformed(path, "set must not be empty")


def _ports(value: Any, path: str) -> None:
    _list(_integer)(value, path)
    if any(port and value.count(port) > 1 for port in value):
        raise malformed(path, "Ports must be unique.")


def _each(names: Iterable[str], check: Check) -> dict[str, Check]:
    return dict.fromkeys(names, check)


_VOLUME = _object(
    "containerPath",
    "mode",
    containerPath=_string,
    hostPath=_string,
    mode=_one_of("RO", "RW", what="mde"),
    persistent=_object("size", size=_integer),
)
_DOCKER = _object(
    "image",
    image=_string,
    network=_one_of("BRIDGE", "HOST", "NONE", "USER"),
    portMappings=_list(
        _object(containerPort=_integer, hostPort=_integer, servicePort=_integer, protocol=_string, name=_string)
    ),
    privileged=_boolean,
    parameters=_list(_object("key", "value", key=_string, value=_string)),
    forcePullImage=_boolean,
)
_HEALTH_CHECK = _object(
    protocol=_one_of("HTTP", "HTTPS", "TCP", "COMMAND", what="protocol"),
    path=_string,
    **_each(
        ["port", "portIndex", "gracePeriodSeconds", "intervalSeconds", "timeoutSeconds", "maxConsecutiveFailures"],
        _integer,
    ),
)
_READINESS_CHECK = _object(
    protocol=_one_of("HTTP", "HTTPS"),
    **_each(["name", "path", "portName"], _string),
    **_each(["intervalSeconds", "timeoutSeconds"], _integer),
    httpStatusCodesForReady=_list(_integer),
    preserveLastResponse=_boolean,
)
_FIELDS: dict[str, Check] = {
    "cmd": _command,
    **_each(["id", "user", "executor", "version"], _string),
    **_each(["args", "uris", "storeUrls", "dependencies"], _list(_string)),
    "acceptedResourceRoles": _roles,
    **_each(["env", "labels"], _strings_by_name),
    **_each(["cpus", "mem", "disk", "backoffFactor"], _number),
    "instances": _integer,
    **_each(["backoffSeconds", "maxLaunchDelaySeconds"], _long),
    **_each(["ipAddress", "residency"], _map),
    "ports": _ports,
    "portDefinitions": _list(_object(port=_integer, protocol=_string, name=_string, labels=_strings_by_name)),
    "requirePorts": _boolean,
    "constraints": _list(_constraint),
    "container": _object(type=_one_of("DOCKER", "MESOS"), volumes=_list(_VOLUME), docker=_DOCKER),
    "fetch": _list(_object("uri", uri=_string)),
    "healthChecks": _list(_HEALTH_CHECK),
    "readinessChecks": _list(_READINESS_CHECK),
    "upgradeStrategy": _object(minimumHealthCapacity=_number, maximumOverCapacity=_number),
}
