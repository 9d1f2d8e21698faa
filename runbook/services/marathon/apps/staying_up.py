"""List the deaths of tasks, and find the apps that keep dying (`engine.staying_up`).

Marathon remembers only the last failure of an app, and no end with status 0, so the master's ended tasks decide.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from uuid import UUID

from runbook.cluster.causes import ExaminedCluster
from runbook.engine.staying_up import PROVEN, SHORT_LIFE, Life, describe_series, find_series
from runbook.services.marathon.apps.completeness import app_state
from runbook.services.marathon.apps.drill_kills import find_last_restart, was_killed_by_drill
from runbook.services.marathon.definitions import app_of_task
from runbook.services.marathon.model import AnyApp, MarathonApp, seconds
from runbook.services.mesos.model import ClusterState, TaskRecord
from runbook.services.mesos.questions import leader_state, slave_hosts

ENDS_ON_PURPOSE = "RUNBOOK_ENDS_ON_PURPOSE"
"""The label of an app whose tasks may end with status 0, if its value is `true`."""
_TIME_UUID = re.compile("[0-9a-f]{8}-[0-9a-f]{4}-1[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}")
_UUID_EPOCH = 12_219_292_800
"""Seconds from 1582, when the time of a UUID begins, until 1970."""
_ENDS = {"TASK_FINISHED": "ended with status 0", "TASK_KILLED": "was killed by its health check"}

type Deaths = Mapping[str, Sequence[TaskRecord]]
"""The tasks that have died, by the id of their app."""


@dataclass(frozen=True)
class DyingApp:
    """An app that keeps dying. `deaths`: the latest series, the last one first."""

    app: MarathonApp
    deaths: Sequence[TaskRecord]

    def __str__(self) -> str:
        return describe_series([_find_life(task) for task in self.deaths], "tasks")


def describe_death(task: TaskRecord) -> str:
    """Describe how a task has ended, such as `ended with status 0 after 8 s`."""
    return f"{_ENDS.get(task.state, 'failed')} after {_find_life(task).seconds:.0f} s"


def find_failure(app: MarathonApp, now: float) -> Mapping[str, str] | None:
    """Return Marathon's last failure of an app, if it is recent, and its task had the present definition."""
    failure: Mapping[str, str] = app.raw.get("lastTaskFailure") or {}
    is_recent = now - (seconds(failure.get("timestamp")) or 0.0) <= 2 * SHORT_LIFE
    is_former = (seconds(failure.get("version")) or now) < (seconds(app.changed_at) or 0.0)
    return failure if is_recent and not is_former else None


def list_deaths(listed: Iterable[AnyApp], read_state: Callable[[], ClusterState], now: float) -> Deaths:
    """Return the early deaths of the present definition of each app that is listed with its tasks.

    `read_state` is called only if a task is missing or young, or has just failed.
    """
    apps = {app.id: app for app in map(MarathonApp.of, listed) if _may_have_lost_task(app, now)}
    deaths = defaultdict(list)
    for framework in read_state().frameworks if apps else ():
        for task in framework.completed_tasks:
            if (app := apps.get(app_of_task(task.id) or "")) and _is_early_death(task, app, now):
                deaths[app.id].append(task)
    return dict(deaths)


def judge_apps(listed: Iterable[AnyApp], deaths: Deaths, now: float) -> list[DyingApp]:
    """Return the apps that keep dying. One that is suspended, or only awaits a restart, has no verdict."""
    apps = (app for app in map(MarathonApp.of, listed) if app.id in deaths and app.instances)
    judged = (
        DyingApp(app, find_series(deaths[app.id], now, _find_life)) for app in apps if app_state(app) != "outdated"
    )
    return [item for item in judged if item.deaths]


def ask_deaths(cluster: ExaminedCluster, listed: Iterable[AnyApp]) -> Deaths:
    """Return `list_deaths`, without the runbook's own kills. Raises ServiceError.

    Mesos calls those failed. Only the hosts know better, so they are asked if an app would otherwise keep dying.
    """
    deaths = list_deaths(listed, lambda: leader_state(cluster), cluster.time)
    return {
        name: _drop_own_kills(cluster, tasks) if find_series(tasks, cluster.time, _find_life) else tasks
        for name, tasks in deaths.items()
    }


def find_dying_apps(cluster: ExaminedCluster, listed: Collection[AnyApp]) -> list[DyingApp]:
    """Return those of these apps, listed with their tasks, that keep dying. Raises ServiceError."""
    return judge_apps(listed, ask_deaths(cluster, listed), cluster.time)


def find_host(cluster: ExaminedCluster, task: TaskRecord) -> str:
    """Return the name of the site's host on which a task ran; empty if its slave is no longer known."""
    slaves = (slave for slave in leader_state(cluster).slaves if slave.id == task.slave_id)
    name = next((slave_hosts(cluster).get(slave.hostname, "") for slave in slaves), "")
    return name if any(host.name == name for host in cluster.site.having("mesos_slave")) else ""


def _may_have_lost_task(app: MarathonApp, now: float) -> bool:
    staged = (seconds(task.staged_at) or 0.0 for task in app.instance_tasks)
    is_young = now - max(staged, default=0.0) <= PROVEN
    return bool(app.instances) and (is_young or app.running < app.instances or find_failure(app, now) is not None)


def _is_early_death(task: TaskRecord, app: MarathonApp, now: float) -> bool:
    """Return whether an ended task had the present definition, ran only briefly, and was not asked to end."""
    if task.started is None or task.ended is None or _find_life(task).seconds > SHORT_LIFE:
        return False
    if task.ended < (seconds(app.changed_at) or 0.0):
        return False
    if task.state == "TASK_FAILED":
        return True
    # A deployment, a scaling and a drain ask the tasks of an earlier version to end, and these may obey with status 0.
    if _find_start(task) < (seconds(app.version) or 0.0):
        return False
    if task.state == "TASK_FINISHED":
        return (app.raw.get("labels") or {}).get(ENDS_ON_PURPOSE) != "true"
    # Of the kills by Marathon's own health checks, only the last one is recorded as such.
    failure = find_failure(app, now) or {}
    last_kill = seconds(failure["timestamp"]) if failure.get("state") == "TASK_KILLED" else None
    is_unhealthy = task.healthy is False or failure.get("taskId") == task.id or task.ended <= (last_kill or 0.0)
    return task.state == "TASK_KILLED" and is_unhealthy


def _find_start(task: TaskRecord) -> float:
    """Return when a task began. If Mesos has lost that time, the UUID in Marathon's id of the task has it."""
    if not task.has_later_start:
        return task.started or 0.0
    found = _TIME_UUID.search(task.id)
    return UUID(found[0]).time / 1e7 - _UUID_EPOCH if found else 0.0


def _find_life(task: TaskRecord) -> Life:
    return Life(_find_start(task), task.ended or 0.0)


def _drop_own_kills(cluster: ExaminedCluster, deaths: Iterable[TaskRecord]) -> list[TaskRecord]:
    """Return the deaths that no drill has caused, since the runbook's last restart of Docker on their host."""

    def is_own(task: TaskRecord) -> bool:
        if task.state != "TASK_FAILED" or not (name := find_host(cluster, task)):
            return False
        host = cluster.host(name)
        return was_killed_by_drill(host, task) or _find_start(task) < find_last_restart(host)

    return [task for task in deaths if not is_own(task)]
