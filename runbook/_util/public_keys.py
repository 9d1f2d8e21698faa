"""The public keys for which age encrypts."""

from typing import Any

import pyrage

HINT = "give public keys of age (age1…) or SSH (Ed25519 or RSA), such as ~/.ssh/id_ed25519.pub"


def without_comment(line: str) -> str:
    """Return the key with which a line begins."""
    return " ".join(line.split()[: 2 if line.startswith("ssh-") else 1])


def parse(key: str) -> Any:
    """Return a key without a comment as a recipient of pyrage. Raises ValueError."""
    kind = pyrage.ssh.Recipient if key.startswith("ssh-") else pyrage.x25519.Recipient
    try:
        return kind.from_str(key)
    except pyrage.RecipientError:  # its message would quote what may be a private key
        raise ValueError("not a public key") from None
