"""Find which app an old address in another app's settings leads to, and propose its new address.

A *way* is one old host and port at which clients reached an app (`reach.py`).
"""

from collections.abc import Iterator
from dataclasses import dataclass

from runbook.export import mentions, reach
from runbook.export.model import AppText
from runbook.export.plan import ExportPlan, PlannedApp
from runbook.export.reach import BALANCER_HOST, NewDestination, Via, Way


@dataclass(frozen=True)
class Mention:
    """An old address in a setting. `number`: its port, or 0. `ways`: the matching ways of each app behind it."""

    text: AppText
    host: str
    number: int
    ways: dict[PlannedApp, list[Way]]

    @property
    def address(self) -> str:
        return f"{self.host}:{self.number}" if self.number else self.host

    @property
    def server(self) -> PlannedApp | None:
        """The app behind it, if there is exactly one."""
        return next(iter(self.ways)) if len(self.ways) == 1 else None


class AddressBook:
    """An index of the ways of all apps of a plan, by their old host names."""

    def __init__(self, plan: ExportPlan) -> None:
        """Index the ways and new destinations of all apps, and how the apps' settings spell each old host."""
        self._plan = plan
        self._ways: dict[str, dict[PlannedApp, list[Way]]] = {}
        for app in plan.apps:
            for way in app.reach.ways:
                self._ways.setdefault(way.host.lower(), {}).setdefault(app, []).append(way)
        self._destinations = {new.host: new for app in plan.apps for new in app.reach.destinations.values()}
        self._spellings: dict[str, set[str]] = {}
        for mention in (mention for app in plan.apps for mention in self.mentions_of(app)):
            if mention.host.isascii():
                self._spellings.setdefault(reach.canonical(mention.host), set()).add(mention.host.lower())

    def mentions_of(self, client: PlannedApp, *, before_replacing: bool = False) -> Iterator[Mention]:
        """Yield the old addresses in an app's settings, after or before the decision `replace` is applied."""
        for text in client.workload.texts:
            value = text.original if before_replacing else text.value
            for host, port in mentions.old_addresses(value, self._plan.old_hosts):
                number = int(port[1:7] or 0)
                yield Mention(text, host, number, self._find_apps_behind(host, number))

    def names_to_keep(self, app: PlannedApp) -> dict[str, NewDestination]:
        """Map each spelling of an app's old DNS names to its new destination, unless the name is ambiguous."""
        names: dict[str, NewDestination] = {}
        for host in dict.fromkeys(way.host for way in app.reach.by(Via.TASK_NAME, Via.VIRTUAL_ADDRESS)):
            destinations = {way.destination for way in self._ways[host][app] if way.destination}
            is_name = not host.replace(".", "").isdecimal()
            if is_name and len(self._ways[host]) == len(destinations) == 1 and not self._is_balancer(host):
                spellings = [*reach.spellings(host, app.item.id), *sorted(self._spellings.get(host, ()))]
                names |= dict.fromkeys(spellings, destinations.pop())
        return names

    def possible_servers(self, mention: Mention) -> dict[PlannedApp, list[Way]]:
        """Return the apps that an address may lead to. Without a port, that is all on its slave or load balancer."""
        if mention.ways or mention.number:
            return mention.ways
        key = reach.canonical(mention.host)
        return self._ways.get(BALANCER_HOST.lower() if self._is_balancer(key) else key, {})

    def named(self, host: str, namespace: str | None) -> NewDestination | None:
        """Return the new destination to which `host` resolves for a client in `namespace`, or None."""
        return self._destinations.get(host.partition(".svc")[0]) or self._destinations.get(f"{host}.{namespace}")

    def _is_balancer(self, host: str) -> bool:
        return host.startswith("marathon-lb") or host in self._plan.decisions.balancers.values()

    def _find_apps_behind(self, host: str, number: int) -> dict[PlannedApp, list[Way]]:
        """Return the apps that an old host and port lead to, with their ways. Those with that very port win.

        An app's own DNS name matches with any port; a slave or a load balancer only with the app's port.
        """
        key = reach.canonical(host)
        keys = [BALANCER_HOST.lower(), key] if self._is_balancer(key) else [key]
        ways_by_app: dict[PlannedApp, list[Way]] = {}
        for app, ways in (entry for key in keys for entry in self._ways.get(key, {}).items()):
            for way in ways:
                is_own_name = way.via in (Via.TASK_NAME, Via.VIRTUAL_ADDRESS)
                if is_own_name and self._is_balancer(key):
                    continue  # marathon-lb is an app too, but passes its ports on
                if is_own_name or way.number == number != 0:
                    ways_by_app.setdefault(app, []).append(way)
        exact = {app: ways for app, ways in ways_by_app.items() if any(way.number == number != 0 for way in ways)}
        return exact or ways_by_app


def is_kept(client: PlannedApp, mention: Mention) -> bool:
    """Return whether an old address still leads to the same port after the export, without a change in the client."""
    server = mention.server
    if server is None:
        return False
    ways, stable = mention.ways[server], server.reach.stable
    if stable and mention.host in stable.hosts:
        return mention.number in stable.numbers.values()
    destination = server.reach.kept_names.get(mention.host.lower())
    if destination is None or not client.has_service_names or not mention.text.is_resolved_inside:
        return False
    return reach.answers(ways, mention.number, destination, mention.number)


def successor(client: PlannedApp, mention: Mention) -> str:
    """Return the new address that a client must use in place of an old one, or "" unless there is exactly one."""
    server = mention.server
    if server is None or (client.namespace and not server.namespace):
        return ""
    if not (client.has_service_names and server.has_service_names):
        return ""
    ways, candidates = mention.ways[server], set()
    for way in ways:
        if way.destination is None:
            continue
        if mention.number and way.number == mention.number:
            candidates.add(way.successor)
        elif mention.number and way.port is None:
            candidates.add(f"{way.destination.host}:{mention.number}")
        elif not mention.number and reach.answers(ways, 0, way.destination, 0):
            candidates.add(way.destination.host)
    return candidates.pop() if len(candidates) == 1 else ""


def proposals(plan: ExportPlan) -> dict[str, str]:
    """Return the proposed `replace` decisions: the new address for each old one that apps use and that stops working.

    Each is right for all apps. A name without a port is proposed only if all ports behind it keep their numbers.
    """
    book, proposed, unresolved = AddressBook(plan), {}, set()
    for client in plan.apps:
        for mention in book.mentions_of(client):
            if mention.text.is_secret or is_kept(client, mention):
                continue
            if new := successor(client, mention):
                proposed[mention.address] = new
            else:
                unresolved |= {mention.host, mention.address}
    return {old: proposed[old] for old in sorted(proposed.keys() - unresolved)}
