"""The state of Marathon's framework at the leading master, for `status`, `verify` and the rules."""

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
        entry = leader.framework(framework_id)
        if entry and entry.active:
            return cls.ACTIVE
        if any(framework.id == framework_id for framework in leader.completed_frameworks):
            return cls.REMOVED
        return cls.DISCONNECTED if entry else cls.UNLISTED
