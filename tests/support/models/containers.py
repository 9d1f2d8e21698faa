"""Models of hosts whose Docker has given containers and images."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from runbook.hosts.facts import Unknown
from runbook.hosts.facts.container_files import ContainerFile, ContainerText, EditedPaths
from runbook.hosts.facts.containers import (
    ContainerDetails,
    ContainerLog,
    InspectedContainer,
    ListedContainer,
    RunningContainers,
)
from runbook.hosts.facts.docker import DockerInfo, DockerReport
from runbook.hosts.facts.images import ImageDetails, InspectedImage
from runbook.hosts.facts.listeners import ListeningSocket, ListeningSockets
from runbook.hosts.facts.logs import LogLines
from tests.support.models.host import ModelHost

Inspected = Mapping[str, Any]

REGISTRY_CONFIG = "version: 0.1\nstorage: {filesystem: {rootdirectory: /var/lib/registry}}"


def with_containers(
    *containers: Inspected,
    images: Mapping[str, Inspected] | None = None,
    tagged: str = "",
    log: Sequence[str] = (),
    config: str = REGISTRY_CONFIG,
    edited: Sequence[str] = (),
) -> ModelHost:
    """Return a host with these containers.

    images: the `Config` of each image, by id. tagged: the id of the image that every tag names.
    log, config, edited: what each container has logged, has in its configuration, and has changed.
    """

    def container(fact: InspectedContainer) -> ContainerDetails | None:
        named = (own for own in containers if own["Name"] == f"/{fact.id}" or own.get("Id", "").startswith(fact.id))
        return next(map(ContainerDetails, named), None)

    def image(fact: InspectedImage) -> ImageDetails | None:
        image_id = fact.id if fact.id.startswith("sha256:") else tagged
        if images is None or image_id not in images:
            return None
        return ImageDetails({"Id": image_id, "Config": images[image_id]})

    running = [own for own in containers if own.get("State", {}).get("Running")]
    given = {
        DockerInfo: DockerReport({"Server Version": "20.10.24"}),
        RunningContainers: tuple(ListedContainer(own["Id"], own["Name"][1:], "", "", "", "", "") for own in running),
        InspectedContainer: container,
        InspectedImage: image,
        ContainerLog: LogLines(tuple(log)),
        ContainerFile: ContainerText(config),
        EditedPaths: lambda fact: frozenset(edited) & set(fact.paths),
        ListeningSockets: (),
    }
    return ModelHost(given=given)


def without_docker(answer: Unknown | None = None) -> ModelHost:
    """Return a host on which Docker is not installed, or else gives this answer to every question."""
    kinds = (DockerInfo, RunningContainers, InspectedContainer, InspectedImage, ContainerLog)
    return ModelHost(given={**dict.fromkeys(kinds, answer), ListeningSockets: ()})


def listening(host: ModelHost, port: int, pid: int, *command: str, **details: Any) -> ModelHost:
    """Return the host with a further process, which listens on a TCP port."""
    sockets = (*host.given[ListeningSockets], ListeningSocket("tcp", "*", port, {pid: command[0]}))
    return replace(host, given=host.given | {ListeningSockets: sockets}).run(pid, *command, **details)
