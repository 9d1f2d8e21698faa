"""Replace a deployment that locks an app, such as one that a wrong definition keeps from ending.

Marathon does not store who started a deployment. So a step records those that it starts, and any other counts as
someone else's.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from runbook.engine.change import Change
from runbook.errors import RecordError, StepFailed
from runbook.events import emit
from runbook.records import journal, record
from runbook.run.open_chapter.run import ChapterRun
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.definitions import App

REPLACE = "replace-deployment"
"""The gate before a change cancels the running deployment of its app."""
EVENT = "deployment"
SEARCHED = 200
"""The number of recent records in which the start of a deployment is looked for."""


def record_start(change: AppChange) -> AppChange:
    """Write the id of the deployment that a request has started, if any, to the journal. Return `change`."""
    if change.deployment and change.outcome != "unchanged":
        emit(event=EVENT, app=change.app_id, id=change.deployment)
    return change


def with_deployments(marathon: Marathon, app: App) -> App:
    """Ask Marathon, and return a copy of `app` with the details of its running deployments. Raises ServiceError."""
    ids = {deployment["id"] for deployment in app["deployments"]}
    if not ids:
        return app
    return {**app, "deployments": [deployment for deployment in marathon.deployments() if deployment["id"] in ids]}


def without_deployed_tasks(app: App) -> App:
    """Return a copy of `app`, a result of `with_deployments`, without the tasks of its replaceable deployment.

    The tasks of a stuck deployment come and go, so a reviewed plan that named them would never match its apply.
    """
    own = [deployment for deployment in app["deployments"] if not _describe_shared_lock(deployment, app)]
    versions = {deployment["version"] for deployment in own}
    return {**app, "tasks": [task for task in app["tasks"] if task.get("version") not in versions]}


def with_replacement(change: Change, app: App) -> Change:
    """Return `change` with the gate `replace-deployment` if a deployment locks `app`, a result of `with_deployments`.

    A deployment that also changes others is only named: see `require_replaceable`.
    """
    for deployment in app["deployments"]:
        name = deployment["id"]
        if lock := _describe_shared_lock(deployment, app):
            change = replace(change, summary=f"{change.summary}; {lock}")
            continue
        text = f"cancels the unfinished {_describe_deployment(deployment)}"
        change = replace(change, consequence=change.consequence or f"{app['id']}: {change.summary}")
        change = replace(
            change.with_gate(REPLACE, f"this {text}, and may end its tasks"), summary=f"{change.summary}; {text}"
        )
        change = replace(change, actions=(*change.actions, name))
    return change


def require_replaceable(app: App) -> None:
    """Raise StepFailed if a deployment of `app` also changes others: cancelling it would leave them half changed."""
    for deployment in app["deployments"]:
        if lock := _describe_shared_lock(deployment, app):
            raise StepFailed(
                lock, "wait until that deployment ends, or roll it back in `runbook board`; then repeat this command"
            )


def _describe_shared_lock(deployment: Mapping[str, Any], app: App) -> str | None:
    """Return how a deployment of several apps locks `app`; None if it changes no other."""
    affected = {*deployment["affectedApps"], *deployment.get("affectedPods", ())}
    others = sorted(affected - {app["id"]})
    if not others:
        return None
    return f"{app['id']} is locked by the {_describe_deployment(deployment)}; it also changes {', '.join(others)}"


def _describe_deployment(deployment: Mapping[str, Any]) -> str:
    return f"deployment {deployment['id']} of {deployment['version']}, which {_describe_origin(deployment['id'])}"


def _describe_origin(deployment: str) -> str:
    """Return `the run X started` if a recent record's journal has this deployment, else `someone else started …`."""
    chapter = ChapterRun.open_chapter
    directories = []
    if chapter is not None:
        directories = record.all_of(record.parent_of(chapter.directory))
    for directory in reversed(directories[-SEARCHED:]):
        with suppress(OSError, RecordError):  # a record that cannot be read proves no deployment to be ours
            entries = journal.read(directory / journal.NAME)
            if any(entry["event"] == EVENT and entry.get("id") == deployment for entry in entries):
                return f"the run {directory.name} started"
    return "someone else started (no recent record here has it)"
