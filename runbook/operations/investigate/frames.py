"""Tasks, their use of resources, and disks as typed frames. What is unknown is a missing value."""

import math
from collections.abc import Iterable, Mapping, Sequence

import pandas as pd

from runbook.hosts.facts import Unknown
from runbook.services.marathon.task_history import KnownTask
from runbook.services.mesos.model import ResourceUse
from runbook.services.platform.rules.disks import UsedDisk
from runbook.views.cells import TIME

MB, GB = 2**20, 2**30
Sample = Mapping[tuple[str, str], ResourceUse]
"""What each executor uses, by its host and id."""

_TASK = {"task": "str", "app": "category", "host": "category"}
_UNMEASURED = ResourceUse(math.nan)


def _build_frame(rows: Iterable[Sequence[object]], dtypes: Mapping[str, str]) -> pd.DataFrame:
    """Return a frame with these dtypes, even without rows. Times are given in seconds since 1970."""
    frame = pd.DataFrame(list(rows), columns=list(dtypes))
    for name in (name for name, dtype in dtypes.items() if dtype == TIME):
        frame[name] = pd.to_datetime((frame[name].astype(float) * 1000).round(), unit="ms", utc=True)
    return frame.astype(dict(dtypes))


def tabulate_tasks(tasks: Iterable[KnownTask], now: float) -> pd.DataFrame:
    """Return a row for each task. `seconds` is how long it ran, or has run until `now`."""
    rows = (
        (
            *(task.id, task.app, task.host, task.state, task.failed, task.healthy, task.reason, task.message),
            *(task.started, task.ended, round((task.ended or now) - task.started, 1) if task.started else None),
        )
        for task in tasks
    )
    states = {"state": "category", "failed": "bool", "healthy": "boolean", "reason": "category", "message": "str"}
    return _build_frame(rows, _TASK | states | {"started": TIME, "ended": TIME, "seconds": "float"})


def tabulate_usage(tasks: Iterable[KnownTask], before: Sample, after: Sample) -> pd.DataFrame:
    """Return a row for each task, with its CPU time between two samples. Tasks of one executor share its numbers."""
    rows = []
    for task in tasks:
        key = task.host, task.executor or task.id
        first, last = before.get(key, _UNMEASURED), after.get(key, _UNMEASURED)
        cpus = (last.cpu_seconds - first.cpu_seconds) / (last.timestamp - first.timestamp or math.nan)
        # Mesos adds 32 MB for its executor, but gives Docker only the task's own memory as the limit.
        used, limit = last.mem_rss_bytes / MB, task.docker_mb or last.mem_limit_bytes / MB
        memory = used, limit, 100 * used / (limit or math.nan)
        processors = cpus, last.cpus_limit, last.cpu_seconds
        rows.append((task.id, task.app, task.host, *memory, *processors, task.docker_mb is not None))
    numbers = ("mem_mb", "mem_limit_mb", "mem_percent", "cpus", "cpus_limit", "cpu_seconds")
    frame = _build_frame(rows, _TASK | dict.fromkeys(numbers, "float") | {"in_docker": "bool"})
    frame["cpus"] = frame["cpus"].clip(lower=0)  # without cgroups, the time of a child that has ended is lost
    return frame.round(dict.fromkeys(numbers, 3) | {"mem_mb": 1, "mem_percent": 1})


def tabulate_disks(hosts: Mapping[str, Mapping[str, UsedDisk | Unknown] | Unknown]) -> pd.DataFrame:
    """Return a row for each host and mount point. As in `df`, `percent` leaves out what is reserved for root."""
    dtypes = {"host": "category", "mount": "str", "type": "category"}
    dtypes |= dict.fromkeys(("size_gb", "used_gb", "free_gb", "percent"), "float")
    dtypes |= {"inodes": "Int64", "free_inodes": "Int64", "inodes_percent": "float", "holds": "str"}
    rows: list[Sequence[object]] = []
    for host, disks in hosts.items():
        for mount, disk in [(None, disks)] if isinstance(disks, Unknown) else sorted(disks.items()):
            if isinstance(disk, Unknown):
                rows.append((host, mount, *[None] * (len(dtypes) - 2)))
                continue
            space = disk.space
            sizes = (round(amount / GB, 3) for amount in (space.size, space.used, space.available))
            percent = _compute_percent(space.used, space.used + space.available)
            inodes = space.inodes, space.free_inodes, _compute_percent(space.inodes - space.free_inodes, space.inodes)
            holds = ", ".join(content.name for content in disk.contents)
            rows.append((host, mount, space.type, *sizes, percent, *inodes, holds))
    return _build_frame(rows, dtypes)


def _compute_percent(part: int, whole: int) -> float:
    return round(100 * part / whole, 1) if whole else math.nan
