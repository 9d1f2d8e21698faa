"""The old addresses of an app with their successors, and the replacements that follow from them.

Sources: Mesos-DNS' `docs/docs/naming.md`; DC/OS, "Using Virtual IP Addresses". Marathon is taken to be registered
under its default name.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from runbook.export import mentions
from runbook.export.causes import NEW_ADDRESS
from runbook.export.model import AppPort, VirtualAddress
from runbook.export.plan import AddressChange, ExportPlan, PlannedApp

_BALANCER = "LOAD-BALANCER"
_TASK_DOMAINS = re.compile(
    r"\.marathon\.(?:mesos|slave\.mesos|(?:agentip|autoip|containerip)\.dcos\.thisdcos\.directory)$"
)


def note(app: PlannedApp, kind: str, old: str, new: str) -> None:
    """Add a row to the addresses of an app that is written, once."""
    change = AddressChange(kind, old, new)
    if app.is_written and change not in app.addresses:
        app.addresses.append(change)


def note_ports(app: PlannedApp, host: str, offered: Sequence[tuple[AppPort, int]]) -> None:
    """Add the names and ports of an app. Other apps now reach each `offered` port at `host`, under the given number."""
    name = _dns_name(app)
    if offered:
        note(app, "Mesos-DNS name", name, host)
    for port, number in offered:
        new, service = f"{host}:{number}", app.balancing.number_of(port)
        if port.old_number:
            note(app, "Mesos-DNS name", f"{name}:{port.old_number}", new)
        if port.old_number and port.is_published:
            for slave in app.data_hosts or ["SLAVE"]:
                note(app, "host port", f"{slave}:{port.old_number}", new)
        if service:
            note(app, "service port", f"{_BALANCER}:{service}", new)
        if not service and not port.old_number:
            note(app, "random port", f"{name}:$PORT{app.workload.ports.index(port)}", new)
        if port.of_host and port.service not in (0, port.number):
            note(app, "renumbered port", f"declared as {port.service}", f"the program listens on {port.number}")
            if port.is_assigned:
                reason = f"port {port.service} becomes {port.number} for the program; clients use {new}"
                port.at.approximated(reason, "decide `ports` for another number", NEW_ADDRESS)


def note_virtual(app: PlannedApp, address: VirtualAddress, new: str) -> None:
    """Add a virtual address of DC/OS. `new` is empty if it has no successor."""
    note(app, "virtual address", f"{address.host}:{address.number}", new)
    if new:
        address.at.approximated(f"the address becomes {new}", "change it in the clients", NEW_ADDRESS)


def proposals(plan: ExportPlan) -> dict[str, str]:
    """Return a replacement for each old address that an app names, and whose successor the writer has written.

    Each is right for all apps. A name without a port is proposed only if all ports behind it keep their numbers.
    """
    successors = _successors(plan)
    proposed, unresolved = {}, set()
    for client in plan.apps:
        texts = [text.value for text in client.workload.texts if not text.is_secret]
        for host, port in mentions.old_addresses(" ".join(texts), plan.old_hosts):
            candidates = successors.get(_canonical(host, port), {})
            usable = [new for new, server in candidates.items() if _resolves(client, server, new)]
            if len(usable) == len(candidates) == 1:
                proposed[host + port] = usable[0]
            else:
                unresolved |= {host, host + port}
    return {old: proposed[old] for old in sorted(proposed.keys() - unresolved)}


def _successors(plan: ExportPlan) -> dict[str, dict[str, PlannedApp]]:
    """Return the new addresses for each old one, each with its app. An empty one stands for none."""
    successors: dict[str, dict[str, PlannedApp]] = {}
    for app in plan.apps:
        for change in app.addresses:
            old_host, colon, old_port = change.old.lower().partition(":")
            new_host, _, new_port = change.new.partition(":")
            if not colon or change.kind == "published port":
                continue
            successors.setdefault(change.old.lower(), {})[change.new] = app
            if change.kind in ("Mesos-DNS name", "virtual address"):
                successors.setdefault(old_host, {})[new_host if old_port == new_port else ""] = app
    return successors


def _resolves(client: PlannedApp, server: PlannedApp, address: str) -> bool:
    if not address or (client.namespace and not server.namespace):
        return False
    return client.has_service_names and server.has_service_names


def _canonical(host: str, port: str) -> str:
    """Return an address as the table has it, in lower case."""
    if host.startswith("marathon-lb") and port:
        return _BALANCER.lower() + port
    task, is_task = _TASK_DOMAINS.subn("", host.lower())
    return f"{task.replace('.', '-')}.marathon.mesos{port}" if is_task else task + port


def _dns_name(app: PlannedApp) -> str:
    """Marathon names a task by the parts of its id in reverse, and Mesos-DNS turns the dots into hyphens."""
    task = "-".join(reversed(app.item.id[1:].split("/"))).replace(".", "-")
    return f"{task}.marathon.mesos"
