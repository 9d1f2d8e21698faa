"""Whether the other hosts reach a daemon, and which rule of a firewall is in the way.

Only a connection that fails is evidence. The rules of both hosts then tell why it fails.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from runbook._util.wording import first
from runbook.causes import Kind, KnownCause
from runbook.facts import Found, HostFacts
from runbook.facts.firewall import FilterRule, FilterRules, Packet
from runbook.facts.names import NameAddresses
from runbook.facts.reaching import ConnectionFault
from runbook.findings import Finding
from runbook.services.common.rules.daemon import HostDaemon, daemon_rule
from runbook.services.common.rules.ports import is_loopback, own_sockets
from runbook.site import HostParameters, Role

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


@dataclass(frozen=True)
class _Link:
    """A connection from `caller` to a port of `called`; `packet` is its first."""

    caller: HostFacts
    called: HostFacts
    packet: Packet

    @property
    def attempt(self) -> ConnectionFault:
        return ConnectionFault(self.packet.destination, self.packet.destination_port)

    @property
    def error(self) -> str:
        """Why the connection fails; empty if it works, or if the caller cannot be asked."""
        answer = self.caller[self.attempt]
        return answer.value if isinstance(answer, Found) else ""

    def blocking_rules(self) -> Iterator[tuple[HostFacts, FilterRule, str]]:
        """Yield the host, the iptables rule and the command to bypass it, for each rule that blocks this link."""
        reply = self.packet.reply
        for host, chain, packet in (
            (self.called, "INPUT", self.packet),
            (self.caller, "OUTPUT", self.packet),
            (self.called, "OUTPUT", reply),
            (self.caller, "INPUT", reply),
        ):
            if isinstance(table := host[FilterRules()], Found):
                yield from (
                    (host, rule, _build_accept_command(chain, packet)) for rule in table.value.blocking(chain, packet)
                )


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
    if only_filtered:
        connections = [connection for connection in connections if any(connection.blocking_rules())]
    elif connections:
        # ZooKeeper opens its quorum port only as the leader, which it cannot stay while that port is blocked.
        to_closed_ports = _list_connections(daemon, [port for port in ports if port not in listened], callers)
        connections += [connection for connection in to_closed_ports if any(connection.blocking_rules())]
    for caller in dict.fromkeys(connection.caller for connection in connections):
        caller.load(connection.attempt for connection in connections if connection.caller is caller)
    failing = [connection for connection in connections if connection.error]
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


def _list_connections(daemon: HostDaemon, ports: Sequence[int], callers: Sequence[Role]) -> Iterator[_Link]:
    """Yield a link to each of `ports` from up to `CALLERS` other hosts with these roles. Nothing is opened."""
    others = dict.fromkeys(host for role in callers for host in daemon.site.having(role))
    own = daemon.site.host(daemon.host.name)
    others.pop(own, None)
    for other in list(others)[:CALLERS] if ports else ():
        caller = daemon.cluster.host(other.name)
        source, destination = address_of(daemon.host, other), address_of(caller, own)
        if source and destination:
            yield from (_Link(caller, daemon.host, Packet(source, destination, port)) for port in ports)


def address_of(asking: HostFacts, host: HostParameters) -> str:
    """Return the IPv4 address of `host` as the host `asking` resolves it; empty if it cannot."""
    if host.address.replace(".", "").isdigit():
        return host.address
    answer = asking[NameAddresses(host.address)]
    return answer.value.addresses[0] if isinstance(answer, Found) else ""


def _build_blocked_finding(daemon: HostDaemon, host: HostFacts, rules: dict[FilterRule, list[str]]) -> Finding:
    """Return one finding whose command adds exceptions to a host's rules. Deleting a rule might admit everyone."""
    evidence = f"iptables blocks {daemon.program}: {first([f'`{rule}`' for rule in rules], 2)}"
    commands = dict.fromkeys(command for exceptions in rules.values() for command in exceptions)
    return replace(BLOCKED.finding(host.name, evidence), command=" && ".join(commands))


def _build_accept_command(chain: str, packet: Packet) -> str:
    """Return the command that admits one host to one port of another, or the replies to that."""
    match = ["-s", packet.source, "-d", packet.destination, "-p", "tcp"]
    if packet.state == "NEW":
        match += ["--dport", str(packet.destination_port)]
    else:
        match += ["--sport", str(packet.source_port), "!", "--syn"]
    return shlex.join(["iptables", "-I", chain, *match, "-j", "ACCEPT"])
