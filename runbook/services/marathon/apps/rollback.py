"""What the rollback of a deployment does to its apps, and how to offer it."""

import shlex
from collections.abc import Iterable, Mapping
from typing import Any

from runbook.errors import NotFound, ServiceError
from runbook.places.volumes import data_volumes
from runbook.services.marathon.apps.data import AppTransition
from runbook.services.marathon.apps.unserving import list_unserving
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import docker_of


def rollback_transitions(marathon: Marathon, deployment: Mapping[str, Any]) -> list[AppTransition]:
    """Return what a rollback does to each app of a deployment that still exists. Raises ServiceError."""
    apps = filter(None, map(marathon.find, sorted(deployment["affectedApps"])))
    return [_build_undo_transition(marathon, app, deployment["version"]) for app in apps]


def _build_undo_transition(marathon: Marathon, app: App, version: str) -> AppTransition:
    """Return the transition to the definition before `version`; a restart if Marathon does not list the versions."""
    try:
        previous = marathon.version_before(app["id"], version)
    except NotFound:
        return AppTransition(app, app)
    return AppTransition(app, None) if previous is None else AppTransition.restoring(app, previous)


def endangers_serving_tasks(deployment: Mapping[str, Any], transitions: Iterable[AppTransition]) -> bool:
    """Return whether Marathon's own rollback may end tasks that serve, in place of those that do not."""
    return any(list_unserving(item.current, item.desired, [deployment]) for item in transitions if item.desired)


def rollback_hint(marathon: Marathon, deployment: Mapping[str, Any]) -> str:
    """Return advice to roll back on the board, with a curl command if Marathon shows that no app of it has data."""
    board = "roll the deployment back in `runbook board`"
    command = rollback_command(marathon, deployment)
    return f"{board} or with `{command}`" if command else board


def rollback_command(marathon: Marathon, deployment: Mapping[str, Any]) -> str:
    """Return the curl command that rolls a deployment back.

    It passes no gate, so it is empty if an app may have data, or lose the tasks that serve.
    """
    try:
        transitions = rollback_transitions(marathon, deployment)
    except ServiceError:
        return ""
    if deployment.get("affectedPods") or len(transitions) < len(deployment["affectedApps"]):
        return ""
    if any(item.gate or data_volumes(item.current) or data_volumes(item.desired or {}) for item in transitions):
        return ""
    if any(docker_of(item.current) and item.current.get("tasksRunning") for item in transitions):
        return ""  # only its hosts show whether it has files in a volume of its image
    if endangers_serving_tasks(deployment, transitions):
        return ""
    return shlex.join(["curl", "-X", "DELETE", f"{marathon.url}/v2/deployments/{deployment['id']}"])
