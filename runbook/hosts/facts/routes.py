"""The IPv4 routes of a host's main table. Source: proc(5)."""

from ipaddress import IPv4Address, IPv4Network

from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.host import HostFacts

Route = tuple[IPv4Network, str]
"""A network, and the interface that leads to it."""


def read_routes(host: HostFacts) -> list[Route]:
    """Return the routes in the order in which the kernel prefers them. Raises FactUnknown."""
    rows = (line.split() for line in (text_of(host, "/proc/net/route") or "").splitlines()[1:])
    routes = []
    for interface, destination, *_, mask, _mtu, _window, _irtt in sorted(rows, key=lambda words: int(words[6])):
        # The kernel prints the bytes as a number in its own order, which is little-endian on x86.
        address, netmask = (IPv4Address(bytes.fromhex(word)[::-1]) for word in (destination, mask))
        routes.append((IPv4Network(f"{address}/{netmask}"), interface))
    return sorted(routes, key=lambda route: -route[0].prefixlen)
