"""The sockets on which processes of a host listen.

Source: answers of ss 3.10 (tests/payloads/centos7/). It labels UDP sockets `tcp`, so the state tells the protocol.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from runbook.facts.fact import Fact, FactAnswer, Fetched, Found

_PROTOCOLS = {"LISTEN": "tcp", "UNCONN": "udp"}
_OWNER = re.compile(r'\("([^"]*)",(?:pid=)?(\d+),')  # 3.10 has no `pid=`


@dataclass(frozen=True)
class ListeningSocket:
    """A socket. `address` is as ss prints it. `owners`: the name of each process that has it, by process id."""

    protocol: str
    address: str
    port: int
    owners: Mapping[int, str]


@dataclass(frozen=True)
class ListeningSockets(Fact[tuple[ListeningSocket, ...]]):
    """The TCP and UDP sockets of the host's own network. An unconnected UDP client looks like a server."""

    program = "ss"
    script = "exec ss -lntup"

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[tuple[ListeningSocket, ...]]]:
        heading, *lines = fetched.out.splitlines()
        if fetched.status or not heading.startswith("Netid"):
            return {}
        return dict.fromkeys(asked, Found(tuple(map(_socket, lines))))


def _socket(line: str) -> ListeningSocket:
    _, state, _, _, local, *_ = line.split()
    address, _, port = local.rpartition(":")
    owners = {int(pid): name for name, pid in _OWNER.findall(line)}
    return ListeningSocket(_PROTOCOLS[state], address, int(port), owners)
