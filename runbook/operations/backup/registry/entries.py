"""The entries of the part `registry`: how images are written to a backup, and read from it."""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import count

from runbook.errors import BackupError, ServiceError
from runbook.events import emit_progress, reported
from runbook.services.registry.client import Registry
from runbook.services.registry.inventory import own_failure
from runbook.services.registry.manifests import Manifest, manifest_tree, stored_blobs
from runbook.services.registry.names import ImageName
from runbook.store import Backup, BackupWriter

IMAGES = "registry/images.json"
"""The entry with the digest of each image, by `REPOSITORY:TAG` or `REPOSITORY@DIGEST`."""


@dataclass(frozen=True)
class SavedRegistry:
    """The manifests and blobs of a backup, as a source of `Registry.copy`."""

    backup: Backup

    def images(self) -> dict[ImageName, str]:
        """Return the digest of each image. Raises BackupError."""
        return {ImageName.parse(f"/{name}"): digest for name, digest in self.backup.json(IMAGES).items()}

    def manifest(self, repository: str, reference: str) -> Manifest:
        """Return the manifest of a digest. Raises BackupError."""
        name = entry_name("manifests", reference)
        try:
            media_type = self.backup.entry(name).facts.get("media_type", "")
            return Manifest.parse(repository, self.backup.read(name), media_type, reference)
        except ValueError as error:
            raise BackupError(f"backup {self.backup.id}: {name} is not a manifest: {error}") from error

    @contextmanager
    def blob(self, repository: str, digest: str) -> Iterator[Iterator[bytes]]:
        """Yield an iterator over the bytes of a blob. Raises BackupError."""
        yield self.backup.chunks(entry_name("blobs", digest))

    def tree(self, repository: str, digest: str) -> list[Manifest]:
        """Return the manifest of a digest, followed by the manifests that it lists. Raises BackupError."""
        return manifest_tree(self.manifest(repository, digest), self.manifest)

    def size(self, digest: str) -> int:
        """Return the size of a blob in bytes. Raises BackupError."""
        return self.backup.entry(entry_name("blobs", digest)).size


def save_images(registry: Registry, names: Collection[ImageName], writer: BackupWriter) -> dict[ImageName, str]:
    """Add images to a backup, and return the reason for each that cannot be read.

    Blobs that the store has are not transferred. Raises BackupError, and ServiceError if the whole registry fails.
    """
    failures: dict[ImageName, str] = {}
    report_image = progress("read manifests", len(names))

    def read(name: ImageName) -> list[Manifest]:
        """Return an image's manifests. If they cannot be read, add the reason to `failures`, and return none."""
        report_image()
        try:
            return manifest_tree(registry.manifest(*name), registry.cached_manifest)
        except ServiceError as error:
            failures[name] = f"a manifest is lost or damaged: {own_failure(registry, error)}"
            return []

    trees = dict(zip(names, registry.map(read, names), strict=True))
    places: dict[str, set[str]] = {}
    for name, manifests in trees.items():
        for digest in stored_blobs(manifests):
            places.setdefault(digest, set()).add(name.repository)
    report = progress("save blobs", len(places))

    def save_blob(digest: str) -> tuple[str, str]:
        failure = _save_blob(registry, sorted(places[digest]), digest, writer)
        report()
        return digest, failure

    def save_manifest(manifest: Manifest) -> None:
        writer.add(entry_name("manifests", manifest.digest), [manifest.raw], media_type=manifest.media_type)

    unsaved = {digest: failure for digest, failure in registry.map(save_blob, places) if failure}
    for name, manifests in trees.items():
        if lost := unsaved.keys() & stored_blobs(manifests):
            failures[name] = f"a blob is lost or damaged: {unsaved[min(lost)]}"
    whole = {name: manifests for name, manifests in trees.items() if name not in failures}
    registry.map(save_manifest, {item.digest: item for manifests in whole.values() for item in manifests}.values())
    writer.add_json(IMAGES, {str(name): manifests[0].digest for name, manifests in whole.items()})
    return failures


def _save_blob(registry: Registry, repositories: Iterable[str], digest: str, writer: BackupWriter) -> str:
    """Add a blob to a backup, from the store or one of the repositories. Return why that failed; empty otherwise."""
    name, (algorithm, _, value) = entry_name("blobs", digest), digest.partition(":")
    if algorithm == "sha256" and writer.reuse(name, value):
        return ""
    failure = ""
    for repository in repositories:
        try:
            with registry.blob(repository, digest) as pieces:
                writer.add(name, reported(pieces, f"save {repository}@{digest[:19]}"))
        except ServiceError as error:
            failure = own_failure(registry, error)
        else:
            return ""
    return failure


def entry_name(kind: str, digest: str) -> str:
    return f"registry/{kind}/{digest.replace(':', '/')}"


def progress(step: str, total: int) -> Callable[[], None]:
    """Return the function that reports one more of `total` things as done. Threads may call it."""
    done = count(1)
    return lambda: emit_progress(step, host="registry", done=next(done), total=total)
