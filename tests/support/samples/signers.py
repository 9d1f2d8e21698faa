"""Keys of OpenSSH for tests, made without a process."""

from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    KeySerializationEncryption,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)


def make_key(path: Path, passphrase: str = "") -> Path:
    """Write an Ed25519 key and its `.pub` file; return the path of the private key."""
    key = Ed25519PrivateKey.generate()
    encryption: KeySerializationEncryption = NoEncryption()
    if passphrase:
        encryption = BestAvailableEncryption(passphrase.encode())
    path.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, encryption))
    path.chmod(0o600)
    public = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    path.with_name(f"{path.name}.pub").write_text(f"{public} ann@desk\n")
    return path


def allow(path: Path, *lines: tuple[str, Path]) -> Path:
    """Write an allowed signers file with a line of principals (and options) and private key for each signer."""
    path.write_text("".join(f"{who} {key.with_name(f'{key.name}.pub').read_text()}" for who, key in lines))
    return path
