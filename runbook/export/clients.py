"""Add a remark to the ledger for each address that an app uses and that stops working after the export.

This runs after a writer has assigned the new addresses. The *entrance* is the new ingress controller or gateway. An app
that *stays* remains on Marathon.
"""

from collections.abc import Iterator
from dataclasses import replace

from runbook.export import addresses, mentions, reach
from runbook.export.addresses import AddressBook, Mention
from runbook.export.causes import ADDRESS, BALANCER, NEW_ADDRESS, OLD_CLUSTER
from runbook.export.ledger import Cause, Harm
from runbook.export.model import AppText
from runbook.export.plan import ExportPlan, PlannedApp
from runbook.export.reach import NewDestination, Via, VirtualHost

LEFT_BEHIND = Cause("left-behind", "The app needs one that stays on Marathon without a stable address", Harm.OUTAGE)

_FIRST_SERVICE_PORT = 10_000
"""Where Marathon's own range begins. A lower number, such as 80, says nothing about the host."""

_STABLE_HINT = (
    "decide `balancers` if a load balancer offers it; or give it a fixed port on a fixed slave; or move it too"
)


def report(plan: ExportPlan, target: str) -> None:
    """Add remarks on the old addresses, their replacements and the dependencies of all apps to their ledgers."""
    book = AddressBook(plan)
    hint = "`replace` it by its successor"
    if target == "kubernetes" and not plan.decisions.old_names:
        hint += "; to keep the name of an app, decide `old_names`"
    _report_shared_hosts(plan)
    _report_lost_routes(plan, target)
    _report_lost_tls(plan)
    _report_addresses_known_by_port(plan)
    _report_shadowed_names(plan, book)
    for client in plan.apps:
        _report_changed_virtual_addresses(client)
        _report_old_addresses(client, book, hint)
        for mention in book.mentions_of(client, before_replacing=True):
            if mention.text.value != mention.text.original:
                _report_replacement(client, mention, book)
        for server, at in client.dependencies.items():
            if _is_left_behind(client, server) and server.reach.ways and not server.reach.destinations:
                at.approximated(f"{server.item.id} stays, and has no stable address", _STABLE_HINT, LEFT_BEHIND)


def _report_shared_hosts(plan: ExportPlan) -> None:
    """Add a remark to each routed app whose virtual host also serves an app that gets no route."""
    virtual_hosts = [(app, site) for app in plan.apps for site in app.reach.virtual_hosts]
    unrouted: dict[str, list[PlannedApp]] = {}
    for app, site in virtual_hosts:
        if not site.entrance and (app.stays or app.decided.ingress is not False):
            unrouted.setdefault(site.host, []).append(app)
    for app, site in virtual_hosts:
        others = [other for other in unrouted.get(site.host, ()) if other is not app]
        for other in others[:1] if site.entrance and not app.stays else ():
            part = f"part of {site.host} has no route at the new entrance"
            if other.stays:
                site.front.at.approximated(f"{other.item.id} stays, and its {part}", _STABLE_HINT, LEFT_BEHIND)
            else:
                site.front.at.approximated(f"{other.item.id}'s {part}", "decide that app's remarks first", BALANCER)


def _report_lost_routes(plan: ExportPlan, target: str) -> None:
    """Add a remark to each client of a virtual host that gets no route. Compose reports that at the server."""
    lost: dict[str, list[tuple[PlannedApp, VirtualHost]]] = {}
    for app in plan.apps:
        for site in app.reach.virtual_hosts:
            if not (site.entrance or app.stays or (target == "compose" and app.is_written)):
                lost.setdefault(site.host, []).append((app, site))
    routed = {site.host for app in plan.apps for site in app.reach.virtual_hosts if site.entrance}
    for client, text, host, _ in _list_called_addresses(plan):
        for server, site in lost.get(host, ()):
            if server is not client and (host not in routed or site.path.rstrip("/") in text.value):
                reason = f"{host} led to {server.item.id}, and has no route to it at the new entrance"
                text.at.approximated(reason, "export that route, or `replace` the host by the app's name", BALANCER)


def _report_lost_tls(plan: ExportPlan) -> None:
    """Add a remark to each setting that names a service port whose TLS ended at the load balancer, and is lost."""
    servers = {
        f":{front.number}": app
        for app in plan.apps
        for front in app.balancing.frontends
        if front.certificate is not None and not app.stays
    }
    for client in plan.apps:
        for text in client.workload.texts:
            ports = {port for _, port in mentions.addresses_in(text.original)}
            for port in sorted(ports & servers.keys()):
                reason = f"port {port[1:]} of {servers[port].item.id} had TLS at the load balancer, and now has none"
                text.at.approximated(reason, "use a virtual host, or no TLS; then `accept` this remark", BALANCER)


def _report_addresses_known_by_port(plan: ExportPlan) -> None:
    """Add a remark to each address whose host is unknown, but whose port belongs to an exported app.

    Such a host is probably the load balancer, or the short name of a slave.
    """
    balanced, on_slaves = {}, {}
    for app in plan.apps:
        for way in app.reach.by(Via.SERVICE_PORT) if not app.stays else ():
            if way.front and way.number >= _FIRST_SERVICE_PORT:
                balanced[f":{way.number}"] = app
        for way in app.reach.by(Via.HOST_PORT) if not app.stays else ():
            on_slaves[way.host.lower().partition(".")[0], f":{way.number}"] = app
    for _, text, host, port in _list_called_addresses(plan):
        is_new = host + port not in text.original.lower()
        is_local = host.startswith("127.") or host == "0.0.0.0"
        if is_new or is_local or mentions.old_addresses(host + port, plan.old_hosts):
            continue
        server = on_slaves.get((host, port))
        if "." in host or host.startswith("marathon-lb"):
            server = balanced.get(port)
        if server and host != server.name:
            reason = f"judging by its port, an address reaches {server.item.id} through a slave or load balancer"
            hint = "if so, `replace` it by its successor, or point that name to the new side"
            text.at.approximated(reason, hint, OLD_CLUSTER)


def _report_shadowed_names(plan: ExportPlan, book: AddressBook) -> None:
    """Add a remark to each short host name that now resolves to an exported app without that port.

    On the slaves, a search domain completed such a name.
    """
    for client, text, host, port in _list_called_addresses(plan):
        is_short = "." not in host and host + port in text.original.lower()
        is_port = len(port) > len(":9")  # and not the tag of an image
        other = book.named(host, client.namespace)
        if is_short and is_port and client.has_service_names and other and not other.leads(int(port[1:7])):
            reason = f"the name {host} now leads to an exported app, which does not have the port that is named here"
            text.at.approximated(
                reason, "`replace` it by the full name, or decide another `name` for that app", ADDRESS
            )


def _list_called_addresses(plan: ExportPlan) -> Iterator[tuple[PlannedApp, AppText, str, str]]:
    """Yield (app, setting, lower-case host, `:PORT` or "") for each address that an app may connect to."""
    for client in plan.apps:
        for text in client.workload.texts:
            for host, port in mentions.addresses_in(text.value) if text.is_resolved_inside else ():
                yield client, text, host.lower(), port


def _is_left_behind(client: PlannedApp, server: PlannedApp) -> bool:
    return server.stays and not client.stays


def _report_old_addresses(client: PlannedApp, book: AddressBook, hint: str) -> None:
    """Add remarks on the old addresses of a client that stop working, or that no longer list its own tasks."""
    lost: dict[int, tuple[AppText, set[str]]] = {}
    for mention in book.mentions_of(client):
        server, text = mention.server, mention.text
        if addresses.is_kept(client, mention):
            continue
        if server and _is_left_behind(client, server) and not addresses.successor(client, mention):
            text.at.approximated(f"{server.item.id} stays, and has no stable address", _STABLE_HINT, LEFT_BEHIND)
        else:
            lost.setdefault(id(text), (text, set()))[1].add(mention.host)
    for text, hosts in lost.values():
        mentions.report_names(text, hosts, hint)
    for mention in book.mentions_of(client):
        if mention.server is client and addresses.is_kept(client, mention):
            _report_peers(client, mention, client.reach.kept_names.get(mention.host.lower()))


def _report_replacement(client: PlannedApp, mention: Mention, book: AddressBook) -> None:
    """Add a remark if `replace` turns an old address into an exported name that leads to another app or port."""
    new = mentions.replacement_of(mention.address, mention.text.original, client.decided.replace)
    servers = book.possible_servers(mention)
    for host, port in mentions.addresses_in(new):
        intended_servers = [server for server in servers if _is_name_of(server, host)]
        for server in intended_servers:
            _report_successor(client, replace(mention, ways={server: servers[server]}), server, host, port)
        other = book.named(host, client.namespace)
        if port and other and not intended_servers and not other.leads(int(port[1:7])):
            reason = f"{host} is not the app behind {mention.address}, and has no port {port[1:]}"
            mention.text.at.approximated(reason, "`replace` each address together with its port", ADDRESS)


def _is_name_of(server: PlannedApp, host: str) -> bool:
    name, _, domain = host.partition(".")
    is_local = domain in ("", server.namespace) or domain.startswith(f"{server.namespace}.svc")
    return is_local and name in (server.name, f"{server.name}-tasks", *server.reach.destinations)


def _report_successor(client: PlannedApp, mention: Mention, server: PlannedApp, host: str, port: str) -> None:
    """Add a remark if the new `host` and `port` miss the old port of `server`, or no longer list its own tasks."""
    name, _, domain = host.partition(".")
    at, destination = mention.text.at, server.reach.destinations.get(name)
    is_visible = client.has_service_names and (bool(domain) or client.namespace == server.namespace)
    new_number = int(port[1:7] or 0)
    if destination and is_visible and reach.answers(mention.ways[server], mention.number, destination, new_number):
        if server is client:
            _report_peers(client, mention, destination)
    elif _is_left_behind(client, server) and not destination:
        at.approximated(f"{server.item.id} stays, and {host} does not lead to it", _STABLE_HINT, LEFT_BEHIND)
    elif not (server.is_written or server.stays):
        at.approximated(f"{host} leads nowhere: {server.item.id} is not written", "export it", OLD_CLUSTER)
    else:
        right = addresses.successor(client, mention) or "a host and port from the table of addresses"
        reason = f"{host}{port} does not lead to the port of {server.item.id} that {mention.address} led to"
        at.approximated(reason, f"`replace` it by {right}", ADDRESS)


def _report_changed_virtual_addresses(app: PlannedApp) -> None:
    """Add a remark on each virtual address of an app whose name or port changes."""
    for way in app.reach.by(Via.VIRTUAL_ADDRESS):
        is_kept = way.host in app.reach.kept_names and way.new_number == way.number
        if way.destination and not is_kept:
            way.at.approximated(f"the address becomes {way.successor}", "change it in the clients", NEW_ADDRESS)


def _report_peers(app: PlannedApp, mention: Mention, destination: NewDestination | None) -> None:
    """Add a remark if an app looks up its own tasks by a name that now has one address for the ready ones."""
    lists_tasks = any(way.via is Via.TASK_NAME for way in mention.ways[app])
    if lists_tasks and destination and not destination.is_direct and not app.stays:
        reason = f"{mention.host} listed all tasks of the app; {destination.host} is one address for the ready ones"
        direct = [other.host for other in app.reach.destinations.values() if other.is_direct]
        hint = f"`replace` it by {direct[0]}" if direct else "use a headless Service, and the container's port"
        mention.text.at.approximated(reason, hint, ADDRESS)
