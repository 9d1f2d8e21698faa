"""The ports and names by which a service of Compose is reached."""

from __future__ import annotations

from typing import Any

from runbook.export import addresses, mentions
from runbook.export.causes import ADDRESS, BALANCER, NEW_ADDRESS
from runbook.export.model import AppPort, OfInstance
from runbook.export.plan import PlannedApp, dns_label

Json = dict[str, Any]

_NODE = "host.docker.internal"
_HOST = "DOCKER-HOST"


def settings(app: PlannedApp, published: set[tuple[int, str]]) -> Json:
    """Return the network settings of an app's service. All apps share `published`, the taken ports of the host."""
    _report_balancer(app)
    if app.on_host_network:
        _share_host(app, published)
        return {"network_mode": "host"}
    if app.workload.is_isolated:
        return {"network_mode": "none"}
    offered = app.workload.offered_ports
    addresses.note_ports(app, app.name, [(port, port.number) for port in offered])
    ports = [entry for port in offered if port.is_published for entry in _publish(app, port, published)]
    aliases = _aliases(app)
    return {
        "ports": list(dict.fromkeys(ports)) or None,
        "networks": {"default": {"aliases": aliases}} if aliases else None,
    }


def host(app: PlannedApp, value: OfInstance = OfInstance.ADDRESS) -> str:
    """Return the address of an instance, or of its node. On the host's network Docker resolves no service."""
    if app.decided.host_network:
        return "127.0.0.1"
    return _NODE if value is OfInstance.NODE else app.name


def extra_hosts(app: PlannedApp) -> list[str]:
    """Return the entries of /etc/hosts that the values of `host` need."""
    values = [variable.value for container in app.workload.containers for variable in container.environment.values()]
    return [f"{_NODE}:host-gateway"] if OfInstance.NODE in values else []


def _publish(app: PlannedApp, port: AppPort, published: set[tuple[int, str]]) -> list[str]:
    """Publish a port at its fixed number or its service port; else at a random one, as Mesos did."""
    service = 0 if app.balancing.is_restricted(port) else port.service
    old = port.old_number or service
    is_kept = bool(old) and _claim(app, port, old, published)
    if old:
        addresses.note(app, "published port", f"port {old}", f"{_HOST}:{old}" if is_kept else "")
    if old and not is_kept:
        reason = f"only one container can have port {old} of the host; a random one is published"
        # Marathon gives every app service ports. Only a load balancer opened them, and that has its own remark.
        port.at.approximated(reason, "put a proxy in front", ADDRESS if port.old_number else NEW_ADDRESS)
    prefix = f"{old}:" if is_kept else ""
    return [f"{prefix}{port.number}/{protocol}" for protocol in port.protocols]


def _claim(app: PlannedApp, port: AppPort, number: int, published: set[tuple[int, str]]) -> bool:
    claimed = {(number, protocol) for protocol in port.protocols}
    if app.workload.instances.value > 1 or not published.isdisjoint(claimed):
        return False
    published |= claimed
    return True


def _share_host(app: PlannedApp, published: set[tuple[int, str]]) -> None:
    app.has_service_names = False
    offered = app.workload.offered_ports
    addresses.note_ports(app, _HOST, [(port, port.number) for port in offered])
    for port in offered:
        if not _claim(app, port, port.number, published):
            reason = f"another instance or app also needs port {port.number} of the host; only one of them starts"
            port.at.approximated(reason, "run one instance, decide other `ports`, or remove `host_network`", ADDRESS)
        for address in port.virtual:
            addresses.note_virtual(app, address, f"{_HOST}:{port.number}")
    for text in app.workload.texts:
        if mentions.uses(text.value, "HOST") and not text.is_check:
            reason = "$HOST is 127.0.0.1, which other hosts and containers cannot use"
            hint = "if the app listens on it or announces it, `replace` it by the address of the host"
            text.at.approximated(reason, hint, ADDRESS)


def _aliases(app: PlannedApp) -> list[str]:
    aliases = set()
    for port in app.workload.offered_ports:
        for address in port.virtual:
            name = dns_label(address.name) if address.name else app.name
            if name in app.all_names:  # an alias with the name of another service would take half of its requests
                name = app.name
            aliases.add(name)
            addresses.note_virtual(app, address, f"{name}:{port.number}")
    return sorted(aliases - {app.name})


def _report_balancer(app: PlannedApp) -> None:
    """Make one remark for all labels: nothing reads any of them."""
    frontends = app.balancing.frontends
    for front in frontends:
        for name, path in front.routes:
            addresses.note(app, "virtual host", name + path.rstrip("/"), "")
    guards = ", ".join(at.name for front in frontends for at in front.guards)
    hint = f"put a proxy in front, with the restrictions of {guards}" if guards else "put a proxy in front"
    for at in [*(front.at for front in frontends), *app.balancing.unusable][:1]:
        at.approximated("no load balancer reads the labels of the app", hint, BALANCER)
