"""Models of hosts with Mesos: its daemons, the registration of a slave, its executors and their containers."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Self

from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import ContainerDetails, InspectedContainer, ListedContainer, RunningContainers
from runbook.hosts.facts.disks import Disk, DiskSpace
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.logs import JournalLines, LogLines, MatchingLines
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.system import BOOT_ID, OWN_CGROUPS, Capacity, HostCapacity, ProgramPath
from runbook.services.mesos.slave.reset import latest_path
from tests.support.models.daemons import start, write_unit
from tests.support.models.host import ModelHost

HUNG = Unknown("Docker did not answer within 30 s")


@dataclass
class MesosHost(ModelHost):
    """A host with Docker. For a slave, it has 2 CPUs, 23081 MB of memory and 257024 MB of disk.

    `containers`: the image and the mounts of each container, by its name. `log`: the lines of each daemon's log file
    that a search finds. `journal`: the lines of any search of the journal.
    """

    containers: dict[str, tuple[str, Sequence[Any]]] = field(default_factory=dict)
    log: str = ""
    journal: str = ""

    def __post_init__(self) -> None:
        self.files.setdefault(BOOT_ID.path, HostFile(BOOT_ID.path, content=b"a\n"))
        self.files.setdefault(OWN_CGROUPS.path, HostFile(OWN_CGROUPS.path, content=b"1:name=systemd:/\n"))

    def daemon(self, unit: str, flags: Mapping[str, str] | None = None) -> Self:
        """Add the packaged unit of `mesos-master` or `mesos-slave`. With `flags` it runs, and these are its own."""
        command = f"ExecStart=/usr/bin/mesos-init-wrapper {unit.removeprefix('mesos-')}"
        write_unit(self, unit, command, "KillMode=process", package="mesos")
        if flags is not None:
            start(self, unit, [f"--{name}={value}" for name, value in flags.items()])
        return self

    def register(self, slave_id: str, work_dir: str = "/var/lib/mesos") -> Self:
        """Add the registration of a slave, made at second 200 of this boot; none if `slave_id` is empty."""
        self.write(f"{work_dir}/meta/boot_id", "a")
        if slave_id:
            path, target = latest_path(work_dir), f"{work_dir}/meta/slaves/{slave_id}"
            self.files[path] = HostFile(path, "link", is_link=True, target=target, modified=200.5)
        return self

    def execute(
        self, pid: int, slave_id: str, executor: str, work_dir: str = "/var/lib/mesos", run: str = "c1"
    ) -> Self:
        """Add the process of an executor."""
        sandbox = f"{work_dir}/slaves/{slave_id}/frameworks/F/executors/{executor}/runs/{run}"
        variables = {"MESOS_SLAVE_ID": slave_id, "MESOS_EXECUTOR_ID": executor, "MESOS_DIRECTORY": sandbox}
        self.run(pid, "mesos-executor", environment=variables)
        return self

    def contain(self, name: str, image: str, mounts: Sequence[Any] = ()) -> Self:
        """Add a running container."""
        self.containers[name] = image, mounts
        return self

    def hang_docker(self) -> Self:
        """Let Docker run without answering."""
        self.unit("docker", 9)
        self.given[RunningContainers] = HUNG
        return self

    def _value(self, fact: AnyFact) -> Any:
        match fact:
            case RunningContainers():
                row = ListedContainer("", "", "", "", "", "", "")
                return tuple(
                    replace(row, id=name, name=name, image=self.containers[name][0]) for name in self.containers
                )
            case InspectedContainer(name):
                return ContainerDetails({"Id": name, "Mounts": self.containers[name][1]})
            case ProgramPath(name):
                return f"/usr/bin/{name}"
            case Capacity():
                return HostCapacity(2, 24683520 * 1024)
            case Disk():
                return DiskSpace("/", "xfs", 67108864 * 4096, 0, 0)
            case MatchingLines():
                return LogLines(tuple(self.log.splitlines()))
            case JournalLines():
                return LogLines(tuple(self.journal.splitlines()))
        return super()._value(fact)
