"""Docker's containers. The sources are those of `docker.py`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Self

from runbook.facts.docker import IF_INSTALLED, DockerFact, inspected_objects
from runbook.facts.fact import FactAnswer, Fetched, Found
from runbook.facts.host import HostFacts
from runbook.facts.processes import variables


@dataclass(frozen=True)
class ListedContainer:
    """A row of `docker ps`. Only `id`, `name` and `image` are data; the others are Docker's texts for people."""

    id: str
    name: str
    image: str
    command: str = field(repr=False)
    created: str
    status: str
    ports: str


@dataclass(frozen=True)
class RunningContainers(DockerFact[tuple[ListedContainer, ...]]):
    """The containers that run, the newest first."""

    # `table` prints a heading, which tells a host without containers from a client that printed nothing.
    script = (
        f"{IF_INSTALLED}exec docker ps --no-trunc --format "
        r"'table {{.ID}}|{{.Names}}|{{.Image}}|{{.RunningFor}}|{{.Status}}|{{.Ports}}|{{.Command}}'"
    )

    @classmethod
    def parse_installed(
        cls, asked: Sequence[Self], fetched: Fetched
    ) -> Mapping[Self, FactAnswer[tuple[ListedContainer, ...]]]:
        heading, *rows = fetched.out.strip().split("\n")
        if fetched.status or not heading.startswith("CONTAINER ID"):
            return {}
        return dict.fromkeys(asked, Found(tuple(map(_listed, rows))))


def _listed(row: str) -> ListedContainer:
    container_id, name, image, created, status, ports, command = row.split("|", 6)
    return ListedContainer(container_id, name, image, command, created, status, ports)


@dataclass(frozen=True)
class ContainerDetails:
    """A container. `inspected` is what `docker inspect` prints, as Docker names the fields."""

    inspected: Mapping[str, Any] = field(repr=False)

    @property
    def id(self) -> str:
        """Its whole id."""
        return str(self.inspected["Id"])

    @property
    def name(self) -> str:
        """Its name."""
        return str(self.inspected.get("Name", "")).removeprefix("/")

    @property
    def is_running(self) -> bool:
        """Whether Docker calls it running, as it does while it is paused or restarts."""
        return bool(self.inspected["State"].get("Running"))

    @property
    def pid(self) -> int:
        """Its first process, or 0 if it does not run."""
        return int(self.inspected["State"]["Pid"])

    @property
    def image_id(self) -> str:
        """The id of its image."""
        return str(self.inspected["Image"])

    @property
    def environment(self) -> Mapping[str, str]:
        """Its variables."""
        return variables(self.inspected["Config"].get("Env") or ())


@dataclass(frozen=True)
class InspectedContainer(DockerFact[ContainerDetails]):
    """A container by its name or id."""

    id: str

    script = f'{IF_INSTALLED}exec docker inspect --type container "$@"'

    @classmethod
    def parse_installed(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[ContainerDetails]]:
        return inspected_objects(asked, fetched, ContainerDetails)


def running_containers(host: HostFacts) -> dict[ListedContainer, InspectedContainer] | None:
    """Return the running containers, each with the fact of its details, which is fetched; None without Docker.

    Raises FactUnknown if they cannot be listed.
    """
    listed = host.value(RunningContainers())
    if listed is None:
        return None
    containers = {container: InspectedContainer(container.id) for container in listed}
    host.load(containers.values())
    return containers
