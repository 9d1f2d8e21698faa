"""The host that holds MySQL's data: its image, data directory, and containers."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import Any

from runbook.engine.hosts import Hosts
from runbook.errors import NotFound, RunbookError
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.containers import AllContainers, ContainerDetails, InspectedContainer
from runbook.hosts.facts.docker import docker_daemon
from runbook.hosts.facts.files import DirectoryEntries
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.facts.processes import TASK_ID, variables
from runbook.places.system import is_host_own
from runbook.services.marathon.normal_form import app_id
from runbook.services.mysql import data_version
from runbook.services.mysql.steps import data_host
from runbook.site import Site


@dataclass(frozen=True)
class MySqlContainer:
    """A container, running or exited, on the host that holds MySQL's data.

    `ports`: published on the host; `volumes`: host directories that the container may write to; `task` and `app`:
    Marathon's ids, empty if Marathon did not start it; `started` and `finished`: Docker's time stamps (UTC).
    """

    id: str
    name: str
    image: str
    running: bool
    exit_code: int
    out_of_memory: bool
    started: str
    finished: str
    ports: tuple[int, ...] = ()
    volumes: tuple[str, ...] = ()
    task: str = ""
    app: str = ""
    details: ContainerDetails | None = field(default=None, repr=False, compare=False)

    @classmethod
    def of(cls, details: ContainerDetails) -> MySqlContainer:
        inspected, state = details.inspected, details.inspected["State"]
        bindings = inspected["HostConfig"].get("PortBindings") or {}
        published = (binding["HostPort"] for bound in bindings.values() for binding in bound or ())
        return cls(
            id=details.id,
            name=details.name,
            image=inspected["Config"]["Image"],
            running=details.is_running,
            exit_code=state["ExitCode"],
            out_of_memory=state["OOMKilled"],
            started=state["StartedAt"],
            finished=state["FinishedAt"],
            ports=tuple(int(port) for port in published if port.isdecimal()),  # Docker also accepts a range
            volumes=details.writable_paths,
            task=details.environment.get(TASK_ID, ""),
            app=details.environment.get("MARATHON_APP_ID", ""),
            details=details,
        )

    @property
    def short(self) -> str:
        """The id as `docker ps` prints it."""
        return self.id[:12]

    @property
    def status(self) -> str:
        """When the container started, or how and when it ended."""
        if self.running:
            return f"running since {_format_stamp(self.started)}"
        reason = ", out of memory" if self.out_of_memory else ""
        return f"exited with {self.exit_code}{reason} at {_format_stamp(self.finished)}"


@dataclass(frozen=True)
class DataHost:
    """The state of the host that holds MySQL's data.

    `docker`: Docker answers; `image`: the image is loaded; `directory`: `absent`, `empty`, `initialised` (contains the
    data of a server) or `foreign` (contains something else); `database`: the directory contains the
    parameters' database; `problem`: why the state could not be determined; `written_by` and `image_release`: the
    versions of the data and of the image, if they can be read.
    """

    docker: bool = False
    image: bool = False
    directory: str = "absent"
    database: bool = False
    containers: tuple[MySqlContainer, ...] = ()
    problem: RunbookError | None = None
    written_by: data_version.Release | None = None
    image_release: data_version.Release | None = None
    image_config: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    @classmethod
    def ask(cls, hosts: Hosts) -> DataHost:
        """Return the state of the host with the data. Raises nothing: if it does not answer, `problem` is set."""
        try:
            return cls.read(hosts.site, hosts.reading(data_host(hosts.site).name))
        except RunbookError as error:
            return cls(problem=error)

    @classmethod
    def read(cls, site: Site, host: HostFacts) -> DataHost:
        """Read the host, also if no Docker runs on it. Raises FactUnknown and the errors of the connection."""
        volume, tag = site.mysql.volume, site.image(site.mysql.image).tag
        data = cls._read_directory(host, volume, site.mysql.database) if volume else cls()
        if isinstance(host[AllContainers()], Unknown) and docker_daemon(host) is None:
            return data
        listed = host.value(AllContainers())  # a daemon that runs but does not answer may have containers
        if listed is None:
            return data
        inspected = [InspectedContainer(container.id) for container in listed]
        host.load([*inspected, InspectedImage(tag)])
        image = host.value(InspectedImage(tag))
        environment = variables(image.config.get("Env") or ()) if image else {}
        return replace(
            data,
            docker=True,
            image=image is not None,
            containers=tuple(map(MySqlContainer.of, host.existing(inspected))),
            image_release=data_version.of_environment(environment),
            image_config=image.config if image else {},
        )

    @classmethod
    def _read_directory(cls, host: HostFacts, volume: str, database: str | None) -> DataHost:
        """Return a `DataHost` that describes only the data directory: its state, database and version."""
        host.load([AllContainers(), *data_version.facts_of(volume)])
        entries = host.value(DirectoryEntries(volume))
        directories = [entry.name for entry in entries or () if entry.kind == "directory"]
        if "mysql" in directories:
            state = "initialised"
        elif entries is None:
            state = "absent"
        else:
            state = "foreign" if entries else "empty"
        return cls(directory=state, database=database in directories, written_by=data_version.of_data(host, volume))

    def of_app(self, site: Site) -> tuple[MySqlContainer, ...]:
        own = [container for container in self.containers if container.app == app_id(site.mysql.app)]
        return tuple(sorted(own, key=lambda container: container.started, reverse=True))

    def of_task(self, task: str) -> MySqlContainer:
        """Return the container of a task. Raises NotFound."""
        for container in self.containers:
            if container.task == task:
                return container
        raise NotFound(
            f"docker ps shows no container of the task {task}",
            "wait if the task has just started; otherwise read the log of the slave on MySQL's host",
        )

    def on_directory(self, directory: str) -> tuple[MySqlContainer, ...]:
        """Return the running containers with a writable volume that overlaps `directory` (see `shares`)."""
        return tuple(
            container
            for container in self.containers
            if container.running and any(shares(volume, directory) for volume in container.volumes)
        )


def shares(mount: str, directory: str) -> bool:
    """Return whether a writable mount uses a data directory. An agent's mount of the whole host does not."""
    return overlap(mount, directory) and not is_host_own(mount)


def overlap(path: str, other: str) -> bool:
    """Return whether two directories are the same, or one contains the other."""
    return PurePosixPath(path).is_relative_to(other) or PurePosixPath(other).is_relative_to(path)


def _format_stamp(stamp: str) -> str:
    """Return Docker's time stamp without fractions of a second."""
    return stamp[:19].replace("T", " ")
