"""Move the tasks of an app off a slave without reducing the number of its healthy tasks.

Marathon below 1.6 ignores maintenance windows, and a new constraint would restart all tasks of the app. So the app is
scaled up until enough tasks run elsewhere; then those on the slave are killed with `scale=true`.
"""

from __future__ import annotations

from dataclasses import dataclass

from runbook.errors import StepFailed
from runbook.remote.step import Change
from runbook.services.marathon.apps import App
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.deployments import NamedAppStep
from runbook.services.marathon.tables import is_instance
from runbook.wording import plural

ROUNDS = 8
"""Maximum number of scale-up rounds per app. Each task that Marathon places on the draining slave needs one more."""


@dataclass(frozen=True)
class MovedTasks(NamedAppStep[App]):
    """An app with `instances` tasks, of which only those in `staying` (task ids) run on the slave `slave_id`."""

    instances: int
    host: str
    slave_id: str
    staying: frozenset[str] = frozenset()

    @property
    def label(self) -> str:
        return f"tasks of {self.app} on {self.host}"

    def read(self, client: Marathon) -> App:
        return client.app(self.app)

    def plan(self, state: App) -> Change | None:
        if not (tasks := self._leaving(state)):
            return None
        summary = f"scale up, wait for health, then kill {plural(len(tasks), 'task')} and scale to {self.instances}"
        return Change(summary, "".join(f"-{task}\n" for task in tasks))

    def request(self, client: Marathon) -> AppChange:
        self.verify(client, None, None)
        for _ in range(ROUNDS):
            app = self.read(client)
            leaving = self._leaving(app)
            if app["instances"] == self.instances + len(leaving):
                return client.kill_and_scale(self.app, leaving) if leaving else AppChange.unchanged(app)
            self.verify(client, None, client.scale(self.app, self.instances + len(leaving)))
        raise StepFailed(
            f"Marathon placed new tasks of {self.app} on {self.host} in {ROUNDS} rounds; no task was killed",
            "make room on the other slaves and drain again, or undo it with the operation return_slaves",
        )

    def _leaving(self, app: App) -> list[str]:
        tasks = {task["id"] for task in app["tasks"] if is_instance(task) and task["slaveId"] == self.slave_id}
        return sorted(tasks - self.staying)
