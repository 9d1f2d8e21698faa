"""The sockets on which processes of a host listen.

Source: answers of ss 3.10 (tests/payloads/centos7/). It labels UDP sockets `tcp`, so the state tells the protocol.
"""

import re
from collections.abc import Container, Mapping
from dataclasses import dataclass, field

from runbook.hosts.facts.fact import Fetched, SingleFact
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.processes import Process
from runbook.secrets import mask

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
        """Return a socket for each row that ss printed. Raises ValueError without its heading."""
        heading, *lines = fetched.out.splitlines()
        if not heading.startswith("Netid"):
            raise ValueError("the output of `ss -lntup` lacks its first line, which begins with `Netid`")
        return tuple(map(_parse_socket, lines))


def _parse_socket(line: str) -> ListeningSocket:
    _, state, _, _, local, *_ = line.split()
    address, _, port = local.rpartition(":")
    owners = {int(pid): name for name, pid in _OWNER.findall(line)}
    return ListeningSocket(_PROTOCOLS[state], address, int(port), owners)


@dataclass(frozen=True)
class Listener:
    """A process that listens on a TCP port. `contained`: it runs in a container.

    `pid` is None if it is unknown: without root, or for a port that the kernel itself uses.
    """

    port: int
    pid: int | None
    command: str = field(repr=False)
    contained: bool = False

    def is_daemon(self, process: str) -> bool:
        """Return whether this is the host's own daemon, which has `process` in its command line."""
        return process in self.command and not self.contained

    def __str__(self) -> str:
        place = " in a container" if self.contained else ""
        return f"pid {self.pid or '?'} ({shortened(self.command) or 'unknown process'}){place}"


def listeners(host: HostFacts, ports: Container[int]) -> tuple[Listener, ...]:
    """Return the processes that listen on these TCP ports, at any address, ordered by port. Raises FactUnknown.

    Ask for `ListeningSockets()` with the other facts. The processes cost a further round trip, if there are any.
    """
    sockets = [socket for socket in host.need(ListeningSockets()) if socket.protocol == "tcp" and socket.port in ports]
    owners = sorted({(socket.port, next(iter(socket.owners), 0)) for socket in sockets})
    processes = {process.pid: process for process in host.existing(Process(pid) for _, pid in owners if pid)}
    result = []
    for port, pid in owners:
        if process := processes.get(pid):
            result.append(Listener(port, pid, process.command, process.in_container))
        else:
            result.append(Listener(port, pid or None, ""))
    return tuple(result)


def shortened(command: str, length: int = 80) -> str:
    """Return a command line, shortened to `length` characters for messages.

    Secrets are masked (Marathon has `--http_credentials`). The class path and the options of a Java program are left
    out.
    """
    command = mask(command)
    words = command.split()
    if command.partition(" ")[0].rpartition("/")[2] == "java":
        words = ["java", *(word for word in words[1:] if not word.startswith("-") and ".jar" not in word)]
    text = " ".join(words)
    return text if len(text) <= length else f"{text[: length - 1]}…"
