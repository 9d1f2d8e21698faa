"""The network of a lab: a part of TEST-NET-2 that nothing else on this machine uses."""

import ipaddress
from collections.abc import Iterator, Sequence
from pathlib import Path

from docker.errors import NotFound
from docker.models.networks import Network
from docker.types import IPAMConfig, IPAMPool

from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine
from rehearsal.errors import LabError
from rehearsal.waiting import turn

TEST_NET_2 = ipaddress.IPv4Network("198.51.100.0/24")
"""Addresses for documentation (RFC 5737). No site uses them, so a rehearsal reaches no real host if the lab is down."""

PREFIX = 27
"""The prefix length of a lab's subnet. With 32 addresses for each, eight labs can run on a machine."""

LABEL = "runbook.lab"

ROUTES = Path("/proc/net/route")
TURN = "addresses"


def ensure(engine: Engine, directory: LabDirectory) -> tuple[Network, ipaddress.IPv4Network]:
    """Return the lab's Docker network and its subnet. If there is none, create one with unused addresses."""
    present = _find(engine, directory)
    if present is not None:
        return present
    with turn(TURN, seconds=60):  # labs with their own engines see each other's addresses only as routes
        subnet = free_subnet([*routes(ROUTES.read_text()), *_subnets(engine)])
        network = engine.client.networks.create(
            _name(directory),
            driver="bridge",
            internal=True,
            labels={LABEL: directory.id},
            ipam=IPAMConfig(pool_configs=[IPAMPool(subnet=str(subnet), gateway=str(subnet[1]))]),
        )
    return network, subnet


def is_taken(engine: Engine, directory: LabDirectory) -> bool:
    """Return whether another network on this machine uses the lab's addresses.

    This can happen while the lab's engine is down.
    """
    present = _find(engine, directory)
    if present is None:
        return False
    network, subnet = present
    return any(subnet.overlaps(other) for other in routes(ROUTES.read_text(), ignored=f"br-{network.id:.12}"))


def _name(directory: LabDirectory) -> str:
    return f"runbook-lab-{directory.id}"


def _find(engine: Engine, directory: LabDirectory) -> tuple[Network, ipaddress.IPv4Network] | None:
    try:
        network = engine.client.networks.get(_name(directory))
    except NotFound:
        return None
    return network, ipaddress.IPv4Network(network.attrs["IPAM"]["Config"][0]["Subnet"])


def remove(engine: Engine, directory: LabDirectory) -> None:
    """Remove the lab's network. The nodes must be removed first."""
    for network in engine.client.networks.list(filters={"label": f"{LABEL}={directory.id}"}):
        network.remove()


def free_subnet(used: Sequence[ipaddress.IPv4Network]) -> ipaddress.IPv4Network:
    """Return the first /27 of TEST-NET-2 that overlaps none of `used`. Raises LabError if there is none."""
    for subnet in TEST_NET_2.subnets(new_prefix=PREFIX):
        if not any(subnet.overlaps(other) for other in used):
            return subnet
    raise LabError(f"every part of {TEST_NET_2} is in use on this machine", "take another lab down: `runbook lab down`")


def routes(table: str, ignored: str = "") -> Iterator[ipaddress.IPv4Network]:
    """Yield the destination networks in `table`, the content of /proc/net/route.

    The default route and the routes of the interface `ignored` are left out.
    """
    for line in table.splitlines()[1:]:
        fields = line.split()
        if fields[0] == ignored:
            continue
        address, mask = (int.from_bytes(bytes.fromhex(fields[column]), "little") for column in (1, 7))
        if mask:
            yield ipaddress.IPv4Network((address, mask.bit_count()))


def _subnets(engine: Engine) -> Iterator[ipaddress.IPv4Network]:
    """Yield the IPv4 subnets of the engine's networks. A new network must not overlap them."""
    for network in engine.client.networks.list():
        for config in network.attrs["IPAM"]["Config"] or []:
            if ":" not in config["Subnet"]:
                yield ipaddress.IPv4Network(config["Subnet"])
