"""The thresholds of the check. Each is a parameter of the notebook with the same name and default."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from runbook.operations.arguments import Validation


@dataclass(frozen=True, kw_only=True)
class Thresholds:
    """The values at which the check reports a finding. Units are in the names."""

    disk_percent: float = 90  # used part of a filesystem, or of its inodes
    disk_days: float = 14  # days until a filesystem is full, at its growth rate since the last check
    log_gb_per_day: float = 1  # growth of a log directory
    clock_seconds: float = 1  # offset of a host's clock from this machine's
    certificate_days: float = 30  # days until a certificate expires
    znode_warning_kb: float = 400  # size of a znode of Marathon; ZooKeeper refuses more than 1024 kB (jute.maxbuffer)
    znode_problem_kb: float = 900
    znodes: float = 100_000  # all znodes: a member loads them when it starts
    ephemeral_znodes: float = 5_000
    connections_per_client: float = 48  # ZooKeeper refuses more than 60 per address and member (maxClientCnxns)
    capacity_percent: float = 100  # used part of what is left if the largest slave is lost
    task_failures: float = 5  # failed tasks of an app within `task_hours`
    task_hours: float = 24
    deployment_minutes: float = 30  # age of a deployment of Marathon
    baseline_hours: float = 1  # minimum age of the earlier check with which numbers are compared

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> Thresholds:
        """Return the thresholds with these values. Raises ParameterError unless all are numbers of at least 0."""
        with Validation() as validation:
            for name, value in values.items():
                if isinstance(value, bool) or not isinstance(value, int | float) or not value >= 0:
                    hint = "write a number, for instance -p znodes=5000"
                    validation.refuse(name, f"{value!r} is not a number of at least 0", hint)
        return cls(**values)


def share_of(value: float, limit: float) -> float:
    """Return a value as a fraction of its limit. A limit of 0 is always reached."""
    return value / limit if limit > 0 else 1.0
