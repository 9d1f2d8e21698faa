"""Model how clients reach an app, under Marathon and after the export.

A *way* is one old host and port at which clients reached it. `of` lists the ways. A writer then points each to a
*destination*, its new DNS name, or leaves it without one. Services, routes, DNS rules, aliases, the table of addresses
and the remarks on clients all follow from that.

Sources: Mesos-DNS' `docs/docs/naming.md`; DC/OS, "Using Virtual IP Addresses"; marathon-lb's `marathon_lb.py`. Marathon
is taken to be registered under its default name.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum

from runbook.export.ledger import Cursor
from runbook.export.model import AppPort, Deployable, VirtualAddress
from runbook.export.reading.balancers import Balancing, Frontend

BALANCER_HOST = "LOAD-BALANCER"
TASK_DOMAINS = (
    ".marathon.mesos",
    ".marathon.slave.mesos",
    *(f".marathon.{kind}.dcos.thisdcos.directory" for kind in ("agentip", "autoip", "containerip")),
)
"""The endings of the names that list the tasks of an app. The model has the first for all of them."""


class Via(Enum):
    """How a client finds an app. The values are the kinds in the table of addresses."""

    TASK_NAME = "Mesos-DNS name"
    HOST_PORT = "host port"
    SERVICE_PORT = "service port"
    VIRTUAL_ADDRESS = "virtual address"


class Audience(Enum):
    """Who can use a way."""

    CLUSTER = "other apps"
    HOSTS = "all that reach the hosts"
    RESTRICTED = "some clients of the load balancer"
    PUBLIC = "the public"


@dataclass(frozen=True)
class AddressChange:
    """How `clients` reached an app, and how they reach it after the export. `new` is empty if nothing succeeds it."""

    kind: str
    old: str
    new: str
    clients: str = ""


@dataclass(eq=False)
class NewDestination:
    """A name in the target, with the port of the app behind each number and protocol.

    `is_direct`: it lists the instances themselves, so a port has only the number on which it listens.
    `is_limited`: it leads to Marathon, where only its `ports` are known to be open.
    """

    name: str
    namespace: str | None = None
    is_direct: bool = False
    ports: dict[tuple[int, str], AppPort] = field(default_factory=dict)
    is_limited: bool = False

    @property
    def has_all_ports(self) -> bool:
        """Whether it also leads to ports that are not declared."""
        return self.is_direct and not self.is_limited

    @property
    def host(self) -> str:
        """The name that resolves in all namespaces."""
        return f"{self.name}.{self.namespace}" if self.namespace else self.name

    def offer(self, number: int, port: AppPort) -> bool:
        """Add a port. Return False, and add nothing, if its number leads to another port already."""
        keys = [(number, protocol) for protocol in port.protocols]
        if any(self.ports.get(key, port).number != port.number for key in keys):
            return False
        for key in keys:
            self.ports.setdefault(key, port)
        return True

    def leads(self, number: int, port: AppPort | None = None) -> bool:
        """Return whether the port `number` of this destination leads to `port`, or without `port`, to any."""
        behind = {other.number for (offered, _), other in self.ports.items() if offered == number}
        if self.has_all_ports:
            behind.add(number)
        return port.number in behind if port else bool(behind)


@dataclass(eq=False)
class Way:
    """Clients called `host` and `number`, which is 0 if it was random. Without a `port`, it stands for every port."""

    via: Via
    clients: Audience
    host: str
    number: int
    port: AppPort | None
    at: Cursor
    virtual: VirtualAddress | None = None
    front: Frontend | None = None
    destination: NewDestination | None = None
    new_number: int = 0

    @property
    def successor(self) -> str:
        """The new address; empty if there is none."""
        if self.destination is None:
            return ""
        return f"{self.destination.host}:{self.new_number or '*'}"

    def lead_to(self, destination: NewDestination, number: int) -> bool:
        """Point this way to port `number` of a destination, and add that port there; False if it is taken."""
        if self.port and not destination.offer(number, self.port):
            return False
        self.destination, self.new_number = destination, number
        return True


@dataclass(eq=False)
class VirtualHost:
    """Requests for a host and path that a load balancer passed on. `entrance` names what does so now, if anything."""

    front: Frontend
    host: str
    path: str
    entrance: str = ""
    has_tls: bool = False
    """Whether the new entrance has a certificate for it."""


@dataclass(frozen=True)
class StableAddress:
    """Where an app that stays on Marathon is found after any restart: IP addresses, and the number of each port."""

    hosts: tuple[str, ...]
    numbers: dict[AppPort, int]


@dataclass
class Reach:
    """All ways to one app. `further`: rows for the table of addresses that only one target has."""

    ways: list[Way]
    virtual_hosts: list[VirtualHost]
    destinations: dict[str, NewDestination] = field(default_factory=dict)
    kept_names: dict[str, NewDestination] = field(default_factory=dict)
    """The old names that resolve in the target."""
    stable: StableAddress | None = None
    further: list[AddressChange] = field(default_factory=list)

    def by(self, *kinds: Via) -> list[Way]:
        return [way for way in self.ways if way.via in kinds]

    def keep_only(self, ports: Sequence[AppPort]) -> None:
        """Remove all other ports from the destinations, drop empty destinations, and unlink those ports' ways."""
        for name, destination in list(self.destinations.items()):
            destination.ports = {key: port for key, port in destination.ports.items() if port in ports}
            destination.is_limited = True
            if not destination.ports:
                del self.destinations[name]
        for way in self.ways:
            if way.port not in ports:
                way.destination = None

    def rows(self, ports: Sequence[AppPort]) -> list[AddressChange]:
        """Return the table of addresses. `ports` are those of the app."""
        return list(dict.fromkeys([*self._list_way_rows(ports), *self.further, *self._list_virtual_host_rows()]))

    def _list_way_rows(self, ports: Sequence[AppPort]) -> Iterator[AddressChange]:
        """Yield a row of the table of addresses for the app's DNS name, and one for each way."""
        for way in self.by(Via.TASK_NAME):
            if way.destination:
                yield AddressChange(way.via.value, way.host, way.destination.host, way.clients.value)
                break
        for way in self.ways:
            kind, number = way.via.value, str(way.number or "*")
            if way.port and not way.number and way.via is Via.TASK_NAME:
                kind, number = "random port", f"$PORT{ports.index(way.port)}"
            yield AddressChange(kind, f"{way.host}:{number}", way.successor, way.clients.value)

    def _list_virtual_host_rows(self) -> Iterator[AddressChange]:
        """Yield a row of the table of addresses for each virtual host, and another if it was served over HTTPS."""
        for site in self.virtual_hosts:
            route, clients = site.host + site.path.rstrip("/"), audience(site.front, site.front.route_guards).value
            new = f"{route} at {site.entrance}" if site.entrance else ""
            yield AddressChange("virtual host", route, new, clients)
            if site.front.has_tls:
                secure = f"https://{new}" if new and site.has_tls else ""
                yield AddressChange("virtual host with TLS", f"https://{route}", secure, clients)


def of(id: str, workload: Deployable, balancing: Balancing) -> Reach:
    """Return the old addresses and virtual hosts of an app. Service ports come first, so they keep their numbers."""
    name, ways = task_name(id), list[Way]()
    for port in workload.offered_ports:
        ways += _list_service_port_ways(port, balancing)
    for port in workload.offered_ports:
        # Depending on its configuration, Mesos-DNS answers with the address of the slave or of the container.
        numbers = {port.old_number, 0 if port.is_assigned else port.number} - {0}
        for number in sorted(numbers, key=lambda number: number != port.old_number) or [0]:
            ways.append(Way(Via.TASK_NAME, Audience.CLUSTER, name, number, port, port.at))
        for slave in (workload.slaves or ["SLAVE"]) if port.old_number and port.is_published else ():
            ways.append(Way(Via.HOST_PORT, Audience.HOSTS, slave, port.old_number, port, port.at))
    if workload.has_own_address:
        ways.append(Way(Via.TASK_NAME, Audience.CLUSTER, name, 0, None, workload.on_host_network.at))
    for port in workload.offered_ports:
        for address in port.virtual:
            host = address.host.lower()
            ways.append(Way(Via.VIRTUAL_ADDRESS, Audience.CLUSTER, host, address.number, port, address.at, address))
    return Reach(ways, [VirtualHost(front, *route) for front in balancing.frontends for route in front.routes])


def _list_service_port_ways(port: AppPort, balancing: Balancing) -> Iterator[Way]:
    """Yield the ways to a port through load balancers. Without a label, only a balancer for all groups served it."""
    fronts = [front for front in balancing.frontends if front.port is port and front.has_service_port]
    for front in fronts:
        yield Way(
            Via.SERVICE_PORT, audience(front, front.guards), BALANCER_HOST, front.number, port, front.at, front=front
        )
    if port.service and not fronts:
        yield Way(Via.SERVICE_PORT, Audience.CLUSTER, BALANCER_HOST, port.service, port, port.at)


def audience(front: Frontend, guards: Sequence[Cursor]) -> Audience:
    """Return PUBLIC for a load balancer's port, or RESTRICTED if it has `guards` or may not have been public."""
    return Audience.RESTRICTED if front.doubt or guards else Audience.PUBLIC


def task_name(id: str) -> str:
    """Return an app's Mesos-DNS name: the parts of its id in reverse, joined by hyphens."""
    return "-".join(reversed(id[1:].split("/"))).replace(".", "-") + TASK_DOMAINS[0]


def spellings(host: str, id: str = "") -> list[str]:
    """Return all DNS names that are equivalent to a canonical host. With the app's `id`, add the forms with dots."""
    task = host.removesuffix(TASK_DOMAINS[0])
    if task == host:
        return [host]
    names = [task + domain for domain in TASK_DOMAINS]
    dotted = ".".join(reversed(id[1:].split("/")))
    if dotted != task and task_name(id) == host:
        names += [dotted + domain for domain in TASK_DOMAINS if domain.endswith(".mesos")]
    return names


def canonical(host: str) -> str:
    """Return a host in lower case. All Mesos-DNS and DC/OS names of one app become its `.marathon.mesos` name."""
    host = host.lower()
    for domain in TASK_DOMAINS:
        if host.endswith(domain):
            return host.removesuffix(domain).replace(".", "-") + TASK_DOMAINS[0]
    return host


def answers(ways: Sequence[Way], number: int, destination: NewDestination, new_number: int) -> bool:
    """Return whether a client that used these `ways` reaches the same port of the app at `destination`.

    It called `number`, and now calls `new_number`. With 0 the port is unknown, so every fixed one must be kept.
    """
    fixed_ways = [way for way in ways if way.number and number in (0, way.number)]
    if number and fixed_ways:
        return all(destination.leads(new_number, way.port) for way in fixed_ways)
    if number and destination.has_all_ports and new_number == number:
        return any(way.port is None for way in ways)  # no other name led to a port that is not declared
    if new_number:
        return destination.leads(new_number)
    if any(way.port is None for way in ways) and not destination.has_all_ports:
        return False
    is_open = bool(fixed_ways) or any(way.port is None for way in ways)
    return is_open and all(destination.leads(way.number, way.port) for way in fixed_ways)
