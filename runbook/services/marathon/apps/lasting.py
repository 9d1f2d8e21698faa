"""Find the apps whose tasks start, and then fail.

Mesos 0.28 reports a task as running once its process has started, even if the command then ends at once. For an app
without health checks, Marathon 1.1.1 ends the deployment at that report, so the deployment proves nothing.
"""

from collections.abc import Collection, Iterable

from runbook._util.concurrency import poll
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome, check
from runbook.services.marathon.apps.completeness import is_complete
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
    """Watch the apps with these definitions, and record the check if any needs it. Raises CheckFailed."""
    if not (names := select_unchecked(definitions)):
        return

    def probe() -> CheckOutcome:
        with Cluster(site) as cluster:
            dying = explain_dying(answering_client(cluster), names)
        if not dying:
            return CheckOutcome(True, f"no app has lost a task to a failure within {WATCH:.0f} s")
        text = "\n".join([f"the new tasks of {', '.join(dying)} fail after their start", *dying.values()])
        return CheckOutcome(False, text, hint="correct or revert the app: Marathon keeps restarting it", final=True)

    check("the new tasks keep running", probe)


def select_unchecked(definitions: Iterable[App]) -> set[str]:
    """Return the ids of the apps that have tasks, but no health check."""
    return {app_id(app["id"]) for app in definitions if app.get("instances") != 0 and not app.get("healthChecks")}


def explain_dying(marathon: Marathon, names: Collection[str]) -> dict[str, str]:
    """Watch the apps with these ids, and return the causes for each that loses a task. Raises ServiceError."""
    dying: set[str] = set()

    def have_all_died() -> bool:
        apps = (app for app in marathon.apps_with_tasks() if app["id"] in names)
        dying.update(app["id"] for app in apps if not is_complete(app) and has_failed_as_defined(app))
        return len(dying) == len(names)

    if names:
        poll(have_all_died, seconds=WATCH)
    return {name: str(explain_app(marathon, name)) for name in sorted(dying)}


def has_failed_as_defined(listed: App) -> bool:
    """Return whether Marathon's last failure of an app is that of a task with the present definition."""
    app, failed_version = MarathonApp.of(listed), seconds((listed.get("lastTaskFailure") or {}).get("version"))
    return failed_version is not None and failed_version >= (seconds(app.changed_at or app.version) or 0.0)
