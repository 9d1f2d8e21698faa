"""Scenarios in which a host, or the way to all hosts, stands still for a while during a restart or its rollback."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

import pytest

from runbook.errors import HostUnreachable
from runbook.hosts.ssh import silence
from runbook.hosts.ssh.session import CONNECT_TIMEOUT

from . import bad_values
from .invariants import require
from .model import Cluster, Host
from .moves import Command, Edit, Move, Outage

if TYPE_CHECKING:
    from .simulation import Simulation

HARMLESS = {"1": Edit("sync_limit", 6), "2": Edit("cluster", "b"), "3": Edit("timeout", "6mins")}
STALL = 25.0
"""Seconds after which the keepalive closes a connection that stands still."""


def turn(choose: Callable[[Sequence[Any]], Any], simulation: Simulation) -> Iterator[Move]:
    """Yield a value that restarts a daemon, mostly a bad one, and an apply that meets an outage."""
    subject = simulation.setup.subject
    yield choose([*bad_values.EDITS[subject], *bad_values.EDITS[subject], HARMLESS[subject]])
    at, seconds = choose(range(1, 16)), choose(range(10, 121, 5))
    yield Command(outage=Outage(at, seconds, is_heard=choose([True, False]), everywhere=choose([False, True])))


def has_harmless_value(simulation: Simulation) -> bool:
    """Return whether the scenario has set a value that stays, so that the files need not return."""
    return simulation.setup.outages and HARMLESS[simulation.setup.subject] in simulation.moves


def check_daemons_run(cluster: Cluster, before: Cluster) -> None:
    """Each daemon that ran before the outage works."""
    for name, host in before.hosts.items():
        for daemon in host.processes:
            require(name in cluster.ready(daemon), "outage", f"{daemon} on {name} does not work")


def log_in(cluster: Cluster, host: Host) -> None:
    """Wait for a host as `SshSession.connect` does: once, and from then on fail at once until it answers."""
    if host.returns_at is not None and host.silent_since is None:
        cluster.wait(min(CONNECT_TIMEOUT, host.returns_at - cluster.now))
        host.silent_since = cluster.now if host.returns_at is not None else None
    if host.returns_at is not None:
        raise HostUnreachable(f"{host.name}: no answer") from TimeoutError()


def loses_connection(cluster: Cluster, host: Host) -> bool:
    """Wait for the answer of a script during an outage, and return whether the connection is closed first."""
    if host.returns_at is not None:
        cluster.wait(min(STALL, host.returns_at - cluster.now))
    return host.returns_at is not None


def list_silences(cluster: Cluster) -> list[silence.Silence]:
    """Return what the product remembers. Its probes forget a silence as soon as the host answers."""
    silent = (host for host in cluster.hosts.values() if host.silent_since is not None)
    offset = time.time() - cluster.now
    return [silence.Silence(host.name, host.address, "no answer", since=host.silent_since + offset) for host in silent]


def nobody_is_awaited(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(silence, "OUTAGE", 0.0)
