"""The rules for apps and groups, with the paths and errors that Marathon 1.1.1 reports.

Sources: the recorded refusals; the validators of AppDefinition, Container, Volume, ReadinessCheck and Group.
"""

import re
from collections.abc import Iterator
from graphlib import CycleError

from ..common.http import Json
from ..common.releases import LATER
from .apps import persistent_volumes, port_mappings
from .errors import Violation
from .groups import Root
from .ids import parent
from .schema import OPERATORS

ID_SEGMENT = r"(([a-z0-9]|[a-z0-9][a-z0-9\-]*[a-z0-9])\.)*([a-z0-9]|[a-z0-9][a-z0-9\-]*[a-z0-9])"
PORT_NAME = "^[a-z0-9-]+$"


def of_single_app(app: Json) -> Iterator[Violation]:
    """Yield the violations of an app that is sent to `/v2/apps`.

    Until 1.1.5 and 1.3.6, an app in a group may depend only on that group's direct children. `/v2/groups` does not have
    this rule, so it can create apps that `/v2/apps` cannot even scale.
    """
    group = parent(app["id"])
    for number, dependency in enumerate(app["dependencies"]):
        if not LATER and group not in ("/", parent(dependency)):
            yield f"/dependencies({number})", f"Identifier is not child of {group}. Hint: use relative paths."
    yield from of_app(app)


def of_app(app: Json) -> Iterator[Violation]:
    """Yield the violations of an app, wherever it is sent."""
    yield from of_fields(app)
    commands = [name for name in ("cmd", "args") if app[name] is not None and (app[name] or not LATER)]
    if len(commands) > 1 or not (commands or app["container"]):
        yield "/", "AppDefinition must either contain one of 'cmd' or 'args', and/or a 'container'."
    for number, check in enumerate(app["healthChecks"]):
        if check.get("portIndex", 0) >= len(app["ports"]) or ("portIndex" not in check and len(app["ports"]) != 1):
            text = "Health check port indices must address an element of the ports array or container port mappings."
            if not (LATER and "port" in check):
                yield f"/healthChecks({number})", text
    yield from _of_readiness_checks(app)
    yield from _of_residency(app)
    yield from _not_implemented(app)


def of_fields(app: Json) -> Iterator[Violation]:
    """Yield the violations that a single field shows. A PUT is checked for these before it is applied."""
    if not re.fullmatch(rf"(/{ID_SEGMENT})+", app["id"]):
        yield "/id", rf"must fully match regular expression '^{ID_SEGMENT}|(\.|\.\.)$'"
    if app["instances"] < 0:
        yield "/instances", f"got {app['instances']}, expected 0 or more"
    for name in ("cpus", "mem", "disk"):
        if app[name] < 0:
            yield f"/{name}", f"got {float(app[name])}, expected 0.0 or more"
    for name in ("minimumHealthCapacity", "maximumOverCapacity"):
        if not 0 <= (value := app["upgradeStrategy"][name]) <= 1:
            yield f"/upgradeStrategy/{name}", f"got {float(value)}, expected between 0.0 and 1.0"
    yield from _of_ports("/portDefinitions", app["portDefinitions"])
    if container := app["container"]:
        yield from _of_container(container)


def of_root(before: Root, after: Root) -> Iterator[Violation]:
    """Yield the violations of a change that involve several apps, or an app's earlier definition."""
    try:
        after.levels()
    except CycleError:
        yield "/dependencies", "Dependency graph has cyclic dependencies."
        yield "/id.isRoot", "must be false"
    yield from _of_group(after, "/", "/")
    for app_id, app in after.apps.items():
        earlier = before.apps.get(app_id)
        if earlier and (earlier["residency"] or app["residency"]):
            if persistent_volumes(earlier) != persistent_volumes(app):
                yield "/app(0)", "Persistent volumes can not be changed!"
            if any(earlier[name] != app[name] for name in ("cpus", "mem", "disk", "portDefinitions")):
                yield "/app(0)", "Resident Tasks may not change resource requirements!"


def _of_group(root: Root, group: str, path: str) -> Iterator[Violation]:
    """A service port of a bridged app is compared only with bridged apps at or below its own group."""
    for app_id, app in root.apps.items():
        if parent(app_id) != group:
            continue
        if app_id in root.groups:
            yield path, "Groups and Applications may not have the same identifier."
        for other in [] if LATER else root.apps_within(group):
            for port in _bridged_ports(app) & _bridged_ports(root.apps[other]) if other != app_id else ():
                text = f"Requested service port {port} conflicts with a service port in app {other}"
                yield f"{path.rstrip('/')}/value", text
    for number, child in enumerate(root.children(group)):
        yield from _of_group(root, child, f"{path.rstrip('/')}/groups({number})")


def _bridged_ports(app: Json) -> set[int]:
    return {mapping["servicePort"] for mapping in port_mappings(app) or []}


def _of_ports(path: str, ports: list[Json]) -> Iterator[Violation]:
    """Check port definitions or port mappings."""
    names = [port["name"] for port in ports if "name" in port]
    if len(names) != len(set(names)):
        yield path, "Port names must be unique."
    for number, port in enumerate(ports):
        if "name" in port and not re.fullmatch(PORT_NAME, port["name"]):
            yield f"{path}({number})/name", f"must fully match regular expression '{PORT_NAME}'"


def _of_container(container: Json) -> Iterator[Violation]:
    docker = container.get("docker")
    if container["type"] == "DOCKER" and not docker:
        yield "/container/docker", "must not be empty"
    if container["type"] == "MESOS" and docker and not LATER:
        yield "/container/docker", "must be empty"
    if docker:
        yield from _of_ports("/container/docker/portMappings", docker.get("portMappings", []))
    for number, volume in enumerate(container["volumes"]):
        if "persistent" not in volume:
            continue
        path = f"/container/volumes({number})"
        if "/" in volume["containerPath"]:
            yield f"{path}/containerPath", "must fully match regular expression '^[^/]*$'"
        if volume["mode"] != "RW":
            yield f"{path}/mode", "does not equal RW"
        if (size := volume["persistent"]["size"]) <= 0:
            yield f"{path}/persistent/size", f"got {size}, expected more than 0"


def _of_readiness_checks(app: Json) -> Iterator[Violation]:
    checks = app["readinessChecks"]
    if len(checks) > 1:
        yield "/", f"got {len(checks)}, expected 1 or less"
    names = [port["name"] for port in port_mappings(app) or app["portDefinitions"] if "name" in port]
    for number, check in enumerate(checks):
        if check["portName"] not in names:
            yield f"/value({number})/portName", f"is not one of ({','.join(names)})"
        if (timeout := check["timeoutSeconds"]) >= (interval := check["intervalSeconds"]):
            yield f"/value({number})/timeout/toSeconds", f"got {timeout}, expected less than {interval}"


def _of_residency(app: Json) -> Iterator[Violation]:
    if not app["residency"]:
        return
    if not persistent_volumes(app):
        yield "/", "AppDefinition must contain persistent volumes and define residency"
    if app["acceptedResourceRoles"] not in (None, ["*"]):
        yield "/", 'Resident apps may not define acceptedResourceRoles other than "*" (unreserved resources)'
    least, over = (float(app["upgradeStrategy"][name]) for name in ("minimumHealthCapacity", "maximumOverCapacity"))
    if least > 0.5:
        yield "/value/upgradeStrategy", f"got {least}, expected 0.5 or less"
    if over:
        yield "/value/upgradeStrategy", f"got {over}, expected 0.0"
    if least > 0.5 or over:
        yield "/value/isResident", "must be false"


def _not_implemented(app: Json) -> Iterator[Violation]:
    """Yield what Marathon accepts, but the double could not run."""
    for number, constraint in enumerate(app["constraints"]):
        if len(constraint) < OPERATORS[constraint[1]]:
            yield f"/constraints({number})", "the rehearsal double needs a value here"
        elif constraint[1] in ("LIKE", "UNLIKE"):
            try:
                re.compile(constraint[2])
            except re.error as error:
                yield f"/constraints({number})", f"is no regular expression: {error}"
    if any("external" in volume for volume in (app["container"] or {}).get("volumes", [])):
        yield "/container/volumes", "the rehearsal double has no external volumes"
    for field in ("healthChecks", "readinessChecks"):
        for number, check in enumerate(app[field]):
            if check["protocol"] not in ("HTTP", "TCP"):
                yield f"/{field}({number})/protocol", "the rehearsal double checks by HTTP and TCP only"
