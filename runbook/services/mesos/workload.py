"""What Mesos has started on a host, as the host shows it.

Executors and their tasks outlive a slave that has stopped or crashed (`KillMode=process` in its unit), and the leader's
removal of that slave. So neither a closed port nor the state of the leader proves that they have ended.

Sources: tests/payloads/README.md; `executorEnvironment` in src/slave/containerizer/containerizer.cpp and `Docker::run`
in src/docker/docker.cpp of Mesos 0.28.0, which set the two variables.
"""

from __future__ import annotations

from dataclasses import dataclass

from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import Hosts
from runbook.remote.probes import values
from runbook.wording import first

# A stopped Docker is not asked, because docker.socket would start it. Containers that outlived it show as processes.
PROBE = """\
[ "$(id -u)" -eq 0 ] || { echo "only root can read the environment of all processes" >&2; exit 1; }
for f in $(grep -lzE '^MESOS_(SLAVE_ID|CONTAINER_NAME)=' /proc/[0-9]*/environ 2>/dev/null); do
  p=${f%/environ}
  name=$(cat "$p/comm" 2>/dev/null) && echo "process=${p#/proc/} $name"
done
if systemctl is-active docker 2>/dev/null | grep -qxE 'inactive|failed|unknown'; then exit 0; fi
names=$(timeout 20 docker ps --format '{{.Names}}') || { echo "Docker does not list its containers" >&2; exit 1; }
printf '%s\\n' "$names" | sed -n 's/^mesos-/container=mesos-/p'
"""


@dataclass(frozen=True)
class MesosWorkload:
    """The names of a host's `mesos-*` containers, and `PID NAME` of each process of an executor or a task."""

    containers: tuple[str, ...] = ()
    processes: tuple[str, ...] = ()

    @classmethod
    def ask(cls, hosts: Hosts, host: str) -> MesosWorkload:
        """Ask one of `hosts` over SSH. Raises HostUnreachable, and StepFailed if the answer would be incomplete."""
        output = hosts.only(host).run_checked(PROBE)[host]
        return cls(values(output, "container"), values(output, "process"))

    def empty(self) -> CheckOutcome:
        """Check that no executor and no task runs."""
        running = [f"container {name}" for name in self.containers] + [f"process {name}" for name in self.processes]
        if not running:
            return CheckOutcome(True, "the host has no executor, and no container of Mesos")
        hint = "start mesos-slave there, which takes over or ends its tasks, and run this again; or end them by hand"
        return CheckOutcome(False, f"the host still runs {first(running, 5)}", hint=hint)
