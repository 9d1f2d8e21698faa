"""The addresses of a host, and those that names have on it. Sources: getent(1); ip-address(8)."""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from runbook.hosts.facts.fact import Fetched, Missing, SingleFact
from runbook.hosts.facts.host import HostFacts


@dataclass(frozen=True)
class ResolvedName:
    """The IPv4 addresses of a name, and the name for which it is an alias, if the resolver gives one."""

    addresses: tuple[str, ...]
    canonical: str = ""


@dataclass(frozen=True)
class NameAddresses(SingleFact[ResolvedName]):
    """What a name resolves to. Missing if the resolver has no address."""

    name: str

    program = "getent"
    script = 'exec getent ahostsv4 "$1"'
    statuses = (0, 2)

    def read(self, fetched: Fetched) -> ResolvedName | Missing:
        """Return the addresses and the canonical name that getent printed; Missing if it found none."""
        if fetched.status and not fetched.err:
            return Missing()
        lines = re.findall(r"(?m)^([0-9.]+) +STREAM\b *(\S*)", fetched.out)
        if not lines:
            raise ValueError(f"`getent ahostsv4 {self.name}` printed no address")
        addresses, names = zip(*lines, strict=True)
        return ResolvedName(tuple(dict.fromkeys(addresses)), names[0])


class Interfaces(SingleFact[tuple[tuple[str, str], ...]]):
    """The IPv4 addresses of the host, as pairs (interface, address). Any user can read them."""

    program = "ip"
    script = "PATH=$PATH:/usr/sbin:/sbin; exec ip -o -4 addr"

    def read(self, fetched: Fetched) -> tuple[tuple[str, str], ...]:
        """Return the pairs (interface, address) that `ip addr` printed. Raises ValueError if there is none."""
        pairs = re.findall(r"(?m)^\d+: +(\S+) +inet ([0-9.]+)", fetched.out)
        if not pairs:  # at least the loopback has one
            raise ValueError("`ip -o -4 addr` printed no address")
        return tuple(pairs)


def resolved_names(host: HostFacts, names: Iterable[str], *, canonical: bool = False) -> dict[str, tuple[str, ...]]:
    """Resolve host names on the host, and return their addresses by name, in lower case without a final dot.

    With `canonical`, the names for which they are aliases are included. Raises FactUnknown.
    """
    valid = [name for name in names if re.fullmatch(r"\w[\w.-]*", name) and not re.fullmatch("[0-9.]+", name)]
    host.load(map(NameAddresses, valid))
    answers = {name: host.value(NameAddresses(name)) or ResolvedName(()) for name in valid}
    if canonical:
        answers = {answer.canonical: answer for answer in answers.values() if answer.canonical} | answers
    return {name.lower().removesuffix("."): answer.addresses for name, answer in answers.items()}
