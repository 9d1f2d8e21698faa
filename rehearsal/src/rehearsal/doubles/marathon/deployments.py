"""Deployments: the steps from one root group to another (Marathon's `DeploymentPlan`)."""

import math
import uuid
from collections.abc import Callable, Collection
from dataclasses import asdict, dataclass, field

from ..common.http import Json
from ..common.releases import LATER
from .apps import is_upgrade
from .groups import Root
from .tasks import Task


@dataclass
class Deployment:
    """A deployment. `original` and `target` are the definitions of the apps it affects, None where there is none."""

    id: str
    version: str
    original: dict[str, Json | None]
    target: dict[str, Json | None]
    steps: list[dict[str, str]]  # each with an action by app: StartApplication, ScaleApplication, …
    step: int = 0  # index of the current step
    condemned: list[str] = field(default_factory=list)  # ids of tasks that scaling must kill first

    @classmethod
    def plan(
        cls, original: Root, target: Root, *, restart: str | None = None, condemned: Collection[str] = ()
    ) -> "Deployment":
        """Stop the deleted apps, add the new ones, then scale or restart apps in the order of their dependencies.

        `restart` is the id of an app whose tasks are replaced although its definition is the same.
        """

        def action(app_id: str) -> str | None:
            before, after = original.apps.get(app_id), target.apps[app_id]
            if before and (app_id == restart or is_upgrade(before, after)):
                return "RestartApplication"
            return None if before and before["instances"] == after["instances"] else "ScaleApplication"

        steps = [
            {app_id: "StopApplication" for app_id in original.apps if app_id not in target.apps},
            {app_id: "StartApplication" for app_id in target.apps if app_id not in original.apps},
            *({app_id: kind for app_id in level if (kind := action(app_id))} for level in target.levels()),
        ]
        affected = [app_id for step in steps for app_id in step]
        before, after = ({app_id: root.apps.get(app_id) for app_id in affected} for root in (original, target))
        return cls(str(uuid.uuid4()), target.version, before, after, list(filter(None, steps)), 0, list(condemned))

    @property
    def actions(self) -> dict[str, str]:
        """The actions of the current step by app. There are none after the last step."""
        return self.steps[self.step] if self.step < len(self.steps) else {}

    def kept(self) -> Json:
        """Return what the next leader needs to restore this deployment with `Deployment(**kept)`."""
        return asdict(self)

    def receipt(self) -> Json:
        """Return the answer to the request that started the deployment."""
        return {"version": self.version, "deploymentId": self.id}

    def to_json(self, readiness: Callable[[str], list[Json]]) -> Json:
        """Return the deployment as `/v2/deployments` shows it. `readiness` returns an app's results of these checks."""
        return {
            "id": self.id,
            "version": self.version,
            "affectedApps": list(self.target),
            **({"affectedPods": []} if LATER else {}),
            "steps": [_show_step(step) for step in self.steps],
            "currentActions": [
                {"action": action, "app": app_id, "readinessCheckResults": readiness(app_id)}
                for app_id, action in self.actions.items()
            ],
            "currentStep": self.step + 1,
            "totalSteps": len(self.steps),
        }

    def to_event(self, root: Root) -> Json:
        """Return the plan as events carry it. `root` provides the apps that the deployment does not affect."""
        return {
            "id": self.id,
            "original": root.with_apps(self.original).to_json(),
            "target": root.with_apps(self.target).to_json(),
            "steps": [_show_step(step) for step in self.steps],
            "version": self.version,
        }

    def current_step(self) -> Json:
        """Return the current step as events carry it."""
        return _show_step(self.actions)


def _show_step(step: dict[str, str]) -> Json:
    return {"actions": [{"action" if LATER else "type": action, "app": app_id} for app_id, action in step.items()]}


@dataclass(frozen=True)
class Moves:
    """What an app needs now: the number of new tasks, and the tasks to kill.

    `done` is true if the current step of the deployment is complete.
    """

    launch: int = 0
    kill: tuple[Task, ...] = ()
    done: bool = False


def scale(app: Json, tasks: list[Task], condemned: Collection[str] = ()) -> Moves:
    """Return the moves that lead to the app's number of instances.

    The tasks whose ids are in `condemned` are killed first, then the youngest. Only new tasks must become ready.
    """
    live = [task for task in tasks if task.live]
    doomed = [task for task in live if task.id in condemned]
    others = sorted((task for task in live if task.id not in condemned), key=lambda task: task.staged_at)
    surplus = others[app["instances"] :]
    missing = max(0, app["instances"] - len(others))
    new = [task for task in tasks if task.version >= app["version"]]
    done = not missing and len(tasks) == app["instances"] and all(task.ready(app) for task in new)
    return Moves(missing, (*doomed, *surplus), done)


def stop(tasks: list[Task]) -> Moves:
    return Moves(kill=tuple(task for task in tasks if task.live), done=not tasks)


def replace(app: Json, tasks: list[Task]) -> Moves:
    """Return the moves that replace the tasks of earlier versions. A restart creates a new version as well.

    Meanwhile, at least `instances * minimumHealthCapacity` tasks stay healthy, where old tasks count as healthy until
    they are killed, and at most `instances * (1 + maximumOverCapacity)` tasks exist. If the app has no instances, the
    step is done at once and its tasks run on (`restartApp` in DeploymentActor.scala, also in 1.8).
    """
    instances, strategy = app["instances"], app["upgradeStrategy"]
    if instances == 0:
        return Moves(done=True)
    new = [task for task in tasks if task.version >= app["version"]]
    old = [task for task in tasks if task.version < app["version"]]
    needed = math.ceil(instances * strategy["minimumHealthCapacity"])
    room = int(instances * (1 + strategy["maximumOverCapacity"]))
    if needed == room:
        room += 1  # otherwise no task could ever be replaced
    healthy = sum(task.ready(app) for task in new if task.live)
    replaceable = sorted((task for task in old if task.live), key=lambda task: task.staged_at)
    surplus = max(0, len(replaceable) - max(0, needed - healthy))
    launched = [task for task in new if task.live]
    launch = max(0, min(instances - len(launched), room - len(tasks)))
    excess = sorted(launched, key=lambda task: task.staged_at)[instances:]
    done = not old and healthy == instances == len(new)
    return Moves(launch, (*replaceable[:surplus], *excess), done)
