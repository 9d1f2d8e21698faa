"""What a machine reports about itself: its identity, its addresses, and what names mean there.

Sources: machine-id(5); random(4) (boot_id); ip-address(8); getent(1).
"""

import hashlib
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText
from runbook.hosts.facts.names import Interfaces, resolved_names
from runbook.hosts.facts.system import BOOT_ID, Uname
from runbook.site import HostParameters

_HOST_KEYS = (FileText(f"/etc/ssh/ssh_host_{kind}_key.pub") for kind in ("rsa", "ecdsa", "ed25519"))
_IDENTITY = (FileText("/etc/machine-id"), BOOT_ID, *_HOST_KEYS)
_BRIDGE = re.compile(r"docker|virbr|br-[0-9a-f]+$")

MACHINE_FACTS: tuple[AnyFact, ...] = (Uname(), Interfaces(), *_IDENTITY)
"""The facts with which `MachineReport.read` begins."""


def is_numeric(address: str) -> bool:
    """Return whether an address is written in numbers, and not as a name."""
    return address.replace(".", "").isdecimal()


def is_relative(address: str) -> bool:
    """Return whether an address means, on every host, that host itself."""
    return re.fullmatch(r"127[.][0-9.]+|0[.]0[.]0[.]0|\[?::1?\]?|localhost[46]?([.].*)?", address.lower()) is not None


def without_port(address: str) -> str:
    return address.rpartition(":")[0] or address


def is_bridge(interface: str) -> bool:
    """Return whether an interface is a bridge for containers, whose address other hosts have too."""
    return _BRIDGE.match(interface) is not None


def normal(name: str) -> str:
    """Return a name without the differences that DNS ignores: case, and a final dot."""
    return name.lower().removesuffix(".")


@dataclass(frozen=True)
class MachineReport:
    """The report of a machine.

    `fingerprint`: a hash of its machine id, boot id and host keys. `addresses`: those at which others may reach it.
    `bridges`: those of its bridges for containers, which others have too. `resolved`: the addresses of names there.
    """

    hostname: str
    fingerprint: str
    addresses: tuple[str, ...]
    bridges: tuple[str, ...]
    resolved: Mapping[str, tuple[str, ...]]

    @classmethod
    def read(cls, host: HostFacts, names: Iterable[str] = ()) -> MachineReport:
        """Read a machine, and resolve its own name and `names` on it. Raises FactUnknown."""
        host.load(MACHINE_FACTS)
        hostname, interfaces = normal(host.need(Uname()).hostname), host.need(Interfaces())
        bridges = tuple(ip for interface, ip in interfaces if is_bridge(interface))
        addresses = dict.fromkeys(ip for _, ip in interfaces if not is_relative(ip) and ip not in bridges)
        fingerprint = hashlib.sha256(b"".join(file.content or b"" for file in host.existing(_IDENTITY)))
        resolved = _resolve_with_canonical_names(host, names)
        with suppress(FactUnknown):  # this name is optional: it only adds spellings
            resolved = _resolve_with_canonical_names(host, [hostname]) | resolved
        return cls(hostname, fingerprint.hexdigest(), tuple(addresses), bridges, resolved)

    @property
    def identity(self) -> tuple[str, ...]:
        """The values that are equal in two reports of one machine. None suffices alone: clones share keys and names."""
        return self.fingerprint, self.hostname, *sorted(self.addresses)

    @property
    def spellings(self) -> set[str]:
        """The addresses and names by which others may refer to this machine."""
        names = {self.hostname, self.hostname.partition(".")[0], *filter(self.is_meant_by, self.resolved)}
        return {*self.addresses, *(name for name in names if name and not is_relative(name))}

    def resolve(self, address: str) -> tuple[str, ...]:
        """Return the IP addresses that a name or an address has on this machine."""
        return (address,) if is_numeric(address) else self.resolved.get(normal(address), ())

    def interface(self, address: str) -> str | None:
        """Return the one of `addresses` to which a name or an address leads on this machine; None if there is none."""
        return next((ip for ip in self.resolve(address) if ip in self.addresses), None)

    def is_meant_by(self, address: str) -> bool:
        """Return whether a name or an address that was read on this machine means only the machine itself."""
        if ips := self.resolve(address):
            return all(is_relative(ip) or ip in self.addresses or ip in self.bridges for ip in ips)
        return is_relative(address) or normal(address) in (self.hostname, self.hostname.partition(".")[0])


def _resolve_with_canonical_names(host: HostFacts, names: Iterable[str]) -> dict[str, tuple[str, ...]]:
    return {name: ips for name, ips in resolved_names(host, names, canonical=True).items() if ips}


def owners(claims: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the owner of each spelling, from pairs (spelling, owner). A spelling that several claim has none."""
    claimed: dict[str, set[str]] = {}
    for spelling, owner in claims:
        claimed.setdefault(spelling, set()).add(owner)
    return {spelling: names.pop() for spelling, names in claimed.items() if len(names) == 1}


def match_hosts(addresses: Iterable[str], hosts: Mapping[str, HostParameters]) -> list[str]:
    """Return the names of those `hosts`, given by IP address, that are among addresses of the form `[name@]ip:port`."""
    ips = {address.rpartition("@")[2].rpartition(":")[0] for address in addresses}
    return [host.name for ip, host in hosts.items() if ip in ips]
