"""The keys and certificates that a login offers, from files and from ssh-agent.

Sources: pubkey_prepare in OpenSSH's sshconnect2.c for the order; PROTOCOL.key and PROTOCOL.certkeys for the formats.
"""

import base64
import copy
import os
import socket
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from paramiko.agent import AgentKey, AgentSSH
from paramiko.pkey import PublicBlob

from runbook._util.paths import read_regular
from runbook.errors import AuthenticationRefused
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.transport import CERTIFICATE, LONGEST_KEY, private_key

DEFAULT_KEYS = ("id_rsa", "id_ecdsa", "id_ed25519")
"""The files in ~/.ssh that are tried if no key is named."""
_MAGIC = b"openssh-key-v1\0"


class LoginKeys:
    """The keys of a login. `unusable` has the reason for each key or certificate that could not be offered.

    A named key is taken from ssh-agent if it is there, so it needs no passphrase, and the agent's other keys do not use
    up the attempts that sshd allows (MaxAuthTries). Raises AuthenticationRefused if `login.key` is not the file of a
    key. `timeout` limits the wait for the agent.
    """

    def __init__(self, login: Login, timeout: float) -> None:
        self._login = login
        self._timeout = timeout
        self.unusable: list[AuthenticationRefused] = []
        if login.key is not None and _read_public_key(login.key) is None:
            self._load_private_key(login.key)

    def keys(self) -> Generator[paramiko.PKey]:
        """Yield the keys in the order in which they are offered. The agent can sign until the generator is closed."""
        with closing(_Agent(self._login.agent, self._timeout)) as agent:
            yield from self._list_keys(agent.get_keys())

    def _list_keys(self, agent_keys: Sequence[AgentKey]) -> Iterator[paramiko.PKey]:
        """Yield the agent's configured keys, then its others, then keys from files. Add any failure to `unusable`."""
        login = self._login
        configured = (login.key,) if login.key else login.identity_files
        files = configured or tuple(Path.home() / ".ssh" / name for name in DEFAULT_KEYS)
        public = {path: _read_public_key(path) for path in files}
        beside = (Path(f"{str(path).removesuffix('.pub')}-cert.pub") for path in files)
        certificates = list(filter(None, map(self._load_certificate, (*login.certificate_files, *beside))))
        in_agent = {_strip_certificate(key.blob) for key in agent_keys}

        keys = [key for blob in public.values() for key in agent_keys if blob and _strip_certificate(key.blob) == blob]
        if login.key is None and not login.identities_only:
            keys += [key for key in agent_keys if _strip_certificate(key.blob) not in public.values()]
        for key in keys:
            yield from _attach_certificates(key, certificates)
        for path in files:
            if (public[path] and public[path] in in_agent) or not (configured or os.path.exists(path)):
                continue
            try:
                loaded = self._load_private_key(path)
            except AuthenticationRefused as error:
                self.unusable.append(error)
            else:
                yield from _attach_certificates(loaded, certificates)

    def _load_private_key(self, path: Path) -> paramiko.PKey:
        return private_key(path, self._login.passphrase() if self._login.passphrase else None)

    def _load_certificate(self, path: Path) -> PublicBlob | None:
        """Read a certificate, or return None. Add a failure to `unusable`, unless an optional file is missing."""
        try:
            return PublicBlob.from_string(read_regular(path, LONGEST_KEY).decode())
        except (OSError, ValueError) as error:
            if path in self._login.certificate_files or not isinstance(error, FileNotFoundError):
                reason = getattr(error, "strerror", None) or "not a certificate"
                message = f"the certificate {path} cannot be read: {reason}"
                self.unusable.append(AuthenticationRefused(message, "correct CertificateFile, or renew the file"))
            return None


class _Agent(AgentSSH):
    """The agent at a socket, or at $SSH_AUTH_SOCK. One that does not answer has no keys, as for OpenSSH."""

    def __init__(self, path: str | None, timeout: float) -> None:
        super().__init__()
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(timeout / 2)
        if path := os.environ.get("SSH_AUTH_SOCK") if path is None else path:
            with suppress(OSError, paramiko.SSHException):
                self._socket.connect(path)
                self._connect(self._socket)  # type: ignore[attr-defined]  # missing in its types

    def close(self) -> None:
        self._socket.close()


def _attach_certificates(key: paramiko.PKey, certificates: Sequence[PublicBlob]) -> Iterator[paramiko.PKey]:
    """Yield a key with each certificate that fits it, then without one; an agent's certificate only as it is."""
    if isinstance(key, AgentKey) and key.name.endswith(CERTIFICATE):
        # Otherwise paramiko sends the plain key under the type of the certificate.
        key.inner_key = None  # type: ignore[attr-defined]
        yield key
        return
    for certificate in (*(item for item in certificates if _strip_certificate(item.key_blob) == key.asbytes()), None):
        offered = AgentKey(key.agent, key.blob) if isinstance(key, AgentKey) else copy.copy(key)
        offered.public_blob = certificate
        yield offered


def _strip_certificate(blob: bytes) -> bytes:
    """Return the key that a certificate certifies; for anything else, `blob` itself."""
    kind = paramiko.Message(blob).get_binary()
    if kind.endswith(CERTIFICATE.encode()):
        with suppress(ValueError, UnsupportedAlgorithm):
            key = serialization.load_ssh_public_key(kind + b" " + base64.b64encode(blob))
            line = key.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
            return base64.b64decode(line.split()[1])
    return blob


def _read_public_key(path: Path) -> bytes | None:
    """Return the public half of a key without its passphrase: from the file itself, or from the .pub beside it."""
    for candidate in (path, Path(f"{path}.pub")):
        with suppress(OSError, ValueError):
            text = read_regular(candidate, LONGEST_KEY).decode().strip()
            if not text.startswith("-----BEGIN"):
                return _strip_certificate(PublicBlob.from_string(text).key_blob)
            if text.startswith("-----BEGIN OPENSSH"):
                message = paramiko.Message(base64.b64decode("".join(text.splitlines()[1:-1])).removeprefix(_MAGIC))
                for _ in ("cipher", "key derivation", "its options"):
                    message.get_binary()
                message.get_int()  # the number of keys, always 1
                return message.get_binary()
    return None
