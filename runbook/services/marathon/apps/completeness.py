"""Whether the tasks of an app are what its definition asks for."""

from collections.abc import Callable, Collection

from runbook._util.concurrency import poll
from runbook.services.marathon.model import AnyApp, MarathonApp

LONGEST_WAIT = 120.0
"""The most seconds to wait for the next health check."""


def is_complete(app: AnyApp) -> bool:
    """Return whether all instances of a listed app run, and are healthy if it has health checks."""
    app = MarathonApp.of(app)
    return (app.healthy if app.health_checks else app.running) >= app.instances


def is_rolled_out(app: AnyApp) -> bool:
    """Return whether an app that is listed with its tasks is complete, and neither deploying nor outdated."""
    return app_state(app) in ("running", "suspended")


def app_state(app: AnyApp) -> str:
    """Return the state of an app that is listed with its tasks. It is rolled out only if `running` or `suspended`.

    The others, of which the first that applies is returned: `down` (no task runs, with or without a deployment),
    `deploying`, `outdated` (a task runs an earlier definition), `waiting` (for further tasks), `unhealthy`, and
    `health unknown` (a task has no result of its health check yet).
    """
    app = MarathonApp.of(app)
    if app.instances and not app.running:
        return "down"
    if app.deployments:
        return "deploying"
    if app.outdated:
        return "outdated"
    if not app.instances:
        return "suspended"
    if app.running < app.instances:
        return "waiting"
    if app.unhealthy:
        return "unhealthy"
    return "running" if is_complete(app) else "health unknown"


def task_counts(app: AnyApp) -> str:
    """Return the numbers behind `app_state`, such as `2 of 2 running, 2 of earlier versions, deploying`."""
    app = MarathonApp.of(app)
    parts = [f"{app.running} of {app.instances} running"]
    if app.health_checks:
        parts.append(f"{app.healthy} healthy")
    if app.outdated:
        parts.append(f"{len(app.outdated)} of earlier versions")
    if app.deployments:
        parts.append("deploying")
    return ", ".join(parts)


def awaits_health_check(app: AnyApp) -> bool:
    """Return whether all instances of an app run without a deployment, and the health of none is known.

    A new leader of Marathon 1.1.1 knows no result until the next check, which is 60 s later by default.
    """
    app = MarathonApp.of(app)
    is_complete_without_checks = app.running >= app.instances > 0 and not app.deployments
    return is_complete_without_checks and bool(app.health_checks) and not app.healthy + app.unhealthy


def with_known_health[Apps: Collection[AnyApp]](apps: Apps, read: Callable[[], Apps]) -> Apps:
    """Return `apps`; if one awaits a health check, poll `read` for about one interval and return its last result.

    Raises the errors of `read`.
    """
    waiting = filter(awaits_health_check, map(MarathonApp.of, apps))
    intervals = [check.interval for app in waiting for check in app.health_checks]
    if not intervals:
        return apps
    timeout = min(max(intervals) * 1.25, LONGEST_WAIT)
    return poll(read, until=lambda apps: not any(map(awaits_health_check, apps)), seconds=timeout, interval=1.0)
