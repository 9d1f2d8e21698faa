"""Open SSH connections, directly or through gateways and proxies, with a named error for every failure.

Only the `Login` determines how a host is reached. fabric reads no configuration: see `runbook/site/ssh_config.py`.
"""

import errno
import os
import threading
import time
from collections.abc import Sequence
from functools import partial
from typing import Any

import paramiko
lazy import fabric

from runbook.errors import (
    AuthenticationRefused,
    HostKeyChanged,
    HostKeyUnknown,
    HostUnreachable,
    LoginTimeout,
    RunbookError,
)
from runbook.hosts.ssh import channels, time_limits
from runbook.hosts.ssh.authentication import (
    PASSWORD_METHODS,
    Authentication,
    NoAnswer,
    PasswordRefused,
    SecondFactor,
    password_hint,
)
from runbook.hosts.ssh.known_hosts import HostKeyPolicy, KnownKeys, known_keys, place_for_key
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.proxy import ProxySocket
from runbook.hosts.ssh.transport import RSA, Transport, new_transport
lazy from runbook.hosts.ssh.fabric_connection import FabricConnection, plain_config

FALSE_START = 5.0
"""Seconds for which a failed connection to a gateway is not retried: other hosts behind it get the same error."""
HANDSHAKES = 8
"""Concurrent connections through a gateway: its sshd starts to refuse them at 10 (MaxStartups 10:30:100)."""
OPENING = 64
"""Maximum number of connections that this process opens at once; also the limit on hosts that it reads at once."""
KEEPALIVE = 4
"""Seconds without traffic after which a keepalive message is due."""
UNANSWERED = 20.0
"""Seconds without an answer to these messages after which a connection is closed, unless ConnectTimeout is longer."""

_opening = threading.BoundedSemaphore(OPENING)
_proxies = threading.BoundedSemaphore(HANDSHAKES)  # a ProxyCommand usually logs in to a gateway

_HOST_KEY_TYPES = ("ssh-ed25519", *(f"ecdsa-sha2-nistp{bits}" for bits in (256, 384, 521)), *RSA, "ssh-dss")


def connect(login: Login, timeout: float, gateway: fabric.Connection | None = None) -> fabric.Connection:
    """Open a connection to the host of `login`, which must answer within `timeout` seconds, or its ConnectTimeout.

    The authentication has a time limit of its own (`time_limits.py`).
    `gateway` is an open connection to `login.gateway`. Without it, the connection opens the jump hosts of the login for
    itself, and closes them when it is closed. Raises HostUnreachable or one of its subclasses.
    """
    known = known_keys(login)
    limit = time_limits.to_answer(timeout, login.connect_timeout)
    authentication = Authentication(login, limit)
    options: dict[str, Any] = {
        "transport_factory": partial(new_transport, certified=bool(known.signers)),
        "timeout": limit,
        "banner_timeout": limit,
        "auth_timeout": time_limits.to_authenticate(login.connect_timeout),
        "channel_timeout": limit,
        "disabled_algorithms": {"keys": _list_key_types_to_disable(known)},
        "auth_strategy": authentication,
    }
    connection = FabricConnection(
        login.address, user=login.user, port=login.port, config=plain_config(), gateway=False, connect_kwargs=options
    )
    connection.client.set_missing_host_key_policy(HostKeyPolicy(login, known))
    opened = False
    try:
        if gateway is None and login.gateway is not None:
            connection.carrier = own = Gateway(login.gateway)
            gateway = own.connection(timeout)
        connection.gateway = gateway or False
        with _proxies if login.proxy else _opening:
            if login.proxy is not None:
                connection.carrier = connection.connect_kwargs["sock"] = ProxySocket(login.proxy)
            connection.open()
        connection.transport.keep_alive(KEEPALIVE, max(UNANSWERED, login.connect_timeout or 0.0))
        connection.transport.rest()
        opened = True
    except channels.BROKEN as error:
        failure = _build_connect_error(login, known, connection.client.get_transport(), error)
        connection.close()
        complaint = connection.carrier.complaint if isinstance(connection.carrier, ProxySocket) else ""
        details = authentication.skipped + (f"; the ProxyCommand printed: {complaint}" if complaint else "")
        raise type(failure)(failure.message + details, failure.hint) from error
    finally:
        if not opened:
            connection.close()
    return connection


def is_silence(error: HostUnreachable) -> bool:
    """Return whether a failed `connect` got no answer. A closed port is an answer, and so is a refused login."""
    return type(error) is HostUnreachable and not is_closed_port(error)


def is_closed_port(error: HostUnreachable) -> bool:
    """Return whether `connect` failed because the host, or its jump host, refused the TCP connection."""
    cause = error.__cause__
    if isinstance(cause, paramiko.ssh_exception.NoValidConnectionsError):
        return any(isinstance(reason, ConnectionRefusedError) for reason in cause.errors.values())
    # A jump host and a ProxyCommand report it only as the text of strerror(3).
    return isinstance(cause, ConnectionRefusedError) or os.strerror(errno.ECONNREFUSED) in error.message


def answers_login(login: Login, timeout: float, gateway: Gateway | None = None) -> bool:
    """Log in and out again, and return whether the SSH server has answered, even if with a refusal.

    The shared connection to its `gateway` spares that jump host a login for each try.
    """
    try:
        connect(login, timeout, gateway.connection(timeout) if gateway else None).close()
    except HostUnreachable as error:
        return not is_silence(error)
    except RunbookError:  # nothing was tried: the next login reports why
        return True
    return True


def _list_key_types_to_disable(known: KnownKeys) -> list[str]:
    """Return the host key types to disable, so that the host presents a key of a type that known_hosts contains.

    Otherwise the host might present a valid key of another type, which would look like a changed key. If no key of the
    host is known, no type is disabled.
    """
    acceptable = {name for kind in known.types for name in (RSA if kind in RSA else (kind,))}
    return [name for name in _HOST_KEY_TYPES if name not in acceptable] if acceptable else []


def _build_algorithm_error(login: Login, known: KnownKeys, error: Exception) -> HostUnreachable:
    """Return the error for a server that has no algorithm in common with paramiko."""
    if "host key" not in str(error):
        return HostUnreachable(
            f"{login}: the key exchange failed ({error})",
            "compare `ssh -vv` with KexAlgorithms, Ciphers and MACs in the host's sshd_config",
        )
    message = f"{login} has no host key of a type that {login.known_hosts} contains ({', '.join(sorted(known.types))})"
    if known.other_port:
        return HostKeyUnknown(message, f"add its key to {place_for_key(login)}")
    return HostKeyChanged(message, "compare the host's keys with those in known_hosts; a reinstalled host has new ones")


def _build_connect_error(
    login: Login, known: KnownKeys, transport: Transport | None, error: Exception
) -> HostUnreachable:
    """Return the error for a connection that failed to open, by the stage: TCP, key exchange, or authentication."""
    if isinstance(error, paramiko.ssh_exception.IncompatiblePeer):
        return _build_algorithm_error(login, known, error)
    if transport is None:
        if isinstance(error, TimeoutError):
            return HostUnreachable(
                f"{login} did not answer: no TCP connection", "check the address, the network and the firewall"
            )
        return HostUnreachable(
            f"{login} cannot be reached: {reason_of(error)}",
            f"check the host's address and ssh.port in the parameters, and that its sshd listens on port {login.port}",
        )
    reason = transport.farewell or reason_of(error)
    if not transport.initial_kex_done:
        if reason == "No existing session":  # paramiko's words if the time is up
            reason = "no answer"
        return HostUnreachable(
            f"{login} cannot be reached: {reason}, after the TCP connection was open and before the end of the key "
            "exchange",
            "check that sshd listens at this port, and its limits (MaxStartups, hosts.deny, fail2ban) on the host",
        )
    if isinstance(error, NoAnswer | TimeoutError):
        return LoginTimeout(
            f"{login} finished the key exchange, but not the login: {reason}; its sshd may wait for DNS (UseDNS)",
            "check that the name servers in the host's /etc/resolv.conf answer, or set `UseDNS no` in its sshd_config; "
            "to wait longer, set ConnectTimeout in ssh.config",
        )
    cause, hint = _explain_refusal(login, transport, error)
    message = f"{login} refused the login: {cause or reason}"
    if banner := getattr(transport.auth_handler, "banner", None):  # `get_banner` has none after a disconnect
        message += f"; it printed: {banner.decode('utf-8', 'backslashreplace').strip()}"
    return AuthenticationRefused(message, hint)


def _explain_refusal(login: Login, transport: Transport, error: Exception) -> tuple[str, str]:
    """Return the cause of a refused login (empty if unknown) and the hint."""
    key = getattr(transport.auth_handler, "private_key", None)
    if isinstance(error, PasswordRefused):
        return str(error), password_hint(login)
    if isinstance(error, SecondFactor):
        return (
            f"its sshd accepted the {error.accepted}, and also requires {' or '.join(error.methods)}",
            _suggest_password(login, error.methods)
            + "allow `AuthenticationMethods publickey` for this user in the host's sshd_config",
        )
    if isinstance(error, paramiko.BadAuthenticationType):
        return (
            f"its sshd allows {', '.join(error.allowed_types)} and no public key",
            _suggest_password(login, error.allowed_types) + "set `PubkeyAuthentication yes` in the host's sshd_config",
        )
    if key is not None and (refusal := _explain_unsupported_key(transport, key)):
        return refusal
    if not transport.is_active():
        return (
            f"its sshd ended the connection during the authentication ({transport.farewell or 'without a reason'})",
            f"check whether PAM denies the account (`chage -l {login.user}`, /etc/nologin, access.conf) and what "
            "`journalctl -u sshd` shows on the host; if ssh-agent offers many keys, set ssh.key",
        )
    if key is None and not isinstance(error, paramiko.AuthenticationException):
        if login.password:
            cause = "its sshd allows no password, and there is no key to offer"
            return cause, "set ssh.key, or `PasswordAuthentication yes` in the host's sshd_config"
        return (
            "no key to offer: ssh.key is not set, ssh-agent has none, and ~/.ssh has no id_* file",
            "set ssh.key or ssh.password, or load a key into ssh-agent (`ssh-add`)",
        )
    return "", (
        "check ssh.user and ssh.key, and on the host the user's authorized_keys (its mode, and those of ~ and ~/.ssh), "
        "AllowUsers, the account (`chage -l`) and its shell; `journalctl -u sshd` names the reason"
    )


def _suggest_password(login: Login, methods: Sequence[str]) -> str:
    """Return the beginning of a hint if the server would take a password and the login has none."""
    if login.password is None and any(method in PASSWORD_METHODS for method in methods):
        return "set ssh.password (for a bastion, ssh.gateway.password), or "
    return ""


def _explain_unsupported_key(transport: Transport, key: paramiko.PKey) -> tuple[str, str] | None:
    """Return cause and hint if the key is of RSA and the server announces no signature for it, otherwise None.

    For other keys the announcement proves nothing: CentOS 7's OpenSSH 7.4 announces only RSA, and accepts them too.
    """
    kind = key.get_name()
    if kind not in RSA or not transport.signatures or any(name in RSA for name in transport.signatures):
        return None
    return (
        f"its sshd supports no {kind} key (it supports {', '.join(transport.signatures)})",
        "use an Ed25519 key: `ssh-keygen -t ed25519`, add its .pub to authorized_keys, and set ssh.key to it",
    )


def reason_of(error: Exception) -> str:
    """Return the text of an error. If a connection failed at several addresses, join their distinct errors."""
    if isinstance(error, paramiko.ssh_exception.NoValidConnectionsError):
        return "; ".join(sorted({getattr(cause, "strerror", None) or str(cause) for cause in error.errors.values()}))
    return str(error) or type(error).__name__


def _build_gateway_error(error: HostUnreachable) -> HostUnreachable:
    failure = type(error)(f"gateway {error.message.removeprefix('gateway ')}", error.hint)
    failure.is_of_gateway = True
    return failure


class Gateway:
    """The connection to a jump host, shared by all hosts behind it."""

    def __init__(self, login: Login) -> None:
        self._login = login
        self._opening = threading.Lock()
        self._connection: fabric.Connection | None = None
        self._refusal: HostUnreachable | None = None
        self._refused = 0.0
        self._handshakes = threading.BoundedSemaphore(HANDSHAKES)

    def connect(self, login: Login, timeout: float) -> fabric.Connection:
        """Open a connection to a host behind the gateway. Raises the same errors as the function `connect`."""
        with self._handshakes:
            return connect(login, timeout, self.connection(timeout))

    def connection(self, timeout: float) -> fabric.Connection:
        """Return the connection to the gateway, opened if necessary. A failure is raised again for `FALSE_START` s.

        Raises the same errors as the function `connect`, with messages that begin with `gateway`.
        """
        with self._opening:
            if self._connection is not None and self._connection.is_connected:
                return self._connection
            if self._refusal is not None and time.monotonic() - self._refused < FALSE_START:
                raise _build_gateway_error(self._refusal)
            if self._connection is not None:
                self._connection.close()  # with the jump hosts before it
            try:
                self._connection = connect(self._login, timeout)
            except HostUnreachable as error:
                self._refused = time.monotonic()
                self._refusal = _build_gateway_error(error)
                raise self._refusal from error
            return self._connection

    def close(self) -> None:
        """Close the connection, if it is open."""
        with self._opening:
            if self._connection is not None:
                self._connection.close()
                self._connection = None
