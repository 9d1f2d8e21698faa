"""Snapshots of the cluster, as the board reads them. They are immutable; each reading creates a new one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from runbook.errors import RunbookError
from runbook.overview.daemon_states import slave_state
from runbook.services.marathon.client import InstanceView
from runbook.services.mesos.election import Election, MasterView
from runbook.services.mesos.model import ClusterState, SlaveRecord
lazy from runbook.services.docker.client import ContainerRecord

# Mesos


@dataclass(frozen=True)
class MesosState:
    """The state of the cluster, and the addresses and hostnames of slaves that are being drained for maintenance."""

    cluster: ClusterState
    draining: frozenset[str] = frozenset()
    names: Mapping[str, str] = field(default_factory=dict)
    """The name of each slave's host in the parameters, by the slave's address and hostname."""

    def state_of(self, slave: SlaveRecord) -> str:
        """Return `slave_state`, or `draining` for a slave that an operator takes out of use."""
        state = slave_state(slave)
        is_scheduled = state == "active" and self.draining & {slave.hostname, slave.address}
        return "draining" if is_scheduled or slave.deactivated else state


@dataclass(frozen=True)
class MastersState:
    """The report of each master, or why there is none, by host name.

    `replicas` is the number of log replicas online, None if ZooKeeper does not answer; `quorum` how many are needed.
    `election` has the znodes that were counted.
    """

    views: Mapping[str, MasterView | RunbookError]
    replicas: int | None
    quorum: int
    election: Election | None = None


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
    dying: frozenset[str] = frozenset()
    """The apps that run only because Marathon keeps replacing their tasks."""


@dataclass(frozen=True)
class MarathonEvent:
    """An event of Marathon's event bus: time in seconds since 1970, its type, its app, and a description."""

    time: float
    kind: str
    app: str
    text: str


# Docker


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
