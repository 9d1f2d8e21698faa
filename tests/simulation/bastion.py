"""Sites behind a bastion: tunnels that fail, the operator's own network, and the decision to apply without the lock.

The product's routes and `EnsembleLock.take` run. The model replaces the SSH servers and the session of the lock.
"""

from __future__ import annotations

import socket
from collections.abc import Collection
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

import pytest
from kazoo.handlers.threading import KazooTimeoutError

from runbook.errors import ForwardingForbidden, TunnelFailed
from runbook.remote.ssh import routes
from runbook.remote.ssh.tunnel import Tunnel
from runbook.rollout.locks import ensemble_lock
from runbook.rollout.locks.holder import Holder
from runbook.rollout.recording import Recording
from runbook.services.common.http.client import Answer, Endpoint
from runbook.site import Site

from . import network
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


def _open_session(lock: ensemble_lock.EnsembleLock, listening: Collection[str], seconds: float) -> None:
    if not network.opens_session(World.process.cluster, ",".join(listening)):
        raise KazooTimeoutError


def _take_lock(site: Site) -> None:
    reason = ensemble_lock.EnsembleLock(site, Holder("operator", "record", 1, "then"), print).take()
    # An unreachable minority of the listed members looks like hosts that are down at a first rollout.
    is_down = len(World.process.cluster.serving()) <= len(site.having("zookeeper")) // 2
    require(reason is None or is_down, "lock", f"ZooKeeper serves, and the apply begins without the lock: {reason}")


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
    patch.setattr(ensemble_lock.EnsembleLock, "_connect_and_lock", _open_session)


# former defects


def falls_back(patch: pytest.MonkeyPatch) -> None:
    through_ssh = routes._connect_through_ssh

    def any_route(host: Any, sites: Any, address: str, port: int, timeout: float) -> socket.socket:
        try:
            return through_ssh(host, sites, address, port, timeout)
        except ForwardingForbidden:
            return routes._connect_directly(address, port, timeout)

    patch.setattr(routes, "_connect_through_ssh", any_route)


def out_of_reach_is_down(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ensemble_lock, "_find_possible_servers", lambda site, errors, answers: [])
