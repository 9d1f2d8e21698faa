"""TCP connections that an SSH server opens on behalf of this machine (`direct-tcpip`, RFC 4254, 7.2).

The caller gets one end of a socket pair, so that TLS, `select` and time limits work as on any socket. Nothing listens
on this machine: other local users cannot use the connection.
"""

from __future__ import annotations

import errno
import os
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

import paramiko

from runbook.errors import ForwardingForbidden, HostUnreachable, TunnelFailed
from runbook.hosts.ssh import channels
from runbook.hosts.ssh.connection import reason_of
from runbook.hosts.ssh.transport import Transport

if TYPE_CHECKING:
    import fabric
    from _typeshed import WriteableBuffer

LOGIN_TIMEOUT = 10.0
"""Seconds for the SSH server to answer. They and the authentication do not count against the limit of the service."""
RETRY_AFTER = 10.0
"""Seconds for which a failed login is not repeated: each attempt can take LOGIN_TIMEOUT."""
ALIVE_TIMEOUT = 5.0
"""Seconds without an answer of the SSH server after which its connection counts as broken."""

_CHUNK = 1 << 18
_NUMBERS = {os.strerror(number): number for number in (errno.ECONNREFUSED, errno.ETIMEDOUT)}
"""OpenSSH reports why it could not connect as the text of strerror(3) (channels.c, channel_post_connecting)."""


class Tunnel:
    """One SSH connection that carries TCP connections. It is opened on first use, and again after it broke.

    `name` is the SSH server in messages. `log_in` returns the connection, if the server answers in the given seconds.
    Scripts use other connections, because a script that passes its deadline is ended by closing its connection.
    """

    def __init__(self, name: str, log_in: Callable[[float], fabric.Connection]) -> None:
        self.name = name
        self._log_in = log_in
        self._opening = threading.Lock()
        self._connection: fabric.Connection | None = None
        self._failure: HostUnreachable | None = None
        self._retry_at = 0.0

    @property
    def is_open(self) -> bool:
        """Whether the SSH connection is open, as far as this machine has noticed."""
        connection = self._connection
        return connection is not None and bool(connection.is_connected)

    def open(self, address: str, port: int, timeout: float) -> socket.socket:
        """Return a socket that the SSH server has connected to a port. The server resolves `address`.

        Raises OSError, as a direct connection would, if the server tried and failed. Raises TunnelFailed or
        ForwardingForbidden if it did not try.
        """
        reused = self.is_open
        try:
            channel = self._open_channel(address, port, timeout)
        except TunnelFailed:
            if not reused or self.is_open:
                raise
            channel = self._open_channel(address, port, timeout)  # the connection broke while it was idle
        return bridge_to_socket(channel, self.name, timeout)

    def close(self) -> None:
        """Close the SSH connection, and with it all connections that it carries."""
        if (connection := self._connection) is not None:
            self._connection = None
            connection.close()

    def _ensure_transport(self) -> Transport:
        """Return the SSH transport, logging in if needed. After a failure, raise TunnelFailed for `RETRY_AFTER` s."""
        with self._opening:
            if not self.is_open and time.monotonic() >= self._retry_at:
                self.close()
                try:
                    self._connection, self._failure = self._log_in(LOGIN_TIMEOUT), None
                except HostUnreachable as error:
                    self._failure, self._retry_at = error, time.monotonic() + RETRY_AFTER
            if self._failure is not None:
                raise TunnelFailed(f"SSH to {self.name} failed: {self._failure.message}", self._failure.hint)
            transport: Transport | None = self._connection.transport if self._connection else None
            if transport is None:
                raise self._build_lost_error("it was closed")
            return transport

    def _open_channel(self, address: str, port: int, timeout: float) -> paramiko.Channel:
        """Open a forwarded channel to a port. Raises OSError if the server could not connect, else TunnelFailed."""
        transport = self._ensure_transport()
        try:
            return transport.forward(address, port, timeout)
        except paramiko.ChannelException as refusal:
            if refusal.code == paramiko.common.OPEN_FAILED_CONNECT_FAILED:
                number = _NUMBERS.get(refusal.text, errno.EHOSTUNREACH)
                raise OSError(number, f"{refusal.text} (tried from {self.name}, over SSH)") from None
            # OpenSSH 6.6 answers "administratively prohibited" for all three (serverloop.c, server_input_channel_open).
            raise ForwardingForbidden(
                f"the SSH server of {self.name} forbids forwarding, or cannot resolve or route to {address}",
                "allow forwarding on the hosts or on the gateway (AllowTcpForwarding and PermitOpen in sshd_config, "
                "no-port-forwarding in authorized_keys), and check that the address is reachable from there. If this "
                "machine reaches this cluster directly at the same addresses, set `ssh.tunnel: never`",
            ) from None
        except channels.BROKEN as error:
            if still_answers(transport):
                raise TimeoutError(errno.ETIMEDOUT, f"timed out (tried from {self.name}, over SSH)") from None
            transport.close()
            raise self._build_lost_error(reason_of(error)) from error

    def _build_lost_error(self, reason: str) -> TunnelFailed:
        return TunnelFailed(
            f"the SSH connection to {self.name} broke: {reason}", "check the network, then repeat this command"
        )


def still_answers(transport: Transport) -> bool:
    """Return whether an SSH server still answers. paramiko has a time limit only for the request of a channel."""
    try:
        transport.open_session(timeout=ALIVE_TIMEOUT).close()
    except paramiko.ChannelException:  # a gateway may allow no sessions
        return True
    except channels.BROKEN:
        return False
    return True


class _NearEnd(socket.socket):
    """The caller's end. If the SSH connection breaks, reading fails: a part of an answer must not pass for all."""

    broken = ""

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        data = super().recv(size, flags)
        self._raise_if_broken(len(data))
        return data

    def recv_into(self, buffer: WriteableBuffer, nbytes: int = 0, flags: int = 0) -> int:
        count = super().recv_into(buffer, nbytes, flags)
        self._raise_if_broken(count)
        return count

    def _raise_if_broken(self, received: int) -> None:
        if self.broken and not received:
            raise ConnectionResetError(errno.ECONNRESET, self.broken)


def bridge_to_socket(channel: paramiko.Channel, name: str, timeout: float) -> socket.socket:
    """Return a socket whose bytes two threads copy to and from a channel, until either side closes."""
    first, far = socket.socketpair()
    near = _NearEnd(fileno=first.detach())
    near.settimeout(timeout)

    def receive() -> None:
        with suppress(*channels.BROKEN):  # the caller has closed its end
            while data := channel.recv(_CHUNK):
                far.sendall(data)
            if not channel.eof_received:
                near.broken = f"the SSH connection to {name} broke"
            far.shutdown(socket.SHUT_WR)

    def send() -> None:
        with far:
            with suppress(*channels.BROKEN):  # `receive` passes the end of the channel on
                while data := far.recv(_CHUNK):
                    channel.sendall(data)
            channels.close(channel)
            receiving.join()

    receiving = threading.Thread(target=receive, name=f"tunnel from {name}", daemon=True)
    receiving.start()
    threading.Thread(target=send, name=f"tunnel to {name}", daemon=True).start()
    return near
