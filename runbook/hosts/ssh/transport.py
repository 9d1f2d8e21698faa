"""paramiko's transport with support for old servers, and the private keys for it."""

import io
import logging
import re
import socket
import threading
import weakref
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, ClassVar, cast

import paramiko
from cryptography.exceptions import InvalidTag, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from paramiko.auth_handler import AuthHandler

from runbook._util.paths import cached_until_modified, read_regular
from runbook.errors import AuthenticationRefused
from runbook.hosts.ssh import channels
from runbook.hosts.ssh.silence import OUTAGE
from runbook.secrets import Secret

logging.getLogger("paramiko").addHandler(logging.NullHandler())  # the named errors contain what it would log

LONGEST_KEY = 1 << 20
"""Maximum size of a private key file in bytes."""

IDLE = 5.0
"""Seconds after which the thread of an idle connection checks whether a keepalive message is due."""

RSA = ("rsa-sha2-512", "rsa-sha2-256", "ssh-rsa")
"""The signature algorithms of RSA keys."""

CERTIFICATE = "-cert-v01@openssh.com"
"""The suffix that makes the name of a key type or algorithm that of its certificates."""

_unlocking = threading.Lock()


class RsaKey(paramiko.RSAKey):
    """An RSA key that also signs and verifies with SHA-1, which paramiko 5 dropped.

    OpenSSH before 7.2 (CentOS 7.0 to 7.3 have 6.6.1) supports no other signature of an RSA key.
    """

    HASHES = paramiko.RSAKey.HASHES | dict.fromkeys(("ssh-rsa", f"ssh-rsa{CERTIFICATE}"), hashes.SHA1)  # type: ignore[misc]


def private_key(path: Path, passphrase: Secret | None = None) -> paramiko.PKey:
    """Return the private key in a file, with the certificate in PATH-cert.pub if there is one.

    `passphrase` is used only if the key has one. Raises AuthenticationRefused if the key cannot be used.
    """
    try:
        try:
            return _private_key(path)
        except TypeError:
            if passphrase is None:
                raise
        with _unlocking:  # slow by design: one thread does it for all hosts
            key = _unlocked(read_regular(path, LONGEST_KEY), passphrase.reveal())
    except OSError as error:
        raise AuthenticationRefused(f"the key {path} cannot be read: {error.strerror}", "correct ssh.key") from error
    except TypeError as error:  # raised by cryptography
        raise AuthenticationRefused(
            f"the key {path} is protected by a passphrase",
            f"load it into ssh-agent (`ssh-add {path}`), or set ssh.passphrase",
        ) from error
    except (ValueError, AssertionError, paramiko.SSHException, UnsupportedAlgorithm) as error:
        if path.suffix == ".pub":
            hint = f"name the private key, {path.with_suffix('')}"
            raise AuthenticationRefused(f"{path} is a public key", hint) from error
        raise AuthenticationRefused(f"{path} is not a usable private key: {error}", "correct ssh.key") from error
    if key is None:
        raise AuthenticationRefused(f"ssh.passphrase does not open the key {path}", "correct the passphrase")
    return key


@lru_cache(maxsize=64)
def _unlocked(content: bytes, passphrase: str) -> paramiko.PKey | None:
    """Return the key in the content of an encrypted file, or None if the passphrase is wrong."""
    load = serialization.load_ssh_private_key if b"BEGIN OPENSSH" in content else serialization.load_pem_private_key
    try:
        loaded = load(content, passphrase.encode())
    except ValueError, InvalidTag:
        return None
    if isinstance(loaded, ec.EllipticCurvePrivateKey):
        return paramiko.ECDSAKey(vals=(loaded, loaded.public_key()))
    if isinstance(loaded, rsa.RSAPrivateKey):
        return RsaKey(key=loaded)
    plain = loaded.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
    )
    return paramiko.Ed25519Key(file_obj=io.StringIO(plain.decode()))


@cached_until_modified
def _private_key(path: Path) -> paramiko.PKey:
    """Read a private key without a passphrase; an RSA key can also sign with SHA-1. Raises TypeError if it has one."""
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
    if not isinstance(key, paramiko.RSAKey):
        return key
    with_sha1 = RsaKey(key=key.key)
    with_sha1.public_blob = key.public_blob
    return with_sha1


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
        channels.close(self._channel)


class _OldCertificates(AuthHandler):
    """Offers an RSA certificate to OpenSSH before 7.8, which has only one name for it (SSH_BUG_SIGTYPE in compat.c)."""

    def _finalize_pubkey_algorithm(self, key_type: str) -> str:
        return key_type


class _Packetizer(paramiko.packet.Packetizer):
    """Counts how often a keepalive message has been due since the last packet of the server."""

    silent_rounds = 0

    def read_message(self) -> tuple[int, paramiko.Message]:
        received = super().read_message()
        self.silent_rounds = 0
        return received


_PARAMIKO: Any = paramiko.Transport  # its types lack the tables


class Transport(paramiko.Transport):
    """paramiko's transport with SHA-1 signatures for old servers, and with the server's reason for a disconnect.

    Every unexpected error that ends the transport's thread becomes an SSHException. On malformed packets paramiko
    raises errors of many types (a text that is not UTF-8, a wrong checksum), which would be mistaken for bugs and end
    the work on all hosts.
    """

    # paramiko lacks ssh-rsa. For host keys it stays the last choice.
    _key_info: ClassVar = {**_PARAMIKO._key_info, "ssh-rsa": RsaKey, f"ssh-rsa{CERTIFICATE}": RsaKey}
    _preferred_keys = (*_PARAMIKO._preferred_keys, "ssh-rsa")
    _preferred_pubkeys = (*_PARAMIKO._preferred_pubkeys, "ssh-rsa")

    farewell = ""
    """The reason that the server gave for a disconnect, or for which it was given up."""

    certified = False
    """Whether an authority is known for the host, so that it is asked for a certificate before a plain key."""

    def __init__(self, sock: Any, **options: Any) -> None:
        super().__init__(sock, packetizer_class=_Packetizer, **options)
        self._requested = threading.local()
        self._refusals: dict[int, paramiko.ChannelException] = {}
        self._transfers: tuple[paramiko.Channel, ...] = ()

    def keep_alive(self, interval: float, limit: float) -> None:
        """Ask an idle server for a sign of life, like OpenSSH's ServerAliveInterval. Give up after `limit` seconds.

        paramiko's own keepalive asks for no answer. A call on a host that has lost power would wait for its deadline.
        """
        transport = weakref.proxy(self)
        self.packetizer.set_keepalive(interval, lambda: transport._send_keepalive(limit))

    def protect_transfer(self, channel: paramiko.Channel) -> None:
        """Keep the connection through an outage of the network while `channel` is open: a transfer cannot resume."""
        with self.lock:
            self._transfers = (channel, *(other for other in self._transfers if not other.closed))
        if isinstance(self.sock, _Tunnel):  # the connection to a jump host carries this one
            cast(Transport, self.sock.get_transport()).protect_transfer(channel)

    @property
    def carries_transfer(self) -> bool:
        """Whether a channel of `protect_transfer` is open."""
        return any(not channel.closed for channel in self._transfers)

    @property
    def is_answering(self) -> bool:
        """Whether the server has sent anything since the last keepalive message."""
        return cast(_Packetizer, self.packetizer).silent_rounds == 0

    def _send_keepalive(self, limit: float) -> None:
        """Send a keepalive request and count it, or raise EOFError after `limit` seconds without an answer. During a
        transfer the limit is at least `OUTAGE`. This runs in the connection's thread, so the error ends the connection.
        """
        packetizer = cast(_Packetizer, self.packetizer)
        if self.carries_transfer:
            limit = max(limit, OUTAGE)
        if packetizer.silent_rounds * IDLE >= limit:
            self.farewell = f"no answer for {limit:g} s"
            raise EOFError(self.farewell)
        packetizer.silent_rounds += 1
        message = paramiko.Message()
        message.add_byte(paramiko.common.cMSG_GLOBAL_REQUEST)
        message.add_string("keepalive@openssh.com")
        message.add_boolean(True)  # want reply
        # This thread must not wait: it completes a key exchange itself, and a stuck upload holds the lock.
        if self.clear_to_send.is_set() and self.clear_to_send_lock.acquire(blocking=False):
            try:
                packetizer.send_message(message)
            finally:
                self.clear_to_send_lock.release()

    def open_channel(self, kind: str, *arguments: Any, **options: Any) -> paramiko.Channel:
        """Open a channel. If the server refuses to forward, raise ChannelException with its own code and text.

        paramiko drops the text, and keeps one error for all threads.
        """
        if kind != "direct-tcpip":
            return super().open_channel(kind, *arguments, **options)
        self._requested.channel = None
        try:
            return super().open_channel(kind, *arguments, **options)
        except paramiko.SSHException as error:
            if (refusal := self._refusals.pop(self._requested.channel, None)) is not None:
                raise refusal from None
            if isinstance(error, paramiko.ChannelException):  # that of another thread
                raise EOFError("the connection ended") from None
            raise

    def forward(self, address: str, port: int, timeout: float) -> paramiko.Channel:
        """Return a channel that the server has connected to a port. Raises what `open_channel` does."""
        return self.open_channel("direct-tcpip", (address, port), ("127.0.0.1", 0), timeout=timeout)

    def _next_channel(self) -> int:
        number: int = super()._next_channel()  # type: ignore[misc]  # missing in its types
        self._requested.channel = number
        return number

    def _parse_channel_open_failure(self, message: paramiko.Message) -> None:
        """Keep the server's code and reason in `_refusals` for `open_channel`, then let paramiko handle the message."""
        number, code, text = message.get_int(), message.get_int(), message.get_text()
        text = text or paramiko.common.CONNECTION_FAILED_CODE.get(code, "no reason given")
        self._refusals[number] = paramiko.ChannelException(code, text)
        message.rewind()
        super()._parse_channel_open_failure(message)  # type: ignore[misc]  # missing in its types

    @property
    def preferred_keys(self) -> tuple[str, ...]:
        """The algorithms of host keys, in order of preference."""
        certificates = tuple(name + CERTIFICATE for name in self._preferred_keys) if self.certified else ()
        return (*certificates, *super().preferred_keys)

    def auth_publickey(self, username: str, key: paramiko.PKey, event: threading.Event | None = None) -> list[str]:
        """Log in with a key or a certificate. Return the methods that the server requires in addition."""
        kind = key.public_blob.key_type if key.public_blob else key.get_name()
        if kind != f"ssh-rsa{CERTIFICATE}" or not re.search(r"OpenSSH_([56]\.|7\.[0-7])", self.remote_version):
            return super().auth_publickey(username, key, event)
        self.auth_handler, answered = _OldCertificates(self), event or threading.Event()
        self.auth_handler.auth_publickey(username, key, answered)
        return [] if event else self.auth_handler.wait_for_response(answered)

    @property
    def preferred_pubkeys(self) -> tuple[str, ...]:
        """The signature algorithms for logins, in order of preference.

        paramiko uses the first one for RSA keys if the server announces none (server-sig-algs). OpenSSH announces them
        since 7.2, which also introduced rsa-sha2 (RFC 8332, 3.3).
        """
        algorithms = tuple(super().preferred_pubkeys)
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
        """Keep the server's reason in `farewell`, then let paramiko handle the message."""
        message.get_int()
        self.farewell = message.get_text()
        message.rewind()
        super()._parse_disconnect(message)  # type: ignore[misc]  # missing in its types

    def get_exception(self) -> Exception | None:
        """Return the error that ended the connection's thread, or None. An unexpected one becomes an SSHException."""
        error: Exception | None = super().get_exception()
        if error is None or isinstance(error, channels.BROKEN):
            return error
        named = paramiko.SSHException(f"the host sent malformed data: {type(error).__name__} {error}".rstrip())
        named.__cause__ = error
        return named


def new_transport(sock: Any, certified: bool = False, **options: Any) -> Transport:
    """Return a transport over a socket or a channel; the `transport_factory` of paramiko's clients."""
    if isinstance(sock, paramiko.Channel):
        sock = _Tunnel(sock)
    # paramiko leaves Nagle's algorithm on, which costs 40 ms for each of the small packets of a handshake.
    if isinstance(sock, socket.socket) and sock.family != socket.AF_UNIX:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    transport = Transport(sock, **options)
    transport.certified = certified
    # AES-GCM first: for the other ciphers paramiko compares the checksum of each packet byte by byte in Python.
    security = transport.get_security_options()
    security.ciphers = sorted(security.ciphers, key=lambda name: "-gcm@" not in name)
    return transport
