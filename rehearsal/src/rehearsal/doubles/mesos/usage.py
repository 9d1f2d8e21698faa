"""What a slave shows in `/monitor/statistics`: the sums over the processes of each executor.

The isolators `posix/cpu` and `posix/mem` measure so (`src/usage/usage.cpp`). For Docker, Mesos reads the container's
cgroups; the double sums the container's processes.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from ..common.http import Json
from .docker import Docker
from .executors import Executor
from .tasks import now


def statistics(executor: Executor, docker: Docker | None) -> Json | None:
    """Return the entry of an executor; None if its process or its container does not run."""
    pid = executor.pid
    if executor.is_docker and docker:
        pid = docker.pid(executor.container_name(executor.task.slave_id))
    if not pid or not (processes := list(_read_tree(pid))):
        return None
    user, system, pages = (sum(int(fields[place]) for fields in processes) for place in (11, 12, 21))
    ticks = os.sysconf("SC_CLK_TCK")
    return {
        "executor_id": executor.task.id,
        "executor_name": executor.name,
        "framework_id": executor.task.framework_id,
        "source": executor.task.id,
        "statistics": {
            "cpus_limit": executor.resources.get("cpus"),
            "cpus_system_time_secs": system / ticks,
            "cpus_user_time_secs": user / ticks,
            "mem_limit_bytes": int(executor.resources.get("mem") * 2**20),
            "mem_rss_bytes": pages * os.sysconf("SC_PAGE_SIZE"),
            "timestamp": now(),
        },
    }


def _read_tree(root: int) -> Iterator[list[str]]:
    """Yield the fields after the name in /proc/PID/stat, for a process and its descendants (proc(5))."""
    processes = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            processes[int(path.parent.name)] = path.read_text(errors="replace").rpartition(")")[2].split()
        except OSError:
            continue  # it has ended
    family = [root] if root in processes else []
    for pid in family:
        yield processes[pid]
        family += (child for child, fields in processes.items() if fields[1:2] == [str(pid)])
