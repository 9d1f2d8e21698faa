"""Manifests of images and indexes, and configurations of images.

Five formats of manifests are read. Docker's version 2 and OCI images differ only in their media types, and so do
Docker's manifest lists and OCI indexes, which list one manifest per platform. Docker before 1.10 pushed schema 1, which
contains no sizes and whose digest excludes its signatures.

Source: 'Image Manifest V 2, Schema 1' and 'Schema 2' of Docker's distribution; OCI's image-spec.
"""

import base64
import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from runbook.services.registry.names import digest_of, is_digest

DOCKER_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
DOCKER_LIST = "application/vnd.docker.distribution.manifest.list.v2+json"
OCI_MANIFEST = "application/vnd.oci.image.manifest.v1+json"
OCI_INDEX = "application/vnd.oci.image.index.v1+json"
SCHEMA1 = "application/vnd.docker.distribution.manifest.v1+json"
SCHEMA1_SIGNED = "application/vnd.docker.distribution.manifest.v1+prettyjws"

KINDS: Mapping[str, str] = {
    DOCKER_MANIFEST: "Docker image",
    DOCKER_LIST: "Docker manifest list",
    OCI_MANIFEST: "OCI image",
    OCI_INDEX: "OCI index",
    SCHEMA1: "Docker schema 1",
    SCHEMA1_SIGNED: "Docker schema 1",
}
"""The supported formats, by media type."""

ACCEPT = ", ".join((DOCKER_MANIFEST, DOCKER_LIST, OCI_MANIFEST, OCI_INDEX))
"""The formats to request. Schema 1 is omitted because a registry would convert other formats to it."""

_INDEXES = (DOCKER_LIST, OCI_INDEX)
_SCHEMA1 = (SCHEMA1, SCHEMA1_SIGNED)
_SCHEMA1_LAYER = "application/vnd.docker.container.image.rootfs.diff+x-gtar"
_Json = Mapping[str, Any]


@dataclass(frozen=True)
class Descriptor:
    """A reference to content by its digest. `size` is in bytes, or None in schema 1."""

    media_type: str
    digest: str
    size: int | None
    platform: str | None = None  # such as linux/amd64; only for a manifest in an index
    urls: tuple[str, ...] = ()  # where to download a foreign layer, which need not be in the registry

    @classmethod
    def parse(cls, content: _Json) -> Descriptor:
        """Parse a descriptor of a manifest. Raises ValueError."""
        digest, size = str(content.get("digest")), content.get("size")
        if not is_digest(digest) or not isinstance(size, int) or size < 0:
            raise ValueError(f"a descriptor lacks a digest or a size: {dict(content)}")
        platform = content.get("platform") or {}
        parts = [str(platform[name]) for name in ("os", "architecture", "variant") if platform.get(name)]
        urls = tuple(map(str, content.get("urls") or ()))
        return cls(str(content.get("mediaType", "")), digest, size, "/".join(parts) or None, urls)


@dataclass(frozen=True)
class Manifest:
    """The manifest of an image, or an index of several manifests."""

    repository: str
    media_type: str
    digest: str
    raw: bytes = field(repr=False)
    config: Descriptor | None = None  # None for an index and for schema 1
    layers: tuple[Descriptor, ...] = ()  # the lowest first; for an index, its entries that are blobs
    manifests: tuple[Descriptor, ...] = ()  # only for an index

    @classmethod
    def parse(cls, repository: str, raw: bytes, media_type: str, digest: str) -> Manifest:
        """Parse the bytes of a manifest. Raises ValueError if they are malformed or their format is not supported."""
        with _malformed_as_value_error():
            content = json.loads(raw)
            known = media_type if media_type in KINDS else _detect_media_type(content)
            if content.get("mediaType", known) != known:
                raise ValueError(f"it was sent as {known} but declares {content['mediaType']}")
            if known in _SCHEMA1:
                layers = tuple(_schema1_layer(str(layer["blobSum"])) for layer in reversed(content["fsLayers"]))
                return cls(repository, known, digest, raw, layers=layers)
            if known in _INDEXES:
                # The cache of buildkit lists layers and a configuration in place of manifests (docker/buildx#173).
                entries = tuple(map(Descriptor.parse, content["manifests"]))
                listed = tuple(entry for entry in entries if entry.media_type in ("", *KINDS))
                blobs = tuple(entry for entry in entries if entry not in listed)
                return cls(repository, known, digest, raw, layers=blobs, manifests=listed)
            layers = tuple(map(Descriptor.parse, content["layers"]))
            return cls(repository, known, digest, raw, Descriptor.parse(content["config"]), layers)

    @property
    def total(self) -> int | None:
        """Size of the configuration and the layers in bytes, each blob counted once: what a first pull transfers.

        None if the manifest does not contain these sizes: schema 1, or an index of images.
        """
        if self.config is None and not (self.layers and self.is_index and not self.manifests):
            return None
        return sum({blob.digest: blob.size or 0 for blob in self.blobs}.values())

    @property
    def blobs(self) -> tuple[Descriptor, ...]:
        """The configuration and the layers."""
        return self.layers if self.config is None else (self.config, *self.layers)

    @property
    def content(self) -> bytes:
        """The bytes that a registry stores under the digest: for schema 1, without the signatures."""
        return _signed_content(self.raw) if self.media_type == SCHEMA1_SIGNED else self.raw

    @property
    def kind(self) -> str:
        """The name of the format: `Docker image`, `OCI index`, …"""
        return KINDS[self.media_type]

    @property
    def is_index(self) -> bool:
        """Whether the format lists other manifests."""
        return self.media_type in _INDEXES

    @property
    def is_schema1(self) -> bool:
        """Whether the format is schema 1, which Docker pushed before 1.10."""
        return self.media_type in _SCHEMA1


@dataclass(frozen=True)
class ImageConfig:
    """The configuration of an image, without its environment, which may contain secrets.

    `commands` are the commands that created the layers, the lowest layer first.
    """

    created: datetime | None = None
    architecture: str | None = None
    os: str | None = None
    commands: tuple[str, ...] = ()
    settings: _Json = field(default_factory=dict, kw_only=True, compare=False)
    """WorkingDir, User, ExposedPorts and Volumes, as far as the image has them."""

    @classmethod
    def parse(cls, raw: bytes) -> ImageConfig:
        """Parse the configuration of an image. Raises ValueError if it is malformed.

        The configuration of a chart or a signature results in an empty `ImageConfig`.
        """
        with _malformed_as_value_error():
            content = json.loads(raw)
            steps = (step for step in content.get("history") or () if not step.get("empty_layer"))
            return cls._from_json(content, tuple(str(step.get("created_by", "")) for step in steps))

    @classmethod
    def of_schema1(cls, manifest: Manifest) -> ImageConfig:
        """Parse the configurations in a manifest of schema 1, which has one per layer. Raises ValueError."""
        with _malformed_as_value_error():
            steps = [json.loads(step["v1Compatibility"]) for step in reversed(json.loads(manifest.raw)["history"])]
            commands = tuple(" ".join(map(str, (s.get("container_config") or {}).get("Cmd") or ())) for s in steps)
            return cls._from_json(steps[-1], commands)

    @classmethod
    def _from_json(cls, content: _Json, commands: tuple[str, ...]) -> ImageConfig:
        created = _parse_time(content.get("created"))
        config = content["config"] if isinstance(content.get("config"), dict) else {}
        kinds = {"WorkingDir": str, "User": str, "ExposedPorts": dict, "Volumes": dict}
        settings = {name: config[name] for name, kind in kinds.items() if isinstance(config.get(name), kind)}
        return cls(created, content.get("architecture"), content.get("os"), commands, settings=settings)


def manifest_tree(manifest: Manifest, read: Callable[[str, str], Manifest]) -> list[Manifest]:
    """Return a manifest, followed by all manifests that it lists, at any depth. `read` fetches each of them."""
    members = (read(manifest.repository, listed.digest) for listed in manifest.manifests)
    return [manifest, *(item for member in members for item in manifest_tree(member, read))]


def stored_blobs(manifests: Iterable[Manifest]) -> set[str]:
    """Return the digests of the blobs, except foreign layers, which are not in a registry."""
    return {blob.digest for manifest in manifests for blob in manifest.blobs if not blob.urls}


def manifest_digest(raw: bytes, media_type: str, algorithm: str = "sha256") -> str:
    """Return the digest of a manifest, for schema 1 without its signatures. Raises ValueError if it is malformed."""
    return digest_of(_signed_content(raw) if media_type == SCHEMA1_SIGNED else raw, algorithm)


def _signed_content(raw: bytes) -> bytes:
    """Return the signed part of a schema 1 manifest: its first `formatLength` bytes and `formatTail`."""
    with _malformed_as_value_error():
        header = json.loads(base64.urlsafe_b64decode(json.loads(raw)["signatures"][0]["protected"], padded=False))
        return raw[: header["formatLength"]] + base64.urlsafe_b64decode(header["formatTail"], padded=False)


def _detect_media_type(content: _Json) -> str:
    """Return the format of a manifest that was sent without its media type. Raises ValueError."""
    if content.get("mediaType") in KINDS:
        return str(content["mediaType"])
    match content:
        case {"schemaVersion": 1, "signatures": _}:
            return SCHEMA1_SIGNED
        case {"schemaVersion": 1}:
            return SCHEMA1
        case {"schemaVersion": 2, "manifests": _}:
            return OCI_INDEX
        case {"schemaVersion": 2, "config": _, "layers": _}:
            return OCI_MANIFEST
    raise ValueError("its format is not supported")


def _schema1_layer(digest: str) -> Descriptor:
    if not is_digest(digest):
        raise ValueError(f"a layer has an invalid digest: {digest}")
    return Descriptor(_SCHEMA1_LAYER, digest, None)


def _parse_time(text: object) -> datetime | None:
    """Parse a time in a configuration; return None if it is missing, invalid, or Go's zero time (year 1)."""
    if not isinstance(text, str) or text.startswith("0001-"):
        return None
    try:
        parsed = datetime.fromisoformat(text)
    except ValueError:
        return None
    return parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)


@contextmanager
def _malformed_as_value_error() -> Iterator[None]:
    """Raise ValueError for JSON of an unexpected structure: a missing key, a list in place of an object."""
    try:
        yield
    except (LookupError, TypeError, AttributeError) as error:
        raise ValueError(f"its structure is unexpected: {error!r}") from error
