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
    """Return whether an app that is listed with its tasks is complete, and none runs an earlier definition."""
    return is_complete(app) and not outdated_tasks(app)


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
