"""What a failure tells about an app whose tasks do not run: how the last one ended, the state, and the way back."""

import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Self

from runbook.cluster.causes import ExaminedCluster
from runbook.errors import ErrorParts, ServiceError
from runbook.services.marathon import task_failures
from runbook.services.marathon.apps.completeness import app_state, task_counts
from runbook.services.marathon.apps.diagnose import explain_last_failure
from runbook.services.marathon.apps.failure_logs import read_failure_logs
from runbook.services.marathon.apps.rollback import find_revert_command
from runbook.services.marathon.apps.staying_up import find_failure
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonApp, seconds
from runbook.services.mesos.host_names import host_names
from runbook.site import Site

NEW = 3600.0
"""Seconds for which a version is suspected. After that, its tasks more likely fail for another reason."""


@dataclass(frozen=True)
class FailedApp:
    """An app as Marathon lists it.

    end: how its last task has ended on `host`, what that had `printed`, and the `hint` for this cause. They are empty
        if no task has failed lately.
    revert: the command that returns to the version before, if the present one is new.
    """

    app: MarathonApp
    host: str = ""
    end: str = ""
    printed: str = ""
    hint: str = ""
    revert: str = ""

    @classmethod
    def ask(cls, site: Site, marathon: Marathon, app: MarathonApp, *, is_deploying: bool = False) -> Self:
        """Ask Marathon for the app's versions, and read the logs of its last failed task on its host."""
        with ExaminedCluster(site) as cluster:
            revert = ""
            if app.changed_at and (is_deploying or cluster.time - (seconds(app.changed_at) or 0.0) < NEW):
                with suppress(ServiceError):  # the failure must be shown without that offer too
                    revert = find_revert_command(site, marathon, app.id, app.changed_at)
            if (failure := find_failure(app, cluster.time)) is None:
                return cls(app, revert=revert)
            host = host_names(site).get(failure["host"], failure["host"])
            stderr, logs = read_failure_logs(cluster, app, host)
        finding = explain_last_failure(app, 0, stderr, logs, host)
        status = re.search(r"exited with status \d+", failure.get("message") or "")
        if finding.id == task_failures.FAILS.id and status:
            end = f"its task on {host} {status[0]}"
            return cls(app, host, end, "\n".join(task_failures.list_printed(stderr)), revert=revert)
        return cls(app, host, f"on {host}, {finding.cause}", finding.evidence, finding.hint, revert)

    @property
    def parts(self) -> ErrorParts:
        state = f"{app_state(self.app)} ({task_counts(self.app)})"
        if self.end and app_state(self.app) == "running":
            state = "runs only between two crashes"
        state += ". Marathon has the new version, and keeps trying it" if self.revert else ". Marathon keeps trying it"
        logs = ((self.host, self.printed),) if self.printed else ()
        return ErrorParts(state=((self.app.id, state),), logs=logs, is_way_on=bool(self.revert))

    def advise(self, hint: str) -> str:
        """Return the hint for its failure: how to remove the cause, or else `hint`, and how to return meanwhile."""
        remedy = self.hint or hint
        if not self.revert:
            return remedy
        return f"{remedy}. Until then, return to the previous version: {self.revert}"
