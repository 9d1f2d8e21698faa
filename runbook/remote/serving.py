"""Ask the members of ZooKeeper on their own hosts whether they serve clients.

From this machine, an ensemble behind a firewall or a failed tunnel looks like one that is down.
Source: the word `srvr` in the ZooKeeper Administrator's Guide, "The Four Letter Words".
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from runbook._util.concurrency import run_concurrently
from runbook.facts import Found, HostFacts
from runbook.facts.listeners import ListeningSockets
from runbook.remote.hosts import Hosts, Output
from runbook.remote.presence import Presence
from runbook.remote.probes import values
from runbook.remote.ssh.shell import quote
from runbook.site import HostParameters, Site

DEADLINE = 30.0
"""Seconds for the login and the probe."""
SILENCE = 5
"""Seconds after which a member that accepted a connection on its own host, and sent nothing, counts as hung."""

# /dev/tcp is bash's own. Behind NAT a host may not reach its own address. timeout(1) exits with 124.
_ASK = """\
for target in "$address" 127.0.0.1; do
  answer=$(timeout "$silence" bash -c 'exec 3<>"/dev/tcp/$0/$1" && echo connected && printf srvr >&3 && cat <&3' \\
    "$target" "$port" 2>/dev/null) && status=0 || status=$?
  [ -n "$answer" ] || continue
  printf '%s\\n' "$answer" | sed 's/^/srvr=/'
  [ "$status" != 124 ] || echo hung=yes
  break
done
"""
# A member of an ensemble has a myid and a list of members. grep exits with 1 only if it has read the file.
_IS_NEW = """\
listed=1
if [ -e "$config" ]; then
  grep -Eq '^[[:space:]]*(server[.]|dynamicConfigFile)' "$config" && listed=0 || listed=$?
fi
if [ "$listed" = 1 ] && [ ! -e "$data/myid" ] && [ ! -e "$data/version-2" ]; then echo new=yes; fi
"""


@dataclass(frozen=True)
class Serving:
    """Whether a member serves clients. `evidence` names the host; `hint` is that of a failed login."""

    presence: Presence
    evidence: str
    hint: str | None = None
    listens: bool = False
    """Whether the port of an unknown member is open on its host."""
    is_new: bool = False
    """Whether the host shows that it has never been a member: no server, no id, no data, and no list of members."""


def script(address: str, port: int) -> str:
    """Return the sh text that prints the answer of the host's member to `srvr`."""
    return f"address={quote(address)} port={port} silence={SILENCE}\n{_ASK}"


def ask(site: Site, members: Sequence[HostParameters]) -> dict[str, Serving]:
    """Log in to each member's host and send `srvr`. Return by host name whether it serves; unknown if that fails."""
    port = site.zookeeper.client_port
    with Hosts.of(site) as hosts:

        def ask_one(host: HostParameters) -> tuple[str, Serving]:
            """Send `srvr` to one member from its own host. Return the host's name, and whether it serves."""
            zookeeper = site.on(host).zookeeper
            is_new = f"config={quote(zookeeper.conf_dir)}/zoo.cfg data={quote(zookeeper.data_dir)}\n{_IS_NEW}"
            output = hosts.only(host.name).run(script(host.address, port) + is_new, DEADLINE)[host.name]
            answer = judge(hosts.reading(host.name), port, output)
            is_silent = answer.presence is Presence.ABSENT and not values(output.stdout, "srvr")
            if is_silent and values(output.stdout, "new"):
                answer = replace(answer, is_new=True)
            return host.name, answer

        return dict(run_concurrently(ask_one, members))


def judge(facts: HostFacts, port: int, output: Output) -> Serving:
    """Return whether a member serves, from the output of `script`. If that is empty, read the host's sockets."""
    host = facts.name
    if not output.ok:
        hint = output.error.hint if output.error else None
        return Serving(Presence.UNKNOWN, f"{host} cannot be asked over SSH ({output.failure()})", hint)
    answer = "\n".join(values(output.stdout, "srvr"))
    if mode := re.search(r"(?m)^Mode: (leader|follower|observer|standalone)$", answer):
        return Serving(Presence.PRESENT, f"{host} serves as {mode[1]}")
    if "not currently serving requests" in answer or "Mode: read-only" in answer:
        return Serving(Presence.ABSENT, f"{host} is not part of a quorum")
    if values(output.stdout, "hung"):
        return Serving(Presence.ABSENT, f"ZooKeeper on {host} hangs")
    if not answer:
        sockets = facts[ListeningSockets()]
        if not isinstance(sockets, Found):
            return Serving(Presence.UNKNOWN, f"{host} may listen at port {port}, but reports no mode")
        if not any((socket.protocol, socket.port) == ("tcp", port) for socket in sockets.value):
            return Serving(Presence.ABSENT, f"nothing listens at port {port} of {host}")
    return Serving(Presence.UNKNOWN, f"{host} listens at port {port}, but reports no mode", listens=True)
