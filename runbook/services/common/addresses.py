"""The addresses by which the daemons find ZooKeeper and each other."""

from __future__ import annotations

import ipaddress
import re
import socket
import time
from contextlib import closing, suppress
from dataclasses import replace
from functools import cache

from runbook.errors import EndpointUnreachable, HostUnreachable
from runbook.remote import routes
from runbook.remote.login import Login
from runbook.remote.session import SshSession
from runbook.remote.shell import Piece, quote
from runbook.remote.step import Step
from runbook.services.common.protection import url_file, with_digest
from runbook.site import HostParameters, Site
from runbook.steps import Directory

CONNECTION_ROLES = frozenset({"zookeeper", "mesos_master", "mesos_slave", "marathon"})
"""The roles whose hosts have /etc/mesos/zk: the ZooKeeper members, and every daemon that looks up a leader."""


def connection_file(site: Site) -> tuple[Step, ...]:
    """Return the steps for /etc/mesos/zk (1.1), the ZooKeeper URL that Mesos and Marathon read at start."""
    url = with_digest(site.mesos_zk, site.mesos.zk_digest)
    return Directory("/etc/mesos"), url_file("/etc/mesos/zk", url, "mesos.zk_digest")


def ip_of(host: HostParameters) -> str:
    """Return the IPv4 address that a host's daemons bind to and announce; their flag `--ip` accepts no host name.

    A name that exists only behind a gateway is resolved there. Raises EndpointUnreachable if the parameters give a name
    that cannot be resolved.
    """
    try:
        return str(ipaddress.IPv4Address(host.address))
    except ipaddress.AddressValueError:
        pass
    try:
        return socket.gethostbyname(host.address)
    except OSError as error:
        # Other hosts come first: a host may map its own name to a loopback address.
        for resolver in (*routes.neighbours(host), host) if routes.is_tunnelled(host) else ():
            with suppress(HostUnreachable, LookupError):
                return _resolved_on(resolver.name, replace(Login.of(resolver), become=False), host.address)
        raise EndpointUnreachable(
            f"{host.name}: {host.address} cannot be resolved: {error.strerror}",
            "set its IPv4 address in the parameters, or make the name resolvable on this machine",
        ) from error


def lookup_script(name: str) -> str:
    """Return the sh text that prints the IPv4 addresses of a name, each at the start of a line (getent(1))."""
    return f"getent ahostsv4 {quote(name)}"


@cache
def _resolved_on(resolver: str, login: Login, name: str) -> str:
    """Return the address of `name` on a host. Raises LookupError if it has none but loopback, and HostUnreachable."""
    with closing(SshSession(resolver, login)) as session:
        output = session.execute([Piece("0", lookup_script(name))], time.monotonic() + 30).frames["0"].out
    for address in re.findall(r"(?m)^[0-9.]+(?=\s)", output):
        if not ipaddress.IPv4Address(address).is_loopback:
            return str(address)
    raise LookupError(name)
