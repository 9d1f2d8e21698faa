"""Sites behind a bastion: tunnels that fail, the operator's own network, and a rival for the lock.

The product's routes and `ClusterLock.take` run. The model replaces the SSH servers and the lock of each host.
"""

import socket
from contextlib import ExitStack, suppress
from typing import Any
from urllib.parse import urlsplit

import pytest

from runbook.errors import ForwardingForbidden, HostUnreachable, LockHeld, TunnelFailed
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.tunnel import Tunnel
from runbook.run.locks.cluster_lock import ClusterLock
from runbook.run.locks.holder import Holder
from runbook.run.locks.host_lock import HostHeld, HostLock
from runbook.run.recording import Recording
from runbook.services.common.http.client import Answer, Endpoint
from runbook.site import Site

from .invariants import require
from .moves import FORWARDING
from .seams import World


def _is_behind() -> bool:
    return World.process.judge.parameters.bastion


def _forward(tunnel: Tunnel, address: str, port: int, timeout: float) -> socket.socket:
    """Connect from an SSH server. The bastion, which is no host of the model, permits only port 22."""
    host = World.process.cluster.hosts.get(tunnel.name)
    if host is not None and (host.lost or host.firewalled or host.silent.get(FORWARDING) == "sever"):
        raise TunnelFailed(f"the SSH connection to {tunnel.name} broke")
    if host is None or host.silent.get(FORWARDING) == "forbid":
        raise ForwardingForbidden(f"the SSH server of {tunnel.name} forbids forwarding")
    return socket.create_connection((address, port), timeout)


def _take_lock(site: Site) -> None:
    """Take the lock against a run on another machine, which reaches only the last of the hosts that this one does."""
    hosts = World.process.cluster.hosts
    reached = [host.name for host in site.hosts if not (hosts[host.name].lost or hosts[host.name].firewalled)]

    def take(lock: HostLock, is_patient: bool) -> None:
        if lock.name not in reached:
            raise HostUnreachable(f"{lock.name}: no answer")
        if lock.name == reached[-1]:
            raise HostHeld(None)

    lock = ClusterLock(site, Holder("operator", "record", 1, "then"))
    with pytest.MonkeyPatch.context() as patch, ExitStack() as stack, suppress(LockHeld):
        stack.callback(lock.release)
        patch.setattr(HostLock, "take", take)
        lock.take()
        require(False, "lock", f"the apply begins although another holds {reached[-1:]}")


def install(patch: pytest.MonkeyPatch) -> None:
    """Extend the seams, which must be in place."""
    directly, request, open_record = routes._connect_directly, Endpoint.request, Recording.open

    def in_own_network(address: str, port: int, timeout: float) -> socket.socket:
        require(not _is_behind(), "route", f"{address}:{port} is looked for in the operator's own network")
        return directly(address, port, timeout)

    def routed(endpoint: Endpoint, method: str, path: str, **options: Any) -> Answer:
        if _is_behind():
            parts = urlsplit(endpoint.url)
            with suppress(OSError):  # the request meets the same error, and names it
                routes.open_connection(parts.hostname, parts.port, endpoint.timeouts.connect)
        return request(endpoint, method, path, **options)

    def locked(site: Site, *arguments: Any, **options: Any) -> Recording:
        if _is_behind() and World.process.command.mode == "apply":
            _take_lock(site)
        return open_record(site, *arguments, **options)

    patch.setattr(routes, "_connect_directly", in_own_network)
    patch.setattr(Tunnel, "open", _forward)
    patch.setattr(Endpoint, "request", routed)
    patch.setattr(Recording, "open", locked)


# former defects


def falls_back(patch: pytest.MonkeyPatch) -> None:
    through_ssh = routes._connect_through_ssh

    def any_route(host: Any, sites: Any, address: str, port: int, timeout: float) -> socket.socket:
        try:
            return through_ssh(host, sites, address, port, timeout)
        except ForwardingForbidden:
            return routes._connect_directly(address, port, timeout)

    patch.setattr(routes, "_connect_through_ssh", any_route)


def locks_one_host(patch: pytest.MonkeyPatch) -> None:
    lock_hosts = ClusterLock._lock_hosts
    patch.setattr(ClusterLock, "_lock_hosts", lambda lock, names, **options: lock_hosts(lock, [*names][:1], **options))
