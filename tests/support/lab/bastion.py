"""The lab behind a firewall that lets this machine reach one port: 22 of the first node, the bastion."""

import socket
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass

from rehearsal import Lab, Node
from tests.support.lab.asking import Ask

CHAIN = "firewall-of-test"


@contextmanager
def dropped(ask: Ask, node: Node, match: str) -> Iterator[None]:
    """Drop the packets to a node that match these options of iptables, before Docker redirects them."""
    table = "iptables -w -t mangle"
    ask(node, f"{table} -N {CHAIN} && {table} -A {CHAIN} {match} -j DROP && {table} -I PREROUTING -j {CHAIN}")
    try:
        yield
    finally:
        ask(node, f"{table} -D PREROUTING -j {CHAIN} && {table} -F {CHAIN} && {table} -X {CHAIN}")


@dataclass(frozen=True)
class Firewall:
    """The rules on all nodes of a lab."""

    lab: Lab
    ask: Ask

    @property
    def bastion(self) -> Node:
        return self.lab.nodes[0]

    def dropping(self, node: Node) -> AbstractContextManager[None]:
        """Drop the new connections of this machine to a node."""
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.connect((node.address, 22))  # chooses the source address, and sends nothing
            workstation = probe.getsockname()[0]
        return dropped(self.ask, node, f"-s {workstation} -p tcp --syn" + " ! --dport 22" * (node == self.bastion))

    def attempts(self) -> int:
        """Return the number of packets with which this machine tried to pass the firewall."""
        counters = (self.ask(node, f"iptables -w -t mangle -nvxL {CHAIN}") for node in self.lab.nodes)
        return sum(int(listing.splitlines()[2].split()[0]) for listing in counters)


@contextmanager
def firewalled(lab: Lab, ask: Ask) -> Iterator[Firewall]:
    """Raise the firewall on all nodes. At the end, require that nothing tried to pass it."""
    firewall = Firewall(lab, ask)
    with ExitStack() as rules:
        for node in lab.nodes:
            rules.enter_context(firewall.dropping(node))
        yield firewall
        assert firewall.attempts() == 0, "a connection did not go through the bastion"
