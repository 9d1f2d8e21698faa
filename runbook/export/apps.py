"""Read an app of Marathon 1.1 to 1.11. The sources are those of `reading`, and Mesos' `src/docker/docker.cpp`."""

from __future__ import annotations

import math
import posixpath
from collections.abc import Mapping
from dataclasses import replace
from typing import Literal

from runbook.export import reading
from runbook.export.ledger import Cursor, Need
from runbook.export.model import (
    AppPort,
    Deployable,
    EnvVariable,
    Executable,
    FetchedFile,
    HealthProbe,
    MountedVolume,
    Sourced,
)
from runbook.export.reading import DefinitionReader, without_equivalent

_STATE = (
    *("version", "versionInfo", "deployments", "tasks", "tasksStaged", "tasksRunning", "tasksHealthy"),
    *("tasksUnhealthy", "taskStats", "lastTaskFailure", "readinessCheckResults"),
)
_KINDS: Mapping[str, Literal["http", "https", "tcp", "command"]] = {
    "HTTP": "http",
    "HTTPS": "https",
    "TCP": "tcp",
    "COMMAND": "command",
    "MESOS_HTTP": "http",
    "MESOS_HTTPS": "https",
    "MESOS_TCP": "tcp",
}
_PORT = 65_535


def read_app(reader: DefinitionReader, id: str, hosts: list[str]) -> Deployable:
    """Return the workload of an app whose tasks ran on `hosts`."""
    app = reader.root
    container = _container(reader)
    network = _network(reader)
    container.ports = _ports(reader, network.value)
    container.health = [probe for item in app["healthChecks"].each() for probe in _health(reader, item, container)]
    container.readiness = [probe for at in app["readinessChecks"].each() for probe in _readiness(reader, at, container)]
    container.mounts = _mounts(reader, app["container"]["volumes"])
    container.downloads = _downloads(reader)
    container.working_directory = (
        reading.SANDBOX if not container.image.value or (not container.by_docker and bool(container.downloads)) else ""
    )
    labels = reader.labels(app["labels"])
    container.environment = {
        **reading.provided(container, id, app["version"].text(), labels),
        **_port_variables(container.ports),
        **reader.variables(app["env"]),
    }
    _command(reader, container)
    _options(reader, container)
    _rest(app)
    is_resident = any(mount.kind in ("persistent", "external") for mount in container.mounts)
    return Deployable(
        id=Sourced(id, app["id"].whole()),
        instances=Sourced(app["instances"].integer(1, 1_000_000), app["instances"]),
        on_host_network=network,
        upgrade=reading.upgrade(app["upgradeStrategy"], 0 if is_resident else 1),
        stop_seconds=Sourced(app["taskKillGracePeriodSeconds"].integer(), app["taskKillGracePeriodSeconds"]),
        containers=[container],
        labels=labels,
        constraints=reader.constraints(app["constraints"]),
        dependencies=[Sourced(item.text(), item) for item in app["dependencies"].each()],
        secrets=list(reader.secrets.values()),
        hosts=hosts,
    )


def _container(reader: DefinitionReader) -> Executable:
    app = reader.root
    container, docker = app["container"], app["container"]["docker"]
    image = docker["image"].text()
    by_docker = container["type"].choice("DOCKER", "MESOS") == "DOCKER" and bool(image)
    container["type"].mapped("a container")
    return Executable(
        name="",
        image=Sourced(image, docker["image"]),
        cpus=Sourced(app["cpus"].number(1, 100_000), app["cpus"]),
        mem=Sourced(app["mem"].number(128), app["mem"]),
        disk=Sourced(app["disk"].number(), app["disk"]),
        gpus=Sourced(app["gpus"].integer(), app["gpus"]),
        user=Sourced(app["user"].text(), app["user"]),
        tty=Sourced(app["tty"].flag(), app["tty"]),
        always_pull=Sourced(docker["forcePullImage"].flag(), docker["forcePullImage"]),
        limits=reading.limits(app["resourceLimits"]),
        privileged=Sourced(docker["privileged"].flag(), docker["privileged"]),
        by_docker=by_docker,
    )


def _command(reader: DefinitionReader, container: Executable) -> None:
    cmd, args = reader.root["cmd"], reader.root["args"]
    if cmd.text():
        container.entrypoint = reader.shell(cmd)
        without_equivalent(args, "Marathon accepts only one of cmd and args; cmd is exported", "remove one of them")
        return
    cmd.mapped("not set")
    if args and container.image.value:
        container.arguments = reader.argv(args)
    elif args:
        container.entrypoint = reader.argv(args)
    elif not container.image.value:
        cmd.refused("the app has no cmd, no args and no image", "correct the definition", Need.REPAIR)


def _network(reader: DefinitionReader) -> Sourced[bool]:
    app = reader.root
    mode, network = app["container"]["docker"]["network"], reader.on_host_network(app["networks"])
    if app["ipAddress"]:
        for name in ("groups", "labels", "networkName"):
            app["ipAddress"][name].whole()
        app["ipAddress"].approximated("all apps share one network", "restrict the traffic if this network did")
    if mode:
        app["networks"].mapped("the same as container.docker.network")
        if (word := mode.choice("HOST", "BRIDGE", "USER", "NONE")) == "NONE":
            mode.refused("the container gets a network", "deny its traffic in the target")
        return Sourced(word == "HOST", mode)
    return replace(network, value=False) if app["ipAddress"] else network


def _ports(reader: DefinitionReader, on_host_network: bool) -> list[AppPort]:
    """Read the one list of ports that has an effect. Marathon's answers repeat its service ports in the others."""
    app = reader.root
    mappings = [app["container"]["portMappings"], app["container"]["docker"]["portMappings"]]
    discovery, definitions, numbers = app["ipAddress"]["discovery"]["ports"], app["portDefinitions"], app["ports"]
    candidates = [definitions, numbers] if on_host_network else [*mappings, discovery]
    chosen = next((at for at in candidates if at), None)
    is_fixed = app["requirePorts"].flag()
    app["requirePorts"].mapped("whether the ports are opened on the host")
    ports = []
    for at in chosen.each() if chosen else ():
        if chosen is discovery:
            ports.append(reader.port(at, at["number"].integer(0, _PORT), 0, 0))
        elif on_host_network:
            port = (at if chosen is numbers else at["port"]).integer(0, _PORT)
            number, on_host = port if is_fixed or port > 1023 else 0, port if is_fixed else 0
            plain = AppPort(number, ("tcp",), "", on_host, port, {}, at)
            ports.append(plain if chosen is numbers else reader.port(at, number, on_host, port))
        else:
            inner, on_host, service = (at[f"{name}Port"].integer(0, _PORT) for name in ("container", "host", "service"))
            ports.append(reader.port(at, inner or on_host, on_host, service))
    if on_host_network and definitions.value is None and numbers.value is None:
        ports.append(AppPort(0, ("tcp",), "", 0, 0, {}, definitions))  # Marathon's default is one port
    for at in (*mappings, discovery, definitions, numbers):
        if at and at is not chosen and _repeats(at, ports):
            at.whole().mapped("repeats the service ports")
        elif at and at is not chosen:
            at.whole().refused("has no effect in the app's network mode", "remove it, or correct the mode")
    return reading.numbered(ports)


def _repeats(at: Cursor, ports: list[AppPort]) -> bool:
    """Whether a list has nothing but numbers of service ports, as Marathon derives them."""
    items = at.value if isinstance(at.value, list) else [None]
    names = {"", "default", *(port.name for port in ports)}
    return all(
        isinstance(item, int)
        or (
            isinstance(item, dict)
            and item.keys() <= {"port", "protocol", "name", "labels"}
            and str(item.get("name") or "") in names
            and not item.get("labels")
        )
        for item in items
    )


def _port_variables(ports: list[AppPort]) -> dict[str, EnvVariable]:
    """Marathon gives the ports on the host. Here $HOST is the instance itself, so they are those of the process."""
    values = {"PORT": ports[0].number, "PORTS": ",".join(str(port.number) for port in ports)} if ports else {}
    for index, port in enumerate(ports):
        is_mapping = "portMappings" in port.at.location
        declared = (port.number if is_mapping else port.service) or None
        names = [f"_{name}" for name in (declared, reading.variable_name(port.name)) if name]
        values |= {f"PORT{suffix}": port.number for suffix in (index, *names)}
    return {name: EnvVariable(str(value)) for name, value in values.items()}


def _health(reader: DefinitionReader, at: Cursor, container: Executable) -> list[HealthProbe]:
    kind = _KINDS[at["protocol"].choice(*_KINDS)]
    index, number = at["portIndex"].integer(), at["port"].integer(0, _PORT)
    if number:
        number = next((port.number for port in container.ports if port.on_host == number), number)
    elif index < len(container.ports):
        number = container.ports[index].number
    without_equivalent(at["ignoreHttp1xx"], "answers 100 to 199 are not ignored", "check the app's answers", False)
    without_equivalent(at["ipProtocol"], "the address family cannot be chosen", "listen on both families", "IPv4")
    command = at["command"] if isinstance(at["command"].value, str) else at["command"]["value"]
    return reader.probe(at, kind, number, at["path"], reader.pieces(command))


def _readiness(reader: DefinitionReader, at: Cursor, container: Executable) -> list[HealthProbe]:
    kind, name = _KINDS[at["protocol"].choice("HTTP", "HTTPS")], at["portName"].text("http-api")
    interval, timeout = at["intervalSeconds"].integer(30) or 1, at["timeoutSeconds"].integer(10) or 1
    path = "/" + at["path"].text().removeprefix("/")
    for other in ("name", "httpStatusCodesForReady", "preserveLastResponse"):
        at[other].whole()
    number = next((port.number for port in container.ports if port.name == name), 0)
    if not number or not reader.is_public(at["path"], path):
        at.refused("the check names no port of the app, or has a secret", "write the check by hand")
        return []
    return [HealthProbe(kind, number, path, (), interval, timeout, at)]


def _mounts(reader: DefinitionReader, at: Cursor) -> list[MountedVolume]:
    mounts = [mount for item in at.each() for mount in _mount(reader, item)]
    # A Docker app reaches its persistent volume through a second entry, whose hostPath is the name of the first.
    volumes = {mount.path: mount for mount in mounts if mount.kind in ("persistent", "external")}
    for mount in mounts:
        if mount.kind == "sandbox" and any(reading.in_sandbox(mount.source).startswith(f"{path}/") for path in volumes):
            reason = "a directory inside a persistent volume is not exported as such: its data would be lost"
            mount.at.refused(reason, "mount the whole volume in the definition", Need.REPAIR)
    return [
        replace(volume, path=mount.path, read_only=mount.read_only, at=mount.at)
        if mount.kind == "sandbox" and (volume := volumes.get(reading.in_sandbox(mount.source)))
        else mount
        for mount in mounts
    ]


def _mount(reader: DefinitionReader, at: Cursor) -> list[MountedVolume]:
    inner, host, read_only = at["containerPath"].text(), at["hostPath"].text(), at["mode"].choice("RW", "RO") == "RO"
    path, persistent, external = reading.in_sandbox(inner), at["persistent"], at["external"]
    if not inner or path == "/":
        at.invalid("expected a containerPath below /")
    elif persistent:
        reading.disk_choice(persistent)
        return [MountedVolume("persistent", inner, path, read_only, at, math.ceil(persistent["size"].number()))]
    elif external:
        for name in ("provider", "options"):
            external[name].whole()
        size = 1024 * external["size"].integer(0, 1_000_000)
        return [MountedVolume("external", external["name"].text(inner), path, read_only, at, size)]
    elif at["secret"]:
        return [MountedVolume("secret", reader.stored_secret(at["secret"], inner).key, path, True, at)]
    elif host.startswith("/"):
        return [MountedVolume("host", posixpath.normpath(host), path, read_only, at)]
    elif host and not posixpath.normpath(host).startswith(".."):
        return [MountedVolume("sandbox", posixpath.normpath(host), path, read_only, at)]
    else:
        at.invalid("expected a hostPath that does not leave the sandbox, or a persistent, external or secret volume")
    return []


def _downloads(reader: DefinitionReader) -> list[FetchedFile]:
    fetch, uris = reader.root["fetch"].each(), reader.root["uris"].each()
    fetched = [item.value.get("uri") for item in fetch if isinstance(item.value, dict)]
    for item in uris:
        if item.value in fetched:
            item.whole().mapped("repeats an item of fetch")
    items = [*fetch, *(item for item in uris if item.value not in fetched)]
    return [download for item in items for download in reader.download(item)]


def _options(reader: DefinitionReader, container: Executable) -> None:
    """Read the options of `docker run`. Those that the model has a place for go there."""
    for at in reader.root["container"]["docker"]["parameters"].each():
        key, value = at["key"].text(), at["value"].word()
        name, equals, text = value.partition("=")
        source, path, mode, *_ = *value.split(":"), "", ""
        if key in ("env", "e") and equals:
            if (earlier := container.environment.get(name)) and earlier.at:
                earlier.at.mapped("replaced by a later option of Docker")
            container.environment[name] = reader.variable(name, text, at)
        elif not reader.is_public(at, value, name if equals else key):
            continue
        elif key in ("volume", "v") and source.startswith("/") and path.startswith("/") and mode in ("", "ro", "rw"):
            host, inner = posixpath.normpath(source), posixpath.normpath(path)
            container.mounts.append(MountedVolume("host", host, inner, mode == "ro", at))
        elif key == "entrypoint" and value and container.entrypoint is None:
            container.entrypoint = Sourced([(value,)], at)
        else:
            container.options.append(Sourced((key, value), at))


def _rest(app: Cursor) -> None:
    """Account for the fields that the model has no place for."""
    container = app["container"]
    reading.state(app, *_STATE)
    reading.role(app["role"])
    backoff = {"seconds": app["backoffSeconds"], "factor": app["backoffFactor"], "most": app["maxLaunchDelaySeconds"]}
    reading.scheduling(app, app["acceptedResourceRoles"], backoff)
    hint = "run the program without its executor"
    without_equivalent(app["executor"], "a custom executor needs Mesos", hint, "", "//cmd", need=Need.REPAIR)
    without_equivalent(container["appc"], "an image of AppC", "build an OCI image", need=Need.REPAIR)
    without_equivalent(app["storeUrls"], "there is no artifact store", "serve the files over HTTP, and use fetch")
    without_equivalent(app["check"], "a check whose result only Marathon's API shows", "use a health check")
    without_equivalent(container["linuxInfo"], "seccomp and IPC settings of Mesos", "set them in the target")
    for name in ("credential", "pullConfig"):
        without_equivalent(container["docker"][name], "the login to a registry", reading.LOGIN_HINT)
    reason, hint = "the target keeps a volume until it is deleted", "delete volumes that are no longer needed"
    without_equivalent(app["residency"], reason, hint, need=Need.NOTHING)
