"""Open TCP connections to the services of a cluster: directly, or through SSH (`ssh.tunnel`).

`open_connection` is the only function that does so. Clients know only addresses, and get further ones from redirects
and znodes. So the process has one table of routes, as a machine has, into which `use` enters the hosts of a site.

A connection through SSH is opened by the first of these SSH servers that is able and allowed to:

1. the host of the service, so that the traffic is encrypted all the way and no firewall is in between;
2. another host behind the same gateway, because a service can outlive the sshd of its host;
3. the gateway.

A refused connection is evidence that a service is stopped. A broken tunnel is not: it raises TunnelFailed.
"""

from __future__ import annotations

import atexit
import socket
import threading
from functools import partial
from itertools import islice

from runbook.errors import ForwardingForbidden, TunnelFailed
from runbook.remote.connection import Gateway, connect
from runbook.remote.login import Login
from runbook.remote.tunnel import Tunnel
from runbook.site import HostParameters, Site

NEIGHBOURS = 2
"""How many other hosts are tried. Each one that is down costs the time limit of a login."""


def use(site: Site) -> None:
    """Reach the hosts of `site` as its parameters describe, from now on and in all threads.

    Each section, `Hosts.of`, the lock and the clients' `of(site)` call this. An address that no site names, such as
    the host name in a redirect, is reached through SSH if a host of the site that was used last is.
    """
    _table.use(site)


def forget() -> None:
    """Close all tunnels, and connect directly until the next `use`."""
    _table.clear()


def open_connection(address: str, port: int, timeout: float) -> socket.socket:
    """Return a socket that is connected to a service; `timeout` is its time limit in seconds, for connecting as well.

    Raises OSError as `socket.create_connection` does, whichever the route. Raises TunnelFailed if the route is SSH and
    nothing was learnt about the service.
    """
    host = _table.entrance(address)
    if host is not None:
        try:
            return _through_ssh(host, address, port, timeout)
        except ForwardingForbidden as forbidden:
            if host.ssh.tunnel == "always":
                raise
            return _despite(forbidden, address, port, timeout)
    return _directly(address, port, timeout)


def open_on_loopback(host: HostParameters, port: int, timeout: float) -> socket.socket:
    """Return a socket to a port of a host's own loopback address, through SSH. Raises OSError and TunnelFailed."""
    return _table.tunnel(host).open("127.0.0.1", port, timeout)


def is_tunnelled(host: HostParameters) -> bool:
    """Return whether the parameters route the services of a host through SSH."""
    return host.ssh.tunnel == "always" or (host.ssh.tunnel == "auto" and not Login.of(host).is_direct)


def neighbours(host: HostParameters) -> list[HostParameters]:
    """Return a few other hosts that are reached through SSH, behind the same gateway as `host`."""
    return _table.neighbours(host)


def through_ssh(address: str) -> bool:
    """Return whether connections to an address go through SSH. They then prove nothing about a firewall."""
    return _table.entrance(address) is not None


def route_note(address: str) -> str:
    """Return ` (through SSH)` or nothing, for evidence that would otherwise suggest a route from this machine."""
    return " (through SSH)" if through_ssh(address) else ""


def _directly(address: str, port: int, timeout: float) -> socket.socket:
    connection = socket.create_connection((address, port), timeout)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def _through_ssh(host: HostParameters, address: str, port: int, timeout: float) -> socket.socket:
    """Connect from `host` or, if its SSH server does not try, from the next one that does."""
    try:
        return _table.tunnel(host).open(address, port, timeout)
    except TunnelFailed as error:
        failure = error
    forbidden = isinstance(failure, ForwardingForbidden)
    causes = [failure.message]
    for tunnel in _table.detours(host):
        try:
            return tunnel.open(address, port, timeout)
        except TunnelFailed as error:
            if forbidden:
                causes.append(error.message)
        except OSError as error:
            # While the host itself cannot be asked, a refusal may as well be that of a firewall in between.
            if forbidden and isinstance(error, ConnectionRefusedError):
                raise
            causes.append(error.strerror or str(error))
            break
    raise type(failure)(f"no tunnel to {address}:{port}: {'; '.join(causes)}", failure.hint)


def _despite(forbidden: ForwardingForbidden, address: str, port: int, timeout: float) -> socket.socket:
    """Connect directly where SSH may not forward, and keep to that route if it exists."""
    try:
        connection = _directly(address, port, timeout)
    except ConnectionRefusedError:
        _table.direct.add(address)
        raise
    except OSError as error:
        message = f"{forbidden.message}; a direct connection failed too: {error.strerror or error}"
        raise ForwardingForbidden(message, forbidden.hint) from error
    _table.direct.add(address)
    return connection


class _Table:
    """The hosts of all sites that this process uses, by address, and the SSH connections to them."""

    def __init__(self) -> None:
        self.direct: set[str] = set()
        """Addresses that answer directly, and to which SSH may not forward."""
        self._changing = threading.RLock()
        self._site: Site | None = None
        self._hosts: dict[str, HostParameters] = {}
        self._tunnels: dict[tuple[str, Login], Tunnel] = {}
        self._gateways: dict[Login, Gateway] = {}

    def use(self, site: Site) -> None:
        with self._changing:
            if site is not self._site:
                hosts = {host.address: host for host in site.hosts}
                self.direct -= {address for address in self.direct if hosts.get(address) != self._hosts.get(address)}
                self._site = site
                self._hosts |= hosts

    def close(self) -> None:
        with self._changing:
            for tunnel in self._tunnels.values():
                tunnel.close()
            for gateway in self._gateways.values():
                gateway.close()

    def clear(self) -> None:
        with self._changing:
            self.close()
            self._site, self._hosts, self._tunnels, self._gateways, self.direct = None, {}, {}, {}, set()

    def entrance(self, address: str) -> HostParameters | None:
        """Return the host whose SSH server is asked first for a connection to `address`; None for a direct route."""
        with self._changing:
            if address in self.direct:
                return None
            if (host := self._hosts.get(address)) is not None:
                return host if is_tunnelled(host) else None
            return next(iter(self._tunnelled()), None)

    def tunnel(self, host: HostParameters) -> Tunnel:
        login = Login.of(host)
        with self._changing:
            log_in = partial(self._gateway(login.gateway).connect if login.gateway else connect, login)
            return self._tunnels.setdefault((host.name, login), Tunnel(host.name, log_in))

    def detours(self, host: HostParameters) -> list[Tunnel]:
        """Return the tunnels that can replace that of a host: those of its neighbours, then that of its gateway."""
        via = Login.of(host).gateway
        with self._changing:
            tunnels = [self.tunnel(other) for other in self.neighbours(host)]
            if via is not None:
                name = f"the gateway {via.address}"
                tunnels.append(self._tunnels.setdefault((name, via), Tunnel(name, self._gateway(via).connection)))
            return tunnels

    def neighbours(self, host: HostParameters) -> list[HostParameters]:
        via = Login.of(host).gateway
        with self._changing:
            others = (other for other in self._tunnelled() if other.address != host.address)
            return list(islice((other for other in others if Login.of(other).gateway == via), NEIGHBOURS))

    def _tunnelled(self) -> list[HostParameters]:
        """Return the hosts of the current site that are reached through SSH, those with an open tunnel first."""
        connected = {name for (name, _), tunnel in self._tunnels.items() if tunnel.is_open}
        hosts = filter(is_tunnelled, self._site.hosts if self._site else ())
        return sorted(hosts, key=lambda host: host.name not in connected)

    def _gateway(self, login: Login) -> Gateway:
        return self._gateways.setdefault(login, Gateway(login))


_table = _Table()
atexit.register(_table.close)  # the routes stay: a thread that still runs must not connect directly
