"""The capacity of the slaves in a sample of Mesos' state."""

from collections.abc import Mapping
from typing import Any

from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.mesos.model import ClusterState


def capacity_of(state: Mapping[str, Any]) -> ClusterCapacity:
    return ClusterCapacity(ClusterState.of(state).slaves)
