"""The ports and names by which a service of Compose is reached."""

from __future__ import annotations

import re
from typing import Any

from runbook.export.ledger import Need
from runbook.export.plan import VIP, PlannedApp, dns_label

Json = dict[str, Any]


def settings(app: PlannedApp, published: set[tuple[int, str]]) -> Json:
    """Publish each port at its fixed number or its service port; else at a random one, as Mesos did."""
    on_host_network, ports, aliases = app.on_host_network, dict[str, None](), dict[str, None]()
    for port in app.workload.ports:
        wanted = port.on_host or port.service
        claimed = {(wanted, protocol) for protocol in port.protocols} if wanted else set()
        if wanted and (app.workload.instances.value > 1 or not published.isdisjoint(claimed)):
            reason = f"only one container can have port {wanted} of the host; a random one is published"
            port.at.approximated(reason, "put a proxy in front", Need.REVIEW)
            wanted = 0
        published |= claimed if wanted else set()
        ports |= {f"{f'{wanted}:' if wanted else ''}{port.number}/{protocol}": None for protocol in port.protocols}
        port.at.mapped("ports")
        for name, label in port.labels.items():
            address = label.value.rpartition(":")[0]
            if VIP.fullmatch(name) and not re.fullmatch("[0-9.]*", address) and not on_host_network:
                aliases[alias := dns_label(address)] = None
                label.at.approximated(f"the address becomes {alias}:{port.number}", "change it in the clients")
            else:
                label.at.refused("a port has no labels and no address", "use the name of the service")
    for name, label in app.workload.labels.items():
        if name.startswith("HAPROXY_"):
            label.at.approximated("no load balancer reads the label", "put a proxy in front", Need.REVIEW)
    if on_host_network:
        return {"network_mode": "host"}
    return {"ports": list(ports) or None, "networks": {"default": {"aliases": list(aliases)}} if aliases else None}


def host(app: PlannedApp) -> str:
    """Return the value of $HOST."""
    return app.name
