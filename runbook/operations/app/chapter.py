"""Deploy, revert or retire one app: the sections of the notebook `app`."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Annotated

import pandas as pd

from runbook._util.wording import first, plural
from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.cluster import Cluster
from runbook.engine.choices import record_choice
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult
from runbook.errors import ServiceError, StepFailed
from runbook.operations.app.steps import RetiredApp, RevertedApp, describe_data_left, describe_moved_tag
from runbook.operations.app.versions import AppHistory
from runbook.operations.arguments import Validation
from runbook.operations.operation import Operation
from runbook.records.conclusion import Conclusion
from runbook.run.chapter import section
from runbook.services.marathon.apps.completeness import app_state, task_counts
from runbook.services.marathon.apps.listing import AppListing
from runbook.services.marathon.apps.own_apps import NAMED, AppRollout, check_tasks_last, judge_running
from runbook.services.marathon.apps.staying_up import find_dying_apps, find_failure
from runbook.services.marathon.apps.steps import remove_unused_secrets
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import app_if_deployed
from runbook.services.marathon.tables import tasks_table, with_host_names
from runbook.site.arguments import Metavar, OperationArguments, one_of
from runbook.site.errors import did_you_mean
from runbook.site.values import APP_ID_HINT, is_app_id, shortened
from runbook.views.cells import time_cell, to_cells
from runbook.views.tables import Table

_VERSION = "version"
"""The name of the choice of a revert."""
_TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z"
_LISTED = 5
"""The number of versions in the conclusion. The notebook has all."""


class AppOperation(Operation):
    """Deploy one declared app, return an app to an earlier version, or retire it."""

    number = "app"
    title = "One app"
    needs = ("marathon",)

    class Arguments(OperationArguments):
        app: Annotated[str, Metavar("ID")]
        """The id of the app, such as /shop/web."""
        action: Annotated[str, one_of(("deploy", "revert", "retire"), "known action")] = "deploy"
        """deploy, revert or retire."""
        version: Annotated[str, Metavar("VERSION")] = ""
        """The version to revert to. By default, the one before the present definition."""

    arguments: Arguments

    _chosen = ""
    """The version of a revert, once it is resolved. A repeated cell must not return to the version that it has left."""

    @property
    def _name(self) -> str:
        return app_id(self.arguments.app)

    def configure(self, *values: object, **given: object) -> None:
        """Set the arguments. Raises ParameterError if the parameters rule the action out, or lack a secret for it."""
        super().configure(*values, **given)
        action, version = self.arguments.action, self.arguments.version
        with Validation() as validation:
            if refusal := self._find_refusal():
                validation.refuse("app", *refusal)
            if version and action != "revert":
                validation.refuse("version", f"{action} takes no version", "add -p action=revert, or leave it out")
            elif version and not re.fullmatch(_TIME, version):
                hint = "copy one from the app's versions, such as 2016-05-12T14:30:00.123Z"
                validation.refuse("version", f"{shortened(version)!r} is not a version", hint)
        if action == "deploy":
            self.site.check_app_secrets([self._name[1:]])

    def _find_refusal(self) -> tuple[str, str] | None:
        """Return the message and the hint if the action is not possible for this app."""
        site, name, key, action = self.site, self._name, self._name[1:], self.arguments.action
        if not is_app_id(self.arguments.app):
            return f"{shortened(self.arguments.app)!r} is not the id of an app", APP_ID_HINT
        if name == app_id(site.mysql.app) and site.mysql.image in site.images:
            hint = "edit the section `mysql`, and apply with --chapters 6; `instances: 0` there stops it"
            return f"{name} is MySQL, whose data only chapter 6 guards", hint
        if action == "deploy" and key not in site.apps:
            hint = did_you_mean(key, site.apps) or "add it under `apps`, or to a file of `app_files`"
            return f"{site.file} declares no app {name}", hint
        if action != "retire":
            return None
        if key in site.declared_apps:
            return f"{site.app_origin(key)} declares {name}, so the next apply would bring it back", "remove it there"
        if users := [app_id(other) for other in site.apps if name in site.undeclared_dependencies(other)]:
            return f"{first(users, NAMED)} depends on {name} in the parameters", "remove that dependency, and deploy"
        return None

    @section("1", "State before the change")
    def show_state(self) -> Table:
        """Return the tasks of the app, with its state as the caption."""
        return self._tabulate_tasks()

    @section("2", "Versions before the change")
    def show_versions(self) -> Table:
        """Return the versions that Marathon keeps, newest first, with what each has changed. Secrets are masked."""
        return self._tabulate_versions("before the change")

    @section("3", "Deploy, revert or retire")
    def change(self) -> ApplyResult:
        """Plan, apply or verify the action. Raises GateRefused, ApplyFailed, CheckFailed, StepFailed, ServiceError."""
        return {"deploy": self._deploy, "revert": self._revert, "retire": self._retire}[self.arguments.action]()

    @section("4", "State after the change")
    def show_new_state(self) -> Table:
        """Return the tasks of the app as they are now, with its state as the caption."""
        return self._tabulate_tasks()

    @section("5", "Versions after the change")
    def show_new_versions(self) -> Table:
        """Return the versions as they are now. The current one is marked, and so is that of the last failed task."""
        return self._tabulate_versions("now")

    def _tabulate_tasks(self) -> Table:
        app = app_if_deployed(Cluster(self.site), self._name)
        frame = tasks_table(with_host_names(app["tasks"] if app else (), self.site)).drop(columns="app")
        frame["started"] = to_cells(frame["started"], time_cell)
        return Table(frame, self._describe_state(app), states=("state",), headings={"started": "started (UTC)"})

    def _tabulate_versions(self, when: str) -> Table:
        rows = []
        if history := AppHistory.ask(self.site, self._name):
            for version, count, changes in history.describe_versions():
                rows.append((version, history.describe_marks(version), count, "\n".join(changes)))
        frame = pd.DataFrame(rows, columns=["version", "note", "instances", "changes"])
        return Table(frame, f"{self._name}: {plural(len(rows), 'version')} {when}", literal=("changes",))

    def _deploy(self) -> ApplyResult:
        with AppListing.of(self.site) as listing:
            listing.by_id()  # a chapter's plan may precede Marathon, but this one must not
            result = AppRollout(self.hosts(), [self._name[1:]], listing, alone=True).execute(f"deploy {self._name}")
        self._conclude()
        return result

    def _revert(self) -> ApplyResult:
        """Return the app to the chosen version, and conclude with the edits that its declaration then needs."""
        if (history := AppHistory.ask(self.site, self._name)) is None:
            raise StepFailed(f"Marathon has no app {self._name}", "correct the id; a retired app has no versions")
        fixed = self.arguments.version or self._chosen or self.choices.fixed.get(_VERSION)
        self._chosen = version = fixed or self._choose_version(history)
        target = history.build_target(version)
        record_choice(_VERSION, version)
        step = RevertedApp(self.site, target, version, history, describe_moved_tag(self.site, target, version))
        edits = history.list_edits(self.site, target) if history.declared else []
        result = step.run(self.mode, self.hosts().approval)
        lines = []
        if not self.arguments.version and not history.compare(history.current, target):
            lines.append(f"It has already returned to the version {version}; to go to another one, set `version`.")
        if version == history.failed_version:
            lines.append(f"⚠ A task of the version {version} has failed before.")
        if (count := history.definitions[version]["instances"]) != target["instances"]:
            lines.append(f"That version had {plural(count, 'instance')}; a revert keeps the present number.")
        if edits:
            lines.append("⚠ The next deploy or apply undoes this revert, unless you make these edits:")
        elif history.declared:
            lines.append(f"{self.site.app_origin(self._name)} agrees with that version.")
        if not result.failed:
            self._conclude(lines, edits)
        if self.mode is Mode.APPLY and result.having(Status.CHANGED, Status.OK):
            check_tasks_last(self.site, [target])
        elif self.mode is Mode.VERIFY:
            self.check(f"{self._name} runs all its instances", lambda: judge_running(self.site, [history.current]))
        return result

    def _choose_version(self, history: AppHistory) -> str:
        """Return the version of a revert that names none. Raises StepFailed if there is none to return to."""
        previous = history.find_previous()
        if not history.compare(history.current, history.build_target(previous)):
            message = f"the version {previous} of {self._name} differs only in secrets, which a revert keeps"
            raise StepFailed(message, "store the former secret and deploy the app, or name an earlier version")
        return history.find_restored(previous) or previous

    def _retire(self) -> ApplyResult:
        """Delete the app, then its secret files, and conclude with the data that stays."""
        app = app_if_deployed(Cluster(self.site), self._name)
        result = RetiredApp(self.site, self._name).run(self.mode, self.hosts().approval)
        if result.failed or result.having(Status.SKIPPED):
            return result
        removed = remove_unused_secrets(self.hosts(), self._name, None)
        lines = [f"⚠ {sentence}." for sentence in describe_data_left(self.site, app or {})]
        if entries := [text for text in self.site.backups.exclude if text.partition(":")[0].rstrip("/") == self._name]:
            lines.append(f"Remove {', '.join(entries)} from backups.exclude, or it applies to the next app of this id.")
        self._conclude(lines)
        return replace(result, results=(*result, *removed))

    def _describe_state(self, app: App | None) -> str:
        if app is None:
            return f"Marathon has no app {self._name}"
        hosts = first(sorted({task["host"] for task in with_host_names(app["tasks"], self.site)}), NAMED)
        state = f"{self._name}: {app_state(app)} ({task_counts(app)})" + (f" on {hosts}" if hosts else "")
        with ExaminedCluster(self.site) as cluster:
            with suppress(ServiceError):  # the state must be shown without Mesos too; the checks do not hold then
                state += "".join(f"; it keeps dying: {item}" for item in find_dying_apps(cluster, [app]))
            failure = find_failure(MarathonApp.of(app), cluster.time)
        return f"{state}; a task failed at {failure['timestamp']}" if failure else state

    def _conclude(self, remarks: Sequence[str] = (), edits: Sequence[str] = ()) -> None:
        """Record the app's state and newest versions as they are now, followed by `remarks` and `edits`."""
        history = AppHistory.ask(self.site, self._name)
        lines = []
        if history:
            for version, _, changes in islice(history.describe_versions(), _LISTED):
                marks = history.describe_marks(version)
                name = f"{version} ({marks})" if marks else version
                lines.append(f"version {name}: {'; '.join(changes)}")
        state = f"{self._describe_state(history.current if history else None)}."
        Conclusion(" ".join([state, *remarks]), lines, edits).record()
