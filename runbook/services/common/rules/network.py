"""Whether the other hosts reach a daemon, and which rule of a firewall is in the way.

Only a connection that fails is evidence. The rules of both hosts then tell why it fails.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from runbook._util.wording import first
from runbook.cluster.causes import Kind, KnownCause
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.firewall import FilterRule, Packet
from runbook.services.common.links import Link, address_of, find_blocked
from runbook.services.common.rules.daemon import HostDaemon, daemon_rule
from runbook.services.common.rules.ports import is_loopback, own_sockets
from runbook.site import Role
from runbook.views.findings import Finding

BLOCKED = KnownCause(
    "daemon.blocked",
    "a firewall rule blocks connections to a daemon",
    hint="unless the block is intended, allow each host that needs the port, also in the saved rules. "
    "Deleting the rule admits every host it blocks. Do not reload the firewall: that removes Docker's chains",
    on_host="iptables -S",
    source="iptables(8)",
)
UNREACHABLE = KnownCause(
    "daemon.unreachable",
    "other hosts cannot connect to the daemon",
    hint="open port {port} of {host} for {callers}: look at nftables, the routes, and firewalls between the hosts",
    on_host="ip route",
    source="d2iq-archive/marathon#1140",
    kind=Kind.EFFECT,
)
CAUSES = (BLOCKED, UNREACHABLE)

CALLERS = 5
"""The most hosts from which a daemon is tried."""


@daemon_rule("firewall between hosts", *CAUSES)
def reachable(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield a finding if hosts that need the daemon cannot connect to its client port."""
    if daemon.ports:
        yield from obstacles(daemon, daemon.ports[:1], daemon.callers)


def obstacles(
    daemon: HostDaemon, ports: Sequence[int], callers: Sequence[Role], *, only_filtered: bool = False
) -> Iterator[Finding]:
    """Connect from hosts with the roles `callers` to the daemon's `ports`; yield findings on why that fails.

    `only_filtered`: try only what a rule of iptables seems to block, because the daemon logs each attempt as an error.
    """
    listened = {socket.port for socket in own_sockets(daemon) if not is_loopback(socket)}
    connections = list(_list_connections(daemon, [port for port in ports if port in listened], callers))
    if not connections:
        return
    # ZooKeeper opens its quorum port only as the leader, which any member may become.
    unused = list(_list_connections(daemon, [port for port in ports if port not in listened], callers))
    unused = [connection for connection in unused if any(connection.blocking_rules())]
    if only_filtered:
        connections = [connection for connection in connections if any(connection.blocking_rules())]
    blocked_links = find_blocked([*connections, *unused])
    failing = [connection for connection in connections if connection.error]
    failing += [connection for connection in unused if connection in blocked_links]
    blocked: dict[HostFacts, dict[FilterRule, list[str]]] = {}
    unexplained = []
    for connection in failing:
        rules = list(connection.blocking_rules())
        for host, rule, command in rules:
            blocked.setdefault(host, {}).setdefault(rule, []).append(command)
        if not rules:
            unexplained.append(connection)
    for host, rules_of_host in blocked.items():
        yield _build_blocked_finding(daemon, host, rules_of_host)
    if unexplained:
        names = list(dict.fromkeys(connection.caller.name for connection in unexplained))
        port = unexplained[0].packet.destination_port
        place = _describe_listening_place(daemon, unexplained[0].packet)
        evidence = f"{daemon.program} listens at {place}, but {first(names, 3)} got: {unexplained[0].error}"
        yield daemon.finding(UNREACHABLE, evidence, port=port, callers=names, involves=names)


def _describe_listening_place(daemon: HostDaemon, packet: Packet) -> str:
    """Return the port of a daemon, with its address if the packet goes to another one."""
    port = packet.destination_port
    addresses = [socket.address for socket in own_sockets(daemon) if socket.port == port]
    plain = {address.strip("[]").removeprefix("::ffff:") for address in addresses}
    if plain.isdisjoint({"*", "0.0.0.0", "::", packet.destination}):
        return f"{addresses[0]}:{port}, not at {packet.destination}"
    return f"port {port}"


def _list_connections(daemon: HostDaemon, ports: Sequence[int], callers: Sequence[Role]) -> Iterator[Link]:
    """Yield a link to each of `ports` from up to `CALLERS` other hosts with these roles. Nothing is opened."""
    others = dict.fromkeys(host for role in callers for host in daemon.site.having(role))
    own = daemon.site.host(daemon.host.name)
    others.pop(own, None)
    for other in list(others)[:CALLERS] if ports else ():
        caller = daemon.cluster.host(other.name)
        source, destination = address_of(daemon.host, other), address_of(caller, own)
        if source and destination:
            yield from (Link(caller, daemon.host, Packet(source, destination, port)) for port in ports)


def _build_blocked_finding(daemon: HostDaemon, host: HostFacts, rules: dict[FilterRule, list[str]]) -> Finding:
    """Return one finding whose command adds exceptions to a host's rules. Deleting a rule might admit everyone."""
    evidence = f"iptables blocks {daemon.program}: {first([f'`{rule}`' for rule in rules], 2)}"
    commands = dict.fromkeys(command for exceptions in rules.values() for command in exceptions)
    return replace(BLOCKED.finding(host.name, evidence), command=" && ".join(commands))
