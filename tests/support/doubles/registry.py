"""A registry in memory behind the interface of the client, which counts the requests.

The client itself is tested against recorded answers, and against a real registry (tests/contract/registry).
"""

import json
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from functools import cache
from typing import Any

from runbook.errors import ManifestUnknown, RepositoryUnknown
from runbook.services.registry.client import Registry
from runbook.services.registry.manifests import DOCKER_LIST, DOCKER_MANIFEST, ImageConfig, Manifest
from runbook.services.registry.names import digest_of

PAGE = 1000


def digest(text: str) -> str:
    return digest_of(text.encode())


@cache
def image(*layers: str) -> Manifest:
    """An image with these layers, each with a thousand bytes per character."""
    content = {
        "schemaVersion": 2,
        "mediaType": DOCKER_MANIFEST,
        "config": {"mediaType": "config", "digest": digest(f"config {layers}"), "size": 1000},
        "layers": [{"mediaType": "layer", "digest": digest(layer), "size": 1000 * len(layer)} for layer in layers],
    }
    raw = json.dumps(content)
    return Manifest.parse("", raw.encode(), DOCKER_MANIFEST, digest(raw))


class FakeRegistry(Registry):
    """Repositories with manifests by tag, or by digest if they have none.

    `requests` counts the requests by method; `before` is called ahead of each.
    """

    def __init__(self, names: Iterable[str] = ()) -> None:
        super().__init__("http://127.0.0.1:8600")
        self.content: dict[str, dict[str, Manifest]] = {name: {} for name in names}
        self.commands: tuple[str, ...] = ()
        self.requests: Counter[str] = Counter()
        self.before: Callable[[str], None] = lambda request: None
        self.closed = False
        self._counting = threading.Lock()

    def push(self, repository: str, tag: str, *layers: str) -> str:
        """Store an image and return its digest."""
        manifest = replace(image(*layers), repository=repository)
        self.content.setdefault(repository, {})[tag] = manifest
        return manifest.digest

    def push_index(self, repository: str, tag: str, *members: str) -> None:
        """Store an index of the images with these tags, each for another architecture."""
        listed = [
            {
                "mediaType": DOCKER_MANIFEST,
                "digest": self.content[repository][member].digest,
                "size": 500,
                "platform": {"os": "linux", "architecture": f"arm{number}"},
            }
            for number, member in enumerate(members)
        ]
        raw = json.dumps({"schemaVersion": 2, "mediaType": DOCKER_LIST, "manifests": listed})
        self.content[repository][tag] = Manifest.parse(repository, raw.encode(), DOCKER_LIST, digest(raw))

    def close(self) -> None:
        self.closed = True
        super().close()

    def ping(self) -> None:
        self._count("ping")

    def catalog(self, size: int = PAGE, after: str | None = None) -> Iterator[list[str]]:
        names = sorted(self.content)
        for start in range(0, max(len(names), 1), size):
            self._count("catalog")
            yield names[start : start + size]

    def tags(self, repository: str, *, missing_ok: bool = False) -> list[str]:
        self._count("tags")
        if repository not in self.content and missing_ok:
            return []
        return sorted(tag for tag in self._tags(repository) if ":" not in tag)

    def manifest(self, repository: str, reference: str) -> Manifest:
        self._count("manifest")
        return self._manifest(repository, reference)

    def digest(self, repository: str, reference: str) -> str:
        self._count("digest")
        return self._manifest(repository, reference).digest

    def image_config(self, repository: str, manifest: Manifest) -> ImageConfig:
        self._count("config")
        created = datetime(2016, 5, 31, 14, 12, tzinfo=UTC)
        return ImageConfig(created, "amd64", "linux", self.commands[: len(manifest.layers)])

    def has_blob(self, repository: str, digest: str) -> bool:
        self._count("blob")
        return any(blob.digest == digest for manifest in self._tags(repository).values() for blob in manifest.blobs)

    def delete(self, repository: str, digest: str) -> None:
        self._count("delete")
        tags = self._tags(repository)
        self.content[repository] = {tag: manifest for tag, manifest in tags.items() if manifest.digest != digest}

    def retag(self, repository: str, reference: str, tag: str, *, to: str | None = None) -> str:
        self._count("retag")
        manifest = self._manifest(repository, reference)
        self.content.setdefault(to or repository, {})[tag] = manifest
        return manifest.digest

    def map(self, function: Callable[[Any], Any], items: Iterable[Any]) -> list[Any]:
        return [function(item) for item in items]

    def _count(self, request: str) -> None:
        with self._counting:
            self.requests[request] += 1
        self.before(request)

    def _tags(self, repository: str) -> dict[str, Manifest]:
        if repository not in self.content:
            raise RepositoryUnknown(f"no {repository}")
        return self.content[repository]

    def _manifest(self, repository: str, reference: str) -> Manifest:
        tags = self._tags(repository)
        if reference in tags:
            return tags[reference]
        for manifest in tags.values():
            if manifest.digest == reference:
                return manifest
        raise ManifestUnknown(f"no {repository}:{reference}")
