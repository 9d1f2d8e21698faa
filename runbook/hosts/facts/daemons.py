"""Find the process of a daemon, and the unit that controls it."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.logs import MatchingLines
from runbook.hosts.facts.processes import Process, ProcessDetails, Processes
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.site.roles import ROLES, Role

SANDBOX = "MESOS_SANDBOX"
"""A variable that Mesos gives to every task, and to its container."""


def daemon_processes(host: HostFacts, names: str, word: str = ".*") -> list[ProcessDetails]:
    """Return the host's own processes whose name matches `names`, and one of whose arguments matches `word`.

    Tasks of Mesos and processes in containers are left out. Raises FactUnknown.
    """
    candidates = host.existing(map(Process, host.need(Processes()).named(names)))
    return [process for process in candidates if not process.in_container and is_daemon(process, names, word)]


def own_processes(host: HostFacts, role: Role) -> list[ProcessDetails]:
    """Return the daemons of a role that run on the host itself. Raises FactUnknown."""
    return daemon_processes(host, *ROLES[role].process_patterns)


def is_daemon(process: ProcessDetails, names: str, word: str) -> bool:
    """Return whether a process matches `names` and `word`, and is no task of Mesos."""
    if not re.fullmatch(names, process.name):  # children of a slave have its name until they call exec
        return False
    if "--help" in process.arguments or "--version" in process.arguments:
        return False
    if "/mesos_executors.slice" in process.cgroups or SANDBOX in (process.variables or {}):
        return False
    return any(re.fullmatch(word, argument, re.DOTALL) for argument in process.arguments)


def replaced_libraries(host: HostFacts, pid: int, prefix: str) -> set[str]:
    """Return the libraries that a process has loaded, whose names begin with `prefix`, and whose files were replaced.

    Raises FactUnknown.
    """
    maps = host.value(MatchingLines(f"/proc/{pid}/maps", (f"/{prefix}.* [(]deleted[)]$",))) if pid else None
    return {line.split()[-2] for line in maps.lines} if maps else set()


def main_pid(host: HostFacts, unit: str) -> int:
    """Return the main process of a unit; 0 if it has none. Raises FactUnknown."""
    return (host.value(Unit(unit)) or NO_UNIT).main_pid


@dataclass(frozen=True)
class ProcessSearch:
    """The search for the daemon of the service `unit` on a host. `names` and `word` are as for `daemon_processes`."""

    host: HostFacts
    unit: str
    names: str
    word: str

    def process(self, pid: int = 0) -> ProcessDetails | None:
        """Return the daemon: `pid` or the unit's main process, or the process below it if that is only a wrapper.

        Without either, it is a daemon that runs outside the unit. Raises FactUnknown.
        """
        pid = pid or main_pid(self.host, self.unit)
        process = self.host.value(Process(pid)) if pid else None
        if not self.names or (process is not None and not self.is_wrapper(process)):
            return process
        for other in daemon_processes(self.host, self.names, self.word):
            if process is None or (not other.is_shell and self._is_below(other.pid, process.pid, self.is_wrapper)):
                process = other
        return process

    def owner(self, process: ProcessDetails) -> str:
        """Return the name of the service that controls a process; empty if none does. Raises FactUnknown.

        A process that was started from a login, by cron or by rc.local is in the cgroup of that service. So another
        unit counts only if its main process is the daemon or a shell above it, or if it is an init script.
        """
        if self._is_below(process.pid, main_pid(self.host, self.unit), lambda _: True):
            return self.unit
        service = process.service
        if service in ("", self.unit):
            return service
        main = main_pid(self.host, service)
        if self._is_below(process.pid, main, lambda parent: parent.is_shell):
            return service
        is_init_script = not main and self.host.value(PathStatus(f"/etc/init.d/{service}")) is not None
        return service if is_init_script else ""

    def is_wrapper(self, process: ProcessDetails) -> bool:
        """Return whether a process is not the daemon itself."""
        return process.is_shell or not re.fullmatch(self.names, process.name)

    def _is_below(self, pid: int, top: int, passes: Callable[[ProcessDetails], bool]) -> bool:
        """Return whether `pid` is `top`, or descends from it with `passes` true for each ancestor up to `top`."""
        if pid == top or not top:
            return pid == top
        ancestors = [process.parent for process in self.host.need(Processes()).lineage(pid)]
        if top not in ancestors:
            return False
        between = ancestors[: ancestors.index(top) + 1]
        processes = self.host.existing(map(Process, between))
        return len(processes) == len(between) and all(map(passes, processes))
