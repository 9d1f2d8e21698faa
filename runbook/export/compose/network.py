"""Give each app its Compose name, aliases and published ports.

A *way* is one old host and port at which clients reached an app (`reach.py`).
"""

from runbook.export import mentions
from runbook.export.addresses import AddressBook
from runbook.export.causes import ADDRESS, BALANCER, NEW_ADDRESS
from runbook.export.model import AppPort, OfInstance
from runbook.export.plan import ExportPlan, PlannedApp, dns_label
from runbook.export.reach import AddressChange, Audience, NewDestination
from runbook.export.yaml_text import Json

_NODE = "host.docker.internal"
_HOST = "DOCKER-HOST"


def lead(plan: ExportPlan) -> list[str]:
    """Store each app's new addresses and kept names in `reach`. Return /etc/hosts entries for those on Marathon."""
    for app in plan.apps:
        app.has_service_names = not app.decided.host_network or app.stays
        if app.is_written and not app.workload.is_isolated:
            _assign_service_addresses(app)
        elif app.reach.stable:
            destination = app.reach.destinations[app.name] = NewDestination(app.name)
            for way in app.reach.ways:
                if way.port in app.reach.stable.numbers:
                    way.lead_to(destination, app.reach.stable.numbers[way.port])
    book, entries = AddressBook(plan), []
    for app in plan.apps:
        if app.has_service_names:
            app.reach.kept_names = book.names_to_keep(app)
        for address in app.reach.stable.hosts if app.reach.stable else ():
            entries += [f"{name}:{address}" for name in (app.name, *app.reach.kept_names)]
    return entries


def _assign_service_addresses(app: PlannedApp) -> None:
    """Point each way of an app to its service name or an alias, and to the port on which the container listens."""
    for way in app.reach.ways:
        name = app.name if app.has_service_names else _HOST
        if way.virtual and way.virtual.name and app.has_service_names:
            alias = dns_label(way.virtual.name)
            if alias not in app.all_names:  # with the name of another service, it would take half of its requests
                name = alias
        destination = app.reach.destinations.setdefault(name, NewDestination(name, is_direct=True))
        way.lead_to(destination, way.port.number if way.port else 0)


def settings(app: PlannedApp, published: set[tuple[int, str]]) -> Json:
    """Return the network settings of an app's service. Add its host ports to `published`, and remarks to its ledger."""
    _report_balancer(app)
    if app.on_host_network:
        _claim_ports_on_host_network(app, published)
        return {"network_mode": "host"}
    if app.workload.is_isolated:
        return {"network_mode": "none"}
    offered = app.workload.offered_ports
    ports = [entry for port in offered if port.is_published for entry in _publish_port(app, port, published)]
    aliases = sorted({*app.reach.destinations, *app.reach.kept_names} - {app.name})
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


def _publish_port(app: PlannedApp, port: AppPort, published: set[tuple[int, str]]) -> list[str]:
    """Return the `ports` entries for a port, and add its number to `published`. Record any change for the report.

    It keeps its fixed number or its service port if that is free, and otherwise gets a random one, as under Mesos.
    """
    service = 0 if app.balancing.is_restricted(port) else port.service
    old = port.old_number or service
    is_kept = bool(old) and _claim_host_port(app, port, old, published)
    if old and not app.stays:
        new = f"{_HOST}:{old}" if is_kept else ""
        app.reach.further.append(AddressChange("published port", f"port {old}", new, Audience.HOSTS.value))
    if old and not is_kept:
        reason = f"only one container can have port {old} of the host; a random one is published"
        # Marathon gives every app service ports. Only a load balancer opened them, and that has its own remark.
        port.at.approximated(reason, "put a proxy in front", ADDRESS if port.old_number else NEW_ADDRESS)
    prefix = f"{old}:" if is_kept else ""
    return [f"{prefix}{port.number}/{protocol}" for protocol in port.protocols]


def _claim_host_port(app: PlannedApp, port: AppPort, number: int, published: set[tuple[int, str]]) -> bool:
    """Add a host port to `published` and return True, unless it is taken or the app has several instances."""
    claimed = {(number, protocol) for protocol in port.protocols}
    if app.workload.instances.value > 1 or not published.isdisjoint(claimed):
        return False
    published |= claimed
    return True


def _claim_ports_on_host_network(app: PlannedApp, published: set[tuple[int, str]]) -> None:
    """Add the ports of an app on the host's network to `published`. Add remarks on conflicts, and on uses of $HOST."""
    for port in app.workload.offered_ports:
        if not _claim_host_port(app, port, port.number, published):
            reason = f"another instance or app also needs port {port.number} of the host; only one of them starts"
            port.at.approximated(reason, "run one instance, decide other `ports`, or remove `host_network`", ADDRESS)
    for text in app.workload.texts:
        if mentions.uses(text.value, "HOST") and not text.is_check:
            reason = "$HOST is 127.0.0.1, which other hosts and containers cannot use"
            hint = "if the app listens on it or announces it, `replace` it by the address of the host"
            text.at.approximated(reason, hint, ADDRESS)


def _report_balancer(app: PlannedApp) -> None:
    """Add one remark for all load balancer labels of an app: under Compose nothing reads them."""
    frontends = app.balancing.frontends
    guards = ", ".join(at.name for front in frontends for at in front.protections)
    hint = f"put a proxy in front, with the restrictions of {guards}" if guards else "put a proxy in front"
    for at in [*(front.at for front in frontends), *app.balancing.unusable][:1]:
        at.approximated("no load balancer reads the labels of the app", hint, BALANCER)
