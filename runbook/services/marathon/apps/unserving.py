"""End the tasks of a stuck version before an app's tasks are replaced, so that those which still serve survive.

At the start of a replacement, Marathon kills all tasks beyond the app's minimum capacity. Before 1.10 it counts and
chooses them without regard to their health. Sources: TaskReplaceActor.scala of 1.1.1 and 1.8.222; MARATHON-8716.
"""

import math
from collections.abc import Collection, Mapping
from typing import Any

from runbook._util.concurrency import poll
from runbook._util.wording import plural
from runbook.errors import StepFailed
from runbook.events import Note, emit_note
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonApp, MarathonTask

ENDING = 60.0
"""Seconds within which the killed tasks must have ended."""


def list_unserving(current: App, desired: App, deployments: Collection[Mapping[str, Any]]) -> list[MarathonTask]:
    """Return the tasks that do not serve, if a replacement by `desired` could end serving ones in their place.

    `deployments` are those that the replacement cancels. If the app has a health check, their tasks serve only
    if they pass it.
    """
    app, target = MarathonApp.of(current), MarathonApp.of(desired)
    tasks, stuck = app.instance_tasks, {deployment["version"] for deployment in deployments}
    if not stuck and len(tasks) <= app.instances:
        return []
    unserving = [task for task in tasks if not _serves(task, stuck if app.health_checks else ())]
    kept = math.ceil(target.upgrade.minimum_health * target.instances)
    return unserving if 0 < kept < len(tasks) and len(unserving) < len(tasks) else []


def _serves(task: MarathonTask, stuck: Collection[str]) -> bool:
    return task.state == "healthy" or (task.state == "running" and task.version not in stuck)


def end_unserving(marathon: Marathon, desired: App, deployments: Collection[Mapping[str, Any]]) -> bool:
    """If `list_unserving` finds tasks, cancel the `deployments`, end those tasks, and return True.

    The app shrinks to the tasks that serve, because Marathon would start the stuck version again. So the caller's
    request must set the number of instances. Raises StepFailed if the tasks do not end.
    """
    name = desired["id"]
    if not list_unserving(marathon.app(name), desired, deployments):
        return False
    for deployment in deployments:  # Marathon ignores a kill while a deployment locks the app
        marathon.cancel(deployment["id"])
    _wait_until_gone(marathon, name, ())
    current = marathon.app(name)
    unserving = [task.id for task in list_unserving(current, desired, deployments)]
    surplus = max(0, len(MarathonApp.of(current).instance_tasks) - current["instances"])
    for task in unserving[:surplus]:
        marathon.kill_task(name, task)
    _wait_until_gone(marathon, name, unserving[:surplus])
    if others := unserving[surplus:]:
        marathon.kill_and_scale(name, others)
        _wait_until_gone(marathon, name, others)
    emit_note(Note.detail(f"{name}: first ended {plural(len(unserving), 'task')} that did not serve"))
    return True


def _wait_until_gone(marathon: Marathon, name: str, tasks: Collection[str]) -> None:
    """Wait until an app has no deployment, and none of these tasks. Raises StepFailed after `ENDING` seconds."""

    def are_gone() -> bool:
        app = MarathonApp.of(marathon.app(name))
        return not app.deployments and not any(task.id in tasks for task in app.instance_tasks)

    if not poll(are_gone, seconds=ENDING, interval=0.5):
        raise StepFailed(
            f"{name}: its stuck deployment or its tasks did not end within {ENDING:.0f} s. The deployment was "
            "cancelled, and the app may have shrunk to the tasks that serve; the new definition was not sent",
            "look for tasks that do not end in `runbook board`, then repeat this command",
        )
