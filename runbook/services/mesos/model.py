"""The state of a Mesos cluster as types: slaves, frameworks, tasks and their resources. All are immutable.

    cluster = masters.cluster()
    [slave.hostname for slave in cluster.slaves if slave.active and slave.free.mem >= 512]

Only the fields that the runbook reads are decoded: for 20,000 tasks, this takes a fraction of the time of parsing the
whole JSON. A field that a version lacks, or that is null, has its default. Times are seconds since 1970.

Source: recorded from Mesos 0.28.0 and 1.11.0; 'HTTP Endpoints' of Mesos' documentation for the versions between.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property, lru_cache
from typing import Any

import msgspec
from msgspec.structs import force_setattr

from runbook.errors import UnexpectedAnswer
from runbook.places.volumes import host_data, with_data
from runbook.services.common.http.client import Answer
from runbook.site.ports import PortRanges
from runbook.site.resources import scalar, show

FAILED = frozenset(f"TASK_{state}" for state in ("FAILED", "LOST", "ERROR", "DROPPED", "GONE"))
"""The task states that mean a failure, after which the framework starts a replacement."""
TERMINAL = FAILED | {"TASK_FINISHED", "TASK_KILLED", "TASK_GONE_BY_OPERATOR"}
"""The states of tasks that have ended. Such a task stays in `tasks` until its framework acknowledges the state."""
SCALARS = ("cpus", "mem", "disk")

_EMPTY = msgspec.Raw(b"{}")  # a field of this type is parsed only when it is used


class MesosAmounts(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """Resources: CPUs, MB of memory and disk, and ports. Sums and differences are rounded as Mesos rounds them."""

    cpus: float = 0.0
    mem: float = 0.0
    disk: float = 0.0
    ports: PortRanges = PortRanges()

    def __add__(self, other: MesosAmounts) -> MesosAmounts:
        amounts = {name: scalar(getattr(self, name) + getattr(other, name)) for name in SCALARS}
        return MesosAmounts(**amounts, ports=self.ports | other.ports)

    def __sub__(self, other: MesosAmounts) -> MesosAmounts:
        amounts = {name: scalar(getattr(self, name) - getattr(other, name)) for name in SCALARS}
        return MesosAmounts(**amounts, ports=self.ports - other.ports)

    def amount(self, name: str) -> float:
        """Return one of `SCALARS`, or for `ports` their number."""
        return float(len(self.ports) if name == "ports" else getattr(self, name))


class SlaveDrain(msgspec.Struct, frozen=True):
    """The progress of DRAIN_AGENT: `DRAINING` or `DRAINED`."""

    state: str = ""


class SlaveRecord(msgspec.Struct, frozen=True):
    """A registered slave. `resources` is its total, which includes the reserved ones."""

    id: str
    hostname: str = ""
    pid: str = ""
    active: bool = True
    deactivated: bool | None = None  # from 1.9 on: whether an operator drains or deactivated it
    version: str | None = None
    registered_time: float | None = None
    reregistered_time: float | None = None
    resources: MesosAmounts = MesosAmounts()
    used_resources: MesosAmounts = MesosAmounts()
    reserved_resources: dict[str, MesosAmounts] = {}  # by role
    attributes: dict[str, float | str] = {}  # msgspec copies it
    offered_resources: MesosAmounts = MesosAmounts()
    capabilities: list[str] = []
    drain_info: SlaveDrain | None = None

    @property
    def endpoint(self) -> str:
        """The `ip:port` of the slave, from its pid (`slave(1)@198.51.100.11:5051`)."""
        return self.pid.rpartition("@")[2]

    @property
    def address(self) -> str:
        """The IP address of the slave."""
        return self.endpoint.rpartition(":")[0]

    @property
    def is_connected(self) -> bool:
        """Whether it can be a slave that answers the leader.

        From 1.9 on, DEACTIVATE_AGENT also clears `active` (`Master::deactivate`), so that flag alone does not tell.
        """
        return self.active or bool(self.deactivated)

    @property
    def free(self) -> MesosAmounts:
        """What no task or executor holds. Resources that are only offered to a framework count as free."""
        return self.resources - self.used_resources

    @property
    def by_role(self) -> dict[str, MesosAmounts]:
        """The total, divided by the role for which it is reserved; `*` is the unreserved rest."""
        return {"*": self.resources - sum(self.reserved_resources.values(), MesosAmounts()), **self.reserved_resources}

    @property
    def attribute_texts(self) -> dict[str, str]:
        """The attributes as they are written in a flag or a constraint: the number 3.0 is `3`."""
        return {name: show(value) for name, value in self.attributes.items()}


class TaskUpdate(msgspec.Struct, frozen=True, gc=False):
    """A state that a task reported, and when. `healthy`: the result of a health check that Mesos runs."""

    state: str = ""
    timestamp: float = 0.0
    healthy: bool | None = None
    container_status: msgspec.Raw = _EMPTY


class TaskRecord(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A task of any framework. `str()` names it, with its data, for a gate.

    The framework that lists it sets `framework` to its name, and `checkpointed`: without that, the task ends when its
    slave stops ('Slave Recovery' in the documentation of Mesos). An orphan has the defaults.
    """

    id: str
    name: str = ""
    slave_id: str
    state: str
    framework_id: str = ""
    executor_id: str = ""  # empty for a command or a Docker task, whose executor has the id of the task
    resources: MesosAmounts = MesosAmounts()
    statuses: list[TaskUpdate] = []
    container: msgspec.Raw = _EMPTY
    framework: str | None = None
    checkpointed: bool = True

    def __str__(self) -> str:
        return f"{self.id} ({self.state}, {self.framework or self.framework_id}){with_data(self.data)}"

    @property
    def is_live(self) -> bool:
        """Whether it has not ended."""
        return self.state not in TERMINAL

    @property
    def started(self) -> float | None:
        """When it began to run."""
        return next((update.timestamp for update in self.statuses if update.state == "TASK_RUNNING"), None)

    @property
    def has_later_start(self) -> bool:
        """Whether `started` is too late: each result of a COMMAND health check replaces the status TASK_RUNNING."""
        return any(update.state == "TASK_RUNNING" and update.healthy is not None for update in self.statuses)

    @property
    def ended(self) -> float | None:
        """The time of its last state."""
        return self.statuses[-1].timestamp if self.statuses else None

    @property
    def healthy(self) -> bool | None:
        """The result of the health check in its last state; None if it has none."""
        return self.statuses[-1].healthy if self.statuses else None

    @property
    def in_docker(self) -> bool:
        return _decode_field(self.container).get("type") == "DOCKER"

    @property
    def data(self) -> tuple[str, ...]:
        """What it writes outside its sandbox, as `host_data` describes it."""
        return host_data(self.definition)

    @property
    def definition(self) -> Mapping[str, Any]:
        """Its container and volumes, in the form of a TaskInfo."""
        return {"container": _decode_field(self.container)}

    @property
    def addresses(self) -> Iterator[str]:
        """The IP addresses that it reported. A task on the host's network reports that of the host."""
        for update in self.statuses:
            for network in _decode_field(update.container_status).get("network_infos") or ():
                entries = network.get("ip_addresses") or (network,)
                yield from (entry["ip_address"] for entry in entries if entry.get("ip_address"))


class FrameworkRecord(msgspec.Struct, frozen=True):
    """A framework with its tasks."""

    id: str
    name: str = ""
    active: bool = False
    tasks: list[TaskRecord] = []
    unreachable_tasks: list[TaskRecord] = []  # from 1.2 on: those of lost slaves
    completed_tasks: list[TaskRecord] = []
    hostname: str | None = None
    pid: str = ""
    role: str = "*"
    checkpoint: bool | None = None
    registered_time: float | None = None
    used_resources: MesosAmounts = MesosAmounts()
    webui_url: str | None = None

    def __post_init__(self) -> None:
        for task in self.all_tasks:
            force_setattr(task, "framework", self.name)
            force_setattr(task, "checkpointed", self.checkpoint is not False)

    @property
    def all_tasks(self) -> Sequence[TaskRecord]:
        """Its tasks, including the completed ones."""
        return [*self.tasks, *self.unreachable_tasks, *self.completed_tasks]


class ClusterState(msgspec.Struct, frozen=True, dict=True):
    """The state of the cluster, as the leading master reports it.

    `unregistered_frameworks`: the ids of those that have not registered again since the leader changed. Their tasks are
    the `orphan_tasks`. `id`, `version` and `flags` are those of the master.
    """

    pid: str
    slaves: list[SlaveRecord]
    frameworks: list[FrameworkRecord]
    leader: str | None = None
    elected_time: float | None = None
    orphan_tasks: list[TaskRecord] = []
    completed_frameworks: list[FrameworkRecord] = []
    unregistered_frameworks: list[str] = []
    id: str = ""
    version: str = ""
    flags: dict[str, str] = {}

    @classmethod
    def of(cls, state: ClusterState | Mapping[str, Any]) -> ClusterState:
        """Return a parsed answer of `/master/state`, or a part of one, as this type. Raises msgspec.ValidationError."""
        if isinstance(state, ClusterState):
            return state
        content = msgspec.json.encode({"pid": "", "slaves": [], "frameworks": []} | _sanitize_json(state))
        return _build_decoder(ClusterState).decode(content)

    @cached_property
    def tasks(self) -> Sequence[TaskRecord]:
        """The tasks of all frameworks that have not been completed."""
        lists = (tasks for framework in self.frameworks for tasks in (framework.tasks, framework.unreachable_tasks))
        return [*tasks for tasks in (*lists, self.orphan_tasks)]

    @cached_property
    def all_tasks(self) -> Sequence[TaskRecord]:
        """Every task in the state, including completed ones and those of completed frameworks."""
        frameworks = (*self.frameworks, *self.completed_frameworks)
        return [*(task for framework in frameworks for task in framework.all_tasks), *self.orphan_tasks]

    @cached_property
    def live_tasks(self) -> Sequence[TaskRecord]:
        """The tasks that have not ended."""
        return [task for task in self.all_tasks if task.is_live]

    @cached_property
    def failures(self) -> Sequence[TaskRecord]:
        """The completed tasks that failed or were lost, the last one first. Mesos keeps up to 1000 per framework."""
        ended = (task for framework in self.frameworks for task in framework.completed_tasks if task.state in FAILED)
        return sorted(ended, key=lambda task: task.ended or 0.0, reverse=True)

    def framework(self, framework_id: str | None) -> FrameworkRecord | None:
        return next((framework for framework in self.frameworks if framework.id == framework_id), None)


class EndedTasks(msgspec.Struct, frozen=True):
    """An executor of a slave, without its live tasks: decoding those takes longest, and the leader has them too."""

    completed_tasks: list[TaskRecord] = []


class AllTasks(EndedTasks, frozen=True):
    """An executor of a slave."""

    tasks: list[TaskRecord] = []


class _SlaveFramework[Executor: EndedTasks](msgspec.Struct, frozen=True):
    executors: list[Executor] = []
    completed_executors: list[Executor] = []


class SlaveState[Executor: EndedTasks](msgspec.Struct, frozen=True):
    """What a slave remembers: the last 150 ended executors of each framework, even after the leader has changed."""

    frameworks: list[_SlaveFramework[Executor]]
    completed_frameworks: list[_SlaveFramework[Executor]] = []

    @property
    def tasks(self) -> Iterator[TaskRecord]:
        """The tasks that were decoded."""
        for framework in (*self.frameworks, *self.completed_frameworks):
            for executor in (*framework.executors, *framework.completed_executors):
                yield from executor.tasks if isinstance(executor, AllTasks) else ()
                yield from executor.completed_tasks


class ResourceUse(msgspec.Struct, frozen=True, gc=False):
    """What a container uses. Which numbers a slave measures depends on its isolators."""

    timestamp: float
    cpus_user_time_secs: float = math.nan
    cpus_system_time_secs: float = math.nan
    cpus_limit: float = math.nan
    mem_rss_bytes: float = math.nan
    mem_limit_bytes: float = math.nan

    @property
    def cpu_seconds(self) -> float:
        """The CPU time since its start."""
        return self.cpus_user_time_secs + self.cpus_system_time_secs


class ExecutorUse(msgspec.Struct, frozen=True, gc=False):
    """An entry of a slave's `/monitor/statistics`. The limits include 0.1 CPUs and 32 MB for Mesos' own executor."""

    executor_id: str
    statistics: ResourceUse


def decode_answer[T](answer: Answer, kind: type[T]) -> T:
    """Decode an answer as one of these types, or a list of them. Raises UnexpectedAnswer if it is not from Mesos."""
    decoder = _build_decoder(kind)
    try:
        try:
            return decoder.decode(answer.body)
        except msgspec.DecodeError, UnicodeError:  # the slow way is rarely needed
            return decoder.decode(msgspec.json.encode(_sanitize_json(answer.json())))
    except msgspec.MsgspecError as error:
        raise UnexpectedAnswer(
            f"{answer.url} does not answer as Mesos does: {error}",
            "check that the address and port belong to Mesos",
            answer=answer,
        ) from error


def _sanitize_json(content: Any) -> Any:
    """Return JSON without what the decoder refuses: nulls, infinite numbers, and halves of surrogate pairs."""
    if isinstance(content, Mapping):
        return {
            _sanitize_json(key): sanitized
            for key, value in content.items()
            if (sanitized := _sanitize_json(value)) is not None
        }
    if isinstance(content, list | tuple):
        return [_sanitize_json(item) for item in content if item is not None]
    if isinstance(content, str):
        return content.encode(errors="replace").decode()
    return None if isinstance(content, float) and not math.isfinite(content) else content


def _decode_field(field: msgspec.Raw) -> Mapping[str, Any]:
    return msgspec.json.decode(field) or {}


_ports = lru_cache(maxsize=4096)(PortRanges.of_mesos)


def _build_decoder[T](kind: type[T]) -> msgspec.json.Decoder[T]:
    return msgspec.json.Decoder(kind, dec_hook=lambda _, text: _ports(text))
