"""What the rollback of a deployment does to its apps, and how to offer it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from runbook.errors import NotFound, ServiceError
from runbook.services.common.host_data import data_volumes
from runbook.services.marathon.app_data import AppTransition
from runbook.services.marathon.apps import App
from runbook.services.marathon.client import Marathon


def rollback_transitions(marathon: Marathon, deployment: Mapping[str, Any]) -> list[AppTransition]:
    """Return what a rollback does to each app of a deployment that still exists. Raises ServiceError."""
    apps = filter(None, map(marathon.find, sorted(deployment["affectedApps"])))
    return [_undoing(marathon, app, deployment["version"]) for app in apps]


def _undoing(marathon: Marathon, app: App, version: str) -> AppTransition:
    """Return the transition to the definition before `version`; a restart if Marathon does not list the versions."""
    try:
        previous = marathon.version_before(app["id"], version)
    except NotFound:
        return AppTransition(app, app)
    return AppTransition(app, None) if previous is None else AppTransition.restoring(app, previous)


def rollback_hint(marathon: Marathon, deployment: Mapping[str, Any]) -> str:
    """Return how to roll a deployment back. curl passes no gate, so it is offered only for apps without any data."""
    board = "roll the deployment back in `runbook board`"
    try:
        transitions = rollback_transitions(marathon, deployment)
    except ServiceError:
        return board
    if deployment.get("affectedPods") or len(transitions) < len(deployment["affectedApps"]):
        return board
    if any(item.gate or data_volumes(item.current) or data_volumes(item.desired or {}) for item in transitions):
        return board
    return f"{board} or with `curl -X DELETE {marathon.url}/v2/deployments/{deployment['id']}`"
