"""The model of a workload, independent of Marathon and of the target. Marathon's defaults are filled in.

Each part has the place `at` from which it was read. A writer notes there what became of it.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Literal

from runbook.export.ledger import Cursor

_OF_THE_SYSTEM = re.compile(
    r"/|/(?:proc|sys|dev|(?:var/)?run(?!/media|/mount|/secrets)|etc/localtime|etc/timezone)(?:/.*)?"
)
_ALTERNATIVES = re.compile(r"\(?(?:[\w-]|\\?\.(?![*+?]))+(?:\|(?:[\w-]|\\?\.(?![*+?]))+)*\)?")

SANDBOX = "/mnt/mesos/sandbox"
"""Where Mesos mounts the sandbox in a container (the default of the slave's flag `sandbox_directory`)."""


@dataclass(frozen=True)
class Sourced[T]:
    """A single value and its place."""

    value: T
    at: Cursor

    def into(self, target: str) -> T:
        """Return the value, and record in the ledger that it is mapped to `target`."""
        self.at.mapped(target)
        return self.value


@dataclass(frozen=True)
class SecretKey:
    """A value that the operator must provide. `key` is a variable's name, and is unique in its workload.

    `content`: the exact place of the value. `description`: the same for a person. `is_long`: it cannot be typed.
    """

    key: str
    content: str
    description: str = ""
    is_long: bool = False
    punctuation: str = field(default="", repr=False, compare=False)
    """The distinct characters of a literal that may mean something to a shell. They are never written."""


Pieces = tuple[str | SecretKey, ...]
"""A text from which the secrets were cut."""


class OfInstance(Enum):
    """Values that are known only when an instance runs."""

    ADDRESS = "address"
    NAME = "name"
    NODE = "node"


@dataclass(frozen=True)
class EnvVariable:
    """A variable of the environment. Those that Marathon and Mesos add have no place."""

    value: str | SecretKey | OfInstance
    at: Cursor | None = None


@dataclass(frozen=True)
class AppText:
    """A command, value or URI, or a part of one, which may name addresses."""

    value: str = field(repr=False)
    at: Cursor = field(repr=False)
    is_secret: bool = False
    original: str = field(default="", repr=False)
    """The value before the decision `replace`."""

    @property
    def is_resolved_inside(self) -> bool:
        """Whether the app itself looks up its names. Other programs read labels and the options of Docker."""
        return {"labels", "parameters"}.isdisjoint(self.at.location)

    @property
    def is_check(self) -> bool:
        """Whether it belongs to a health check."""
        return not {"healthChecks", "healthCheck"}.isdisjoint(self.at.location)


@dataclass(frozen=True)
class VirtualAddress:
    """A VIP of DC/OS. Clients called `host`. `name` is empty if that is an IP address."""

    name: str
    host: str
    number: int
    at: Cursor


@dataclass(frozen=True, eq=False)
class AppPort:
    """A port. The process listens on `number`; `on_host` and `service` are 0 unless the definition fixes them."""

    number: int
    protocols: tuple[str, ...]
    name: str
    on_host: int
    service: int
    virtual: tuple[VirtualAddress, ...]
    at: Cursor
    of_host: bool = False
    """It was on the network of the host."""
    is_published: bool = True
    """It was reachable at the address of the host."""
    is_assigned: bool = False
    """Mesos assigned the port on which the process listened, so the export must choose one."""
    is_declared: bool = True
    is_idle: bool = False
    """Nothing listens on it: only its variables remain."""

    @property
    def old_number(self) -> int:
        """The number at which clients reached an instance directly; 0 if it was random."""
        is_direct = self.of_host or not self.is_published
        return self.number if is_direct and not self.is_assigned else self.on_host


@dataclass(frozen=True)
class TaskSockets:
    """The ports that Mesos `assigned` to a running task, and those of the host on which it listens."""

    assigned: tuple[int, ...]
    reachable: frozenset[tuple[int, str]]
    on_loopback: frozenset[int] = frozenset()

    def listens_on(self, index: int) -> bool:
        return index < len(self.assigned) and any(number == self.assigned[index] for number, _ in self.reachable)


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
    """Storage at `path`. `source` is a path on the host or in the sandbox, a volume's name, or the key of a secret.

    `disposable`: an empty directory that replaces a lasting volume by decision.
    """

    kind: Literal["host", "sandbox", "scratch", "disposable", "persistent", "external", "secret"]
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

    @property
    def listed(self) -> list[str]:
        """The values that the constraint names; [] for a pattern that is more than a list of alternatives."""
        if self.operator not in ("LIKE", "UNLIKE"):
            return [self.value]
        if _ALTERNATIVES.fullmatch(self.value):
            return self.value.strip("()").replace("\\", "").split("|")
        return []


@dataclass(frozen=True)
class ImageFacts:
    """The WORKDIR, USER, EXPOSE and VOLUME of an image."""

    working_directory: str = ""
    user: str = ""
    ports: tuple[tuple[int, str], ...] = ()
    volumes: tuple[str, ...] = ()

    @classmethod
    def of(cls, config: Mapping[str, Any]) -> ImageFacts:
        """Read the object `config` of an image's configuration (opencontainers/image-spec, `config.md`)."""
        exposed = (str(name).partition("/") for name in config.get("ExposedPorts") or ())
        ports = sorted((int(number), protocol or "tcp") for number, _, protocol in exposed if number.isdecimal())
        volumes = sorted(config.get("Volumes") or ())
        return cls(config.get("WorkingDir") or "", config.get("User") or "", tuple(ports), tuple(volumes))


@dataclass
class Executable:
    """One container. `entrypoint` replaces that of the image; `arguments` replace its command.

    `working_directory`: empty if that of the image applies. `facts`: those of its image, if read from a site.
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
    texts: list[AppText] = field(default_factory=list)
    replaced: set[str] = field(default_factory=set)
    """The keys of the decision `replace` that had an effect."""
    examined: set[str] = field(default_factory=set)
    """The fields on which the decisions `plain` and `secret` can have an effect."""
    secret_labels: dict[str, Cursor] = field(default_factory=dict)
    """The labels that are left out of `labels`."""
    networks: dict[str, Cursor] = field(default_factory=dict)
    """The named networks that it joined."""
    is_isolated: bool = False
    """It had no network."""
    has_own_address: bool = False
    """Other hosts reached every port of an instance at an address of its own."""

    @property
    def slaves(self) -> list[str]:
        """The slaves on which its tasks ran, or else those to which a constraint binds them."""
        binding = [rule for rule in self.constraints if rule.operator in ("CLUSTER", "IS", "LIKE") and rule.value]
        return self.hosts or [name for rule in binding if rule.attribute == "hostname" for name in rule.listed]

    @property
    def offered_ports(self) -> list[AppPort]:
        """The ports on which the program listens."""
        return [port for port in self.ports if not port.is_idle]

    @property
    def ports(self) -> list[AppPort]:
        return [port for container in self.containers for port in container.ports]


def has_data(mount: MountedVolume) -> bool:
    """Whether a path on the host may hold data, unlike a socket or a device."""
    return mount.kind == "host" and not _OF_THE_SYSTEM.fullmatch(mount.source)
