"""kazoo's client, with connections from `routes.open_connection`."""

import random
import socket
from collections.abc import Callable, Collection
from typing import Any

import kazoo.client
from kazoo.handlers.threading import SequentialThreadingHandler

from runbook._util.concurrency import run_concurrently
from runbook.errors import TunnelFailed
from runbook.hosts.ssh.routes import open_connection, pinned

CONNECT_TIMEOUT = 3.0
"""Seconds to wait for the connection to one member. kazoo would wait as long as the session lasts, and so lose it."""

Connect = Callable[[float], socket.socket]


class KazooClient(kazoo.client.KazooClient):  # type: ignore[misc]  # kazoo has no types
    """A client for `hosts` (`a:2181,b:2181`) that tries the members in `first` before the others.

    The order stays the same, so a member that is lost is tried again only after all others. `options` are kazoo's.
    `connect` opens the connections, within the seconds that it is given, to a server that has no route.
    """

    def __init__(
        self, hosts: str, *, first: Collection[str] = (), connect: Connect | None = None, **options: Any
    ) -> None:
        members = hosts.split(",")
        random.shuffle(members)
        members.sort(key=lambda member: member not in first)
        super().__init__(",".join(members), handler=_Handler(connect), randomize_hosts=False, **options)
        self._connection._expand_client_hosts = self._list_members  # kazoo skips names that this machine cannot resolve

    def _list_members(self) -> list[tuple[str, str, int]]:
        return [(host, host, port) for host, port in self.hosts]


class _Handler(SequentialThreadingHandler):  # type: ignore[misc]
    def __init__(self, connect: Connect | None = None) -> None:
        super().__init__()
        self._connect = connect
        self._open = pinned()

    def create_connection(self, address: tuple[str, int], **_: Any) -> socket.socket:
        try:
            return self._connect(CONNECT_TIMEOUT) if self._connect else self._open(*address, CONNECT_TIMEOUT)
        except TunnelFailed as error:
            raise OSError(error.message) from error  # kazoo then tries the next member


def connection_errors(members: str, timeout: float) -> dict[str, OSError | TunnelFailed | None]:
    """Try all of `members` (`a:2181,b:2181`) at once. Return for each why it accepts no connection, or None."""

    def error_of(member: str) -> OSError | TunnelFailed | None:
        host, _, port = member.rpartition(":")
        try:
            open_connection(host, int(port), timeout).close()
        except (OSError, TunnelFailed) as error:
            return error
        return None

    names = list(filter(None, members.split(",")))
    return dict(zip(names, run_concurrently(error_of, names, name="zookeeper"), strict=True))
