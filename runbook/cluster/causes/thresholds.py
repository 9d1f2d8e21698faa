"""The thresholds of the check. Each is a parameter of the notebook with the same name and default."""

from collections.abc import Mapping
from typing import Any

from runbook.site.arguments import NotNegative, OperationArguments, OptionalStore, validated


class Thresholds(OperationArguments):
    """The values at which the check reports a finding. Units are in the names."""

    disk_percent: NotNegative = 90
    """Used part of a filesystem, or of its inodes."""
    disk_days: NotNegative = 14
    """Days until a filesystem is full, at its growth rate since the last check."""
    log_gb_per_day: NotNegative = 1
    """Growth of a log directory."""
    clock_seconds: NotNegative = 1
    """Offset of a host's clock from this machine's."""
    certificate_days: NotNegative = 30
    """Days until a certificate expires."""
    znode_warning_kb: NotNegative = 400
    """Size of a znode of Marathon that is a warning."""
    znode_problem_kb: NotNegative = 900
    """Size of a znode of Marathon that is a problem; ZooKeeper refuses more than 1024 kB (jute.maxbuffer)."""
    znodes: NotNegative = 100_000
    """Number of all znodes: a member loads them when it starts."""
    ephemeral_znodes: NotNegative = 5_000
    """Number of ephemeral znodes."""
    connections_per_client: NotNegative = 48
    """Connections of one address to one member; ZooKeeper refuses more than 60 (maxClientCnxns)."""
    capacity_percent: NotNegative = 100
    """Used part of what is left if the largest slave is lost."""
    task_failures: NotNegative = 5
    """Failed tasks of an app within task_hours."""
    task_hours: NotNegative = 24
    """Hours in which failed tasks are counted."""
    deployment_minutes: NotNegative = 30
    """Age of a deployment of Marathon."""
    baseline_hours: NotNegative = 1
    """Minimum age of the earlier check with which numbers are compared."""
    backups: OptionalStore = ""
    """The directory of the backups; by default, `backups.store` of the site. Without both, they are not examined."""
    backup_hours: NotNegative = 26
    """Age of the last whole backup of each part."""
    proof_days: NotNegative = 31
    """Age of the last proved restore."""

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> Thresholds:
        """Return the thresholds with these values. Raises ParameterError unless all are numbers of at least 0."""
        return validated(cls, values)


def share_of(value: float, limit: float) -> float:
    """Return a value as a fraction of its limit. A limit of 0 is always reached."""
    return value / limit if limit > 0 else 1.0
