"""Daemons in containers: whether they run, and whether they would be back after a reboot."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from runbook.facts import HostFacts
from runbook.findings import Finding, Severity
from runbook.services.common.daemon.containers import DaemonContainer
from runbook.site import ROLES


def findings(host: HostFacts, containers: Iterable[DaemonContainer]) -> Iterator[Finding]:
    """Yield the findings about the containers of a host's daemons. Raises FactUnknown."""
    for container in containers:
        title = ROLES[container.role].title
        if container.is_stopped or container.is_restarting:
            hint = "read why it ended with `docker logs`; then start it with `docker start`, or with its unit"
            state = "is stopped" if container.is_stopped else "keeps restarting"
            yield Finding(host.name, f"the container of {title} {state}", str(container), hint)
        elif container.details and not container.starts_at_boot(host):
            evidence = (
                f"the container {container.name} has the restart policy {container.details.restart_policy}, and no "
                "enabled unit starts it"
            )
            hint = f"run `docker update --restart always {container.name}`, and enable docker.service"
            yield Finding(host.name, f"a reboot would leave {title} down", evidence, hint, Severity.WARNING)
