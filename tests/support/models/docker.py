"""Docker on a `ModelHost`: its unit, its daemon, the daemon's report, and containers."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import (
    AllContainers,
    ContainerDetails,
    InspectedContainer,
    ListedContainer,
    RunningContainers,
)
from runbook.hosts.facts.docker import DockerInfo, DockerReport
from runbook.hosts.facts.images import ImageDetails, InspectedImage
from tests.support.models.host import ModelHost

PACKAGED = "/usr/lib/systemd/system/docker.service"
HUNG = Unknown("Docker did not answer within 30 s")
STOPPED = Unknown("Cannot connect to the Docker daemon.")
_EPOCH = "1970-01-01T00:00:00Z"
_FACTS = (DockerInfo, RunningContainers, AllContainers, InspectedContainer, InspectedImage)


def without_docker() -> ModelHost:
    """Return a host on which Docker is not installed."""
    return ModelHost(given=dict.fromkeys(_FACTS))


def silenced(host: ModelHost, answer: Unknown = HUNG) -> ModelHost:
    """Let every question to Docker fail."""
    host.given |= dict.fromkeys(_FACTS, answer)
    return host


def stopped_docker(command: str = "/usr/bin/dockerd", **unit: Any) -> ModelHost:
    """Return a host with a unit that would start this command."""
    host = ModelHost().write(PACKAGED, f"[Service]\nExecStart={command}\n")
    return silenced(host.unit("docker", fragment=PACKAGED, **unit), STOPPED)


def running_docker(
    command: str = "/usr/bin/dockerd",
    *,
    next_command: str | None = None,
    version: str = "1.11.1",
    reports: Mapping[str, str] | None = None,
    insecure: tuple[str, ...] | None = None,
    environment: Mapping[str, str] | None = None,
    pid: int = 7,
) -> ModelHost:
    """Return a host whose Docker answers and is empty. `next_command`: that of its unit, if it is another."""
    host = stopped_docker(next_command or command).unit("docker", pid, fragment=PACKAGED)
    host.run(pid, *command.split(), environment=environment)
    report = DockerReport({"Server Version": version, **(reports or {})}, (), insecure)
    host.given |= dict.fromkeys(_FACTS) | {DockerInfo: report, RunningContainers: (), AllContainers: ()}
    return host


def add_container(
    host: ModelHost,
    name: str,
    image: str = "image",
    *,
    restart: str = "",
    app: str = "",
    mounts: Iterable[Mapping[str, Any]] | None = (),
    memory: int = 0,
    **state: Any,
) -> ModelHost:
    """Add a container. With `mounts=None` it cannot be inspected. With an `ExitCode` in its `state` it has ended."""
    status = "Exited" if "ExitCode" in state else "Up"
    row = ListedContainer(f"id-{name}", name, image, "", "", status, "")
    host.given[AllContainers] += (row,)
    if status == "Up":
        host.given[RunningContainers] += (row,)
    inspected = {
        "Id": row.id,
        "Name": f"/{name}",
        "Config": {"Image": image, "Env": [f"MARATHON_APP_ID={app}"] if app else None},
        "HostConfig": {"RestartPolicy": {"Name": restart}, "Memory": memory},
        "State": {"Running": status == "Up", "Pid": 0, "Restarting": False, "OOMKilled": False, "StartedAt": _EPOCH}
        | state,
        "Mounts": list(mounts or ()),
    }
    details = Unknown("devmapper: no device") if mounts is None else ContainerDetails(inspected)
    host.given[InspectedContainer(row.id)] = details
    return host


def run_in_container(
    host: ModelHost,
    name: str,
    pid: int,
    *arguments: str,
    environment: Mapping[str, str] | None = None,
    mounts: Mapping[str, str] | None = None,
    ports: Mapping[int, int] | None = None,
    restart: str = "always",
    image: str = "image",
) -> ModelHost:
    """Add a container with one process. It has the host's network, unless it publishes `ports` (host: container).

    mounts: the path on the host by that in the container.
    """
    host.run(pid, *arguments, environment=environment, in_container=True)
    bindings = {f"{inner}/tcp": [{"HostIp": "", "HostPort": str(outer)}] for outer, inner in (ports or {}).items()}
    row = ListedContainer(f"id-{name}", name, image, f'"{" ".join(arguments)}"', "", "Up", "")
    for listing in (AllContainers, RunningContainers):
        host.given[listing] = (*host.given.get(listing, ()), row)
    inspected = {
        "Id": row.id,
        "Name": f"/{name}",
        "Path": arguments[0],
        "Args": list(arguments[1:]),
        "Config": {"Image": image, "Env": [f"{key}={value}" for key, value in (environment or {}).items()]},
        "HostConfig": {
            "RestartPolicy": {"Name": restart},
            "NetworkMode": "host" if ports is None else "default",
            "PortBindings": bindings,
        },
        "State": {"Running": True, "Pid": pid, "Restarting": False, "OOMKilled": False, "StartedAt": _EPOCH},
        "Mounts": [{"Destination": inner, "Source": outer, "RW": True} for inner, outer in (mounts or {}).items()],
    }
    host.given[InspectedContainer(row.id)] = ContainerDetails(inspected)
    return host


def stop_container(host: ModelHost, name: str) -> ModelHost:
    """End a container of `run_in_container`."""
    fact = InspectedContainer(f"id-{name}")
    details = host.given[fact]
    del host.processes[details.pid]
    host.given[RunningContainers] = tuple(row for row in host.given[RunningContainers] if row.name != name)
    host.given[fact] = replace(details, inspected={**details.inspected, "State": {"Running": False, "Pid": 0}})
    return host


def with_image(image_id: str, *digests: str) -> ModelHost:
    """Return a host whose Docker has this image under every tag; no image if the id is empty."""
    host = running_docker()
    if image_id:
        host.given[InspectedImage] = ImageDetails({"Id": image_id, "RepoDigests": list(digests)})
    return host
