"""Compare the images of a registry with those of a backup, through its API and its files."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache, partial

from runbook.errors import ServiceError
from runbook.operations.backup.registry.entries import SavedRegistry, progress
from runbook.services.registry.client import Registry
from runbook.services.registry.directory import StorageDirectory
from runbook.services.registry.inventory import own_failure
from runbook.services.registry.manifests import Manifest, stored_blobs
from runbook.services.registry.names import ImageName

LACKING = "lacks a manifest or blob"
DAMAGED = "has a damaged manifest or blob"


@dataclass(frozen=True)
class ImageDrift:
    """An image that is not as in the backup.

    manifests: those of the backup, the image's own first.
    current: the digest that its name has now, if that is known.
    fails: the registry answers with an error for its name.
    missized: the registry may have cached a wrong size of a blob. It serves that many bytes until it restarts.
    """

    name: ImageName
    manifests: list[Manifest]
    current: str | None
    summary: str
    fails: bool = False
    missized: bool = False

    @property
    def digest(self) -> str:
        """The digest in the backup."""
        return self.manifests[0].digest

    @property
    def replaces(self) -> bool:
        """Whether a restore takes the tag from another image."""
        return self.current not in (None, self.digest)


class RegistryComparison:
    """The state of a registry at one moment. Raises ServiceError, HostUnreachable, StepFailed and BackupError.

    drift: the images that differ. damaged: the digests whose files have another content.
    intact: for each blob with an intact file, a repository that links it.
    """

    def __init__(
        self, registry: Registry, directory: StorageDirectory, saved: SavedRegistry, images: Mapping[ImageName, str]
    ) -> None:
        self._registry, self._saved = registry, saved
        self._reported_size = cache(registry.blob_size)
        self._report = progress("compare images", len(images))
        trees = {name: saved.tree(name.repository, digest) for name, digest in images.items()}
        self.files = files = directory.read(registry)
        self.damaged = directory.damaged(
            files, (digest for tree in trees.values() for digest in _list_file_digests(tree))
        )
        self.intact = {
            blob: name.repository
            for name, tree in trees.items()
            for blob in stored_blobs(tree)
            if blob in files.blobs and blob not in self.damaged and files.links_blob(name.repository, blob)
        }
        self.drift = [
            drift for drift in registry.map(lambda name: self._compare_image(name, trees[name]), trees) if drift
        ]

    def _compare_image(self, name: ImageName, manifests: list[Manifest]) -> ImageDrift | None:
        """Return how an image differs from the backup; None if it is stored and served intact. Reports progress."""
        self._report()
        missized = any(self._is_missized(name.repository, blob) for blob in stored_blobs(manifests))
        drift = partial(ImageDrift, name, manifests, missized=missized)
        linked = self.files.tagged(*name)
        try:
            served = self._registry.find_digest(*name)
        except ServiceError as error:
            own_failure(self._registry, error)
            return drift(linked, "cannot be read", fails=True)
        current = served or linked
        if current != manifests[0].digest:
            return drift(current, "has another image" if current else "missing")
        if missized or self.damaged & _list_file_digests(manifests):
            return drift(current, DAMAGED)
        if served and self._is_stored(name.repository, manifests) and self._is_served(name.repository, manifests):
            return None
        return drift(current, LACKING)

    def _is_missized(self, repository: str, blob: str) -> bool:
        size, file = self._saved.size(blob), self.files.blobs.get(blob)
        return (file is not None and file.size != size) or self._fetch_blob_size(repository, blob) not in (None, size)

    def _fetch_blob_size(self, repository: str, blob: str) -> int | None:
        """Return the size that the registry reports for a blob, or None. Raises if the whole registry fails."""
        try:
            return self._reported_size(repository, blob)
        except ServiceError as error:
            own_failure(self._registry, error)
            return None

    def _is_stored(self, repository: str, manifests: list[Manifest]) -> bool:
        """Return False if a file or a link is known to be missing. The links of manifests are not cached."""
        if self.files.unavailable:
            return True
        contents = _list_file_digests(manifests)
        is_linked = all(self.files.links_blob(repository, blob) for blob in contents & stored_blobs(manifests))
        return is_linked and contents <= self.files.blobs.keys()

    def _is_served(self, repository: str, manifests: list[Manifest]) -> bool:
        """Return whether the registry's API serves all these manifests and their blobs."""
        unsized = [blob for blob in stored_blobs(manifests) if self._fetch_blob_size(repository, blob) is None]
        try:
            for manifest in manifests:
                self._registry.manifest(repository, manifest.digest)
            return all(self._registry.has_blob(repository, blob) for blob in unsized)
        except ServiceError as error:
            own_failure(self._registry, error)
            return False


def _list_file_digests(manifests: list[Manifest]) -> set[str]:
    """Return the digests that name files. A registry stores content of other algorithms under its SHA-256."""
    digests = stored_blobs(manifests) | {manifest.digest for manifest in manifests}
    return {digest for digest in digests if digest.startswith("sha256:")}
