"""Ask the slaves on which ports their tasks listen, and how the images of their containers are set up. Read-only."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from runbook.export.model import ImageFacts, TaskSockets

if TYPE_CHECKING:
    from runbook.remote.hosts import Hosts

# Of each environment only the id of the task leaves the host. nginx and Redis overwrite theirs, so a process also
# belongs to the task of its container or its parent. A container that ends meanwhile fails the whole question.
_SCRIPT = r"""
[ "$(id -u)" = 0 ] || { echo 'only root can list the sockets of all tasks' >&2; exit 1; }
sockets=$(ss -lntup) || exit 1
processes=$(ps -e -o pid,ppid,comm) || exit 1
printf '%s\n' "$sockets" | sed 's/^/socket /'
printf '%s\n' "$processes" | sed 's/^/process /'
grep -Hsaz '^MESOS_TASK_ID=' /proc/[0-9]*/environ | tr '\0' '\n' |
  sed -n 's|^/proc/\([0-9]*\)/environ:MESOS_TASK_ID=|task \1 |p'
command -v docker >/dev/null || exit 0
containers=$(docker ps -q) || exit 1
for container in $containers; do
  details=$(docker inspect -f '{{.State.Pid}} {{.Image}}{{println}}{{range .Config.Env}}{{println .}}{{end}}' \
    "$container") || exit 1
  task=$(printf '%s\n' "$details" | sed -n 's/^MESOS_TASK_ID=//p')
  [ -n "$task" ] || continue
  first=$(printf '%s\n' "$details" | sed -n 1p)
  printf 'task %s %s\n' "${first% *}" "$task"
  fields='"WorkingDir":{{json .Config.WorkingDir}},"User":{{json .Config.User}}'
  fields=$fields',"ExposedPorts":{{json .Config.ExposedPorts}},"Volumes":{{json .Config.Volumes}}'
  if settings=$(docker inspect -f "$fields" "${first#* }"); then printf 'image %s {%s}\n' "$task" "$settings"; fi
done
"""
_SOCKET = re.compile(r"(?m)^socket (tcp|udp) +\S+ +\d+ +\d+ +(\S+):(\d+) (.*)")
_OWNER = re.compile(r'\("([^"]*)",(?:pid=)?(\d+),')  # iproute2 3.10 has no `pid=`
_LOOPBACK = re.compile(r"\[?(?:(?:::ffff:)?127\.|::1\]?$)")
_EXECUTORS = ("mesos-executor", "mesos-docker-ex", "mesos-default-e", "mesos-health-ch", "mesos-logrotate")
_FIRST_EPHEMERAL = 32_768


@dataclass
class SlaveSurvey:
    """By the id of a task: its `sockets` on the host's network (address, port, protocol), and its image."""

    sockets: dict[str, set[tuple[str, int, str]]] = field(default_factory=dict)
    images: dict[str, ImageFacts] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    def add(self, output: str) -> None:
        """Add what the script printed on one slave."""
        tasks = dict(re.findall(r"(?m)^task (\d+) (\S+)$", output))
        parents = dict(re.findall(r"(?m)^process +(\d+) +(\d+) ", output))
        for task in tasks.values():
            self.sockets.setdefault(task, set())
        for protocol, address, port, owners in _SOCKET.findall(output):
            if protocol == "udp" and int(port) >= _FIRST_EPHEMERAL:
                continue  # probably a client: with UDP its socket looks like a server's
            for program, pid in _OWNER.findall(owners):
                task = _task_of(pid, tasks, parents)
                if task and program not in _EXECUTORS:
                    self.sockets[task].add((address, int(port), protocol))
        for task, settings in re.findall(r"(?m)^image (\S+) (\{.*\})$", output):
            self.images[task] = ImageFacts.of(json.loads(settings))

    def of_task(self, id: str, assigned: Sequence[int]) -> TaskSockets:
        """Return the ports of a task to which Mesos had `assigned` some. Raises KeyError if it was not found."""
        sockets = self.sockets[id]
        reachable = frozenset((port, protocol) for address, port, protocol in sockets if not _LOOPBACK.match(address))
        local = frozenset(port for _, port, protocol in sockets if (port, protocol) not in reachable)
        return TaskSockets(tuple(assigned), reachable, local)


def _task_of(pid: str, tasks: dict[str, str], parents: dict[str, str]) -> str | None:
    for _ in parents:  # bounded: reused ids can form a circle
        if pid in tasks or pid not in parents:
            break
        pid = parents[pid]
    return tasks.get(pid)


def ask(hosts: Hosts) -> SlaveSurvey:
    """Return what the `hosts` show. A host that fails is named in `failures`; nothing is raised."""
    survey = SlaveSurvey()
    for name, output in hosts.run(_SCRIPT).items():
        if output.ok:
            survey.add(output.stdout)
        else:
            survey.failures.append(f"the ports of the tasks on {name} are unknown: {output.failure()}")
    return survey
