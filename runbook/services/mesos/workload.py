"""Find the executors, tasks and containers of Mesos on a host, from its processes and from Docker.

Executors and their tasks outlive a slave that has stopped or crashed (`KillMode=process` in its unit), and the leader's
removal of that slave. So neither a closed port nor the state of the leader proves that they have ended.

Processes are recognised by the variables that Mesos sets, and Docker containers by their names,
`mesos-SLAVE_ID.CONTAINER`. From Mesos 1.4 on these are `mesos-CONTAINER`, and the path of the sandbox shows the slave.

Sources: tests/payloads/README.md; `executorEnvironment` in src/slave/containerizer/containerizer.cpp and `Docker::run`
in src/docker/docker.cpp of Mesos 0.28.0; src/slave/containerizer/docker.hpp.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from runbook._util.wording import first, plural
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.tasks import UNKNOWN_DATA, AffectedTask, TaskListing, app_of
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import FactAnswer, Found, HostFacts, Missing, Unknown
from runbook.hosts.facts.containers import ContainerDetails, InspectedContainer, ListedContainer, RunningContainers
from runbook.hosts.facts.processes import Environments, Process
from runbook.hosts.facts.system import ReaderId
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.places.volumes import host_data, with_data
from runbook.secrets import mask

WORKLOAD_FACTS = (ReaderId(), Environments(), Unit("docker"), RunningContainers())
"""The facts with which `MesosWorkload.read` begins."""

_UNLISTED = "tasks that cannot be listed"
_CONTAINER_NAME = re.compile(r"mesos-(?:(.+-S\d+)\.)?([^.]+)")


@dataclass(frozen=True)
class MesosProcess:
    """A process of an executor or a task. One inside a Docker container may have no `slave_id`. `command` is masked."""

    pid: int
    name: str
    slave_id: str = ""
    executor: str = ""
    sandbox: str = ""
    command: str = ""
    cgroups: str = ""

    def is_below(self, work_dirs: Iterable[str]) -> bool:
        """Return whether its sandbox is in one of these work_dirs."""
        return any(self.sandbox.startswith(f"{work_dir}/slaves/{self.slave_id}/") for work_dir in work_dirs)

    def __str__(self) -> str:
        return f"{self.pid} {self.name}"


@dataclass(frozen=True)
class MesosContainer:
    """A Docker container named `mesos-*`. It has no `slave_id` if nothing shows that a slave started it."""

    name: str
    image: str
    slave_id: str = ""
    executor: str = ""
    data: tuple[str, ...] = ()

    def __str__(self) -> str:
        return self.name


@dataclass(frozen=True)
class RunningExecutor:
    """An executor on a host, as processes or as a Docker container."""

    executor: str
    slave_id: str
    pids: tuple[int, ...] = ()
    container: str = ""
    command: str = ""
    data: tuple[str, ...] = ()

    def __str__(self) -> str:
        parts = [f"container {self.container}"] if self.container else []
        if self.pids:
            parts.append(f"{plural(len(self.pids), 'process', 'processes')} {', '.join(map(str, self.pids))}")
        return f"{self.executor} of {self.slave_id} ({'; '.join(parts)}): {self.command}"


@dataclass(frozen=True)
class MesosWorkload:
    """The containers and processes of Mesos on a host. `problem`: why there may be more of them."""

    containers: tuple[MesosContainer, ...] = ()
    processes: tuple[MesosProcess, ...] = ()
    problem: str = ""

    @classmethod
    def ask(cls, hosts: Hosts, host: str) -> MesosWorkload:
        """Ask one of `hosts` over SSH. Raises HostUnreachable, and StepFailed if its processes cannot be read."""
        return hosts.only(host).examine_checked(cls.read)[host]

    @classmethod
    def read(cls, host: HostFacts) -> MesosWorkload:
        """Read a host. A Docker that does not answer is a `problem`. Raises FactUnknown for any other unknown fact."""
        host.load(WORKLOAD_FACTS)
        processes = tuple(_find_processes(host))
        containers, problem = _find_containers(host, processes)
        if host.need(ReaderId()) != 0:
            problem = "could not list the processes: only root can read the environment of all processes"
        return cls(containers, processes, problem)

    def executors(self, work_dirs: Sequence[str] | None = None) -> Iterator[RunningExecutor]:
        """Yield the executors that are known. With `work_dirs`, only processes with a sandbox below them count."""
        groups: dict[tuple[str, str], list[MesosProcess]] = {}
        for process in self.processes:
            if process.slave_id and (work_dirs is None or process.is_below(work_dirs)):
                groups.setdefault((process.executor, process.slave_id), []).append(process)
        for (executor, slave_id), processes in groups.items():
            pids = tuple(process.pid for process in processes)
            yield RunningExecutor(executor, slave_id, pids, command=processes[0].command)
        for container in self.containers:
            if container.slave_id:
                yield RunningExecutor(
                    container.executor, container.slave_id, (), container.name, container.image, container.data
                )

    def running(self, slave_id: str = "") -> tuple[str, ...]:
        """Describe the executors with their data; with `slave_id`, only its own.

        The result is empty only if it is certain that none runs.
        """
        names = described(executor for executor in self.executors() if slave_id in ("", executor.slave_id))
        if self.problem:
            names.append(_UNLISTED)
        return tuple(names)

    def listings(self, slave_id: str = "") -> tuple[TaskListing, ...]:
        """Return the executors that `running` describes, as tasks that a gate can list by app."""
        return listings_of([executor for executor in self.executors() if slave_id in ("", executor.slave_id)])

    def has_executor_in(self, unit: str) -> bool:
        """Return whether a process of an executor is in the cgroup of a service."""
        return any(process.slave_id and f"/{unit}.service" in process.cgroups for process in self.processes)

    def empty(self) -> CheckOutcome:
        """Check that no executor and no task runs."""
        running = [f"container {name}" for name in self.containers] + [f"process {name}" for name in self.processes]
        if running:
            hint = (
                "start mesos-slave there to take over or end its tasks, or end them by hand; then repeat this command"
            )
            return CheckOutcome(False, f"the host still runs {first(running, 5)}", hint=hint)
        if self.problem:
            return CheckOutcome(
                False,
                self.problem,
                hint="check that Docker answers on the host, and that the SSH user becomes root; then repeat this "
                "command",
            )
        return CheckOutcome(True, "the host has no executor, and no container of Mesos")


def described(executors: Iterable[RunningExecutor]) -> list[str]:
    """Name each executor once, with its data: a Docker task has both processes and a container."""
    data: dict[str, set[str]] = {}
    for executor in executors:
        data.setdefault(executor.executor, set()).update(executor.data)
    return [f"{name}{with_data(sorted(data[name]))}" for name in sorted(data)]


def listings_of(executors: Sequence[RunningExecutor], *, is_share: bool = True) -> tuple[TaskListing, ...]:
    """Return the executors as tasks for a gate, under both texts that name them: joined by `, ` and by `; `."""
    tasks = tuple(
        AffectedTask(item.executor, app_of(item.executor), item.data, is_share=is_share) for item in executors
    )
    return tuple(TaskListing(separator.join(described(executors)), tasks) for separator in (", ", "; "))


def _find_processes(host: HostFacts) -> Iterator[MesosProcess]:
    """Yield the processes of a host whose environment has MESOS_SLAVE_ID or MESOS_CONTAINER_NAME."""
    environments = host.need(Environments())
    for process in host.existing(map(Process, environments.matching("^MESOS_(SLAVE_ID|CONTAINER_NAME)="))):
        variables = environments.variables(process.pid)
        yield MesosProcess(
            process.pid,
            process.name,
            slave_id=variables.get("MESOS_SLAVE_ID", ""),
            executor=variables.get("MESOS_EXECUTOR_ID", ""),
            sandbox=variables.get("MESOS_DIRECTORY") or variables.get("MESOS_SANDBOX", ""),
            command=mask(process.command)[:200],
            cgroups=process.cgroups,
        )


def _find_containers(host: HostFacts, processes: Sequence[MesosProcess]) -> tuple[tuple[MesosContainer, ...], str]:
    """Return the running containers of Mesos, and why the list may be incomplete; empty if it is complete."""
    answer = host[RunningContainers()]
    if isinstance(answer, Unknown):
        # The containers of a stopped Docker have ended, except those that still show as processes.
        is_stopped = (host.value(Unit("docker")) or NO_UNIT).is_stopped
        if is_stopped and all(process.slave_id for process in processes):
            return (), ""
        return (), f"could not list the containers: {answer}"
    listed = [container for container in host.value(RunningContainers()) or () if container.name.startswith("mesos-")]
    host.load(InspectedContainer(container.id) for container in listed)
    containers, problem = [], ""
    for row in listed:
        details = host[InspectedContainer(row.id)]
        if isinstance(details, Missing):  # it has been removed since the list was made
            continue
        containers.append(container := _identify_container(row, details, processes))
        if isinstance(details, Unknown) and not container.slave_id:
            problem = f"could not inspect the container {row.name}: {details}"
    return tuple(containers), problem


def _identify_container(
    listed: ListedContainer, details: FactAnswer[ContainerDetails], processes: Sequence[MesosProcess]
) -> MesosContainer:
    """Return a container with its slave, executor and data, from its name, its mounts and the `processes`."""
    match = _CONTAINER_NAME.fullmatch(listed.name)
    if match is None:
        return MesosContainer(listed.name, listed.image)
    slave_id, run = match[1] or "", match[2]  # the path of a sandbox ends with the id of its run
    executor = run
    data: tuple[str, ...] = (UNKNOWN_DATA,)
    if isinstance(details, Found):
        mounts = details.value.inspected.get("Mounts") or ()
        data = host_data({"Mounts": mounts})
        for mount in mounts:
            if sandbox := re.search(f"/slaves/([^/]+)/.*/{re.escape(run)}$", mount.get("Source") or ""):
                slave_id = slave_id or sandbox[1]
    for process in processes:
        if process.slave_id and process.sandbox.endswith(f"/{run}"):
            slave_id, executor = slave_id or process.slave_id, process.executor
    return MesosContainer(listed.name, listed.image, slave_id, executor, data)
