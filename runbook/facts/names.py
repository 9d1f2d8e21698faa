"""The addresses of a host, and those that names have on it. Sources: getent(1); ip-address(8)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

from runbook.facts.fact import Fetched, Missing, SingleFact
from runbook.facts.host import HostFacts


@dataclass(frozen=True)
class NameAddresses(SingleFact[tuple[str, ...]]):
    """The IPv4 addresses of a name. Missing if the resolver has none."""

    name: str

    program = "getent"
    script = 'exec getent ahostsv4 "$1"'
    statuses = (0, 2)

    def read(self, fetched: Fetched) -> tuple[str, ...] | Missing:
        if fetched.status and not fetched.err:
            return Missing()
        addresses = re.findall(r"(?m)^([0-9.]+) +STREAM\b", fetched.out)
        if not addresses:
            raise ValueError("no address is listed")
        return tuple(dict.fromkeys(addresses))


@dataclass(frozen=True)
class CanonicalName(SingleFact[str]):
    """The name for which a name that resolves is an alias. Missing if the resolver gives none."""

    name: str

    program = NameAddresses.program
    script = NameAddresses.script

    def read(self, fetched: Fetched) -> str | Missing:
        return re.findall(r"(?m)^[0-9.]+ +STREAM *(\S*)", fetched.out)[0] or Missing()


class Interfaces(SingleFact[tuple[tuple[str, str], ...]]):
    """The IPv4 addresses of the host, as pairs (interface, address). Any user can read them."""

    program = "ip"
    script = "PATH=$PATH:/usr/sbin:/sbin; exec ip -o -4 addr"

    def read(self, fetched: Fetched) -> tuple[tuple[str, str], ...]:
        pairs = re.findall(r"(?m)^\d+: +(\S+) +inet ([0-9.]+)", fetched.out)
        if not pairs:  # at least the loopback has one
            raise ValueError("no address is listed")
        return tuple(pairs)


def resolved_names(host: HostFacts, names: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """Return the addresses of those words that are host names, in lower case without a final dot.

    Raises FactUnknown.
    """
    valid = [name for name in names if re.fullmatch(r"\w[\w.-]*", name) and not re.fullmatch("[0-9.]+", name)]
    host.load(map(NameAddresses, valid))
    return {name.lower().removesuffix("."): host.value(NameAddresses(name)) or () for name in valid}
