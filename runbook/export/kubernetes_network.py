"""Services and Ingresses, from ports and from the labels of marathon-lb, Traefik 1 and DC/OS' virtual addresses.

Sources: marathon-lb's `Longhelp.md`; Traefik 1.7, "Marathon Provider"; DC/OS, "Load Balancing and Virtual IPs".
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from runbook.export.decisions import Decisions
from runbook.export.ledger import Need
from runbook.export.model import AppPort, Sourced
from runbook.export.plan import VIP, PlannedApp, dns_label, unused

Json = dict[str, Any]

LABEL = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?")
"""A label's value, or its name without a prefix."""

_HOST = re.compile(r"(?=.{1,253}$)(?![0-9.]+$)(?:\*\.)?[a-z0-9]+(?:(?:\.|-+)[a-z0-9]+)*")
_PATH = re.compile(r"/|(?:/(?!\.\.?(?:/|$))[\w.~-]+)+/?", re.ASCII)
_OF_BALANCER = ("HAPROXY_", "traefik.")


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
    labels = {name: label for name, label in app.workload.labels.items() if name.startswith(_OF_BALANCER)}
    services: dict[str, dict[tuple[int, str], AppPort]] = {}
    rules: list[Json] = []
    for index, port in enumerate(app.workload.ports):
        number = port.service or port.number
        if (label := labels.get(f"HAPROXY_{index}_PORT")) and _port(label.value):
            number = int(labels.pop(f"HAPROXY_{index}_PORT").into("the port of the Service"))
        if not _offer(services.setdefault(app.name, {}), number, port):
            port.at.refused(f"another port of the app has the number {number} in the Service", "add it by hand")
            continue
        port.at.mapped("a port of the container and of the Service")
        backend = {"service": {"name": app.name, "port": {"number": number}}}
        rules += [
            {"host": host, "http": {"paths": [{"path": path, "pathType": "Prefix", "backend": backend}]}}
            for host, path in _routes(labels, index)
        ]
    for port in app.workload.ports:
        for name, label in port.labels.items():
            if VIP.fullmatch(name):
                _add_virtual_address(app, label, port, services, taken)
            else:
                label.at.refused("a port has no labels", "annotate the Service if a program reads it")
    _account_for_rest(app, labels, bool(rules))
    result = [_service(app, name, ports) for name, ports in services.items()]
    if rules:
        spec = {"ingressClassName": decisions.ingress_class, "rules": rules}
        result.append(
            {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata(app), "spec": spec}
        )
    return result


def _port(text: str) -> int:
    return int(text) if re.fullmatch("[0-9]{1,5}", text) and int(text) < 65_536 else 0


def _offer(ports: dict[tuple[int, str], AppPort], number: int, port: AppPort) -> bool:
    """Add a port to those of a Service. Return False if its number leads to another port already."""
    return all(ports.setdefault((number, protocol), port).number == port.number for protocol in port.protocols)


def _routes(labels: dict[str, Sourced[str]], index: int) -> Iterator[tuple[str | None, str]]:
    """Yield the hosts and paths that lead to a port, and remove the labels that were used."""
    host_label, path_label = f"HAPROXY_{index}_VHOST", f"HAPROXY_{index}_PATH"
    hosts, path = _hosts(labels.get(host_label)), labels[path_label].value if path_label in labels else "/"
    if _PATH.fullmatch(path) and (hosts or (path_label in labels and host_label not in labels)):
        for name in labels.keys() & {host_label, path_label}:
            labels.pop(name).at.mapped("a rule of the Ingress")
        yield from ((host, path) for host in hosts) if hosts else [(None, path)]
    chosen, rule = labels.get("traefik.portIndex"), labels.get("traefik.frontend.rule")
    is_chosen = (chosen.value if chosen else "0") == str(index)
    if is_chosen and rule and rule.value.startswith("Host:") and (hosts := _hosts(rule, "Host:")):
        for name in labels.keys() & {"traefik.portIndex", "traefik.frontend.rule"}:
            labels.pop(name).at.mapped("a rule of the Ingress")
        yield from ((host, "/") for host in hosts)


def _hosts(label: Sourced[str] | None, prefix: str = "") -> list[str]:
    names = [name.strip().lower() for name in label.value.removeprefix(prefix).split(",")] if label else []
    return names if all(map(_HOST.fullmatch, names)) else []


def _add_virtual_address(
    app: PlannedApp,
    label: Sourced[str],
    port: AppPort,
    services: dict[str, dict[tuple[int, str], AppPort]],
    taken: set[str],
) -> None:
    address, _, number = label.value.rpartition(":")
    is_named = not re.fullmatch(r"[0-9.]*", address)
    name = dns_label(address) if is_named else app.name
    if not _port(number) or (name in taken and name not in services):
        label.at.refused("not NAME:PORT, or another app has a Service of this name", "write the Service by hand")
    elif not _offer(services.setdefault(name, {}), int(number), port):
        label.at.refused(f"port {number} of the Service {name} is taken", "write the Service by hand")
    else:
        taken.add(name)
        label.at.approximated(f"the address becomes {name}:{number}", "change it in the clients")


def _account_for_rest(app: PlannedApp, labels: dict[str, Sourced[str]], has_ingress: bool) -> None:
    for name, label in labels.items():
        if name != "HAPROXY_GROUP":
            label.at.refused("a setting of the load balancer; only an annotation remains", "configure the ingress")
        elif has_ingress and label.value != "external":
            reason = "only the load balancers of this group served the app; the class of the Ingress may be public"
            label.at.approximated(reason, "check who can reach it, and set its class in an overlay", Need.REVIEW)
        elif has_ingress or app.decided.service_type:
            label.at.mapped("the Ingress, or the type of the Service")
        else:
            reason = "the load balancer offered the service ports; the Service is reachable only inside the cluster"
            label.at.approximated(reason, "decide the app's `service_type`", Need.REVIEW)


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
