"""The addresses by which the daemons find ZooKeeper and each other."""

from __future__ import annotations

import ipaddress
import socket

from runbook.errors import EndpointUnreachable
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

    Raises EndpointUnreachable if the parameters give a name that this machine cannot resolve.
    """
    try:
        return str(ipaddress.IPv4Address(host.address))
    except ipaddress.AddressValueError:
        pass
    try:
        return socket.gethostbyname(host.address)
    except OSError as error:
        raise EndpointUnreachable(
            f"{host.name}: {host.address} cannot be resolved: {error.strerror}",
            "set its IPv4 address in the parameters, or make the name resolvable on this machine",
        ) from error
