"""Snapshots of the cluster, as the sources of the board read them. They are immutable; each reading creates a new one.

The state of Mesos is decoded to structures that have only the fields that the board needs: for 20,000 tasks, this takes
a fraction of the time of parsing the whole JSON. Fields that older or later versions lack have a default.

Source: recorded from Mesos 0.28.0; 'HTTP Endpoints' of Mesos' documentation for later versions.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import msgspec

from runbook.errors import RunbookError, UnexpectedAnswer
from runbook.services.common.http.client import Answer
from runbook.services.marathon.client import InstanceView
from runbook.services.mesos.election import MasterView
from runbook.services.overview.daemon_states import slave_state

FAILED = frozenset(f"TASK_{state}" for state in ("FAILED", "LOST", "ERROR", "DROPPED", "GONE"))
"""The task states that mean a failure, after which the framework starts a replacement."""


# ZooKeeper


@dataclass(frozen=True)
class MemberState:
    """What one member of the ensemble reports; `error` if it does not answer. Unknown counts are None."""

    host: str
    mode: str = ""
    zxid: int = 0
    outstanding: int | None = None
    watches: int | None = None
    connections: int | None = None
    znodes: int | None = None
    error: RunbookError | None = None


# Mesos


class MesosAmounts(msgspec.Struct, frozen=True, gc=False):
    """Resources: CPUs, MB of memory and disk, and ranges of ports such as `[8401-8599, 8601-9100]`."""

    cpus: float = 0.0
    mem: float = 0.0
    disk: float = 0.0
    ports: str = ""


class SlaveRecord(msgspec.Struct, frozen=True):
    """A registered slave. Times are seconds since 1970."""

    id: str
    hostname: str
    pid: str = ""
    active: bool = True
    deactivated: bool = False  # from 1.9 on: an operator drains or deactivated it
    version: str | None = None
    registered_time: float | None = None
    reregistered_time: float | None = None
    resources: MesosAmounts = MesosAmounts()
    used_resources: MesosAmounts = MesosAmounts()
    reserved_resources: dict[str, MesosAmounts] = {}  # by role
    attributes: dict[str, Any] = {}  # msgspec copies it

    @property
    def address(self) -> str:
        """The IP address of the slave, from its pid (`slave(1)@198.51.100.11:5051`)."""
        return self.pid.rpartition("@")[2].rpartition(":")[0]


class TaskUpdate(msgspec.Struct, frozen=True, gc=False):
    """A state that a task reported, and when."""

    state: str
    timestamp: float = 0.0


class TaskRecord(msgspec.Struct, frozen=True):
    """A task of any framework."""

    id: str
    name: str
    slave_id: str
    state: str
    framework_id: str = ""
    resources: MesosAmounts = MesosAmounts()
    statuses: list[TaskUpdate] = []

    @property
    def started(self) -> float | None:
        """When it began to run, in seconds since 1970."""
        return next((update.timestamp for update in self.statuses if update.state == "TASK_RUNNING"), None)

    @property
    def ended(self) -> float | None:
        """The time of its last state."""
        return self.statuses[-1].timestamp if self.statuses else None


class FrameworkRecord(msgspec.Struct, frozen=True):
    """A framework with its tasks."""

    id: str
    name: str = ""
    active: bool = False
    tasks: list[TaskRecord] = []
    unreachable_tasks: list[TaskRecord] = []  # from 1.2 on
    completed_tasks: list[TaskRecord] = []


class ClusterState(msgspec.Struct, frozen=True, dict=True):
    """The state of the cluster, as the leading master reports it."""

    pid: str
    slaves: list[SlaveRecord]
    frameworks: list[FrameworkRecord]
    leader: str | None = None
    elected_time: float | None = None
    orphan_tasks: list[TaskRecord] = []

    @cached_property
    def tasks(self) -> Sequence[TaskRecord]:
        """The tasks of all frameworks that have not been completed."""
        lists = (tasks for framework in self.frameworks for tasks in (framework.tasks, framework.unreachable_tasks))
        return [task for tasks in (*lists, self.orphan_tasks) for task in tasks]

    @cached_property
    def failures(self) -> Sequence[TaskRecord]:
        """The completed tasks that failed or were lost, the last one first. Mesos keeps up to 1000 per framework."""
        ended = (task for framework in self.frameworks for task in framework.completed_tasks if task.state in FAILED)
        return sorted(ended, key=lambda task: task.ended or 0.0, reverse=True)


_decoder = msgspec.json.Decoder(ClusterState)


def decode_state(answer: Answer) -> ClusterState:
    """Decode the answer to `/master/state`. Raises UnexpectedAnswer if it is not from Mesos."""
    try:
        return _decoder.decode(answer.body)
    except msgspec.MsgspecError as error:
        raise UnexpectedAnswer(
            f"{answer.url} does not answer as Mesos does: {error}",
            "check that the address and port belong to Mesos",
            answer=answer,
        ) from error


@dataclass(frozen=True)
class MesosState:
    """The state of the cluster, and the addresses and hostnames of slaves that are being drained for maintenance."""

    cluster: ClusterState
    draining: frozenset[str] = frozenset()
    names: Mapping[str, str] = field(default_factory=dict)
    """The name of each slave's host in the parameters, by the slave's hostname."""

    def state_of(self, slave: SlaveRecord) -> str:
        """Return `slave_state`, or `draining` for a slave that an operator takes out of use."""
        state = slave_state(active=slave.active, deactivated=slave.deactivated)
        is_scheduled = state == "active" and self.draining & {slave.hostname, slave.address}
        return "draining" if is_scheduled or slave.deactivated else state


@dataclass(frozen=True)
class MastersState:
    """The report of each master, or why there is none, by host name.

    `replicas` is the number of log replicas online, None if ZooKeeper does not answer; `quorum` how many are needed.
    """

    views: Mapping[str, MasterView | RunbookError]
    replicas: int | None
    quorum: int


# Marathon

ProgressSample = tuple[float, str, int, int]
"""An app during a deployment: seconds since 1970, its id, and its running and desired instances."""


@dataclass(frozen=True)
class WaitingApp:
    """An app whose tasks wait to be launched: how many, and why."""

    app: str
    count: int
    reason: str


@dataclass(frozen=True)
class MarathonState:
    """Apps and deployments in the form of Marathon's API, what each instance reports, and the launch queue."""

    instances: Sequence[InstanceView]
    apps: Sequence[Mapping[str, Any]]
    deployments: Sequence[Mapping[str, Any]]
    queue: Sequence[WaitingApp]


@dataclass(frozen=True)
class MarathonEvent:
    """An event of Marathon's event bus: time in seconds since 1970, its type, its app, and a description."""

    time: float
    kind: str
    app: str
    text: str


# Docker


@dataclass(frozen=True)
class ContainerRecord:
    """A running container."""

    host: str
    name: str
    image: str
    status: str
    ports: str
    task: str


@dataclass(frozen=True)
class Containers:
    """The running containers of all hosts that answered, and the error of each other host, by host name."""

    running: Sequence[ContainerRecord]
    errors: Mapping[str, str]
    unreachable: frozenset[str] = frozenset()
    """Those of the `errors` whose Docker could not be asked, because SSH failed."""


# the registry


@dataclass(frozen=True)
class RepositoryRecord:
    """A repository: its tags, the bytes of its layers (each counted once), and when its newest image was created.

    The registry does not record when an image was pushed. Values are None until the images have been read.
    """

    name: str
    tags: int | None = None
    size: int | None = None
    newest: float | None = None


RegistryState = Sequence[RepositoryRecord]
