"""Read a pod of Marathon 1.4 to 1.11. Sources: Marathon's `pod.raml`, `podContainer.raml`, `TaskGroupBuilder.scala`."""

import math
import posixpath
import shlex
from dataclasses import replace

from runbook.export.causes import (
    DETAIL,
    NEEDS_MESOS,
)
from runbook.export.ledger import Cursor
from runbook.export.model import (
    AppPort,
    Deployable,
    EnvVariable,
    Executable,
    HealthProbe,
    MountedVolume,
    Pieces,
    Sourced,
)
from runbook.export.reading import app_ports, unmatched
from runbook.export.reading import common as reading
from runbook.export.reading.common import DefinitionReader
from runbook.export.reading.listening import variables_in
from runbook.export.reading.unmatched import without_equivalent


def read_pod(reader: DefinitionReader, id: str, hosts: list[str]) -> Deployable:
    """Return the workload of a pod whose instances ran on `hosts`, and fill its ledger."""
    pod, scheduling = reader.root, reader.root["scheduling"]
    network, labels = reader.on_host_network(pod["networks"]), reader.labels(pod["labels"])
    shared = reader.variables(pod["environment"])
    pod["environment"].mapped("the environment of every container that does not replace it")
    volumes = {at["name"].text(): _read_volume(reader, at) for at in pod["volumes"].each()}
    containers: list[Executable] = []
    for at in pod["containers"].each():
        container = _read_container(reader, at, network.value)
        container.mounts = [mount for item in at["volumeMounts"].each() for mount in _read_mount(item, volumes)]
        container.environment = {
            **reading.provided(container, id, pod["version"].text(), labels),
            "MARATHON_CONTAINER_ID": EnvVariable(container.name),
            **shared,
            **reader.variables(at["environment"]),
        }
        containers.append(container)
    if not containers:
        pod["containers"].invalid("the pod has no container")
    _settle_ports(reader, containers, network)
    _add_endpoint_variables(containers)
    _record_remaining_fields(pod, has_nodes=reader.decided.run_on is not None)
    periods = [at["lifecycle"]["killGracePeriodSeconds"] for at in pod["containers"].each()]
    for period in periods:
        period.mapped("the longest period of all containers")
    longest = max(periods, key=Cursor.number, default=pod["containers"])
    pod["scaling"]["kind"].choice("fixed")
    return Deployable(
        id=Sourced(id, pod["id"].whole()),
        instances=Sourced(pod["scaling"]["instances"].integer(1, 1_000_000), pod["scaling"]),
        on_host_network=network,
        upgrade=reading.upgrade(scheduling["upgrade"]),
        stop_seconds=Sourced(math.ceil(longest.number()), longest),
        containers=containers,
        labels=labels,
        constraints=reader.constraints(scheduling["placement"]["constraints"]),
        dependencies=[],
        secrets=list(reader.secrets.values()),
        hosts=hosts,
        secret_labels={name: at for name, at in reader.root["labels"].pairs() if name not in labels},
        has_own_address=not network.value and app_ports.has_own_address(pod),
    )


def _read_container(reader: DefinitionReader, at: Cursor, on_host_network: bool) -> Executable:
    """Return a pod's container with its image, resources, command and endpoints, and record them in the ledger."""
    image, resources, user = at["image"], at["resources"], at["user"] or reader.root["user"]
    reader.root["user"].whole().mapped("the default of the containers")
    if image["kind"].choice("DOCKER", "APPC") == "APPC":
        image["kind"].refused("an image of AppC", "build an OCI image", NEEDS_MESOS)
    image["kind"].mapped("a container")
    at["name"].mapped("the name of the container")
    reader.login(image["pullConfig"])
    without_equivalent(at["labels"], "containers have no labels of their own", "move them to the pod")
    without_equivalent(at["check"], "a check whose result only Marathon's API shows", "use a health check")
    without_equivalent(at["linuxInfo"], "seccomp and IPC settings of Mesos", "set them in the target")
    container = Executable(
        name=at["name"].text(),
        image=Sourced(image["id"].text(), image["id"]),
        cpus=Sourced(resources["cpus"].number(1, 100_000), resources["cpus"]),
        mem=Sourced(resources["mem"].number(128), resources["mem"]),
        disk=Sourced(resources["disk"].number(), resources["disk"]),
        gpus=Sourced(resources["gpus"].integer(), resources["gpus"]),
        user=Sourced(user.text(), user),
        tty=Sourced(at["tty"].flag(), at["tty"]),
        always_pull=Sourced(image["forcePull"].flag(), image["forcePull"]),
        limits=reading.limits(at["resourceLimits"]),
        facts=reader.images.get(image["id"].text()),
        downloads=[download for item in at["artifacts"].each() for download in reader.download(item)],
    )
    command, overrides = at["exec"]["command"], at["exec"]["overrideEntrypoint"].flag()
    at["exec"]["overrideEntrypoint"].mapped("whether the entrypoint of the image is kept")
    if command["shell"]:
        container.entrypoint = reader.shell(command["shell"])
        without_equivalent(command["argv"], "shell is exported instead", "remove one of them")
    elif command["argv"] and (overrides or not container.image.value):
        container.entrypoint = reader.argv(command["argv"])
    elif command["argv"]:
        container.arguments = reader.argv(command["argv"])
    for item in at["endpoints"].each():
        inner, on_host = item["containerPort"].integer(0, 65_535), item["hostPort"].integer(0, 65_535)
        port = reader.port(item, on_host if on_host_network else inner or on_host, on_host, 0)
        is_published = on_host_network or bool(item["hostPort"])
        container.ports.append(replace(port, of_host=on_host_network, is_published=is_published))
    return container


def _settle_ports(reader: DefinitionReader, containers: list[Executable], network: Sourced[bool]) -> None:
    """Set the port numbers of all containers, and then their health checks, which need those numbers."""
    container_fields, used_variables = reader.root["containers"].each(), variables_in(reader.root)
    checked = {at["healthCheck"][kind]["endpoint"].text() for at in container_fields for kind in ("http", "tcp")} - {""}
    ports = [port for container in containers for port in container.ports]
    used_port_indexes = {
        index
        for index, port in enumerate(ports)
        if port.name in checked or used_variables.intersection(_list_endpoint_variables(port))
    }
    ports = reader.finder.settle(ports, used_port_indexes, (), network, None)
    if network.value and not all(container.ports and container.entrypoint for container in containers):
        reader.finder.report_undeclared(network.at)
    for at, container in zip(container_fields, containers, strict=True):
        count = len(ports) if container is containers[-1] else len(container.ports)
        container.ports, ports = ports[:count], ports[count:]
        container.health = _read_health_check(reader, at["healthCheck"], container) if at["healthCheck"] else []


def _list_endpoint_variables(port: AppPort) -> list[str]:
    return [f"{prefix}_{reading.variable_name(port.name)}" for prefix in ("ENDPOINT", "EP_HOST", "EP_CONTAINER")]


def _read_health_check(reader: DefinitionReader, at: Cursor, container: Executable) -> list[HealthProbe]:
    """Return a container's HTTP, TCP or command check, or [] if it is refused in the ledger."""
    http, numbers = at["http"], {port.name: port.number for port in container.ports}
    if http:
        is_plain, port = http["scheme"].choice("HTTP", "HTTPS") == "HTTP", numbers.get(http["endpoint"].text(), 0)
        return reader.probe(at, "http" if is_plain else "https", port, http["path"], ())
    if at["tcp"]:
        return reader.probe(at, "tcp", numbers.get(at["tcp"]["endpoint"].text(), 0), http["path"], ())
    command = at["exec"]["command"]
    line: Pieces = reader.pieces(command["shell"])
    for word in () if command["shell"] else reader.argv(command["argv"]).value:
        line = (*line, *(shlex.quote(piece) if isinstance(piece, str) else piece for piece in word), " ")
    return reader.probe(at, "command", 0, http["path"], line)


def _read_volume(reader: DefinitionReader, at: Cursor) -> MountedVolume:
    """Return a volume of the pod, still without a mount path, and record it in the ledger."""
    name = at["name"].text()
    at.mapped("a volume, where a container mounts it")
    if at["persistent"]:
        unmatched.disk_choice(at["persistent"])
        return MountedVolume("persistent", name, "", False, at, math.ceil(at["persistent"]["size"].number()))
    if at["secret"]:
        return MountedVolume("secret", reader.stored_secret(at["secret"], name).key, "", True, at)
    if (host := at["host"].text()) and not host.startswith("/"):
        at["host"].invalid("expected an absolute path")
    return MountedVolume("host" if host else "scratch", posixpath.normpath(host) if host else name, "", False, at)


def _read_mount(at: Cursor, volumes: dict[str, MountedVolume]) -> list[MountedVolume]:
    """Return the pod's volume that a `volumeMounts` entry names, at its path. If invalid, block the pod: []."""
    volume, path, read_only = volumes.get(at["name"].text()), at["mountPath"].text(), at["readOnly"].flag()
    if volume is None or not path:
        at.invalid("expected the name of a volume of the pod, and a mountPath")
        return []
    return [replace(volume, path=reading.in_sandbox(path), read_only=read_only or volume.read_only, at=at)]


def _add_endpoint_variables(containers: list[Executable]) -> None:
    variables = {
        name: EnvVariable(str(port.number))
        for container in containers
        for port in container.ports
        if port.is_declared
        for name in _list_endpoint_variables(port)
    }
    for container in containers:
        container.environment = variables | container.environment


def _record_remaining_fields(pod: Cursor, *, has_nodes: bool) -> None:
    scheduling, backoff = pod["scheduling"], pod["scheduling"]["backoff"]
    delays = {"seconds": backoff["backoff"], "factor": backoff["backoffFactor"], "most": backoff["maxLaunchDelay"]}
    is_resident = any(volume["persistent"] for volume in pod["volumes"].each())
    unmatched.resource_roles(scheduling["placement"]["acceptedResourceRoles"], has_nodes=has_nodes)
    unmatched.scheduling(scheduling, delays, is_resident=is_resident)
    unmatched.state(pod, "version")
    unmatched.role(pod["role"])
    pod["executorResources"].whole().mapped("there is no executor to reserve them for")
    without_equivalent(pod["scaling"]["maxInstances"], "there is no upper limit", "use a quota", cause=DETAIL)
    without_equivalent(pod["linuxInfo"], "seccomp and IPC settings of Mesos", "set them in the target")
    without_equivalent(pod["legacySharedCgroups"], "each container has its own limits", "check the limits", False)
