"""Why containers do not start or do not keep running on some hosts."""

from __future__ import annotations

from runbook.cluster.causes import Area
from runbook.cluster.causes.diagnosis import confirmed_causes
from runbook.engine.hosts import Hosts
from runbook.site import Site
from runbook.views.findings import Findings


def explain(site: Site, hosts: Hosts) -> Findings:
    """Return the troubles of these hosts and of their Docker. Raises nothing."""
    names = [host.name for host in hosts]
    return confirmed_causes(site, hosts, (Area.HOST, Area.DOCKER), names).findings("Docker")
