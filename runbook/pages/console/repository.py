"""The content of one repository as shown on the page: its tags, their images, and the layers that images share."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from runbook.errors import RunbookError
from runbook.pages.console.search import newest_first
from runbook.pages.workers import CancelToken, Throttle
lazy from runbook.services.registry.client import Registry
lazy from runbook.services.registry.manifests import ImageConfig, Manifest

COMPARED = 200
"""Maximum number of tags whose manifests are read to find shared layers. (Deleting an image reads all manifests.)"""


@dataclass(frozen=True)
class SharedLayer:
    """A layer of an image.

    `size` is in bytes (None in schema 1), `command` is the command that created the layer, and `tags` are the other
    tags whose images contain it.
    """

    digest: str
    size: int | None
    command: str
    tags: tuple[str, ...]


@dataclass
class RepositoryContent:
    """What has been read of one repository so far. `errors` has the tags whose image could not be read.

    If the user searched for a digest, the digest is the first element of `tags`.
    """

    name: str
    listed_at: datetime | None = None
    """When the tags were read (UTC); None if they are unknown."""
    tags: tuple[str, ...] = ()
    manifests: dict[str, Manifest] = field(default_factory=dict)  # by tag
    configs: dict[str, ImageConfig] = field(default_factory=dict)  # by digest of the manifest
    errors: dict[str, RunbookError] = field(default_factory=dict)

    def same_image(self, tag: str) -> tuple[str, ...]:
        """Return the other tags of the same image, among those whose manifests have been read."""
        digests = {other: manifest.digest for other, manifest in self.manifests.items()}
        own = digests.pop(tag, None)
        return tuple(other for other in self.tags if own is not None and digests.get(other) == own)

    def config(self, tag: str) -> ImageConfig | None:
        """Return the configuration of a tag's image; None if it has not been read."""
        manifest = self.manifests.get(tag)
        return self.configs.get(manifest.digest) if manifest else None

    def layers(self, tag: str) -> tuple[SharedLayer, ...]:
        """Return the layers of a tag's image, the lowest first."""
        manifest, config = self.manifests[tag], self.config(tag)
        tags: dict[str, dict[str, None]] = defaultdict(dict)  # by layer
        for other in self.tags:
            for layer in self.manifests[other].layers if other in self.manifests and other != tag else ():
                tags[layer.digest][other] = None
        commands = config.commands if config else ()
        if len(commands) != len(manifest.layers):
            commands = ("",) * len(manifest.layers)
        return tuple(
            SharedLayer(layer.digest, layer.size, command, tuple(tags[layer.digest]))
            for layer, command in zip(manifest.layers, commands, strict=True)
        )


class RepositoryReader:
    """Reads a repository in a worker thread. `changed` is called when there is more to show."""

    def __init__(
        self, registry: Registry, content: RepositoryContent, token: CancelToken, changed: Callable[[], None]
    ) -> None:
        self._registry = registry
        self._content = content
        self._token = token
        self._changed = changed
        self._show_progress = Throttle(0.3)

    def read_tags(self) -> None:
        """Read the names of the tags into the content. Raises the errors of the registry."""
        tags = newest_first(self._registry.tags(self._content.name, missing_ok=True))
        self._token.check()
        self._content.tags, self._content.listed_at = tags, datetime.now(UTC)
        self._changed()

    def read_images(self, tags: Sequence[str]) -> None:
        """Read the manifests and configurations of some tags, or their errors, into the content."""
        content = self._content
        for tag in tags:
            self._read_manifest(tag)
            manifest = content.manifests.get(tag)
            if manifest is None or manifest.digest in content.configs:
                continue
            try:
                content.configs[manifest.digest] = self._registry.image_config(content.name, manifest)
            except RunbookError as error:
                content.errors[tag] = error
            self._report_progress()
        self._changed()

    def compare(self) -> None:
        """Read the manifests of the first COMPARED tags, to find out which images and layers they share."""
        for tag in self._content.tags[:COMPARED]:
            self._read_manifest(tag)
        self._changed()

    def _read_manifest(self, tag: str) -> None:
        """Read a tag's manifest into the content's `manifests`, or its error into `errors`, unless already read."""
        content = self._content
        if tag in content.manifests or tag in content.errors:
            return
        try:
            manifest = self._registry.manifest(content.name, tag)
        except RunbookError as error:
            self._token.check()
            content.errors[tag] = error
        else:
            self._token.check()
            content.manifests[tag] = manifest
        self._report_progress()

    def _report_progress(self) -> None:
        self._token.check()
        if self._show_progress():
            self._changed()
