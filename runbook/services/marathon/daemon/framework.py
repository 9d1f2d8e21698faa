"""What the leading master makes of Marathon's framework. `status`, `verify` and the rules all judge it here."""

from __future__ import annotations

from enum import Enum, auto

from runbook.services.mesos.model import ClusterState


class FrameworkStanding(Enum):
    """The state of a framework in Mesos. Only an active one can start tasks."""

    ACTIVE = auto()
    DISCONNECTED = auto()
    REMOVED = auto()
    UNLISTED = auto()

    @classmethod
    def of(cls, framework_id: str | None, leader: ClusterState) -> FrameworkStanding:
        """Judge the framework with the id that Marathon reports."""
        entry = leader.framework(framework_id)
        if entry and entry.active:
            return cls.ACTIVE
        if any(framework.id == framework_id for framework in leader.completed_frameworks):
            return cls.REMOVED
        return cls.DISCONNECTED if entry else cls.UNLISTED
