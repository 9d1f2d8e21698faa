"""One form of an app's definition, in which a file can be compared with what Marathon has stored for it.

The form has Marathon's defaults, and the network fields where 1.5 and later keep them. It leaves out only what has no
effect. Sources: the answers of Marathon 1.1.1; for later versions their schemas and `AppNormalization.scala` (read).
"""

import json
import posixpath
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from runbook.site.app_fields import STATE

Json = dict[str, Any]

_HEALTH_CHECK: Json = {
    "protocol": "HTTP",
    "path": "/",
    "portIndex": 0,
    "gracePeriodSeconds": 300,
    "intervalSeconds": 60,
    "timeoutSeconds": 20,
    "maxConsecutiveFailures": 3,
    "ignoreHttp1xx": False,
}
_READINESS_CHECK: Json = {
    "name": "readinessCheck",
    "protocol": "HTTP",
    "path": "/",
    "portName": "http-api",
    "intervalSeconds": 30,
    "timeoutSeconds": 10,
    "preserveLastResponse": False,
}
_PORT: Json = {"port": 0, "protocol": "tcp", "labels": {}}
_PORT_MAPPING: Json = {"containerPort": 0, "protocol": "tcp", "labels": {}}
_FETCH: Json = {"executable": False, "cache": False}
_DOCKER: Json = {"privileged": False, "forcePullImage": False, "parameters": []}
_UPGRADE: Json = {"minimumHealthCapacity": 1, "maximumOverCapacity": 1}
HOST, BRIDGE, CONTAINER = "host", "container/bridge", "container"
_MODES = {"HOST": HOST, "BRIDGE": BRIDGE, "USER": CONTAINER, "NONE": "none"}
_MOVED = ("ipAddress", "ports", "portDefinitions", "uris")


def normal_form(app: Json, stored: Json) -> Json:
    """Return the fields of `app` to compare.

    `stored` is the app as Marathon returns it. It shows whether Marathon translates the older network fields, and
    supplies what Marathon chooses where `app` is silent.
    """
    networks = _normalize_networks(app, stored)
    mode = networks[0]["mode"]
    form = _omit_fields(app, *STATE, *_MOVED)
    form |= {
        "args": app.get("args") or None,
        "acceptedResourceRoles": sorted(set(app.get("acceptedResourceRoles") or ())) or None,
        "networks": [":".join(filter(None, [network["mode"], network["name"]])) for network in networks],
        "container": _normalize_container(app, _normalize_port_mappings(app, mode, stored)),
        "constraints": sorted(
            _drop_duplicates([word for word in c if word != ""] for c in app.get("constraints") or ())
        ),
        "healthChecks": _drop_duplicates(map(_normalize_health_check, app.get("healthChecks") or ())),
        "readinessChecks": [_normalize_readiness_check(check) for check in app.get("readinessChecks") or ()],
        "fetch": _normalize_fetch(app),
    }
    if "upgradeStrategy" in form:  # an update replaces both values
        form["upgradeStrategy"] = _UPGRADE | _omit_fields(form["upgradeStrategy"])
    if _has_new_networking(stored):
        form |= {f"networks[{number}].labels": network["labels"] for number, network in enumerate(networks)}
    else:
        form["ipAddress"] = _normalize_ip_address(app)
    if mode == HOST or (mode == BRIDGE and not _has_new_networking(stored) and port_mappings_of(app) is None):
        form["portDefinitions"] = _normalize_ports(app)
    else:
        form["requirePorts"] = None  # no effect; false from 1.5 on
    return _omit_fields(form)


def _omit_fields(fields: Mapping[str, Any] | None, *names: str) -> Json:
    """Return the fields without those that are named, and without those that are null."""
    return {name: value for name, value in (fields or {}).items() if name not in names and value is not None}


def app_id(name: str) -> str:
    """Return the absolute id of an app, as Marathon returns it: `/hello` for `hello`."""
    return "/" + name.strip("/")


def docker_of(app: Mapping[str, Any]) -> Json:
    """Return the Docker settings of an app; empty if it runs no Docker image."""
    return (app.get("container") or {}).get("docker") or {}


def image_of(app: Mapping[str, Any]) -> str:
    """Return the Docker image of an app; empty if it has none, or if the definition is malformed."""
    match app:
        case {"container": {"docker": {"image": str(image)}}}:
            return image
    return ""


def volumes_of(app: Json) -> list[Json]:
    return (app.get("container") or {}).get("volumes") or []


def dependencies_of(app: Json) -> list[str]:
    """Return the absolute ids of an app's dependencies, sorted: `../db` of `/shop/web` is `/shop/db`.

    Marathon 1.1 resolves a relative one from the app's own id (`withCanonizedIds` in AppDefinition.scala). Later
    versions resolve it from the root, so requests contain only absolute ids. An id that begins with a name is read
    from the root, because no app can be below another app.
    """
    names = app.get("dependencies") or ()
    paths = (posixpath.join(app_id(app["id"]) if name.startswith(".") else "/", name) for name in names)
    return sorted({app_id(posixpath.normpath(path)) for path in paths})


class UpgradeStrategy(NamedTuple):
    """The shares of the instances that must stay healthy during an upgrade, and that may run in addition."""

    minimum_health: float
    over_capacity: float


def upgrade_strategy(app: Json) -> UpgradeStrategy:
    """Return the strategy of an app. Only an explicit `residency` changes its default."""
    if app.get("upgradeStrategy") is None and app.get("residency") is not None:
        return UpgradeStrategy(0.5, 0)
    strategy = _UPGRADE | _omit_fields(app.get("upgradeStrategy"))
    return UpgradeStrategy(strategy["minimumHealthCapacity"], strategy["maximumOverCapacity"])


class HealthCheck(NamedTuple):
    """The protocol of a health check, and the seconds between two of its runs."""

    protocol: str
    interval: float


def health_checks(app: Json) -> tuple[HealthCheck, ...]:
    checks = map(_normalize_health_check, app.get("healthChecks") or ())
    return tuple(HealthCheck(check["protocol"], check["intervalSeconds"]) for check in checks)


# networks and ports


def _has_new_networking(stored: Json) -> bool:
    """Whether this is an answer of Marathon 1.5 or later, which translates `ipAddress` and Docker's `network`."""
    return stored.get("networks") is not None


def _normalize_networks(app: Json, stored: Json) -> list[Json]:
    """Return the networks, each with mode, name and labels. There is at least one."""
    given = app.get("networks") or [_convert_older_network(app)]
    networks: list[Json] = [
        {"mode": CONTAINER, "name": None, "labels": {}} | _omit_fields(network) for network in given
    ]
    for network, other in zip(networks, stored.get("networks") or (), strict=False):
        if network["mode"] == CONTAINER and not network["name"]:
            network["name"] = other.get("name")  # from Marathon's --default_network_name
    return networks


def _convert_older_network(app: Json) -> Json:
    """Return the network that the fields of Marathon up to 1.4 describe."""
    address = _omit_fields(app.get("ipAddress"))
    if network := docker_of(app).get("network"):
        mode = _MODES[network]
    elif app.get("ipAddress") is None:
        mode = HOST
    else:
        mode = BRIDGE if address.get("networkName") == "mesos-bridge" else CONTAINER
    return {
        "mode": mode,
        "name": address.get("networkName") if mode == CONTAINER else None,
        "labels": None if mode == HOST else address.get("labels"),
    }


def _normalize_ip_address(app: Json) -> Json | None:
    """Return `ipAddress` with its defaults. Its `networkName` is compared as a part of the networks."""
    if app.get("ipAddress") is None:
        return None
    address: Json = {"groups": [], "labels": {}} | _omit_fields(app["ipAddress"], "networkName")
    return address | {"discovery": {"ports": _normalize_discovery_ports(app)}}


def _normalize_discovery_ports(app: Json) -> list[Json]:
    discovery = _omit_fields(app.get("ipAddress")).get("discovery", {})
    return [{"protocol": "tcp"} | _omit_fields(port) for port in discovery.get("ports") or ()]


def host_ports(app: Json) -> list[int]:
    """Return the ports that a task needs on its slave; 0 means any port.

    Port mappings replace the definitions (PortsMatcher.scala of 1.1.1 to 1.8.222). On a container network, a mapping
    without `hostPort` takes none.
    """
    mode, mappings = _normalize_networks(app, app)[0]["mode"], port_mappings_of(app)
    if mappings or (mappings is not None and mode != HOST):
        ports = [mapping.get("hostPort") for mapping in mappings]
        return [int(port or 0) for port in ports if port is not None or mode != CONTAINER]
    return [int(port["port"]) if app.get("requirePorts") else 0 for port in port_definitions(app)]


def port_definitions(app: Json) -> list[Json]:
    """Return the ports on the host's network. Without an address of its own, an app has one by default."""
    if (ports := _normalize_ports(app)) is not None:
        return ports
    return [] if app.get("ipAddress") is not None else [_PORT]


def port_mappings_of(app: Json) -> list[Json] | None:
    """Return the port mappings of an app, or None. Marathon 1.5 moved them from `docker` to `container`."""
    newer = _omit_fields(app.get("container")).get("portMappings")
    mappings: list[Json] | None = newer or _omit_fields(docker_of(app)).get("portMappings", newer)
    return mappings


def _keeps_mappings_on_host(stored: Json) -> bool:
    """Return whether a stored app before 1.5 has port mappings on the host's network. 1.1 uses them; 1.3 drops them."""
    return (
        not _has_new_networking(stored)
        and _convert_older_network(stored)["mode"] == HOST
        and bool(port_mappings_of(stored))
    )


def _normalize_port_mappings(app: Json, mode: str, stored: Json) -> list[Json]:
    """Return the port mappings, with those that Marathon adds from 1.5 on."""
    if mode == HOST and not _keeps_mappings_on_host(stored):
        return []
    mappings = port_mappings_of(app)
    if _has_new_networking(stored):
        if ports := _normalize_discovery_ports(app):
            mappings = [_omit_fields(port, "number") | {"containerPort": port.get("number")} for port in ports]
        if mappings is None:  # Marathon adds one, unless the app is older than 1.5
            mappings = [{}] if port_mappings_of(stored) else []
        mappings = mappings + [{}] * (len(_normalize_ports(app) or ()) - len(mappings))
    # On a container network, a mapping without `hostPort` opens no port of the host.
    defaults = _PORT_MAPPING if mode == CONTAINER else _PORT_MAPPING | {"hostPort": 0}
    return [defaults | _omit_fields(mapping) for mapping in mappings or ()]


def _normalize_ports(app: Json) -> list[Json] | None:
    """Return the port definitions; None if the app leaves them to Marathon."""
    definitions, ports = app.get("portDefinitions"), app.get("ports")
    if definitions or (definitions is not None and not ports):
        return [_PORT | _omit_fields(definition) for definition in definitions]
    return None if ports is None else [_PORT | {"port": port} for port in ports]


# other fields


def _normalize_container(app: Json, mappings: list[Json]) -> Json | None:
    """Return the container; None if it has no setting besides its type."""
    container = _omit_fields(app.get("container"), "type", "docker")
    container["volumes"] = sorted(
        container.get("volumes", ()), key=lambda item: json.dumps(item, sort_keys=True, default=str)
    )
    container["portMappings"] = mappings
    if docker := _omit_fields(docker_of(app), "network", "portMappings"):
        container["docker"] = _DOCKER | docker
    if not any(container.values()):
        return None
    return container | {"type": _omit_fields(app.get("container")).get("type", "DOCKER" if docker else "MESOS")}


def _normalize_health_check(given: Json) -> Json:
    """Return a health check with Marathon's defaults, and without the fields that do not apply to it."""
    check = _HEALTH_CHECK | _omit_fields(given)
    if "HTTP" not in check["protocol"]:
        del check["path"]
    if "port" in check or check["protocol"] == "COMMAND":
        del check["portIndex"]
    if isinstance(check.get("command"), str):
        check["command"] = {"value": check["command"]}
    return check


def _normalize_readiness_check(given: Json) -> Json:
    codes = sorted(set(given.get("httpStatusCodesForReady") or [200]))
    return _READINESS_CHECK | _omit_fields(given) | {"httpStatusCodesForReady": codes}


def _normalize_fetch(app: Json) -> list[Json]:
    """Return `fetch`, or else `uris`, as entries with defaults. `uris` get no `extract`: a PUT and a POST
    differ there.
    """
    if app.get("fetch"):
        return [{"extract": True} | _FETCH | _omit_fields(entry) for entry in app["fetch"]]
    return [{"uri": uri} | _FETCH for uri in app.get("uris") or ()]


def _drop_duplicates(items: Iterable[Any]) -> list[Any]:
    """Return the items without repetitions: Marathon keeps them in a set."""
    distinct: list[Any] = []
    for item in items:
        if item not in distinct:
            distinct.append(item)
    return distinct
