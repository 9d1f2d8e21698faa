"""Whether the bridge and the rules of iptables that a running Docker made at its start are still there.

Source: Docker 1.11.2, 'Customize the docker0 bridge'; netdevice(7) for the flags of an interface.
"""

from collections.abc import Iterator, Mapping
from ipaddress import IPv4Address

from runbook._util.wording import first
from runbook.cluster.causes import Area, ExaminedCluster, KnownCause, host_rule
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import RunningContainers, running_containers
from runbook.hosts.facts.docker import SETTINGS, DockerInfo, daemon_json, daemon_options, docker_daemon
from runbook.hosts.facts.files import FileText, text_of
from runbook.hosts.facts.firewall import FilterRules, FilterTable, NatRules, Packet
from runbook.hosts.facts.names import Interfaces
from runbook.hosts.facts.routes import read_routes
from runbook.services.common.machines import is_numeric
from runbook.services.common.precautions import RESTART_HARM
from runbook.views.findings import Finding

_IS_UP = 0x1
_OUTSIDE = "203.0.113.1"
"""Stands for any address beyond the cluster when rules are compared (RFC 5737). Nothing is sent to it."""

CHAINS_GONE = KnownCause(
    "docker.chains-gone",
    "firewalld or another program removed the iptables rules of Docker",
    hint=f"restart Docker, which writes the rules again. {RESTART_HARM}",
    on_host="docker ps",
    source="moby/moby#16816",
    pattern=r"No chain/target/match by that name",
)
NO_NAT = KnownCause(
    "docker.no-nat",
    "containers reach no other host: their addresses have no NAT",
    hint="remove `iptables: false` from Docker's settings if it is there, and restart Docker to get its rules. "
    f"{RESTART_HARM}. Or add a MASQUERADE rule of your own. If the containers' addresses are routed, or nftables "
    "translates them, set `ip-masq: false`",
    on_host="iptables -t nat -S POSTROUTING",
    source="moby/moby#28811; provoked on the lab",
)
BRIDGE_DOWN = KnownCause(
    "docker.bridge-down",
    "Docker's bridge is down, which cuts off its containers",
    hint="bring {bridge} up; that restarts nothing",
    on_host="ip link set {bridge} up",
    source="ip-link(8)",
)
BRIDGE_GONE = KnownCause(
    "docker.bridge-gone",
    "Docker's bridge, or its address, is gone",
    hint=f"restart Docker, which creates the bridge again. {RESTART_HARM}",
    on_host="docker ps",
    source="Docker 1.11.2, 'Customize the docker0 bridge'",
)


def read_network_options(host: HostFacts) -> Mapping[str, str] | None:
    """Return the options of a Docker that has finished its start and has a bridge; otherwise None."""
    host.load([DockerInfo(), FileText(SETTINGS)])
    daemon = docker_daemon(host)
    if daemon is None or host.value(DockerInfo()) is None:
        return None
    settings = {f"--{name}": str(value) for name, value in daemon_json(host).items()}
    settings |= daemon_options(daemon.arguments)
    return None if settings.get("--bridge") == "none" else settings


@host_rule(Area.DOCKER, "iptables chains", CHAINS_GONE)
def chains(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find the tables in which nothing leads to Docker's chains any more, as after a reload of the firewall."""
    host.load([FilterRules(), NatRules()])
    settings = read_network_options(host)
    if settings is None or settings.get("--iptables", "").lower() == "false":
        return
    if lacking := lost_chains(host):
        yield CHAINS_GONE.finding(host.name, f"no rule in {' or in '.join(lacking)} leads to the chain DOCKER")


def lost_chains(host: HostFacts) -> list[str]:
    """Return the chains in which no rule leads to Docker's own. Raises FactUnknown."""
    lacking = []
    for name, fact, chain in (("nat", NatRules(), "PREROUTING"), ("filter", FilterRules(), "FORWARD")):
        table = host.value(fact)
        if table and not any(
            rule.chain == chain and rule.target in ("DOCKER", "DOCKER-FORWARD") for rule in table.rules
        ):
            lacking.append(f"{chain} of the table {name}")
    return lacking


@host_rule(Area.DOCKER, "NAT of containers", NO_NAT)
def masquerading(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find running containers on Docker's bridge whose addresses no rule translates, whoever writes the rules."""
    host.load([NatRules(), RunningContainers()])
    settings = read_network_options(host)
    if settings is None or settings.get("--ip-masq", "").lower() == "false":
        return
    table = host.value(NatRules())
    if table is None or any(chains.function(cluster, host)):  # that finding has the same way out
        return
    addresses = [container.bridge_address for container in host.existing((running_containers(host) or {}).values())]
    if lacking := [address for address in addresses if address and not has_nat(cluster, host, table, address)]:
        evidence = f"no MASQUERADE or SNAT rule of iptables matches {first(lacking, 3)}"
        if settings.get("--iptables", "").lower() == "false":
            evidence += "; Docker has iptables=false"
        yield NO_NAT.finding(host.name, evidence)


def has_nat(cluster: ExaminedCluster, host: HostFacts, table: FilterTable, source: str) -> bool:
    """Return whether the table `nat` translates an address, towards the outside or a host of the site."""
    destinations = [_OUTSIDE, *(other.address for other in cluster.site.hosts if is_numeric(other.address))]
    routes, packets = read_routes(host), []
    for destination in destinations:
        interface = next((name for network, name in routes if IPv4Address(destination) in network), "")
        if interface or not routes:
            packets.append(Packet(source, destination, 80, interface=interface))
    return not packets or any(map(table.translates, packets))


@host_rule(Area.DOCKER, "bridge", BRIDGE_DOWN, BRIDGE_GONE)
def bridge(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a bridge that is down or has no address. One without containers has no carrier, which is no fault."""
    host.load([Interfaces()])
    settings = read_network_options(host)
    if settings is None:
        return
    yield from bridge_faults(host, settings.get("--bridge") or "docker0")


def bridge_faults(host: HostFacts, name: str) -> Iterator[Finding]:
    """Yield a finding if the bridge with this name is gone or down. Raises FactUnknown."""
    if name not in dict(host.need(Interfaces())):
        yield BRIDGE_GONE.finding(host.name, f"`ip addr` shows no address of {name}")
    elif (flags := text_of(host, f"/sys/class/net/{name}/flags")) and not int(flags, 16) & _IS_UP:
        yield BRIDGE_DOWN.finding(host.name, f"{name} is DOWN", bridge=name)
