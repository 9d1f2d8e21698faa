"""Find a daemon that runs in a Docker container.

Sources: Mesos' `docker/docker.cpp` (the variables of a task's container).
"""

import re
from dataclasses import dataclass

from runbook.hosts.facts.containers import ContainerDetails, RunningContainers, running_containers
from runbook.hosts.facts.daemons import SANDBOX, is_daemon
from runbook.hosts.facts.docker import docker_daemon
from runbook.hosts.facts.fact import Found, Unknown
from runbook.hosts.facts.files import DirectoryEntries
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.processes import Process, ProcessDetails, Processes

STARTS_CONTAINER = re.compile(r"\bdocker\s+(?:container\s+)?(?:run|start)\b.*|\bdocker[- ]compose\b.*")
"""A command that starts a container, to the end of its line."""

_STORED = DirectoryEntries("/var/lib/docker/containers")


@dataclass(frozen=True)
class ContainedProcess:
    """The process of a daemon, and its container."""

    process: ProcessDetails
    container: ContainerDetails

    def inside(self, path: str) -> str:
        """Return the path by which the host reads an absolute path of the container, while the process runs."""
        return self.process.inside(path)


def may_have_containers(host: HostFacts) -> bool:
    """Return False if Docker is absent, or is stopped and has never stored a container. Raises FactUnknown."""
    if isinstance(listed := host[RunningContainers()], Unknown):
        return docker_daemon(host) is not None or bool(host.value(_STORED))
    return isinstance(listed, Found)


def contained_processes(host: HostFacts, names: str, word: str = ".*") -> list[ContainedProcess]:
    """Return the daemon of each running container that has one. `names` and `word`: see `daemon_processes`.

    Tasks of Mesos are left out, and so are containers that no other host can reach. Docker is asked only if there is
    such a process. Raises FactUnknown.
    """
    table = host.need(Processes())
    same_name = host.existing(map(Process, table.named(names)))
    candidates = [process for process in same_name if process.in_container and is_daemon(process, names, word)]
    if not candidates or not may_have_containers(host):
        return []
    found = []
    for container in host.existing((running_containers(host) or {}).values()):
        if SANDBOX in container.environment or not container.is_reachable:
            continue
        inside = [
            process
            for process in candidates
            if container.id in process.cgroups
            or any(above.pid == container.pid for above in table.lineage(process.pid))
        ]
        if inside:
            daemon = min(inside, key=lambda process: (process.is_shell, process.started))
            found.append(ContainedProcess(daemon, container))
    return found
