"""Read an app of Marathon 1.1 to 1.11. The sources are those of `reading`, and Mesos' `src/docker/docker.cpp`."""

import math
import posixpath
from collections.abc import Mapping
from dataclasses import replace
from typing import Literal

from runbook.export.causes import (
    CHECK,
    NEEDS_MESOS,
)
from runbook.export.ledger import Cursor
from runbook.export.model import (
    Deployable,
    Executable,
    FetchedFile,
    HealthProbe,
    MountedVolume,
    Sourced,
)
from runbook.export.reading import app_ports, unmatched
from runbook.export.reading import common as reading
from runbook.export.reading.common import DefinitionReader
from runbook.export.reading.listening import UNKNOWN_PORT
from runbook.export.reading.unmatched import without_equivalent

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
    """Return the workload of an app whose tasks ran on `hosts`, and fill its ledger."""
    app = reader.root
    container = _read_container(reader)
    network = app_ports.network(reader)
    container.ports = app_ports.read(reader, network, container)
    checks = reading.with_defaults(app["healthChecks"])
    container.health = [
        probe for item in checks for probe in _read_health_check(reader, item, container, network.value)
    ]
    container.readiness = [
        probe for at in app["readinessChecks"].each() for probe in _read_readiness_check(reader, at, container)
    ]
    container.mounts = _read_mounts(reader, app["container"]["volumes"])
    container.downloads = _read_downloads(reader)
    labels = reader.labels(app["labels"])
    container.environment = {
        **reading.provided(container, id, app["version"].text(), labels),
        **app_ports.variables(container.ports),
        **reader.variables(app["env"]),
    }
    _read_command(reader, container)
    _read_docker_options(reader, container)
    is_resident = any(mount.kind in ("persistent", "external") for mount in container.mounts)
    _record_remaining_fields(reader, is_resident)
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
        secret_labels={name: at for name, at in reader.root["labels"].pairs() if name not in labels},
        is_isolated=app["container"]["docker"]["network"].text().upper() == "NONE",
        has_own_address=not network.value and app_ports.has_own_address(app),
    )


def _read_container(reader: DefinitionReader) -> Executable:
    """Return an app's container with its image, resources and user, and mark these fields as read."""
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
        facts=reader.images.get(image),
    )


def _read_command(reader: DefinitionReader, container: Executable) -> None:
    """Set the container's entrypoint or arguments from `cmd` or `args`. Block an app that has nothing to run."""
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
        cmd.invalid("the app has no cmd, no args and no image")


def _read_health_check(reader: DefinitionReader, at: Cursor, container: Executable, on_host: bool) -> list[HealthProbe]:
    """Return a health check with the container's port number, or [] if it is refused. Add remarks to the ledger."""
    kind = _KINDS[at["protocol"].choice(*_KINDS)]
    index, number = at["portIndex"].integer(), at["port"].integer(0, _PORT)
    if number:
        number = next((port.number for port in container.ports if port.on_host == number), number)
        is_bridged = not (on_host or app_ports.has_own_address(reader.root))
        if is_bridged and kind != "command" and all(port.number != number for port in container.ports):
            reason = f"the app declares no port {number}: unless the container listens there, it never becomes ready"
            hint = "correct the port of the check, or add it to the decision `ports`"
            at["port"].approximated(reason, hint, UNKNOWN_PORT)
    elif index < len(container.ports):
        number = container.ports[index].number
    without_equivalent(at["ignoreHttp1xx"], "answers 100 to 199 are not ignored", "check the app's answers", False)
    without_equivalent(at["ipProtocol"], "the address family cannot be chosen", "listen on both families", "IPv4")
    command = at["command"] if isinstance(at["command"].value, str) else at["command"]["value"]
    return reader.probe(at, kind, number, at["path"], reader.pieces(command))


def _read_readiness_check(reader: DefinitionReader, at: Cursor, container: Executable) -> list[HealthProbe]:
    """Return a readiness check. Refuse it in the ledger, and return [], if it has no known port, or has a secret."""
    kind, name = _KINDS[at["protocol"].choice("HTTP", "HTTPS")], at["portName"].text("http-api")
    interval, timeout = at["intervalSeconds"].integer(30) or 1, at["timeoutSeconds"].integer(10) or 1
    path = "/" + at["path"].text().removeprefix("/")
    for other in ("name", "httpStatusCodesForReady", "preserveLastResponse"):
        at[other].whole()
    number = next((port.number for port in container.ports if port.name == name), 0)
    if not number or not reader.is_public(at["path"], path):
        at.refused("the check names no port of the app, or has a secret", "write the check by hand", CHECK)
        return []
    return [HealthProbe(kind, number, path, (), interval, timeout, at)]


def _read_mounts(reader: DefinitionReader, at: Cursor) -> list[MountedVolume]:
    """Return an app's mounts, with each reference to a persistent volume resolved. Refuse one to a part of it."""
    mounts = [mount for item in at.each() for mount in _read_mount(reader, item)]
    # A Docker app reaches its persistent volume through a second entry, whose hostPath is the name of the first.
    volumes = {mount.path: mount for mount in mounts if mount.kind in ("persistent", "external")}
    for mount in mounts:
        if mount.kind == "sandbox" and any(reading.in_sandbox(mount.source).startswith(f"{path}/") for path in volumes):
            reason = "a directory inside a persistent volume is not exported as such: its data would be lost"
            mount.at.refused(reason, "mount the whole volume in the definition", NEEDS_MESOS)
    return [
        replace(volume, path=mount.path, read_only=mount.read_only, at=mount.at)
        if mount.kind == "sandbox" and (volume := volumes.get(reading.in_sandbox(mount.source)))
        else mount
        for mount in mounts
    ]


def _read_mount(reader: DefinitionReader, at: Cursor) -> list[MountedVolume]:
    """Return the mount for one entry of `volumes`. For an invalid one, block the app, and return []."""
    inner, host, read_only = at["containerPath"].text(), at["hostPath"].text(), at["mode"].choice("RW", "RO") == "RO"
    path, persistent, external = reading.in_sandbox(inner), at["persistent"], at["external"]
    if not inner or path == "/":
        at.invalid("expected a containerPath below /")
    elif persistent:
        unmatched.disk_choice(persistent)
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


def _read_downloads(reader: DefinitionReader) -> list[FetchedFile]:
    """Return the files of `fetch` and `uris`. An entry of `uris` that repeats one of `fetch` is only recorded."""
    fetch, uris = reader.root["fetch"].each(), reader.root["uris"].each()
    fetched = [item.value.get("uri") for item in fetch if isinstance(item.value, dict)]
    for item in uris:
        if item.value in fetched:
            item.whole().mapped("repeats an item of fetch")
    items = [*fetch, *(item for item in uris if item.value not in fetched)]
    return [download for item in items for download in reader.download(item)]


def _read_docker_options(reader: DefinitionReader, container: Executable) -> None:
    """Add each `docker run` option as a variable, mount, entrypoint or option; refuse a non-variable with a secret."""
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
            container.options.append(Sourced((key, reader.rewriter.public(at, value)), at))


def _record_remaining_fields(reader: DefinitionReader, is_resident: bool) -> None:
    app = reader.root
    container = app["container"]
    unmatched.state(app, *_STATE)
    unmatched.role(app["role"])
    backoff = {"seconds": app["backoffSeconds"], "factor": app["backoffFactor"], "most": app["maxLaunchDelaySeconds"]}
    unmatched.resource_roles(app["acceptedResourceRoles"], has_nodes=reader.decided.run_on is not None)
    unmatched.scheduling(app, backoff, is_resident=is_resident)
    hint = "run the program without its executor"
    without_equivalent(app["executor"], "a custom executor needs Mesos", hint, "", "//cmd", cause=NEEDS_MESOS)
    without_equivalent(container["appc"], "an image of AppC", "build an OCI image", cause=NEEDS_MESOS)
    without_equivalent(app["storeUrls"], "there is no artifact store", "serve the files over HTTP, and use fetch")
    without_equivalent(app["check"], "a check whose result only Marathon's API shows", "use a health check")
    without_equivalent(container["linuxInfo"], "seccomp and IPC settings of Mesos", "set them in the target")
    for name in ("credential", "pullConfig"):
        reader.login(container["docker"][name])
    for name in ("taskLostBehavior", "relaunchEscalationTimeoutSeconds"):
        app["residency"][name].whole().mapped("the target keeps a volume until it is deleted")
