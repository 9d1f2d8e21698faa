"""Docker on a `ModelHost`: its unit, its daemon, the daemon's report, and containers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from model_host import ModelHost

from runbook.facts import Unknown
from runbook.facts.containers import (
    AllContainers,
    ContainerDetails,
    InspectedContainer,
    ListedContainer,
    RunningContainers,
)
from runbook.facts.docker import DockerInfo, DockerReport
from runbook.facts.images import ImageDetails, InspectedImage

PACKAGED = "/usr/lib/systemd/system/docker.service"
HUNG = Unknown("Docker did not answer within 30 s")
STOPPED = Unknown("Cannot connect to the Docker daemon.")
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
        "State": {"Restarting": False, "OOMKilled": False, "StartedAt": "1970-01-01T00:00:00Z", **state},
        "Mounts": list(mounts or ()),
    }
    details = Unknown("devmapper: no device") if mounts is None else ContainerDetails(inspected)
    host.given[InspectedContainer(row.id)] = details
    return host


def with_image(image_id: str, *digests: str) -> ModelHost:
    """Return a host whose Docker has this image under every tag; no image if the id is empty."""
    host = running_docker()
    if image_id:
        host.given[InspectedImage] = ImageDetails({"Id": image_id, "RepoDigests": list(digests)})
    return host
