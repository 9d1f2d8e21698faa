"""Definitions that Marathon would refuse or never start, found before any request that changes something.

The rules are those of Marathon 1.1, and are held to the verdicts that 1.1.1 gave (tests/payloads/marathon-1.1.1).
Later versions have other rules, and judge a definition themselves when it is sent.

Sources: `Formats.scala`, `AppDefinition.scala`, `Container.scala`, `Volume.scala`, `ReadinessCheck.scala` and
`Group.scala` of 1.1.1.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from runbook.errors import AppInvalid
from runbook.secrets import is_reference, names_of_secrets
from runbook.services.marathon.definitions import App, as_request, differences, minor_version
from runbook.services.marathon.normal_form import app_id, docker_of, port_definitions, upgrade_strategy, volumes_of

_PROTOCOLS = ("HTTP", "HTTPS", "TCP", "COMMAND")
_OPERATORS = ("UNIQUE", "CLUSTER", "GROUP_BY", "LIKE", "UNLIKE")
_EXECUTOR = re.compile(r"//cmd|/?[^/]+(?:/[^/]+)*|")
_PORT_NAME = re.compile(r"[a-z0-9-]+")
_ROUTE = re.compile(r"/.+/(?P<word>tasks|versions)(?:/.*)?|/.+/(?P<last>restart)")
"""Ids that Marathon's API takes for a request about another app: `/shop/tasks` are the tasks of `/shop`."""


def require_valid(desired: App, current: App | None, info: Mapping[str, Any], others: Callable[[], list[App]]) -> None:
    """Raise AppInvalid, with every reason, if Marathon would refuse the definition `desired` or never start its tasks.

    `current` is the app that it updates, if any. `info` is the answer to `/v2/info`; it needs only `version`.
    `others` returns all apps, and is called only if the definition asks for a service port.
    """
    if reasons := list(refusals(desired, current, info, others)):
        message = f"{app_id(desired['id'])} is not valid for Marathon {info['version']}: {'; '.join(reasons)}"
        raise AppInvalid(message, "correct the definition")


def require_addressable(name: str) -> None:
    """Raise AppInvalid for an id under which Marathon creates an app that can then be neither read nor changed."""
    if match := _ROUTE.fullmatch(app_id(name)):
        word = match["word"] or match["last"]
        raise AppInvalid(
            f"{app_id(name)}: Marathon's API mistakes `/{word}` in an id for one of its own paths", "choose another id"
        )


def require_free_id(name: str, ids: Iterable[str]) -> None:
    """Raise AppInvalid if one of the apps `ids` is in a group with this id, or has the id of a group around it."""
    for other in ids:
        if other.startswith(f"{name}/") or name.startswith(f"{other}/"):
            raise AppInvalid(
                f"{name} cannot exist beside {other}: one id cannot name both an app and a group", "choose another id"
            )


def refusals(
    desired: App, current: App | None, info: Mapping[str, Any], others: Callable[[], list[App]]
) -> Iterator[str]:
    """Yield `field: reason` for each broken rule; nothing after Marathon 1.1. Arguments: as for `require_valid`."""
    if minor_version(str(info["version"])) > (1, 1):
        return
    app = _merge_update(current, as_request(desired))
    for rules in (
        _check_command,
        _check_values,
        _check_container,
        _check_ports,
        _check_health_checks,
        _check_readiness_checks,
        _check_upgrades,
    ):
        yield from rules(app)
    if _get_persistent_volumes(app) or _get_persistent_volumes(current or {}):
        yield from _check_residency(app, current, info)
    features = (info.get("marathon_config") or {}).get("features")
    if features is not None and "external_volumes" not in features:
        external = (volume for volume in volumes_of(app) if volume.get("external"))
        yield from ("container.volumes: an external one needs --enable_features external_volumes" for _ in external)
    if ports := service_ports(app):
        yield from _check_service_ports(app["id"], ports, others())


def service_ports(app: App) -> set[int]:
    """Return the service ports of an app's port mappings, without those that are left to Marathon."""
    return {mapping.get("servicePort") or 0 for mapping in _get_bridged_mappings(app) or ()} - {0}


def _merge_update(current: App | None, request: App) -> App:
    """Return the definition after an update: the fields that the runbook does not reset stay in force."""
    staying = ("cmd", "args", "container", "instances", "upgradeStrategy", "residency", "ipAddress")
    kept = {name: value for name, value in as_request(current).items() if name in staying} if current else {}
    if current and request.keys().isdisjoint(("ports", "portDefinitions")):
        kept["portDefinitions"] = current.get("portDefinitions")
    return kept | request


def _check_command(app: App) -> Iterator[str]:
    """Yield the rules that `cmd`, `args` and `executor` break."""
    if "cmd" in app and "args" in app:
        yield "args: cannot be combined with cmd, even if it is empty: remove one of them"
    if app.keys().isdisjoint(("cmd", "args", "container")):
        yield "cmd: an app needs cmd, args or a container"
    if app.get("cmd") == "":
        yield "cmd: must not be empty"
    if not _EXECUTOR.fullmatch(app.get("executor", "")):
        yield "executor: must be a path, or //cmd"


def _check_values(app: App) -> Iterator[str]:
    """Yield the rules that the launch delays, roles, constraints and `env` break."""
    for name in ("backoffSeconds", "maxLaunchDelaySeconds"):
        if app.get(name, 0) % 1:
            yield f"{name}: must be a whole number"
    if app.get("acceptedResourceRoles") == []:
        yield "acceptedResourceRoles: must not be empty"
    for words in app.get("constraints", ()):
        if len(words) not in (2, 3) or words[1] not in _OPERATORS:
            yield f"constraints: {' '.join(words)} is not FIELD OPERATOR [VALUE] with one of {', '.join(_OPERATORS)}"
    for name, value in app.get("env", {}).items():
        if is_reference(value) and not is_reference(value, names_of_secrets(app)):
            yield f"env.{name}: this version of Marathon has no secret store"


def _check_container(app: App) -> Iterator[str]:
    """Yield the rules that the container and its volumes break."""
    if "container" not in app:
        return
    docker = docker_of(app)
    if app["container"].get("type", "DOCKER") == "MESOS":
        if docker:
            yield "container.docker: needs the type DOCKER"
    elif not docker.get("image"):
        yield "container.docker.image: is required, unless the type is MESOS"
    if docker.get("network") == "USER":
        yield "container.docker.network: must be HOST, BRIDGE or NONE"
    for number, volume in enumerate(volumes_of(app)):
        needed = ["containerPath", "mode"]
        if not (volume.get("persistent") or volume.get("external")):
            needed.append("hostPath")
        yield from (f"container.volumes[{number}].{name}: is required" for name in needed if not volume.get(name))


def _get_bridged_mappings(app: App) -> list[App] | None:
    """Return the port mappings if they are in effect; None if the app has the ports of `port_definitions`."""
    return docker_of(app).get("portMappings") if docker_of(app).get("network") == "BRIDGE" else None


def _get_task_ports(app: App) -> list[App]:
    mappings = _get_bridged_mappings(app)
    return port_definitions(app) if mappings is None else mappings


def _check_ports(app: App) -> Iterator[str]:
    """Yield the rules that the port definitions and port mappings break."""
    definitions = port_definitions(app)
    if definitions and "ipAddress" in app:
        yield "ipAddress: an app cannot have both an address and ports"
    for port in _find_duplicates(definition.get("port") for definition in definitions):
        yield f"portDefinitions: port {port} is given twice"
    for port in _find_duplicates(mapping.get("servicePort") for mapping in _get_bridged_mappings(app) or ()):
        yield f"container.docker.portMappings: the service port {port} is given twice"
    for field, ports, protocols in (
        ("portDefinitions", definitions, ("tcp", "udp")),
        (
            "container.docker.portMappings",
            docker_of(app).get("portMappings") or [],
            ("tcp", "udp", "tcp,udp", "udp,tcp"),
        ),
    ):
        for name in _find_duplicates(port.get("name") for port in ports):
            yield f"{field}: the name {name} is given twice"
        for number, port in enumerate(ports):
            if port.get("protocol", "tcp") not in protocols:
                yield f"{field}[{number}].protocol: must be {' or '.join(protocols)}"
            if port.get("name") is not None and not _PORT_NAME.fullmatch(port["name"]):
                yield f"{field}[{number}].name: may have only small letters, digits and hyphens"


def _find_duplicates(values: Iterable[Any]) -> list[Any]:
    return [value for value, count in Counter(filter(None, values)).items() if count > 1]


def _check_health_checks(app: App) -> Iterator[str]:
    ports = len(_get_task_ports(app))
    for number, check in enumerate(app.get("healthChecks", ())):
        protocol = check.get("protocol", "HTTP")
        if protocol not in _PROTOCOLS:
            yield f"healthChecks[{number}].protocol: must be one of {', '.join(_PROTOCOLS)}"
        elif protocol == "COMMAND":
            if not isinstance(check.get("command", {}), dict):
                yield f"healthChecks[{number}].command: write {{value: COMMAND}}"
        elif "port" in check and "portIndex" not in check:
            if ports != 1:
                yield f"healthChecks[{number}].port: needs an app with exactly one port"
        elif check.get("portIndex", 0) >= ports:
            yield f"healthChecks[{number}].portIndex: the app has no such port"


def _check_readiness_checks(app: App) -> Iterator[str]:
    checks = app.get("readinessChecks", ())
    if len(checks) > 1:
        yield "readinessChecks: only one is allowed"
    names = [port.get("name") for port in _get_task_ports(app)]
    names += [port.get("name") for port in (app.get("ipAddress", {}).get("discovery") or {}).get("ports", ())]
    for number, check in enumerate(checks):
        if (name := check.get("portName", "http-api")) not in names:
            yield f"readinessChecks[{number}].portName: the app has no port named {name}"
        if not 0 < check.get("timeoutSeconds", 10) < check.get("intervalSeconds", 30):
            yield f"readinessChecks[{number}].timeoutSeconds: must be above 0 and below intervalSeconds"
        if check.get("httpStatusCodesForReady") == []:
            yield f"readinessChecks[{number}].httpStatusCodesForReady: must not be empty"


def _check_upgrades(app: App) -> Iterator[str]:
    """Yield the rules that a single-instance app, or `residency` without a persistent volume, breaks."""
    if app.get("labels", {}).get("MARATHON_SINGLE_INSTANCE_APP") == "true":
        if app.get("instances", 1) > 1:
            yield "instances: MARATHON_SINGLE_INSTANCE_APP allows only 1"
        if upgrade_strategy(app) != (0, 0):
            yield "upgradeStrategy: MARATHON_SINGLE_INSTANCE_APP needs 0 for both capacities"
    if "residency" in app and not _get_persistent_volumes(app):
        yield "residency: needs a persistent volume"


def _get_persistent_volumes(app: App) -> list[App]:
    return [volume for volume in volumes_of(app) if volume.get("persistent")]


def _check_residency(app: App, current: App | None, info: Mapping[str, Any]) -> Iterator[str]:
    """Yield the rules that an app with persistent volumes breaks."""
    minimum, surplus = upgrade_strategy(app)
    if minimum > 0.5 or surplus:
        yield "upgradeStrategy: a persistent volume needs minimumHealthCapacity 0.5 or less, and maximumOverCapacity 0"
    if app.get("acceptedResourceRoles", ["*"]) != ["*"]:
        yield "acceptedResourceRoles: a persistent volume allows only *"
    for volume in _get_persistent_volumes(app):
        if "/" in volume.get("containerPath", "") or volume.get("mode") == "RO":
            yield "container.volumes: a persistent volume needs the mode RW, and a containerPath without /"
        if volume["persistent"].get("size", 0) <= 0:
            yield "container.volumes: a persistent volume needs a size above 0"
    if current is not None:
        fixed = ("cpus", "mem", "disk", "portDefinitions")
        changed = {difference.top_field for difference in differences(app, current)}
        yield from (f"{name}: cannot change in an app with a persistent volume" for name in fixed if name in changed)
        if _get_volume_sizes(app) != _get_volume_sizes(current):
            yield "container.volumes: persistent volumes cannot be added, changed or removed"
    settings = info.get("marathon_config")
    if settings is not None and not settings.get("mesos_role") and app.get("instances", 1):
        yield "container.volumes: no task with a persistent volume starts while Marathon lacks the flag mesos_role"


def _get_volume_sizes(app: App) -> dict[str, Any]:
    return {
        volume.get("containerPath", ""): volume["persistent"].get("size") for volume in _get_persistent_volumes(app)
    }


def _check_service_ports(name: str, ports: set[int], others: Sequence[App]) -> Iterator[str]:
    """Yield a reason for each of the service `ports` that an app other than `name` has too."""
    holders = {port: other["id"] for other in others if other["id"] != name for port in service_ports(other)}
    for port in sorted(ports & holders.keys()):
        yield f"container.docker.portMappings: {holders[port]} has the service port {port}"
