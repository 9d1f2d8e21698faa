"""The sockets on which processes of a host listen.

Source: answers of ss 3.10 (tests/payloads/centos7/). It labels UDP sockets `tcp`, so the state tells the protocol.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from runbook.facts.fact import Fetched, SingleFact

_PROTOCOLS = {"LISTEN": "tcp", "UNCONN": "udp"}
_OWNER = re.compile(r'\("([^"]*)",(?:pid=)?(\d+),')  # 3.10 has no `pid=`


@dataclass(frozen=True)
class ListeningSocket:
    """A socket. `address` is as ss prints it. `owners`: the name of each process that has it, by process id."""

    protocol: str
    address: str
    port: int
    owners: Mapping[int, str]


class ListeningSockets(SingleFact[tuple[ListeningSocket, ...]]):
    """The TCP and UDP sockets of the host's own network. An unconnected UDP client looks like a server."""

    program = "ss"
    script = "exec ss -lntup"

    def read(self, fetched: Fetched) -> tuple[ListeningSocket, ...]:
        heading, *lines = fetched.out.splitlines()
        if not heading.startswith("Netid"):
            raise ValueError("the heading is missing")
        return tuple(map(_socket, lines))


def _socket(line: str) -> ListeningSocket:
    _, state, _, _, local, *_ = line.split()
    address, _, port = local.rpartition(":")
    owners = {int(pid): name for name, pid in _OWNER.findall(line)}
    return ListeningSocket(_PROTOCOLS[state], address, int(port), owners)
