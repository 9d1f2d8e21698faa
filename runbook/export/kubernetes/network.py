"""Build the Services of an app, and map each *way* (an old host and port, see `reach.py`) to one of them.

Source: kubernetes/api (`core/v1`, `discovery/v1`).

| Service | has |
| --- | --- |
| NAME | every port, under its service port and its old fixed numbers |
| NAME-tasks | the address of each pod, where the old name listed several tasks or led to all ports |
| NAME-public | the ports that `service_type` publishes, if these are fewer |
| the name of a virtual address | its ports |
"""

import re

from runbook.export import mentions, reach
from runbook.export.causes import ADDRESS, BALANCER, EXPOSURE
from runbook.export.decisions import Decisions
from runbook.export.model import AppPort
from runbook.export.plan import PlannedApp, dns_label, unused
from runbook.export.reach import AddressChange, Audience, NewDestination, Via, Way
from runbook.export.yaml_text import Json

LABEL = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?")
"""A label's value, or its name without a prefix."""

_API_SERVER = "kubernetes"
_Ports = dict[tuple[int, str], AppPort]


def selector(app: PlannedApp) -> dict[str, str]:
    """Return the labels that select the pods of an app."""
    return {"app.kubernetes.io/name": app.name}


def metadata(app: PlannedApp) -> Json:
    group, slash, _ = app.item.id[1:].partition("/")
    labels = {**selector(app), "app.kubernetes.io/part-of": dns_label(group) if slash else None}
    return {"name": app.name, "namespace": app.namespace, "labels": labels}


def objects(app: PlannedApp, decisions: Decisions, taken: set[str]) -> list[Json]:
    """Return an app's Services, and add their names to `taken`, its new addresses to `app.reach`, and remarks."""
    _assign_destinations(app, taken)
    _report_pod_network(app)
    if _API_SERVER in app.reach.destinations and app.namespace in (None, "default"):
        reason = f"in the namespace default, the Service {_API_SERVER} would replace that of the API server"
        app.workload.id.at.approximated(reason, "decide another `namespace`", ADDRESS)
    published = _select_published_ports(app, decisions)
    if not app.is_written:
        app.reach.keep_only(list(app.reach.stable.numbers) if app.reach.stable else [])
    main, result = app.reach.destinations.get(app.name), []
    public = {key: port for key, port in published.items() if main and key in main.ports}
    for destination in app.reach.destinations.values():
        is_public = destination is main and public.keys() == destination.ports.keys() and bool(public)
        result += _build_service(app, destination, app.decided.service_type if is_public else None)
    if main and public:
        name = main.name
        if public.keys() != main.ports.keys():
            name = unused(f"{app.name}-public", taken)
            result += _build_service(app, NewDestination(name, ports=public), app.decided.service_type)
        for number in dict.fromkeys(number for number, _ in public):
            new = f"port {number} of the {app.decided.service_type} Service {name}"
            app.reach.further.append(AddressChange("published port", f"port {number}", new, "clients outside"))
    return result


def number_of(app: PlannedApp, port: AppPort) -> int:
    """Return the usual number of a port in the Service of its app."""
    return app.balancing.number_of(port) or port.number


def _assign_destinations(app: PlannedApp, taken: set[str]) -> None:
    """Add the app's Services to `app.reach`, and point each way to one, at the same port number if possible.

    New names are added to `taken`. A port that cannot be kept gets a remark.
    """
    main = NewDestination(app.name, app.namespace, is_direct=not app.workload.offered_ports)
    for port in app.workload.offered_ports:
        if not main.offer(number_of(app, port), port):
            reason = f"another port of the app has the number {number_of(app, port)} in the Service"
            port.at.refused(reason, "add it by hand", ADDRESS)
    if app.reach.ways:
        app.reach.destinations[app.name] = main
    for way in app.reach.by(Via.SERVICE_PORT, Via.HOST_PORT, Via.TASK_NAME):
        _assign_main_service(app, way, main)
    if _needs_headless(app):
        tasks = main if main.is_direct else NewDestination(unused(f"{app.name}-tasks", taken), app.namespace, True)
        app.reach.destinations[tasks.name] = tasks
        for way in app.reach.by(Via.TASK_NAME):
            way.lead_to(tasks, way.port.number if way.port else 0)
    for way in app.reach.by(Via.TASK_NAME):
        if way.port is None and way.destination is None and not app.stays:
            reason = "the name of the app led to all its ports; its Service has only the declared ones"
            way.at.approximated(reason, "check that it listens on no other", ADDRESS)
    for way in app.reach.by(Via.VIRTUAL_ADDRESS):
        _assign_virtual_address(app, way, taken)


def _assign_main_service(app: PlannedApp, way: Way, main: NewDestination) -> None:
    """Point a way to the main Service, at its old port number if that is free. Add a remark if a fixed one changes."""
    if way.port is None or (way.number and way.lead_to(main, way.number)):
        return
    way.lead_to(main, number_of(app, way.port))
    if way.number and way.number == way.port.old_number:
        reason = f"the old port {way.number} leads to another port of the app in the Service"
        way.at.approximated(reason, f"change it to {number_of(app, way.port)} in the clients", ADDRESS)


def _needs_headless(app: PlannedApp) -> bool:
    """Return whether the app gets a headless Service, which resolves to the address of each pod.

    Never if clients used another port number than the container's, since it cannot remap ports. Otherwise if each task
    had its own IP address, or if the app has a fixed port and either several instances or its own Mesos-DNS name in its
    settings.
    """
    ways, stable = app.reach.by(Via.TASK_NAME), app.reach.stable
    if any(way.port and way.number not in (0, way.port.number) for way in ways):
        return False
    if stable and any(number != port.number for port, number in stable.numbers.items()):
        return False
    if app.workload.has_own_address:
        return True
    mentioned = (host for text in app.workload.texts for host, _ in mentions.old_addresses(text.original, ()))
    has_peers = app.workload.instances.value > 1 or reach.task_name(app.item.id) in map(reach.canonical, mentioned)
    return has_peers and any(way.number for way in ways)


def _assign_virtual_address(app: PlannedApp, way: Way, taken: set[str]) -> None:
    """Point a virtual address to a Service of its name, and add that to `app.reach` and `taken`. Refuse a conflict."""
    name = dns_label(way.virtual.name) if way.virtual and way.virtual.name else app.name
    if name in app.all_names:
        name = app.name
    known = app.reach.destinations
    destination = known.get(name) or NewDestination(name, app.namespace)
    is_foreign = (name in taken and name not in known) or destination.is_direct
    if is_foreign or not way.lead_to(destination, way.number):
        reason = f"the Service {name}, or its port {way.number}, leads elsewhere"
        way.at.refused(reason, "write the Service by hand", ADDRESS)
        return
    taken.add(name)
    known[name] = destination


def _select_published_ports(app: PlannedApp, decisions: Decisions) -> _Ports:
    """Return the ports that `service_type` exposes. Add a remark wherever outside clients gain or lose a port.

    HAProxy passed on only TCP. The remarks of an app that stays ask for nothing, so it opens only what was public.
    """
    kind = app.decided.service_type
    offers = [way for way in app.reach.by(Via.SERVICE_PORT) if way.front and way.port and "tcp" in way.port.protocols]
    public = [way.port for way in offers if way.port and not _is_restricted(app, way)]
    ports: list[AppPort] = []
    if kind in ("NodePort", "LoadBalancer"):
        ports = public or [front.port for front in app.balancing.frontends]
        if not ports and decisions.own(app.item.id).service_type:
            ports = app.workload.offered_ports
        elif not ports and kind == "NodePort":
            ports = [port for port in app.workload.offered_ports if port.is_published]
    published: _Ports = {}
    for port in ports:
        protocols = port.protocols
        was_on_hosts = kind == "NodePort" and port.is_published and not app.balancing.is_restricted(port)
        if port in public and not was_on_hosts:
            protocols = ("tcp",)
        elif not was_on_hosts:
            reason = f"no load balancer offered this port to all; a Service of the type {kind} does"
            port.at.approximated(reason, "restrict the Service in patches/, or decide ClusterIP", EXPOSURE)
            if app.stays:
                continue
        published |= {(number_of(app, port), protocol): port for protocol in protocols}
    for way in offers if kind != "ClusterIP" else ():
        _report_lost_service_port(app, way, ports)
    return published


def _is_restricted(app: PlannedApp, way: Way) -> bool:
    """Return whether the load balancer kept some or all clients from this service port."""
    return way.clients is not Audience.PUBLIC or (way.port is not None and app.balancing.is_restricted(way.port))


def _report_lost_service_port(app: PlannedApp, way: Way, published: list[AppPort]) -> None:
    """Add a remark if clients may have used this port of the load balancer, and it is not among `published`."""
    if way.port is None or way.front is None or way.port in published:
        return
    if way.front.redirect is not None or (way.front.routes and not way.number):
        return  # it only redirected; or Marathon chose its number, and clients used the virtual host
    offered = f"port {way.number}" if way.number else "this port under a number that Marathon chose"
    reason = f"the load balancer offered {offered}; now only the cluster reaches it"
    hint = "decide the app's `service_type`: ClusterIP if no client outside used this port"
    if published:
        hint = "add a Service for its clients in patches/: it was not public like the app's other ports"
    way.at.approximated(reason, hint, BALANCER)


def _report_pod_network(app: PlannedApp) -> None:
    """Add remarks on a container that had no network, and on ports that all instances need on their nodes."""
    workload = app.workload
    if workload.is_isolated:
        reason = "the container had no network, and a pod has one"
        workload.on_host_network.at.refused(reason, "deny its traffic with a NetworkPolicy", EXPOSURE)
    for port in workload.offered_ports:
        if app.decided.host_network and port.is_assigned:
            reason = f"all instances need port {port.number} of their node, also old and new ones during an upgrade"
            port.at.approximated(reason, "provide more nodes than instances, or remove `host_network`", ADDRESS)


def _build_service(app: PlannedApp, destination: NewDestination, kind: str | None) -> list[Json]:
    """Return a Service. If `stays` is decided, also return the EndpointSlice with the app's addresses on Marathon."""
    names: set[str] = set()
    named_ports = [
        (unused(dns_label(port.name or f"{protocol}-{number}"), names), number, protocol.upper(), port)
        for (number, protocol), port in destination.ports.items()
    ]
    entries = [
        {"name": name, "port": number, "targetPort": port.number, "protocol": protocol}
        for name, number, protocol, port in named_ports
    ]
    spec: Json = {"type": kind, "selector": None if app.stays else selector(app), "ports": entries or None}
    if destination.is_direct:  # Mesos-DNS listed a task whatever its health
        spec |= {"clusterIP": "None", "publishNotReadyAddresses": True}
    head = {**metadata(app), "name": destination.name}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": head, "spec": spec}
    if app.decided.stays is None:
        return [service]
    # After the move it is written without addresses: `kubectl apply` removes nothing, and would leave the old ones.
    old: Json = {"endpoints": [], "ports": []}
    if stable := app.reach.stable:
        old["endpoints"] = [{"addresses": [host], "conditions": {"ready": True}} for host in stable.hosts]
        old["ports"] = [
            {"name": name, "port": stable.numbers[port], "protocol": of} for name, _, of, port in named_ports
        ]
    labels = {"kubernetes.io/service-name": destination.name, "endpointslice.kubernetes.io/managed-by": "runbook"}
    head = {**head, "name": f"{destination.name}-marathon", "labels": {**head["labels"], **labels}}
    kinds = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice"}
    return [service, {**kinds, "metadata": head, "addressType": "IPv4", **old}]
