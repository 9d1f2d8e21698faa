"""Whether the tasks of an app are what its definition asks for."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TypeVar

from runbook.concurrency import poll
from runbook.services.marathon.apps import App, outdated_tasks

Apps = TypeVar("Apps", bound=Collection[App])

LONGEST_WAIT = 120.0
"""The most seconds to wait for the next health check."""


def is_complete(app: App) -> bool:
    """Return whether all instances of a listed app run, and are healthy if it has health checks."""
    return bool(app.get("tasksHealthy" if app.get("healthChecks") else "tasksRunning", 0) >= app["instances"])


def is_rolled_out(app: App) -> bool:
    """Return whether an app that is listed with its tasks is complete, and neither deploying nor outdated."""
    return app_state(app) in ("running", "suspended")


def app_state(app: App) -> str:
    """Return the state of an app that is listed with its tasks. It is rolled out only if `running` or `suspended`.

    The others, of which the first that applies is returned: `down` (no task runs, with or without a deployment),
    `deploying`, `outdated` (a task runs an earlier definition), `waiting` (for further tasks), `unhealthy`, and
    `health unknown` (a task has no result of its health check yet).
    """
    running, instances = app.get("tasksRunning", 0), app["instances"]
    if instances and not running:
        return "down"
    if app.get("deployments"):
        return "deploying"
    if outdated_tasks(app):
        return "outdated"
    if not instances:
        return "suspended"
    if running < instances:
        return "waiting"
    if app.get("tasksUnhealthy"):
        return "unhealthy"
    return "running" if is_complete(app) else "health unknown"


def task_counts(app: App) -> str:
    """Return the numbers behind `app_state`, such as `2 of 2 running, 2 of earlier versions, deploying`."""
    parts = [f"{app.get('tasksRunning', 0)} of {app['instances']} running"]
    if app.get("healthChecks"):
        parts.append(f"{app.get('tasksHealthy', 0)} healthy")
    if outdated := outdated_tasks(app):
        parts.append(f"{len(outdated)} of earlier versions")
    if app.get("deployments"):
        parts.append("deploying")
    return ", ".join(parts)


def awaits_health_check(app: App) -> bool:
    """Return whether all instances of an app run without a deployment, and the health of none is known.

    A new leader of Marathon 1.1.1 knows no result until the next check, which is 60 s later by default.
    """
    if not app.get("healthChecks") or app.get("deployments") or not app["instances"]:
        return False
    known = app.get("tasksHealthy", 0) + app.get("tasksUnhealthy", 0)
    return not known and app.get("tasksRunning", 0) >= app["instances"]


def with_known_health(apps: Apps, read: Callable[[], Apps]) -> Apps:
    """Return `apps`. If one awaits a health check, return what `read` lists once its interval is over, or earlier.

    Raises the errors of `read`.
    """
    waiting = filter(awaits_health_check, apps)
    intervals = [check.get("intervalSeconds", 60) for app in waiting for check in app["healthChecks"]]
    if not intervals:
        return apps
    seconds = min(max(intervals) * 1.25, LONGEST_WAIT)
    return poll(read, until=lambda apps: not any(map(awaits_health_check, apps)), seconds=seconds, interval=1.0)
