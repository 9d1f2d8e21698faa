"""Whether a restart of Docker has killed a container. Its exit status is then 137, as after a lack of memory."""

from dataclasses import replace
from datetime import datetime

from runbook.cluster.causes import ExaminedCluster
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.system import Clock
from runbook.services.common.rules.daemon import DockerOnHost
from runbook.views.findings import Finding

NEAR = 60.0
"""Seconds around the start of Docker. A daemon that stops kills containers before it; after a crash, the next does."""


def with_restart(cluster: ExaminedCluster, host: HostFacts, finding: Finding, ended: str) -> Finding:
    """Return `finding`; if Docker started within `NEAR` s of `ended` (ISO time), a copy that blames its restart."""
    try:
        process = DockerOnHost(cluster, host).process
        clock = host.need(Clock())
    except RunbookError:
        return finding
    if process is None or not ended:
        return finding
    distance = abs(clock.time_of(process.started) - datetime.fromisoformat(ended).timestamp())
    if distance > NEAR:
        return finding
    return replace(
        finding,
        evidence=f"{finding.evidence}; Docker started within {distance:.0f} s of that",
        hint=f"probably the restart of Docker on {host.name} killed it, and Marathon replaces it. If no one restarted "
        "Docker, read its log",
    )
