"""What a change of each setting costs. Every restart of a daemon is judged by this table."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum

from runbook.errors import StepFailed
from runbook.remote.engine.step import Change
from runbook.services.common.daemon.settings import SettingChange
from runbook.site.declared import DaemonRole

UNLISTED = "change-setting"
"""The gate before a restart that changes a setting which is not in the table."""

INTERRUPT = "interrupt-tasks"
"""The gate before a change that ends running tasks."""


class Cost(Enum):
    """What the change of a setting costs."""

    RESTART = "a restart"
    TASKS = "the tasks of the host"
    IDENTITY = "the daemon's identity or state"


COSTS: Mapping[DaemonRole, Mapping[str, Cost]] = {
    "zookeeper": {},
    "mesos_master": {},
    "mesos_slave": {},
    "marathon": {},
    "docker": {},
}


def cost_of(role: DaemonRole, name: str) -> Cost | None:
    """Return the cost of changing a setting; None if the table does not have it."""
    return COSTS[role].get(name)


def with_costs(restart: Change, role: DaemonRole, changes: Iterable[SettingChange]) -> Change:
    """Return a restart behind the gates that its changes of settings need. Raises StepFailed for `Cost.IDENTITY`.

    The caller leaves out a change only if a guard of its own has judged it, such as that of the masters' quorum.
    """
    for change in changes:
        match cost_of(role, change.name):
            case Cost.IDENTITY:
                raise StepFailed(f"{change}: this costs {Cost.IDENTITY.value}", "keep the current value")
            case Cost.TASKS:
                restart = restart.with_gate(INTERRUPT, f"{change}: this costs {Cost.TASKS.value}")
            case None:
                restart = restart.with_gate(UNLISTED, f"{change}: the runbook does not know what this costs")
    return restart
