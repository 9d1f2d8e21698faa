"""paramiko's transport with support for old servers, and the private keys for it."""

from __future__ import annotations

import logging
import socket
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from runbook.errors import AuthenticationRefused
from runbook.paths import cached_until_modified, read_regular

logging.getLogger("paramiko").addHandler(logging.NullHandler())  # the named errors contain what it would log

LONGEST_KEY = 1 << 20
"""Maximum size of a private key file in bytes."""

IDLE = 5.0
"""Seconds after which the thread of an idle connection checks whether a keepalive message is due."""

RSA = ("rsa-sha2-512", "rsa-sha2-256", "ssh-rsa")
"""The signature algorithms of RSA keys."""


class RsaKey(paramiko.RSAKey):
    """An RSA key that also signs and verifies with SHA-1, which paramiko 5 dropped.

    OpenSSH before 7.2 (CentOS 7.0 to 7.3 have 6.6.1) supports no other signature of an RSA key.
    """

    HASHES = {**paramiko.RSAKey.HASHES, "ssh-rsa": hashes.SHA1}  # type: ignore[misc]  # noqa: RUF012 (as in paramiko)


def private_key(path: Path) -> paramiko.PKey:
    """Return the private key in a file. Raises AuthenticationRefused if it cannot be used."""
    try:
        return _private_key(path)
    except OSError as error:
        raise AuthenticationRefused(f"the key {path} cannot be read: {error.strerror}", "correct ssh.key") from error
    except TypeError as error:  # raised by cryptography
        raise AuthenticationRefused(
            f"the key {path} is protected by a passphrase", "load it into ssh-agent and leave out ssh.key"
        ) from error
    except (ValueError, AssertionError, paramiko.SSHException, UnsupportedAlgorithm) as error:
        raise AuthenticationRefused(f"{path} is not a usable private key: {error}", "correct ssh.key") from error


@cached_until_modified
def _private_key(path: Path) -> paramiko.PKey:
    content = read_regular(path, LONGEST_KEY)  # paramiko would wait for a FIFO, and read a device for ever
    try:
        key: paramiko.PKey = paramiko.PKey.from_path(path)
    except paramiko.SSHException:
        # paramiko 5.1 misreads a file in OpenSSH's format without comment if its length needs no padding
        loaded = serialization.load_ssh_private_key(content, password=None)
        if isinstance(loaded, ec.EllipticCurvePrivateKey):
            return paramiko.ECDSAKey(vals=(loaded, loaded.public_key()))
        if isinstance(loaded, rsa.RSAPrivateKey):
            return RsaKey(key=loaded)
        raise
    return RsaKey(key=key.key) if isinstance(key, paramiko.RSAKey) else key


class _Tunnel:
    """A channel through a gateway, used as the socket of a connection.

    paramiko expects that closing a socket never fails. Closing a channel raises an error if the connection to the
    gateway is lost, even in paramiko's own thread, where nothing could catch the error.
    """

    def __init__(self, channel: paramiko.Channel) -> None:
        self._channel = channel

    def __getattr__(self, name: str) -> Any:
        return getattr(self._channel, name)

    def close(self) -> None:
        with suppress(EOFError, OSError, paramiko.SSHException):
            self._channel.close()


_PARAMIKO: Any = paramiko.Transport  # its types lack the tables


class Transport(paramiko.Transport):
    """paramiko's transport with SHA-1 signatures for old servers, and with the server's reason for a disconnect.

    Every unexpected error that ends the transport's thread becomes an SSHException. On malformed packets paramiko
    raises errors of many types (a text that is not UTF-8, a wrong checksum), which would be mistaken for bugs and end
    the work on all hosts.
    """

    # paramiko 4 includes ssh-rsa, paramiko 5 does not. For host keys it stays the last choice.
    _key_info: ClassVar = {**_PARAMIKO._key_info, "ssh-rsa": RsaKey}
    _preferred_keys = (*dict.fromkeys((*_PARAMIKO._preferred_keys, "ssh-rsa")),)
    _preferred_pubkeys = (*dict.fromkeys((*_PARAMIKO._preferred_pubkeys, "ssh-rsa")),)

    farewell = ""
    """The reason that the server gave for a disconnect."""

    def __init__(self, sock: Any, **options: Any) -> None:
        super().__init__(sock, **options)
        self._requested = threading.local()
        self._refusals: dict[int, paramiko.ChannelException] = {}

    def forward(self, address: str, port: int, timeout: float) -> paramiko.Channel:
        """Return a channel that the server has connected to a port.

        Raises ChannelException with the server's own code and text. paramiko drops the text, and keeps one error for
        all threads. Other errors are those of `open_channel`.
        """
        self._requested.channel = None
        try:
            return self.open_channel("direct-tcpip", (address, port), ("127.0.0.1", 0), timeout=timeout)
        except paramiko.SSHException as error:
            if (refusal := self._refusals.pop(self._requested.channel, None)) is not None:
                raise refusal from None
            if isinstance(error, paramiko.ChannelException):  # that of another thread
                raise EOFError("the connection ended") from None
            raise

    def _next_channel(self) -> int:
        number: int = super()._next_channel()  # type: ignore[misc]  # missing in its types
        self._requested.channel = number
        return number

    def _parse_channel_open_failure(self, message: paramiko.Message) -> None:
        number, code, text = message.get_int(), message.get_int(), message.get_text()
        self._refusals[number] = paramiko.ChannelException(code, text)
        message.rewind()
        super()._parse_channel_open_failure(message)  # type: ignore[misc]  # missing in its types

    @property
    def preferred_pubkeys(self) -> tuple[str, ...]:
        """The signature algorithms for logins, in order of preference.

        paramiko uses the first one for RSA keys if the server announces none (server-sig-algs). OpenSSH announces them
        since 7.2, which also introduced rsa-sha2 (RFC 8332, 3.3).
        """
        algorithms = tuple(super().preferred_pubkeys)
        key = getattr(self.auth_handler, "private_key", None)
        if isinstance(key, paramiko.RSAKey) and "ssh-rsa" not in key.HASHES:
            return tuple(name for name in algorithms if name != "ssh-rsa")
        if not self.signatures:
            return tuple(name for name in algorithms if not name.startswith("rsa-sha2-"))
        return algorithms

    @property
    def signatures(self) -> list[str]:
        """The signature algorithms that the server announces for logins; OpenSSH before 7.2 announces none."""
        announced: bytes = getattr(self, "server_extensions", {}).get("server-sig-algs", b"")
        return announced.decode("ascii", "replace").split(",") if announced else []

    def rest(self) -> None:
        """Let the thread of an open connection wake every IDLE seconds.

        paramiko wakes it ten times a second to notice `close`: 5000 times a second for 500 hosts.
        """
        self.sock.settimeout(IDLE)

    def close(self) -> None:
        """Close the connection, and wake its thread."""
        if isinstance(self.sock, socket.socket):
            with suppress(OSError):  # the connection has ended already
                self.sock.shutdown(socket.SHUT_RDWR)
        super().close()

    def _parse_debug(self, message: paramiko.Message) -> None:
        """Ignore a debug message, of which OpenSSH sends two at a login. paramiko formats them byte by byte."""

    def _parse_disconnect(self, message: paramiko.Message) -> None:
        message.get_int()
        self.farewell = message.get_text()
        message.rewind()
        super()._parse_disconnect(message)  # type: ignore[misc]  # missing in its types

    def get_exception(self) -> Exception | None:
        error: Exception | None = super().get_exception()
        if error is None or isinstance(error, EOFError | OSError | paramiko.SSHException):
            return error
        named = paramiko.SSHException(f"the host sent malformed data: {type(error).__name__} {error}".rstrip())
        named.__cause__ = error
        return named


def new_transport(sock: Any, **options: Any) -> Transport:
    """Return a transport over a socket or a channel; the `transport_factory` of paramiko's clients."""
    if isinstance(sock, paramiko.Channel):
        sock = _Tunnel(sock)
    # paramiko leaves Nagle's algorithm on, which costs 40 ms for each of the small packets of a handshake.
    if isinstance(sock, socket.socket):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    transport = Transport(sock, **options)
    # AES-GCM first: for the other ciphers paramiko compares the checksum of each packet byte by byte in Python.
    security = transport.get_security_options()
    security.ciphers = sorted(security.ciphers, key=lambda name: "-gcm@" not in name)
    return transport
