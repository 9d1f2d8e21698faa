"""The names that a host must resolve, and its routes to the others."""

import re
from collections.abc import Iterator
from ipaddress import IPv4Address

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.cluster.causes.areas import only_runs_tasks
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.names import NameAddresses
from runbook.hosts.facts.routes import read_routes
from runbook.hosts.facts.system import Uname, loopback_names
from runbook.site import HostParameters, Site
from runbook.views.findings import Finding, Severity

NAME_UNRESOLVED = KnownCause(
    "host.name-unresolved",
    "the host cannot resolve its own name, which Java and Mesos look up when they start",
    hint="add {name} to /etc/hosts, with the host's address",
    on_host="echo {address} {name} >> /etc/hosts",
    source="d2iq-archive/marathon#1936",
    kind=Kind.EFFECT,
    severity=Severity.WARNING,
)
NAME_IS_LOOPBACK = KnownCause(
    "host.name-is-loopback",
    "the host's name resolves to a loopback address, which a daemon without an address of its own announces",
    hint="in /etc/hosts, map {name} to {address} only; if a daemon has already announced the loopback address, "
    "restart it with its chapter",
    on_host="grep -n -F {name} /etc/hosts",
    source="d2iq-archive/marathon#2273; Mesos 0.28.0, src/sched/sched.cpp",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
PEER_UNRESOLVED = KnownCause(
    "host.peer-unresolved",
    "the host cannot resolve the name of another host",
    hint="add {name} to /etc/hosts there, or repair its DNS",
    on_host="getent hosts {name}; cat /etc/resolv.conf",
    source="getent(1); nsswitch.conf(5)",
)
RESOLVER_HANGS = KnownCause(
    "host.resolver-hangs",
    "looking up a name hangs",
    hint="remove name servers that do not answer from /etc/resolv.conf, or add the cluster's hosts to /etc/hosts",
    on_host="cat /etc/resolv.conf",
    source="resolv.conf(5)",
)
ROUTE_REJECTS = KnownCause(
    "host.route-rejects",
    "a route discards the packets for another host",
    hint="unless the route separates these hosts on purpose, delete it: `ip route del {network}`",
    on_host="ip route show {network}",
    source="ip-route(8): blackhole, unreachable, prohibit",
)
BRIDGE_SHADOWS = KnownCause(
    "host.bridge-shadows",
    "a network of Docker contains the address of another host",
    hint="remove that network, and create it with another subnet; for docker0, set `bip` in docker.settings",
    on_host="docker network ls; ip route show {network}",
    source="ip-route(8): the longest prefix wins",
)
LOOPBACK_DOWN = KnownCause(
    "host.loopback-down",
    "the loopback interface is down, so the host cannot reach its own addresses",
    hint="bring the interface up",
    on_host="ip link set lo up",
    source="netdevice(7), IFF_UP",
)
_DOCKER_BRIDGE = re.compile("docker0|br-[0-9a-f]{12}")


def _list_peers(site: Site, name: str) -> list[HostParameters]:
    """Return the other hosts that every host talks to: all but those that only run tasks."""
    return [host for host in site.hosts if host.name != name and not only_runs_tasks(host)]


def _as_address(text: str) -> IPv4Address | None:
    try:
        return IPv4Address(text)
    except ValueError:
        return None


@host_rule(Area.HOST, "names", NAME_UNRESOLVED, NAME_IS_LOOPBACK, PEER_UNRESOLVED, RESOLVER_HANGS)
def names(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find names of the cluster's hosts that the host resolves wrongly, or not at all."""
    own, address = host.need(Uname()).hostname, cluster.site.host(host.name).address
    others = [peer.address for peer in _list_peers(cluster.site, host.name) if _as_address(peer.address) is None]
    host.load(map(NameAddresses, [own, *others]))
    for name in (own, *others):
        answer = host[NameAddresses(name)]
        if isinstance(answer, Unknown) and answer.has_hung:
            yield RESOLVER_HANGS.finding(host.name, f"{name}: {answer}")
            return
        if host.value(NameAddresses(name)) is None:
            cause = NAME_UNRESOLVED if name == own and _as_address(address) else PEER_UNRESOLVED
            yield cause.finding(host.name, f"getent has no address for {name}", name=name, address=address)
    if not address.startswith("127."):
        for name, loopback, line in loopback_names(host)[:1]:
            evidence = f"/etc/hosts line {line} maps {name} to {loopback}"
            yield NAME_IS_LOOPBACK.finding(host.name, evidence, name=name, address=address)


@host_rule(Area.HOST, "routes", ROUTE_REJECTS, BRIDGE_SHADOWS, LOOPBACK_DOWN)
def routes(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find routes that discard the packets for another host or send them to a bridge of Docker (/proc/net/route), and a
    loopback interface that is down.
    """
    table = read_routes(host)
    for peer in (peer for peer in cluster.site.hosts if peer.name != host.name):
        address = _as_address(peer.address)
        matching = [(network, interface) for network, interface in table if address and address in network]
        if matching:
            network, interface = matching[0]
            if interface == "*":
                evidence = f"the route {network} has no interface, and is used for {peer.name} ({address})"
                yield ROUTE_REJECTS.finding(host.name, evidence, network=network)
            elif _DOCKER_BRIDGE.fullmatch(interface):
                evidence = f"the route {network} leads to {interface}, and is used for {peer.name} ({address})"
                yield BRIDGE_SHADOWS.finding(host.name, evidence, network=network)
    flags = text_of(host, "/sys/class/net/lo/flags")
    if flags and not int(flags, 16) & 1:
        yield LOOPBACK_DOWN.finding(host.name, f"the flags of lo are {flags.strip()}")
