"""What a machine reports about itself: its identity, its addresses, and what names mean there.

Sources: machine-id(5); random(4) (boot_id); ip-address(8); getent(1).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from runbook.remote.probes import values
from runbook.remote.ssh.shell import facts, quote

_REPORT = r"""
echo "hostname=$(uname -n)"
echo "machine=$(cat /etc/machine-id /proc/sys/kernel/random/boot_id /etc/ssh/ssh_host_*.pub 2>/dev/null | sha256sum)"
ip -o -4 addr 2>/dev/null | awk '{ sub("/.*", "", $4); print "address=" $4 }
  $2 ~ /^(docker|virbr|br-[0-9a-f]+$)/ { print "bridge=" $4 }'
resolve "$(uname -n)"
"""
# The first line of getent has the canonical name as its third word.
RESOLVE = r"""
resolve() {
  timeout 10 getent ahostsv4 "$1" 2>/dev/null |
    awk -v name="$1" '$2 == "STREAM" { print "resolves=" name, $1; if ($3) print "resolves=" $3, $1 }'
}
"""


def machine_probe(names: Iterable[str] = ()) -> str:
    """Return the sh text whose output `MachineReport.read` parses. It also resolves `names` on the host."""
    valid = (name for name in dict.fromkeys(names) if re.fullmatch(r"\w[\w.-]*", name) and not is_numeric(name))
    return RESOLVE + _REPORT + "".join(f"resolve {quote(name)}\n" for name in valid)


def is_numeric(address: str) -> bool:
    """Return whether an address is written in numbers, and not as a name."""
    return address.replace(".", "").isdecimal()


def is_relative(address: str) -> bool:
    """Return whether an address means, on every host, that host itself."""
    return re.fullmatch(r"127[.][0-9.]+|0[.]0[.]0[.]0|\[?::1?\]?|localhost[46]?([.].*)?", address.lower()) is not None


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
    def read(cls, output: str) -> MachineReport:
        """Parse the output of `machine_probe`."""
        reported, bridges = facts(output), values(output, "bridge")
        addresses = (ip for ip in dict.fromkeys(values(output, "address")) if not is_relative(ip) and ip not in bridges)
        resolved: dict[str, tuple[str, ...]] = {}
        for line in dict.fromkeys(map(str.lower, values(output, "resolves"))):
            name, _, ip = line.partition(" ")
            resolved[normal(name)] = (*resolved.get(normal(name), ()), ip)
        hostname = normal(reported.get("hostname", ""))
        return cls(hostname, reported.get("machine", ""), tuple(addresses), bridges, resolved)

    @property
    def identity(self) -> tuple[str, ...]:
        """What is equal in two reports of one machine. No single part suffices: clones share keys, ids and names."""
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


def owners(claims: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the owner of each spelling, from pairs (spelling, owner). A spelling that several claim has none."""
    claimed: dict[str, set[str]] = {}
    for spelling, owner in claims:
        claimed.setdefault(spelling, set()).add(owner)
    return {spelling: names.pop() for spelling, names in claimed.items() if len(names) == 1}
