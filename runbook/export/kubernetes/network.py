"""Services and Ingresses, from ports and from the labels of marathon-lb, Traefik 1 and DC/OS' virtual addresses.

Sources: marathon-lb's `Longhelp.md`; Traefik 1.7, "Marathon Provider"; DC/OS, "Load Balancing and Virtual IPs".
"""

from __future__ import annotations

import re
from typing import Any

from runbook.export import addresses
from runbook.export.causes import (
    ADDRESS,
    BALANCER,
    EXPOSURE,
)
from runbook.export.decisions import Decisions
from runbook.export.ledger import Cause, Harm
from runbook.export.model import AppPort, VirtualAddress
from runbook.export.plan import PlannedApp, dns_label, unused
from runbook.export.reading.balancers import Frontend

Json = dict[str, Any]

LABEL = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?")
"""A label's value, or its name without a prefix."""

HELD_BACK = Cause("ingress", "An Ingress is held back, because it could make the app public", Harm.OUTAGE)

_Services = dict[str, dict[tuple[int, str], AppPort]]


def selector(app: PlannedApp) -> dict[str, str]:
    """Return the labels that select the pods of an app."""
    return {"app.kubernetes.io/name": app.name}


def metadata(app: PlannedApp) -> Json:
    """Return the name, the namespace and the recommended labels."""
    group, slash, _ = app.item.id[1:].partition("/")
    labels = {**selector(app), "app.kubernetes.io/part-of": dns_label(group) if slash else None}
    return {"name": app.name, "namespace": app.namespace, "labels": labels}


def objects(app: PlannedApp, decisions: Decisions, taken: set[str]) -> list[Json]:
    """Return the Services and the Ingress of an app. `taken` has the names of all Services in its namespace."""
    services: _Services = {}
    offered = []
    for port in app.workload.offered_ports:
        number = _number(app, port)
        if _offer(services.setdefault(app.name, {}), number, port):
            offered.append((port, number))
        else:
            port.at.refused(
                f"another port of the app has the number {number} in the Service", "add it by hand", ADDRESS
            )
    addresses.note_ports(app, _host(app, app.name), offered)
    for port in app.workload.offered_ports:
        for address in port.virtual:
            _add_virtual_address(app, address, port, services, taken)
    _report_reach(app)
    result = [_service(app, name, ports) for name, ports in services.items()]
    ports = [port for port, _ in offered]
    rules = [rule for front in app.balancing.frontends if front.port in ports for rule in _rules(app, front)]
    if rules:
        spec = {"ingressClassName": decisions.ingress_class, "rules": rules}
        result.append(
            {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata(app), "spec": spec}
        )
    return result


def _number(app: PlannedApp, port: AppPort) -> int:
    return app.balancing.number_of(port) or port.number


def _host(app: PlannedApp, service: str) -> str:
    return f"{service}.{app.namespace}" if app.namespace else service


def _offer(ports: dict[tuple[int, str], AppPort], number: int, port: AppPort) -> bool:
    """Add a port to those of a Service. Return False if its number leads to another port already."""
    return all(ports.setdefault((number, protocol), port).number == port.number for protocol in port.protocols)


def _rules(app: PlannedApp, front: Frontend) -> list[Json]:
    """Return the rules of the Ingress for a port. Without a decision, only a port that was public gets any."""
    decided = app.decided.ingress
    is_written = not (front.doubt or front.guards) if decided is None else decided
    for host, path in front.routes:
        route = host + path.rstrip("/")
        addresses.note(app, "virtual host", route, f"{route} at the ingress controller" if is_written else "")
    if not front.routes or decided is False:
        return []
    if front.doubt and not is_written:
        reason = f"{front.doubt}; the Ingress is held back, because it may make the app public"
        front.at.approximated(reason, "check who can reach `ingress_class`, and decide `ingress`", HELD_BACK)
    for at in front.guards:
        if is_written:
            reason = "the Ingress lacks this setting, and makes the app public without it"
            at.refused(reason, "add it in an overlay before you apply the files", EXPOSURE)
        else:
            reason = "the Ingress is held back: it would make the app public without this setting"
            at.refused(reason, "prepare the setting in an overlay, and decide `ingress`", HELD_BACK)
    backend = {"service": {"name": app.name, "port": {"number": _number(app, front.port)}}}
    return [
        {"host": host, "http": {"paths": [{"path": path, "pathType": "Prefix", "backend": backend}]}}
        for host, path in (front.routes if is_written else ())
    ]


def _add_virtual_address(
    app: PlannedApp, address: VirtualAddress, port: AppPort, services: _Services, taken: set[str]
) -> None:
    name = dns_label(address.name) if address.name else app.name
    if name in app.all_names:
        name = app.name
    is_foreign = name in taken and name not in services
    if is_foreign or not _offer(services.setdefault(name, {}), address.number, port):
        reason = f"the Service {name}, or its port {address.number}, leads elsewhere"
        address.at.refused(reason, "write the Service by hand", ADDRESS)
        addresses.note_virtual(app, address, "")
    else:
        taken.add(name)
        addresses.note_virtual(app, address, f"{_host(app, name)}:{address.number}")


def _report_reach(app: PlannedApp) -> None:
    """Remark on all that changes who reaches the app, except the rules of the Ingress."""
    workload, decided = app.workload, app.decided
    if workload.is_isolated:
        reason = "the container had no network, and a pod has one"
        workload.on_host_network.at.refused(reason, "deny its traffic with a NetworkPolicy", EXPOSURE)
    for at in app.balancing.unusable if decided.ingress is not False else ():
        reason = "the labels name no host, path and listening port that an Ingress can have"
        at.refused(reason, "write the Ingress by hand, or decide `ingress: false`", BALANCER)
    for front in app.balancing.frontends:
        if not front.routes and not decided.service_type:
            reason = f"the load balancer offered port {_number(app, front.port)}; now only the cluster reaches it"
            front.at.approximated(reason, "decide the app's `service_type`", BALANCER)
        for at in front.tuning if front.routes else (*front.tuning, *front.guards):
            at.refused("a setting of the load balancer that is not exported", "set it in its successor", BALANCER)
    for port in workload.offered_ports:
        if decided.service_type in ("NodePort", "LoadBalancer") and app.balancing.is_restricted(port):
            reason = f"the load balancer restricted this port; a Service of the type {decided.service_type} does not"
            port.at.approximated(reason, "restrict or remove the port in an overlay", EXPOSURE)
        if decided.host_network and port.is_assigned:
            reason = f"all instances need port {port.number} of their node, also old and new ones during an upgrade"
            port.at.approximated(reason, "provide more nodes than instances, or remove `host_network`", ADDRESS)


def _service(app: PlannedApp, name: str, ports: dict[tuple[int, str], AppPort]) -> Json:
    names: set[str] = set()
    entries = [
        {
            "name": unused(dns_label(port.name or f"{protocol}-{number}"), names),
            "port": number,
            "targetPort": port.number,
            "protocol": protocol.upper(),
        }
        for (number, protocol), port in ports.items()
    ]
    spec = {"type": app.decided.service_type if name == app.name else None, "selector": selector(app), "ports": entries}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {**metadata(app), "name": name}, "spec": spec}
