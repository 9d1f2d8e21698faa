"""The ways of all apps, found by the addresses that clients name; and the replacements that follow from them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from runbook.export import mentions, reach
from runbook.export.model import AppText
from runbook.export.plan import ExportPlan, PlannedApp
from runbook.export.reach import BALANCER_HOST, NewDestination, Via, Way


@dataclass(frozen=True)
class Mention:
    """An old address in a text. `number` is 0 without a port. `ways`: those under its host, for each app behind it."""

    text: AppText
    host: str
    number: int
    ways: dict[PlannedApp, list[Way]]

    @property
    def address(self) -> str:
        """The address as it is written."""
        return f"{self.host}:{self.number}" if self.number else self.host

    @property
    def server(self) -> PlannedApp | None:
        """The app behind it, if there is exactly one."""
        return next(iter(self.ways)) if len(self.ways) == 1 else None


class AddressBook:
    """The ways of all apps of a plan, by their old hosts."""

    def __init__(self, plan: ExportPlan) -> None:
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
        """Yield the old addresses in the texts of an app."""
        for text in client.workload.texts:
            value = text.original if before_replacing else text.value
            for host, port in mentions.old_addresses(value, self._plan.old_hosts):
                number = int(port[1:7] or 0)
                yield Mention(text, host, number, self._behind(host, number))

    def names_to_keep(self, app: PlannedApp) -> dict[str, NewDestination]:
        """Return the old names that lead to this app alone, each with its one successor."""
        names: dict[str, NewDestination] = {}
        for host in dict.fromkeys(way.host for way in app.reach.by(Via.TASK_NAME, Via.VIRTUAL_ADDRESS)):
            destinations = {way.destination for way in self._ways[host][app] if way.destination}
            is_name = not host.replace(".", "").isdecimal()
            if is_name and len(self._ways[host]) == len(destinations) == 1 and not self._is_balancer(host):
                spellings = [*reach.spellings(host, app.item.id), *sorted(self._spellings.get(host, ()))]
                names |= dict.fromkeys(spellings, destinations.pop())
        return names

    def possible_servers(self, mention: Mention) -> dict[PlannedApp, list[Way]]:
        """Return the ways that an address may stand for: without a port, all at its slave or load balancer."""
        if mention.ways or mention.number:
            return mention.ways
        key = reach.canonical(mention.host)
        return self._ways.get(BALANCER_HOST.lower() if self._is_balancer(key) else key, {})

    def named(self, host: str, namespace: str | None) -> NewDestination | None:
        """Return the destination that a client in `namespace` finds under a new name."""
        return self._destinations.get(host.partition(".svc")[0]) or self._destinations.get(f"{host}.{namespace}")

    def _is_balancer(self, host: str) -> bool:
        return host.startswith("marathon-lb") or host in self._plan.decisions.balancers.values()

    def _behind(self, host: str, number: int) -> dict[PlannedApp, list[Way]]:
        """The host of a slave or load balancer is shared, so only with a port does it name an app."""
        key = reach.canonical(host)
        keys = [BALANCER_HOST.lower(), key] if self._is_balancer(key) else [key]
        found: dict[PlannedApp, list[Way]] = {}
        for app, ways in (entry for key in keys for entry in self._ways.get(key, {}).items()):
            for way in ways:
                is_own_name = way.via in (Via.TASK_NAME, Via.VIRTUAL_ADDRESS)
                if is_own_name and self._is_balancer(key):
                    continue  # marathon-lb is an app too, but passes its ports on
                if is_own_name or way.number == number != 0:
                    found.setdefault(app, []).append(way)
        exact = {app: ways for app, ways in found.items() if any(way.number == number != 0 for way in ways)}
        return exact or found


def is_kept(client: PlannedApp, mention: Mention) -> bool:
    """Whether an old address leads to the same port without any change in the client."""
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
    """Return the one address that succeeds an old one for a client; an empty text if none does."""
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
    """Return a replacement for each old address that an app names, that is not kept, and that has a successor.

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
