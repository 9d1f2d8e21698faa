"""Find the apps whose tasks start, and then fail.

Mesos 0.28 reports a task as running once its process has started, even if the command then ends at once. For an app
without health checks, Marathon 1.1.1 ends the deployment at that report, so the deployment proves nothing.
"""

import time
from collections.abc import Collection, Iterable

from runbook._util.concurrency import poll
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome, check
from runbook.services.marathon.apps.completeness import has_just_failed, is_complete
from runbook.services.marathon.apps.diagnose import explain_app
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonApp, seconds
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import answering_client
from runbook.site import Site

WATCH = 3.0
"""Seconds for which the tasks of an app without health checks are watched."""


def check_tasks_last(site: Site, definitions: Iterable[App]) -> None:
    """Watch those of these apps that have tasks but no health check, and record the check. Raises CheckFailed."""
    names = {app_id(app["id"]) for app in definitions if app.get("instances") != 0 and not app.get("healthChecks")}

    def probe() -> CheckOutcome:
        with Cluster(site) as cluster:
            marathon = answering_client(cluster)
            if not (dying := _watch_apps(marathon, names)):
                return CheckOutcome(True, f"no app has lost a task to a failure within {WATCH:.0f} s")
            causes = "\n".join(str(explain_app(marathon, name)) for name in dying)
        text = f"the new tasks of {', '.join(dying)} fail after their start\n{causes}"
        hint = "Marathon keeps restarting them: correct the app, or revert or retire it with `runbook operate app`"
        return CheckOutcome(False, text, hint=hint, final=True)

    if names:
        check("the new tasks keep running", probe)


def may_be_dying(listed: App) -> bool:
    """Return whether a task of an app's present definition has just failed. The app may run between two failures."""
    return _find_failed_task(listed) is not None and has_just_failed(listed, time.time())


def _watch_apps(marathon: Marathon, names: Collection[str]) -> list[str]:
    """Return those of the apps whose task fails within `WATCH`, or that still lack one that has just failed."""
    failed_before: dict[str, str | None] = {}
    dying: set[str] = set()

    def have_all_died() -> bool:
        for app in (app for app in marathon.apps_with_tasks() if app["id"] in names):
            failed = _find_failed_task(app)
            before = failed_before.setdefault(app["id"], failed)
            if failed not in (None, before) or (may_be_dying(app) and not is_complete(app)):
                dying.add(app["id"])
        return len(dying) == len(names)

    poll(have_all_died, seconds=WATCH)
    return sorted(dying)


def _find_failed_task(listed: App) -> str | None:
    """Return the id of an app's last failed task, if that had the present definition."""
    app, failure = MarathonApp.of(listed), listed.get("lastTaskFailure") or {}
    version = seconds(failure.get("version"))
    is_present = version is not None and version >= (seconds(app.changed_at or app.version) or 0.0)
    return failure["taskId"] if is_present else None
