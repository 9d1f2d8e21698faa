"""Docker's containers. The sources are those of `docker.py`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import PurePosixPath
from typing import Any, Self

from runbook._util.shell_text import sh
from runbook.hosts.facts.docker import IF_INSTALLED, NOT_INSTALLED, DockerFact, inspected_objects
from runbook.hosts.facts.fact import FactAnswer, Fetched, Found, Missing, SingleFact, Unknown
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.logs import LogLines
from runbook.hosts.facts.paths import LARGEST
from runbook.hosts.facts.processes import variables

# `table` prints a heading, which tells a host without containers from a client that printed nothing.
_TABLE = "table {{.ID}}|{{.Names}}|{{.Image}}|{{.RunningFor}}|{{.Status}}|{{.Ports}}|{{.Command}}"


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

    script = sh(t"{IF_INSTALLED}exec docker ps --no-trunc --format {_TABLE}")

    @classmethod
    def parse_installed(
        cls, asked: Sequence[Self], fetched: Fetched
    ) -> Mapping[Self, FactAnswer[tuple[ListedContainer, ...]]]:
        """Return the containers in the table of `docker ps`; no answer if it failed or printed no heading."""
        heading, *rows = fetched.out.strip().split("\n")
        if fetched.status or not heading.startswith("CONTAINER ID"):
            return {}
        return dict.fromkeys(asked, Found(tuple(map(_parse_container_row, rows))))


@dataclass(frozen=True)
class AllContainers(RunningContainers):
    """The containers, also those that have ended or never ran, the newest first."""

    script = sh(t"{IF_INSTALLED}exec docker ps -a --no-trunc --format {_TABLE}")


def _parse_container_row(row: str) -> ListedContainer:
    container_id, names, image, created, status, ports, command = row.split("|", 6)
    name = next((name for name in names.split(",") if "/" not in name), names)  # a link adds the alias `other/name`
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
    def started(self) -> float:
        """When it last started, in seconds since 1970."""
        return datetime.fromisoformat(self.inspected["State"]["StartedAt"]).timestamp()

    @property
    def image_id(self) -> str:
        """The id of its image."""
        return str(self.inspected["Image"])

    @property
    def writable_paths(self) -> tuple[str, ...]:
        """The paths of the host to which it may write. A tmpfs has none."""
        mounts = self.inspected.get("Mounts") or ()
        return tuple(mount["Source"] for mount in mounts if mount.get("RW") and mount.get("Source"))

    @property
    def mounts(self) -> Mapping[str, str]:
        """The path on the host of each bind mount and volume, by its path in the container."""
        mounts = self.inspected.get("Mounts") or ()
        return {mount["Destination"]: mount["Source"] for mount in mounts if mount.get("Source")}

    @property
    def layer_root(self) -> str:
        """The directory in which the host sees the files that it has written; empty if there is none.

        devicemapper mounts the layer only while the container runs.
        """
        if self.is_running and self.pid:  # one that restarts has none
            return f"/proc/{self.pid}/root"
        return str(((self.inspected.get("GraphDriver") or {}).get("Data") or {}).get("UpperDir") or "")

    @property
    def restart_policy(self) -> str:
        """The name of its restart policy."""
        return str(self.inspected["HostConfig"]["RestartPolicy"]["Name"] or "no")

    @property
    def has_host_network(self) -> bool:
        """Whether it shares the network of the host."""
        return bool((self.inspected.get("HostConfig") or {}).get("NetworkMode") == "host")

    @property
    def bridge_address(self) -> str:
        """Its IPv4 address on Docker's default bridge; empty if it has none."""
        settings = self.inspected.get("NetworkSettings") or {}
        bridge = (settings.get("Networks") or {}).get("bridge") or settings  # networks have names from 1.9 on
        return str(bridge.get("IPAddress") or "")

    @property
    def published_ports(self) -> Mapping[int, int]:
        """The port in the container, by the fixed TCP port of the host that leads to it."""
        if self.has_host_network:  # Docker then ignores -p
            return {}
        bindings = (self.inspected.get("HostConfig") or {}).get("PortBindings") or {}
        return {
            int(binding["HostPort"]): int(port.removesuffix("/tcp"))
            for port, outside in bindings.items()
            for binding in outside or ()
            if port.removesuffix("/tcp").isdigit() and binding.get("HostPort", "").isdigit()
        }

    @property
    def is_reachable(self) -> bool:
        """Whether it can listen at an address of the host."""
        return self.has_host_network or bool(self.published_ports)

    @property
    def environment(self) -> Mapping[str, str]:
        """Its variables."""
        return variables(self.inspected["Config"].get("Env") or ())


def mounted_path(mounts: Mapping[str, str], path: str) -> str | None:
    """Return where a path of a container is on the host, by the innermost of its `mounts`; None if none has it."""
    inner = PurePosixPath(path)
    sources = {PurePosixPath(target): source for target, source in mounts.items()}
    for above in (inner, *inner.parents):
        if above in sources:
            return str(sources[above] / inner.relative_to(above))
    return None


@dataclass(frozen=True)
class InspectedContainer(DockerFact[ContainerDetails]):
    """A container by its name or id."""

    id: str

    script = sh(t'{IF_INSTALLED}exec docker inspect --type container "$@"')

    @classmethod
    def parse_installed(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[ContainerDetails]]:
        return inspected_objects(asked, fetched, ContainerDetails)


@dataclass(frozen=True)
class DockerVolumes(DockerFact[Mapping[str, str]]):
    """The driver of each volume by its name, whether or not a container mounts it. That of a local one is empty."""

    script = sh(t"{IF_INSTALLED}exec docker volume ls")  # clients before 1.13 lack --format

    @classmethod
    def parse_installed(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[Mapping[str, str]]]:
        """Return the volumes in the table; no answer if the client failed or printed no heading."""
        if fetched.status:
            return {}
        heading, *rows = fetched.out.splitlines() or [""]
        if not heading.isupper():
            return {}
        volumes = {name: "" if driver == "local" else driver for driver, name in map(str.split, rows)}
        return dict.fromkeys(asked, Found(volumes))


@dataclass(frozen=True)
class ContainerEvent:
    """The `start` or the end (`die`) of a container's process, in seconds since 1970."""

    time: float
    action: str


@dataclass(frozen=True)
class ContainerEvents(SingleFact[tuple[ContainerEvent, ...]]):
    """The starts and ends of a container that Docker remembers, the oldest first. 1.11 keeps its last 64 events."""

    id: str

    program = DockerFact.program
    # A whole second would leave out the latest events, and a time in the future is awaited. The id tells no
    # event from no answer.
    script = """\
docker inspect --type container -f '{{.Id}}' "$1" || exit
exec docker events --since 1 --until "$(date +%s.%N)" --filter "container=$1" --filter event=start --filter event=die"""

    def read(self, fetched: Fetched) -> tuple[ContainerEvent, ...]:
        _id, *lines = fetched.out.splitlines()
        rows = (line.split()[:3] for line in lines)
        return tuple(ContainerEvent(datetime.fromisoformat(time).timestamp(), action) for time, _, action in rows)


@dataclass(frozen=True)
class ContainerLog(SingleFact[LogLines]):
    """The last `count` lines that a container wrote to either stream, at most 256 KiB. `id` may be its name.

    Unknown if Docker's log driver does not let `docker logs` read them.
    """

    id: str
    count: int = 20
    timestamps: bool = False

    program = DockerFact.program
    script = sh(t"""{IF_INSTALLED}\
{{ docker logs "$@" 2>&1; printf '\\nstatus %s\\n' "$?"; }} | tail -c {LARGEST}""")

    @property
    def arguments(self) -> Sequence[str]:
        if self.timestamps:
            return ("--timestamps", "--tail", str(self.count), self.id)
        return ("--tail", str(self.count), self.id)

    def read(self, fetched: Fetched) -> LogLines | Missing | Unknown:
        """Return the log lines; Missing without Docker or the container, Unknown if `docker logs` failed."""
        if fetched.out.strip() == NOT_INSTALLED:
            return Missing()
        text, status = f"\n{fetched.out}".rsplit("\nstatus ", 1)
        text = text.removeprefix("\n")
        lines = text.removesuffix("\n").split("\n") if text else []
        if int(status) == 0:
            return LogLines(tuple(lines))
        if f"No such container: {self.id}" in text:
            return Missing()
        return Fetched(int(status), err=text).failure(self.program)


@dataclass(frozen=True)
class ContainerMatches(ContainerLog):
    """The last `count` lines of the last `hours`, with their times, in which `pattern` is found and `ignored` is not.

    Both are extended regular expressions.
    """

    hours: int = field(kw_only=True)
    pattern: str = field(kw_only=True)
    ignored: str = field(default="^$", kw_only=True)

    # A line without a time is the status, or an error of the client.
    script = sh(t"""{IF_INSTALLED}\
{{ docker logs --timestamps --since "$2" "$1" 2>&1; printf '\\nstatus %s\\n' "$?"; }} |
  grep -aE -e "$4" -e '^[^0-9]' | grep -avE -e "$5" | tail -n "$(($3 + 1))\"""")
    seconds = 60

    @property
    def arguments(self) -> Sequence[str]:
        return (self.id, f"{self.hours}h", str(self.count), self.pattern, self.ignored)


def running_containers(host: HostFacts) -> dict[ListedContainer, InspectedContainer] | None:
    """Return the running containers, each with its `InspectedContainer` fact loaded; None without Docker.

    Raises FactUnknown if they cannot be listed.
    """
    listed = host.value(RunningContainers())
    if listed is None:
        return None
    containers = {container: InspectedContainer(container.id) for container in listed}
    host.load(containers.values())
    return containers
