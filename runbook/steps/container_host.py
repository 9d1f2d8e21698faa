"""What surrounds a container on its host: the holders of its ports, the units that start it, and Docker's defaults."""

import re
from collections.abc import Collection, Mapping
from typing import Any

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails, InspectedContainer, running_containers
from runbook.hosts.facts.docker import DockerInfo, daemon_json, daemon_options, docker_daemon
from runbook.hosts.facts.files import FileText, matching_files, text_of
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.facts.listeners import Listener, listeners
from runbook.hosts.facts.paths import LARGEST
from runbook.hosts.facts.processes import Process, variables
from runbook.steps.container_drift import SHM_SIZE, DockerDefaults, format_ulimit

_ENABLED_UNITS = "/etc/systemd/system/*.wants/*.service"
_SCRIPT = re.compile(r"(?m)^ExecStart=-?(?:(?:/usr)?/bin/(?:ba)?sh +)?(/\S*)")
_CONTAINER_ID = re.compile(r"docker[-/]([0-9a-f]{64})")


def named_container(host: HostFacts, name: str) -> ContainerDetails | None:
    """Return the container with exactly this name, or None. Raises FactUnknown.

    `docker inspect` also accepts the beginning of an id as a name.
    """
    container = host.value(InspectedContainer(name))
    if container is None or container.name != name:
        return None
    return container


def running_details(host: HostFacts) -> list[ContainerDetails]:
    """Return the running containers; none without Docker. Raises FactUnknown."""
    return host.existing((running_containers(host) or {}).values())


def published_ports(inspected: Mapping[str, Any]) -> frozenset[int]:
    """Return the TCP ports of the host that a container publishes while it runs."""
    configured = (inspected.get("HostConfig") or {}).get("PortBindings") or {}
    current = (inspected.get("NetworkSettings") or {}).get("Ports") or {}
    return frozenset(
        int(binding["HostPort"])
        for inside, bindings in (*configured.items(), *current.items())
        for binding in bindings or ()
        if inside.endswith("/tcp") and (binding.get("HostPort") or "").isdecimal()
    )


def publishers(host: HostFacts, name: str, ports: Collection[int]) -> list[ContainerDetails]:
    """Return the running containers that publish one of the ports. Raises FactUnknown.

    If the container `name` publishes them all, no other is looked for.
    """
    own = named_container(host, name)
    if own is not None and own.is_running and published_ports(own.inspected).issuperset(ports):
        return [own]
    return [other for other in running_details(host) if not published_ports(other.inspected).isdisjoint(ports)]


def port_holders(host: HostFacts, name: str, ports: Collection[int]) -> tuple[list[ContainerDetails], list[Listener]]:
    """Return the containers that hold one of the ports, and the processes outside containers that do.

    A container that shares the host's network is identified by the cgroup of its process. Raises FactUnknown.
    """
    if not ports:
        return [], []
    containers = {container.id: container for container in publishers(host, name, ports)}
    unpublished = set(ports).difference(*(published_ports(container.inspected) for container in containers.values()))
    if not unpublished:
        return list(containers.values()), []
    processes = []
    for listener in listeners(host, unpublished):
        if container := _find_listener_container(host, listener):
            containers[container.id] = container
        else:
            processes.append(listener)
    return list(containers.values()), processes


def _find_listener_container(host: HostFacts, listener: Listener) -> ContainerDetails | None:
    """Return the container in whose cgroup a listening process runs; None if there is none."""
    process = host.value(Process(listener.pid)) if listener.pid else None
    if process is not None and (match := _CONTAINER_ID.search(process.cgroups)):
        return host.value(InspectedContainer(match[1]))
    return None


def image_config(host: HostFacts, inspected: Mapping[str, Any], tag: str) -> Mapping[str, Any] | None:
    """Return the `Config` of a container's own image, or None if that is gone. Raises FactUnknown.

    `tag` names the image that it probably has, which saves a round trip to the host.
    """
    image = host.value(InspectedImage(tag))
    if image is None or image.id != inspected["Image"]:
        image = host.value(InspectedImage(inspected["Image"]))
    return image.config if image else None


def starting_units(host: HostFacts, name: str) -> list[str]:
    """Return the files of the enabled units that start the container `name`. Raises FactUnknown.

    The command may be in the unit or in the script that it runs, on continued lines, and with the unit's name (%n, %p).
    """
    starts = re.compile(rf"(?m)docker +(start( +-[-a-z]+)* +|(run|create) .*--name[ =]+){re.escape(name)}( |;|$)")
    paths = [file.path for file in matching_files(host, _ENABLED_UNITS) if file.kind == "file"]
    units = []
    for unit in host.existing(map(FileText, paths)):
        if "docker" not in unit.text:
            continue
        text = f"{unit.text}\n{_read_unit_script(host, unit.text)}".replace("\\\n", " ").replace("\t", " ")
        text = re.sub(r"(?m)^ *[#;].*|[\"']", "", text)
        stem = unit.name.removesuffix(".service")
        if starts.search(text.replace("%n", unit.name).replace("%p", stem).replace("%N", stem)):
            units.append(unit.path)
    return units


def _read_unit_script(host: HostFacts, unit: str) -> str:
    """Return the text of the script that a unit runs; empty if it runs none."""
    programs = _SCRIPT.findall(unit)
    file = host.value(FileText(programs[-1])) if programs else None
    if file is None or file.kind != "file" or file.size > LARGEST or not file.text.startswith("#!"):
        return ""
    return file.text


def docker_defaults(host: HostFacts, inspected: Mapping[str, Any]) -> DockerDefaults:
    """Return the defaults of Docker, as far as they can explain a setting of this container. Raises FactUnknown."""
    report = host.need(DockerInfo()).values
    settings = ""
    if ((inspected.get("HostConfig") or {}).get("LogConfig") or {}).get("Config"):
        daemon = docker_daemon(host)
        settings = f"{text_of(host, '/etc/docker/daemon.json') or ''} {daemon.command if daemon else ''}"
    has_proxy = any(name.lower().endswith("_proxy") for name in variables(inspected["Config"].get("Env") or ()))
    return DockerDefaults(
        report.get("Logging Driver", "json-file"),
        report.get("Default Runtime", "runc"),
        settings,
        has_proxy and '"proxies"' in _read_client_config(host),
        read_default_ulimits(host, inspected),
        _read_default_shm_size(host, inspected),
    )


def read_default_ulimits(host: HostFacts, inspected: Mapping[str, Any]) -> frozenset[str]:
    """Return the daemon's default limits as `NAME=SOFT:HARD`, if the container has any. Raises FactUnknown."""
    if not (inspected.get("HostConfig") or {}).get("Ulimits"):
        return frozenset()
    limits = {format_ulimit(limit) for limit in (daemon_json(host).get("default-ulimits") or {}).values()}
    for limit in _list_option_values(host, "--default-ulimit"):
        limits.add(limit if ":" in limit else f"{limit}:{limit.partition('=')[2]}")
    return frozenset(limits)


def _read_default_shm_size(host: HostFacts, inspected: Mapping[str, Any]) -> int:
    if (inspected.get("HostConfig") or {}).get("ShmSize") in (None, 0, SHM_SIZE):
        return SHM_SIZE
    sizes = [*_list_option_values(host, "--default-shm-size"), daemon_json(host).get("default-shm-size")]
    return parse_shm_size(sizes[0])


def parse_shm_size(setting: object) -> int:
    """Return the bytes of a `default-shm-size` such as `128M`; Docker's own default if it is no size."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?) ?([kmgt]?)i?b?", str(setting).lower())
    if match is None:
        return SHM_SIZE
    return int(float(match[1]) * (1 << 10 * " kmgt".index(match[2] or " ")))


def _list_option_values(host: HostFacts, option: str) -> list[str]:
    daemon = docker_daemon(host)
    return [value for name, value in daemon_options(daemon.arguments if daemon else ()) if name == option]


def _read_client_config(host: HostFacts) -> str:
    """Return the config.json of the Docker client that steps run."""
    environment = variables((text_of(host, "/proc/self/environ") or "").split("\0"))
    directory = environment.get("DOCKER_CONFIG") or f"{environment.get('HOME') or '/root'}/.docker"
    return text_of(host, f"{directory}/config.json") or ""
