"""Measure the numbers that a check stores in its record, as the baseline of later checks."""

from typing import Any

from runbook._util.concurrency import run_concurrently
from runbook.cluster.causes import ExaminedCluster
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.system import BOOT_ID
from runbook.services.platform.rules.disks import INODES, SPACE, log_sizes, used_disks
from runbook.services.platform.rules.new_errors import STORED, collect_fingerprints


def measured(cluster: ExaminedCluster) -> dict[str, Any]:
    """Return the numbers in the form that `Baseline` reads.

    For each host that answered: `boot`, the id of its last start; `disk`, used kB, and `inodes`, used inodes, by mount
    point; `logs`, kB by directory; `errors`, the fingerprints of logged errors by area.
    """
    names = [host.name for host in cluster.site.hosts]
    numbers = run_concurrently(lambda name: _measure_host(cluster, cluster.host(name)), names)
    return {"time": cluster.time, "hosts": {name: host for name, host in zip(names, numbers, strict=True) if host}}


def _measure_host(cluster: ExaminedCluster, host: HostFacts) -> dict[str, Any] | None:
    """Return a host's boot id, disk usage, log sizes and error fingerprints; None if the host cannot be read."""
    try:
        boot, disks, logs = host.need(BOOT_ID).text.strip(), used_disks(cluster, host), log_sizes(cluster, host)
    except RunbookError:  # the findings have the reason
        return None
    used = {item.name: {disk.space.mount: disk.usage(item)[0] for disk in disks} for item in (SPACE, INODES)}
    return {"boot": boot, **used, "logs": logs, STORED: collect_fingerprints(cluster, host)}
