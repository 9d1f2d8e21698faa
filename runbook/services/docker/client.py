"""The state of Docker on each host: its daemon, its containers and their logs.

Mesos names its containers mesos-SLAVE_ID.CONTAINER_ID, as the 2016 guide's `docker ps` shows (5.3). The id of a
container's Marathon task is in its variable MESOS_TASK_ID.

Sources: `docker info`, `docker inspect` and `docker ps` of Docker's CLI reference; Marathon, 'Task Environment
Variables'; Mesos, src/docker/docker.hpp (DOCKER_NAME_PREFIX).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, NamedTuple, Self

lazy import pandas as pd

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import FactAnswer, FactUnknown, Found, HostFacts, Missing, Unknown
from runbook.hosts.facts.containers import (
    ContainerLog,
    InspectedContainer,
    ListedContainer,
    RunningContainers,
    running_containers,
)
from runbook.hosts.facts.docker import UNIT, DockerInfo, DockerReport, is_switched_on
from runbook.hosts.facts.files import FileText
from runbook.hosts.facts.processes import TASK_ID
from runbook.hosts.facts.system import Clock, Platform, support_for
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.places.containers import TASK_PREFIX
from runbook.secrets import mask
from runbook.secrets.logs import list_secrets, mask_log
from runbook.services.docker.workload import AWAITED, Awaited, RunningContainer

STEADY = 10
"""Seconds after which a container counts as started: one that crashes again and again is running most of the time.

Docker's own limit; source: 'Start containers automatically' of its documentation.
"""
NOT_INSTALLED = "not installed"
UNKNOWN_POLICY = "unknown"
"""The restart policy of a container that cannot be inspected, unless it is a task of Mesos, which has none."""


def problem_of(answer: Missing | Unknown) -> str:
    """Return why a fact of Docker has no value."""
    return answer.cause if isinstance(answer, Unknown) else NOT_INSTALLED


# the daemon and what it runs


@dataclass(frozen=True)
class DaemonState:
    """The Docker daemon of one host: process id and version while it runs, and its running containers.

    `installed`: systemd has its unit. `live_restore`: containers keep running while the daemon restarts. `problem`: why
    the state could not be determined. `unsteady`: the names of the containers that crash, or have run for less than
    `STEADY` seconds. `awaited`: what ran before a restart from which the host is not yet known to have recovered.
    """

    installed: bool = False
    pid: int | None = None
    version: str = ""
    live_restore: bool = False
    containers: tuple[RunningContainer, ...] = ()
    problem: str = ""
    unsteady: frozenset[str] = field(default=frozenset(), kw_only=True)
    awaited: Awaited | None = field(default=None, kw_only=True)

    @classmethod
    def of(cls, host: HostFacts) -> Self:
        """Read a host. Raises FactUnknown; if only Docker does not answer, the result has a `problem` instead."""
        host.load([Unit(UNIT), FileText(AWAITED)])
        unit = host.value(Unit(UNIT)) or NO_UNIT
        if unit is NO_UNIT and not (platform := host.need(Platform())).has_systemd:
            return cls(problem=support_for(platform).cause)
        state = cls(unit.load == "loaded", unit.main_pid or None, awaited=Awaited.of(host))
        if unit.active not in ("active", "reloading"):
            return state
        try:
            return state._with_engine_state(host)
        except FactUnknown as error:
            return replace(state, problem=error.cause)

    def _with_engine_state(self, host: HostFacts) -> Self:
        """Return a copy with the version, live-restore and containers that Docker reports. Raises FactUnknown."""
        host.load([DockerInfo(), RunningContainers(), Clock()])
        report = host.need(DockerInfo())
        if reported := report.values.get("Live Restore Enabled"):  # daemon.json may have changed since dockerd read it
            live_restore = reported == "true"
        else:
            live_restore = is_switched_on(host, "live-restore")
        inspections = {row: InspectedContainer(row.id) for row in host.need(RunningContainers())}
        host.load(inspections.values())
        containers, unsteady = [], set()
        for row, inspection in inspections.items():
            match host[inspection]:
                case Found(container):
                    containers.append(RunningContainer.of(container))
                    if not _is_steady(container.inspected["State"], host.need(Clock()).now):
                        unsteady.add(container.name)
                case Unknown():
                    policy = "no" if row.name.startswith(TASK_PREFIX) else UNKNOWN_POLICY
                    containers.append(RunningContainer(row.name, policy, row.image))
                    unsteady.add(row.name)
        return replace(
            self,
            version=report.version,
            live_restore=live_restore,
            containers=tuple(containers),
            unsteady=frozenset(unsteady),
        )

    @property
    def stopped(self) -> tuple[RunningContainer, ...]:
        """The containers that a restart of Docker would stop; with live-restore, only the tasks of Mesos."""
        if not self.live_restore:
            return self.containers
        return tuple(container for container in self.containers if container.name.startswith(TASK_PREFIX))


def _is_steady(state: Mapping[str, Any], now: float) -> bool:
    seconds = now - datetime.fromisoformat(state["StartedAt"]).timestamp()
    return not state["Restarting"] and abs(seconds) >= STEADY


def daemon_states(hosts: Hosts) -> dict[str, DaemonState]:
    """Return the state of the daemon of each host. Raises nothing: a host that does not answer has a `problem`."""
    return {
        host: DaemonState(problem=str(state)) if isinstance(state, Unknown) else state
        for host, state in hosts.examine(DaemonState.of).items()
    }


# docker info


@dataclass(frozen=True)
class EngineInfo:
    """The output of `docker info` on one host. `problem`: why there is none."""

    version: str = ""
    storage: str = ""
    cgroups: str = ""
    root: str = ""
    containers: str = ""
    images: str = ""
    warnings: tuple[str, ...] = ()
    problem: str = ""

    @classmethod
    def of(cls, answer: FactAnswer[DockerReport]) -> EngineInfo:
        if not isinstance(answer, Found):
            return cls(problem=problem_of(answer))
        fields, warnings = answer.value.values, list(answer.value.warnings)
        if fields.get("Storage Driver") == "devicemapper" and "Data loop file" in fields:
            warnings.insert(0, "devicemapper stores in loop files: slow, and they fill up without a warning")
        backing, cgroup_version = fields.get("Backing Filesystem"), fields.get("Cgroup Version")
        return cls(
            version=answer.value.version,
            storage=fields.get("Storage Driver", "unknown") + (f" on {backing}" if backing else ""),
            cgroups=fields.get("Cgroup Driver", "unknown") + (f", v{cgroup_version}" if cgroup_version else ""),
            root=fields.get("Docker Root Dir", "/var/lib/docker"),
            containers=(f"{fields['Running']} of " if "Running" in fields else "") + fields.get("Containers", ""),
            images=fields.get("Images", ""),
            warnings=tuple(warnings),
        )

    @property
    def software(self) -> dict[str, str]:
        """The versions of Docker, its storage and its cgroup driver, for the record."""
        return {"docker": self.version, "docker storage": self.storage, "docker cgroups": self.cgroups}


def engine_infos(hosts: Hosts) -> dict[str, EngineInfo]:
    """Return `docker info` of each host. Raises nothing: a host that does not answer has a `problem`."""
    return {host: EngineInfo.of(answer) for host, answer in hosts.ask(DockerInfo()).items()}


# docker ps

HostContainers = Mapping[ListedContainer, str | None]
"""The running containers of a host, each with the id of its Marathon task if that is known."""


def containers_on(host: HostFacts) -> HostContainers | Missing:
    """Return the running containers of a host; `Missing` if it has no Docker. Raises FactUnknown."""
    running = running_containers(host)
    if running is None:
        return Missing()
    tasks: dict[ListedContainer, str | None] = {}
    for container, details in running.items():
        match host[details]:
            case Found(inspected):
                tasks[container] = inspected.environment.get(TASK_ID) or None
            case Unknown():  # such as with a damaged layer, which must not hide the other containers
                tasks[container] = None
    return tasks


class ContainerRecord(NamedTuple):
    """A running container, as `docker ps` shows it. `task`: the id of its Marathon task, if it has one."""

    host: str
    name: str
    id: str
    image: str = ""
    command: str = ""
    created: str = ""
    status: str = ""
    ports: str = ""
    task: str | None = None


def container_records(answers: Mapping[str, HostContainers | Missing | Unknown]) -> list[ContainerRecord]:
    """Return each container that `containers_on` found on a host."""
    return [
        ContainerRecord(host, row.name, row.id, row.image, mask(row.command), row.created, row.status, row.ports, task)
        for host, answer in answers.items()
        if isinstance(answer, Mapping)
        for row, task in answer.items()
    ]


def containers_frame(records: Sequence[ContainerRecord]) -> pd.DataFrame:
    return pd.DataFrame(records, columns=ContainerRecord._fields, dtype="string").rename(columns={"name": "container"})


def problems(answers: Mapping[str, HostContainers | Missing | Unknown]) -> dict[str, str]:
    """Return the reason for each host whose containers could not be listed."""
    return {host: problem_of(answer) for host, answer in answers.items() if not isinstance(answer, Mapping)}


# docker logs


def last_lines(hosts: Hosts, running: Sequence[ContainerRecord], lines: int = 5) -> dict[ContainerRecord, str]:
    """Return the last `lines` lines that each of these containers printed. Logs of other containers are not read."""

    def read(host: HostFacts) -> dict[ContainerRecord, str]:
        facts = {container: ContainerLog(container.id, lines) for container in running if container.host == host.name}
        host.load([*facts.values(), *(InspectedContainer(container.id) for container in facts)])
        return {container: _log_text(host, fact) for container, fact in facts.items()}

    logs = dict.fromkeys(running, "")
    for answer in hosts.only(*(container.host for container in running)).examine(read).values():
        if not isinstance(answer, Unknown):
            logs |= answer
    return logs


def logs_frame(logs: Mapping[ContainerRecord, str]) -> pd.DataFrame:
    """Return a row for each container of `last_lines`."""
    rows = [(container.host, container.task, container.id[:12], text) for container, text in logs.items()]
    return pd.DataFrame(rows, columns=["host", "task", "id", "last lines"], dtype="string")


def _log_text(host: HostFacts, fact: ContainerLog) -> str:
    answer = host[fact]
    if isinstance(answer, Found) and (container := host.value(InspectedContainer(fact.id))):
        return mask_log("\n".join(answer.value.lines), list_secrets(container.environment))
    return str(answer) if isinstance(answer, Unknown) else ""
