"""Whether the tasks of planned deployments fit on the slaves.

Sources: Marathon's 'Application Deployments' (`minimumHealthCapacity`); `TaskReplaceActor.scala` of 1.1.1 and 1.8.222.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property

from runbook._util.wording import first
from runbook.errors import ServiceError
from runbook.services.marathon.apps.capacity import AppPlacement, ClusterCapacity
from runbook.services.marathon.model import AnyApp, MarathonApp


@dataclass(frozen=True)
class DeploymentFit:
    """What the slaves lack for a deployment, or else what is unknown. Both are empty if it fits."""

    lacks: str = ""
    doubt: str = ""

    def __str__(self) -> str:
        if self.lacks:
            return f"DOES NOT FIT: {self.lacks}"
        return f"unknown whether it fits: {self.doubt}" if self.doubt else "fits"


class Room:
    """The free resources of the slaves. Each deployment takes its share, so that a later one finds what is left.

    `slaves` is called once, when it is first needed.
    """

    def __init__(self, slaves: Callable[[], ClusterCapacity]) -> None:
        self._ask = slaves

    def take(self, desired: AnyApp, current: AnyApp | None = None, *, restarts: bool = True) -> DeploymentFit:
        """Count the tasks that a deployment starts as used in this forecast, and return whether they fit.

        `current` is the app with its tasks, if it exists. `restarts`: they are replaced.
        """
        if (capacity := self._capacity) is None:
            return DeploymentFit(doubt="Mesos does not answer")
        app, old = MarathonApp.of(desired), MarathonApp.of(current or {})
        tasks, doubt = old.instance_tasks, ""
        if restarts and tasks:
            # No old task may end before a new one runs, except for a task on a persistent volume.
            overlaps = math.ceil(app.upgrade.minimum_health * app.instances) >= len(tasks) and not app.is_resident
            if overlaps and (placement := capacity.place(app, ())).best is None:
                return DeploymentFit(f"no room for a new task beside the old ones ({_describe_shortages(placement)})")
            capacity.release(old)
            tasks = []
        while len(tasks) < app.instances:
            placement = capacity.place(app, tasks)
            if placement.best is None:
                return DeploymentFit(
                    f"room for {len(tasks)} of {app.instances} instances ({_describe_shortages(placement)})"
                )
            doubt = doubt or placement.best.reason
            tasks.append(capacity.take(app, placement.best))
        return DeploymentFit(doubt=doubt)

    @cached_property
    def _capacity(self) -> ClusterCapacity | None:
        """The slaves, asked once; None if Mesos does not answer. `take` changes what is in use in them."""
        try:
            return self._ask()
        except ServiceError:
            return None


def _describe_shortages(placement: AppPlacement) -> str:
    return first([f"{fit.slave.hostname}: {fit.reason}" for fit in placement.slaves], 3) or "no slave is registered"
