"""Ed25519 keys of OpenSSH: public keys, and private keys in a file or in ssh-agent."""

import base64
import hashlib
import struct
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import cast

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_ssh_private_key,
    load_ssh_public_key,
)
lazy import paramiko

from runbook._util.paths import read_regular
from runbook.errors import SigningError

TYPE = "ssh-ed25519"
AGENT = "agent"
"""The reference to a key in ssh-agent: `agent`, or `agent:FINGERPRINT`."""
LARGEST = 1 << 16
"""Maximum size in bytes of a file with a key."""
_GARBLED = (OSError, ValueError, struct.error)  # what paramiko lets through if an agent ends or answers nonsense


@dataclass(frozen=True)
class SshPublicKey:
    """An Ed25519 public key. `text` is the line of OpenSSH without a comment: `ssh-ed25519 AAAA…`."""

    text: str

    @classmethod
    def parse(cls, text: str) -> SshPublicKey:
        """Return the key of a line as in `id_ed25519.pub`. Raises ValueError if it is damaged or of another type."""
        try:
            key = load_ssh_public_key(text.encode())
        except UnsupportedAlgorithm as error:
            raise ValueError(str(error)) from error
        if not isinstance(key, Ed25519PublicKey):
            raise ValueError(f"not a key of type {TYPE}")
        return cls._from_key(key)

    @classmethod
    def _from_key(cls, key: Ed25519PublicKey) -> SshPublicKey:
        return cls(key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode())

    @cached_property
    def fingerprint(self) -> str:
        """The fingerprint as ssh-keygen prints it: `SHA256:…`."""
        return fingerprint(self.text.split()[1])

    def verifies(self, signature: bytes, data: bytes) -> bool:
        """Return whether `signature` is a signature of `data` by this key."""
        key = load_ssh_public_key(self.text.encode())
        assert isinstance(key, Ed25519PublicKey)
        try:
            key.verify(signature, data)
        except InvalidSignature:
            return False
        return True


@dataclass(frozen=True)
class SigningKey:
    """A private key. `sign` returns the signature of its argument, and raises SigningError if ssh-agent refuses."""

    public: SshPublicKey
    sign: Callable[[bytes], bytes]


def fingerprint(encoded: str) -> str:
    """Return the fingerprint of a public key of any type, from its base64 text. Raises ValueError if it is damaged."""
    digest = hashlib.sha256(base64.b64decode(encoded, validate=True)).digest()
    return f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}"


def load(reference: str) -> SigningKey:
    """Return the key that `reference` names: `agent`, `agent:FINGERPRINT`, or the path of a file.

    The file contains a private key without a passphrase. If it has a passphrase, or is a public key, ssh-agent must
    hold the key. Raises SigningError if the key cannot be used.
    """
    if reference == AGENT or reference.startswith(f"{AGENT}:"):
        return _select_agent_key(reference.partition(":")[2])
    path = Path(reference).expanduser()
    content = _read_key_file(path)
    try:
        key = load_ssh_private_key(content, password=None)
    except TypeError:  # the key has a passphrase
        return _find_matching_agent_key(path, path.with_name(f"{path.name}.pub"))
    except (ValueError, UnsupportedAlgorithm) as error:
        if content.startswith(TYPE.encode()):
            return _find_matching_agent_key(path, path)
        raise SigningError(
            f"{path}: not a private key of OpenSSH: {error}", "name a key made by: ssh-keygen -t ed25519"
        ) from error
    if not isinstance(key, Ed25519PrivateKey):
        raise SigningError(f"{path}: not an Ed25519 key", "make one with: ssh-keygen -t ed25519")
    return SigningKey(SshPublicKey._from_key(key.public_key()), key.sign)


def _read_key_file(path: Path) -> bytes:
    try:
        return read_regular(path, LARGEST)
    except OSError as error:
        message = f"{path}: the key cannot be read: {error.strerror}"
        raise SigningError(message, "name a key file, or `agent` for a key in ssh-agent") from error


def _find_matching_agent_key(path: Path, public: Path) -> SigningKey:
    """Return the key in ssh-agent that matches the public key in the file `public`. `path` is for messages."""
    try:
        requested = SshPublicKey.parse(_read_key_file(public).decode()).fingerprint
        return next(key for key in _list_agent_keys() if key.public.fingerprint == requested)
    except SigningError, ValueError, StopIteration:
        problem = "contains only a public key" if path == public else "has a passphrase"
        message = f"{path}: the key {problem}, and ssh-agent does not hold it"
        raise SigningError(message, f"run: ssh-add {path.with_suffix('') if path == public else path}") from None


def _select_agent_key(requested: str) -> SigningKey:
    """Return ssh-agent's Ed25519 key with this fingerprint, or its only one if that is empty. Raises SigningError."""
    keys = _list_agent_keys()
    chosen = [key for key in keys if requested in ("", key.public.fingerprint)]
    if len(chosen) == 1:
        return chosen[0]
    listed = ", ".join(key.public.fingerprint for key in keys) or "none"
    if chosen:
        raise SigningError(f"ssh-agent holds several Ed25519 keys: {listed}", "name one: agent:FINGERPRINT")
    missing = f"the key {requested}" if requested else "an Ed25519 key"
    message = f"ssh-agent does not hold {missing}; its Ed25519 keys: {listed}"
    raise SigningError(message, "start ssh-agent and add the key with ssh-add, or name a key file")


@contextmanager
def _connect_to_agent() -> Iterator[paramiko.Agent]:
    """Connect to ssh-agent. paramiko's constructor asks for the keys, and leaves the socket open if that fails."""
    with closing(paramiko.Agent.__new__(paramiko.Agent)) as agent:
        paramiko.Agent.__init__(agent)
        yield agent


def _list_agent_keys() -> list[SigningKey]:
    """Return the Ed25519 keys in ssh-agent; none if no agent runs."""
    try:
        with _connect_to_agent() as agent:
            texts = [f"{TYPE} {key.get_base64()}" for key in agent.get_keys() if key.get_name() == TYPE]
    except (*_GARBLED, paramiko.SSHException) as error:
        raise SigningError(f"ssh-agent cannot be used: {error}", "check SSH_AUTH_SOCK, or name a key file") from error
    return [SigningKey(public, partial(_sign_by_agent, public)) for public in map(SshPublicKey, texts)]


def _sign_by_agent(public: SshPublicKey, data: bytes) -> bytes:
    """Return ssh-agent's raw signature of `data` with this key. Raises SigningError."""
    try:
        with _connect_to_agent() as agent:
            (key,) = (key for key in agent.get_keys() if public.text == f"{TYPE} {key.get_base64()}")
            answer = paramiko.Message(cast(bytes, key.sign_ssh_data(data)))  # types-paramiko names another type
    except (*_GARBLED, paramiko.SSHException) as error:
        message = f"ssh-agent did not sign with {public.fingerprint}: {error}"
        raise SigningError(
            message, "unlock the agent or add the key again, then run: runbook record sign RECORD"
        ) from error
    answer.get_text()  # the algorithm, which the type of the key determines (RFC 8709, 6)
    return answer.get_binary()
