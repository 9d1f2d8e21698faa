"""Syntax of repository names, tags and digests, so that invalid ones are refused before a request is sent.

Source: `reference/reference.go` of Docker's distribution; its 'HTTP API V2', 'Overview' and 'Content Digests'.
"""

import hashlib
import re
from typing import NamedTuple

from runbook.errors import DigestInvalid, NameInvalid

_COMPONENT = r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_REPOSITORY = re.compile(rf"{_COMPONENT}(?:/{_COMPONENT})*")
_REPOSITORY_LENGTH = 255
_TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}")
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128}")


def repository_name(text: str) -> str:
    """Return `text` if it is a valid repository name (`library/ubuntu`). Raises NameInvalid."""
    if not is_repository(text):
        raise NameInvalid(
            f"{text!r} is not a valid repository name",
            "use lower-case letters, digits and single separators (. _ - /), without the address of the registry",
        )
    return text


def tag_name(text: str) -> str:
    """Return `text` if it is a valid tag (`2.3.0`). Raises NameInvalid."""
    if not is_tag(text):
        raise NameInvalid(
            f"{text!r} is not a valid tag",
            "use at most 128 letters, digits, and _ . - (the last two not as the first character)",
        )
    return text


def digest_name(text: str) -> str:
    """Return `text` if it is a valid digest (`sha256:` and 64 hexadecimal digits). Raises DigestInvalid."""
    if not is_digest(text):
        raise DigestInvalid(f"{text!r} is not a valid digest", "use sha256: and all 64 hexadecimal digits, lower case")
    return text


def reference_name(text: str) -> str:
    """Return `text` if it is a valid tag or digest. Raises NameInvalid or DigestInvalid."""
    return digest_name(text) if ":" in text else tag_name(text)


def is_repository(text: str) -> bool:
    return _REPOSITORY.fullmatch(text) is not None and len(text) <= _REPOSITORY_LENGTH


def is_tag(text: str) -> bool:
    return _TAG.fullmatch(text) is not None


def is_digest(text: str) -> bool:
    """Return whether `text` is a valid digest: SHA-256, SHA-384 or SHA-512."""
    return _DIGEST.fullmatch(text) is not None


def digest_of(content: bytes, algorithm: str = "sha256") -> str:
    """Return the digest of `content`, such as `sha256:…`."""
    return f"{algorithm}:{hashlib.new(algorithm, content).hexdigest()}"


def image_reference(repository: str, reference: str) -> str:
    """Return the name of an image as Docker writes it: `web/shop:1.2` for a tag, `web/shop@sha256:…` for a digest."""
    return f"{repository}{'@' if ':' in reference else ':'}{reference}"


class ImageName(NamedTuple):
    """An image in a registry. `reference` is a tag or a digest."""

    repository: str
    reference: str

    @classmethod
    def parse(cls, image: str) -> ImageName:
        """Parse `registry/repository[:tag][@digest]`. Like Docker, prefer the digest, and default to `latest`."""
        name, _, digest = image.partition("/")[2].partition("@")
        repository, _, tag = name.partition(":")
        return cls(repository, digest or tag or "latest")

    @property
    def is_pinned(self) -> bool:
        """Whether the name is a digest, which may have no tag."""
        return is_digest(self.reference)

    def __str__(self) -> str:
        return image_reference(*self)
