"""Whether the tasks of a deployment last.

Mesos reports a task as running once its process has started, even if the command then ends at once. For an app without
health checks, Marathon ends the deployment at that report. Source: Mesos 0.28.0 and Marathon 1.1.1 with `exit 127`.
"""

from collections.abc import Collection

from runbook._util.concurrency import poll
from runbook.engine.checks import CheckOutcome, check
from runbook.services.marathon.apps.completeness import is_complete
from runbook.services.marathon.apps.diagnose import explain_app
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonApp, seconds
from runbook.site import Site

WATCH = 3.0
"""Seconds for which new tasks are watched. Mesos reports the end of a command within 2 s."""


def check_tasks_last(site: Site, names: Collection[str]) -> None:
    """Watch the apps with these ids, which have just been deployed, and record the check. Raises CheckFailed."""

    def probe() -> CheckOutcome:
        with Marathon.of(site) as marathon:
            dying = poll(lambda: _list_dying(marathon, names), seconds=WATCH)
            if not dying:
                return CheckOutcome(True, f"no app has lost a task to a failure within {WATCH:.0f} s")
            causes = "\n".join(str(explain_app(marathon, name)) for name in dying)
        text = f"the new tasks of {', '.join(dying)} fail after their start\n{causes}"
        return CheckOutcome(False, text, hint="correct or revert the app: Marathon keeps restarting it", final=True)

    check("the new tasks keep running", probe)


def _list_dying(marathon: Marathon, names: Collection[str]) -> list[str]:
    """Return those of the apps that lack an instance, and whose present definition has a failed task."""
    apps = (MarathonApp.of(app) for app in marathon.apps_with_tasks() if app["id"] in names)
    return [app.id for app in apps if not is_complete(app) and _has_failed_as_defined(app)]


def _has_failed_as_defined(app: MarathonApp) -> bool:
    failed_version = seconds((app.raw.get("lastTaskFailure") or {}).get("version"))
    return failed_version is not None and failed_version >= (seconds(app.changed_at or app.version) or 0.0)
