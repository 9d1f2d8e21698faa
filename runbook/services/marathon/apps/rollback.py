"""What the rollback of a deployment does to its apps, and how to offer it."""

import shlex
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from runbook.errors import NotFound, ServiceError
from runbook.services.marathon.apps.data import AppTransition
from runbook.services.marathon.apps.unserving import list_unserving
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonApp, seconds
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.task_failures import BOARD
from runbook.site import Site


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


def rollback_command(site: Site, marathon: Marathon, deployment: Mapping[str, Any]) -> str:
    """Return the command that undoes a deployment behind its gates: the revert of its only app, or else the board."""
    apps = deployment["affectedApps"]
    if len(apps) == 1 and not deployment.get("affectedPods"):
        with suppress(ServiceError):
            return find_revert_command(site, marathon, apps[0], deployment["version"]) or BOARD
    return BOARD


def find_revert_command(site: Site, marathon: Marathon, name: str, version: str) -> str:
    """Return the command that returns an app to its definition before `version`. Raises ServiceError.

    It is empty for MySQL, whose data only its chapter guards, for a new app, and after a mere scaling or restart.
    """
    current = marathon.find(name)
    if current is None or name == app_id(site.mysql.app):
        return ""
    previous = marathon.version_before(name, version)
    configured = MarathonApp.of(current).changed_at
    if previous is None or (seconds(configured) or 0.0) < (seconds(version) or 0.0):
        return ""
    settings = {"app": name, "action": "revert", "version": previous["version"]}
    words = (word for key, value in settings.items() for word in ("-p", f"{key}={value}"))
    return shlex.join(["runbook", "operate", "app", "SITE", *words, "--mode", "apply"])
