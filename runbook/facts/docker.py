"""Docker's daemon, its containers and its images. On a host without the program `docker`, each of these is missing.

Sources: Docker's CLI reference; answers of 20.10.24 (tests/payloads/docker-20.10.24/); api/client/inspect.go of 1.11,
which stops at the first container that does not exist.
"""

from __future__ import annotations

import json
import re
from abc import abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Self, TypeVar

from runbook.facts.fact import Fact, FactAnswer, Fetched, Found, Missing, Unknown
from runbook.facts.host import HostFacts
from runbook.facts.processes import variables
from runbook.secrets import mask

T = TypeVar("T")

_NO_DOCKER = "no docker"
_IF_INSTALLED = f"command -v docker >/dev/null || {{ echo {_NO_DOCKER}; exit; }}\n"


class _DockerFact(Fact[T]):
    """A fact that the program `docker` answers."""

    program = "Docker"

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[T]]:
        if fetched.out.strip() == _NO_DOCKER:
            return dict.fromkeys(asked, Missing())
        return cls._parse(asked, fetched)

    @classmethod
    @abstractmethod
    def _parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[T]]:
        """Like `parse`, on a host with Docker."""


# the daemon


@dataclass(frozen=True)
class DockerReport:
    """What `docker info` prints: the first value of each label, and the warnings. A proxy's URL may have a password."""

    values: Mapping[str, str] = field(repr=False)
    warnings: tuple[str, ...] = ()

    @property
    def version(self) -> str:
        """The version of the daemon."""
        return self.values["Server Version"]

    @property
    def has_proxy(self) -> bool:
        """Whether the daemon has a proxy for HTTP or HTTPS. The case of these labels differs between versions."""
        return any(label.lower() in ("http proxy", "https proxy") for label in self.values)


@dataclass(frozen=True)
class DockerInfo(_DockerFact[DockerReport]):
    """The report of the running daemon."""

    script = f"{_IF_INSTALLED}exec docker info"  # clients before 1.13 lack --format
    seconds = 60

    @classmethod
    def _parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[DockerReport]]:
        values: dict[str, str] = {}
        for label, value in re.findall(r"(?m)^[ \t]*([A-Za-z][\w /.-]*?): *(.*?)[ \t]*$", fetched.out):
            values.setdefault(label, value)
        if not values.get("Server Version"):
            return _refusal(asked, values)
        warnings = re.findall(r"(?m)^WARNING: (.*?)\s*$", f"{fetched.out}\n{fetched.err}")
        return dict.fromkeys(asked, Found(DockerReport(values, tuple(warnings))))


def _refusal(asked: Sequence[T], values: Mapping[str, str]) -> dict[T, Unknown]:
    """Return the error that clients from 19.03 on print in the place of the daemon's report, if there is one."""
    if "ERROR" not in values:
        return {}
    return dict.fromkeys(asked, Unknown(mask(values["ERROR"])))


# containers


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
class RunningContainers(_DockerFact[tuple[ListedContainer, ...]]):
    """The containers that run, the newest first."""

    # `table` prints a heading, which tells a host without containers from a client that printed nothing.
    script = (
        f"{_IF_INSTALLED}exec docker ps --no-trunc --format "
        r"'table {{.ID}}|{{.Names}}|{{.Image}}|{{.RunningFor}}|{{.Status}}|{{.Ports}}|{{.Command}}'"
    )

    @classmethod
    def _parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[tuple[ListedContainer, ...]]]:
        heading, *rows = fetched.out.strip().split("\n")
        if fetched.status or not heading.startswith("CONTAINER ID"):
            return {}
        return dict.fromkeys(asked, Found(tuple(map(_listed, rows))))


def _listed(row: str) -> ListedContainer:
    container_id, name, image, created, status, ports, command = row.split("|", 6)
    return ListedContainer(container_id, name, image, command, created, status, ports)


@dataclass(frozen=True)
class ContainerDetails:
    """A container. `pid`: its first process, or 0 if it does not run. `image_id`: the id of its image."""

    pid: int
    image_id: str
    environment: Mapping[str, str] = field(repr=False)


@dataclass(frozen=True)
class InspectedContainer(_DockerFact[ContainerDetails]):
    """A container by its whole id."""

    id: str

    script = f'{_IF_INSTALLED}exec docker inspect --type container "$@"'

    @property
    def arguments(self) -> Sequence[str]:
        return (self.id,)

    @classmethod
    def _parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[ContainerDetails]]:
        answers: dict[Self, FactAnswer[ContainerDetails]] = {}
        for fact, inspected in _inspected(asked, fetched).items():
            if inspected is None:
                answers[fact] = Missing()
                continue
            environment = variables(inspected["Config"]["Env"] or ())
            answers[fact] = Found(ContainerDetails(inspected["State"]["Pid"], inspected["Image"], environment))
        return answers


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


# images


@dataclass(frozen=True)
class ImageDetails:
    """An image. `config` is its `Config`, as Docker names the fields."""

    config: Mapping[str, Any] = field(repr=False)


@dataclass(frozen=True)
class InspectedImage(_DockerFact[ImageDetails]):
    """An image by its whole id."""

    id: str

    script = f'{_IF_INSTALLED}exec docker inspect --type image "$@"'

    @property
    def arguments(self) -> Sequence[str]:
        return (self.id,)

    @classmethod
    def _parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[ImageDetails]]:
        answers: dict[Self, FactAnswer[ImageDetails]] = {}
        for fact, inspected in _inspected(asked, fetched).items():
            if inspected is None:
                answers[fact] = Missing()
            else:
                answers[fact] = Found(ImageDetails(inspected["Config"] or {}))
        return answers


_ById = TypeVar("_ById", bound=InspectedContainer | InspectedImage)


def _inspected(asked: Sequence[_ById], fetched: Fetched) -> dict[_ById, Mapping[str, Any] | None]:
    """Return the objects that `docker inspect` printed, and None for those that it calls missing."""
    objects: dict[str, Mapping[str, Any] | None] = dict.fromkeys(re.findall(r"No such \w+: (\S+)", fetched.err))
    objects |= {inspected["Id"]: inspected for inspected in json.loads(fetched.out.strip() or "[]")}
    return {fact: objects[fact.id] for fact in asked if fact.id in objects}
