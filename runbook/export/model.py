"""A workload, in terms of neither Marathon nor a target. Marathon's defaults are filled in.

Each part has the place `at` from which it was read. A writer notes there what became of it.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import Generic, Literal, TypeVar

from runbook.export.ledger import Cursor

T = TypeVar("T")

SANDBOX = "/mnt/mesos/sandbox"
"""Where Mesos mounts the sandbox in a container (the default of the slave's flag `sandbox_directory`)."""


@dataclass(frozen=True)
class Sourced(Generic[T]):
    """A single value and its place."""

    value: T
    at: Cursor

    def into(self, target: str) -> T:
        """Return the value, and note that it is mapped to `target`."""
        self.at.mapped(target)
        return self.value


@dataclass(frozen=True)
class SecretKey:
    """A value that the operator must provide. `key` is a variable's name, and is unique in its workload."""

    key: str
    content: str


Pieces = tuple[str | SecretKey, ...]
"""A text from which the secrets were cut."""


class OfInstance(Enum):
    """Values that are known only when an instance runs."""

    ADDRESS = "address"
    NAME = "name"


@dataclass(frozen=True)
class EnvVariable:
    """A variable of the environment. Those that Marathon and Mesos add have no place."""

    value: str | SecretKey | OfInstance
    at: Cursor | None = None


@dataclass(frozen=True)
class AppPort:
    """A port. The process listens on `number`; `on_host` and `service` are 0 unless the definition fixes them."""

    number: int
    protocols: tuple[str, ...]
    name: str
    on_host: int
    service: int
    labels: dict[str, Sourced[str]]
    at: Cursor


@dataclass(frozen=True)
class HealthProbe:
    """A health or readiness check; times in seconds. With 0 `failures`, an unhealthy instance is never ended."""

    kind: Literal["http", "https", "tcp", "command"]
    port: int
    path: str
    command: Pieces
    interval: int
    timeout: int
    at: Cursor
    grace: int = 0
    failures: int = 0
    delay: int = 0


@dataclass(frozen=True)
class MountedVolume:
    """Storage at `path`. `source` is a path on the host or in the sandbox, a volume's name, or the key of a secret."""

    kind: Literal["host", "sandbox", "scratch", "persistent", "external", "secret"]
    source: str
    path: str
    read_only: bool
    at: Cursor
    mebibytes: int = 0


@dataclass(frozen=True)
class FetchedFile:
    """A file that is fetched into the sandbox before the start."""

    uri: str | SecretKey
    file: str
    extract: bool
    executable: bool
    at: Cursor


@dataclass(frozen=True)
class PlacementRule:
    """One of Marathon's constraints."""

    attribute: str
    operator: str
    value: str
    at: Cursor


@dataclass(frozen=True)
class ImageFacts:
    """The WORKDIR, USER, EXPOSE and VOLUME of an image."""

    working_directory: str = ""
    user: str = ""
    ports: tuple[tuple[int, str], ...] = ()
    volumes: tuple[str, ...] = ()


@dataclass
class Executable:
    """One container. `entrypoint` replaces that of the image; `arguments` replace its command.

    `working_directory`: empty if that of the image applies. `facts`: those of its image, if a site told them.
    `by_docker`: whether Docker ran it, and not Mesos' own containerizer.
    `options`: those of `docker run`.
    """

    name: str
    image: Sourced[str]
    cpus: Sourced[float]
    mem: Sourced[float]
    disk: Sourced[float]
    gpus: Sourced[int]
    user: Sourced[str]
    tty: Sourced[bool]
    always_pull: Sourced[bool]
    limits: dict[str, Sourced[float | None]]
    privileged: Sourced[bool] | None = None
    by_docker: bool = False
    working_directory: str = ""
    facts: ImageFacts | None = None
    entrypoint: Sourced[list[Pieces]] | None = None
    arguments: Sourced[list[Pieces]] | None = None
    environment: dict[str, EnvVariable] = field(default_factory=dict)
    ports: list[AppPort] = field(default_factory=list)
    health: list[HealthProbe] = field(default_factory=list)
    readiness: list[HealthProbe] = field(default_factory=list)
    mounts: list[MountedVolume] = field(default_factory=list)
    downloads: list[FetchedFile] = field(default_factory=list)
    options: list[Sourced[tuple[str, str]]] = field(default_factory=list)


@dataclass
class Deployable:
    """An app or a pod.

    `upgrade`: the shares of instances that must stay healthy, and that may be added. `hosts`: where its tasks ran.
    """

    id: Sourced[str]
    instances: Sourced[int]
    on_host_network: Sourced[bool]
    upgrade: Sourced[tuple[float, float]]
    stop_seconds: Sourced[int]
    containers: list[Executable]
    labels: dict[str, Sourced[str]]
    constraints: list[PlacementRule]
    dependencies: list[Sourced[str]]
    secrets: list[SecretKey]
    hosts: list[str]

    @property
    def ports(self) -> list[AppPort]:
        """The ports of all containers."""
        return [port for container in self.containers for port in container.ports]
