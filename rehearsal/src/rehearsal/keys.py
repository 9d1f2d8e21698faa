"""SSH keys and passwords of a lab. They are created before the nodes, so that known_hosts is right from the start."""

import os
import secrets
import shutil
from collections.abc import Mapping
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from rehearsal.directory import LabDirectory


def write(path: Path, data: bytes, *, mode: int = 0o600) -> None:
    """Write a file atomically, with `mode` from the start."""
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(f".{path.name}.{os.getpid()}")
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
    with os.fdopen(descriptor, "wb") as file:
        file.write(data)
    new.replace(path)


def private_key(path: Path) -> bytes:
    """Return the Ed25519 key in `path`, in OpenSSH's format. Create it if there is none."""
    if not path.exists():
        write(
            path,
            Ed25519PrivateKey.generate().private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
            ),
        )
    return path.read_bytes()


def public_key(private: bytes) -> str:
    """Return the public key of a private key, in the form `ssh-ed25519 AAAA…`."""
    key = serialization.load_ssh_private_key(private, password=None)
    public = key.public_key().public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
    return public.decode("ascii")


def host_key(directory: LabDirectory, node: str) -> bytes:
    """Return the private host key of a node. Create it if there is none."""
    return private_key(directory.keys / f"{node}_host_ed25519")


def password(path: Path) -> str:
    """Return the password in `path`, which only its owner can read. Create it if there is none."""
    if not path.exists():
        write(path, secrets.token_urlsafe(18).encode())
    return path.read_text()


def write_known_hosts(directory: LabDirectory, nodes: Mapping[str, str]) -> None:
    """Write known_hosts for `nodes` (name -> address)."""
    lines = [f"{name},{address} {public_key(host_key(directory, name))}\n" for name, address in nodes.items()]
    write(directory.known_hosts, "".join(lines).encode(), mode=0o644)


def remove(directory: LabDirectory) -> None:
    """Remove all keys and passwords of the lab."""
    shutil.rmtree(directory.keys, ignore_errors=True)
    directory.known_hosts.unlink(missing_ok=True)
    for path in (directory.operator_password, directory.mysql_password, directory.mysql_root_password):
        path.unlink(missing_ok=True)
