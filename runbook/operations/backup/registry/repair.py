"""Write images of a backup to a registry: damaged files first, then blobs and manifests, and each tag last."""

import threading
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import groupby

from runbook.errors import HostDiskFull, ServiceError, StepFailed, UnexpectedAnswer
from runbook.events import reported
from runbook.operations.backup.registry.drift import ImageDrift, RegistryComparison
from runbook.operations.backup.registry.entries import SavedRegistry, progress
from runbook.services.registry.client import Registry
from runbook.services.registry.directory import StorageDirectory
from runbook.services.registry.inventory import own_failure
from runbook.services.registry.manifests import stored_blobs
from runbook.services.registry.names import ImageName

_HINT = "check the registry's log and disk, and restart its container"


class RegistryRepair:
    """One restore of images. `failures` has the reason for each image that failed alone.

    The methods raise ServiceError if the whole registry fails, HostDiskFull, HostUnreachable and BackupError.
    """

    def __init__(
        self, registry: Registry, directory: StorageDirectory, saved: SavedRegistry, state: RegistryComparison
    ) -> None:
        self._registry, self._directory, self._saved = registry, directory, saved
        self._has_files = not state.files.unavailable
        self._damaged, self._copied = set(state.damaged), dict(state.intact)
        self._writing = threading.Lock()
        self.failures: dict[ImageName, str] = {}

    def replace_files(self, images: Sequence[ImageDrift]) -> None:
        self._run_for_each_image("repair blobs", images, self._replace_files)

    def push(self, images: Sequence[ImageDrift]) -> None:
        """Push the images. If the registry's files cannot be read afterwards, verify the blobs by downloading them."""
        self._run_for_each_image("restore images", images, self._push_image)
        if self._directory.read(self._registry).unavailable:
            self._run_for_each_image("read images back", images, partial(self._verify_by_download, set()))

    def _run_for_each_image(
        self, step: str, images: Sequence[ImageDrift], action: Callable[[ImageDrift], None]
    ) -> None:
        """Call `action` for each image that has not failed, and add new errors to `failures`.

        The images of one repository run in turn, because they write the same links.
        """
        pending = sorted((image for image in images if image.name not in self.failures), key=lambda image: image.name)
        report = progress(step, len(pending))

        def run_in_turn(members: Iterable[ImageDrift]) -> None:
            for image in members:
                try:
                    action(image)
                except HostDiskFull:
                    raise
                except ServiceError as error:
                    self._directory.raise_if_full(error)
                    self.failures[image.name] = f"{own_failure(self._registry, error)}; {_choose_hint(image)}"
                except StepFailed as error:
                    self.failures[image.name] = f"{error.message}; {error.hint or _HINT}"
                report()

        repositories = groupby(pending, key=lambda image: image.name.repository)
        self._registry.map(run_in_turn, [list(members) for _, members in repositories])

    def _replace_files(self, image: ImageDrift) -> None:
        """Overwrite an image's damaged files on the host with the saved ones, and remove them from `_damaged`."""
        with self._writing:
            for digest in sorted(self._damaged & stored_blobs(image.manifests)):
                with self._saved.blob(image.name.repository, digest) as chunks:
                    self._directory.write(digest, chunks)
                self._damaged.remove(digest)
            for manifest in image.manifests:
                if manifest.digest in self._damaged:
                    self._directory.write(manifest.digest, [manifest.content])
                    self._damaged.remove(manifest.digest)

    def _push_image(self, image: ImageDrift) -> None:
        """Push an image's blobs and manifests, then its tag. Write a manifest's file on the host if the push did not.
        Raises StepFailed if the tag was pushed meanwhile.
        """
        registry, name = self._registry, image.name
        registry.copy(self._saved, image.manifests[0], image.digest, self._copied)  # the long part; it touches no tag
        for manifest in image.manifests:
            # A registry accepts a manifest that is in its cache without writing the file.
            if self._has_files and registry.find_digest(name.repository, manifest.digest) is None:
                with self._writing:
                    self._directory.write(manifest.digest, [manifest.content])
            registry.manifest(name.repository, manifest.digest)
        if self._fetch_current_digest(image) not in (None, image.current, image.digest):
            raise StepFailed(
                f"{name} was pushed during the restore, and was not overwritten",
                "to replace it with the saved image, repeat this command",
            )
        registry.copy(self._saved, image.manifests[0], name.reference, self._copied)

    def _fetch_current_digest(self, image: ImageDrift) -> str | None:
        """Return the digest that the image's name has now; None if it is missing, or fails as it did in the plan."""
        try:
            return self._registry.find_digest(*image.name)
        except UnexpectedAnswer:
            if not image.fails:
                raise
            return None

    def _verify_by_download(self, verified: set[str], image: ImageDrift) -> None:
        """Download each blob that is not in `verified`, which checks its digest, and add it there."""
        for digest in sorted(stored_blobs(image.manifests) - verified):
            with self._registry.blob(image.name.repository, digest) as pieces:
                deque(reported(pieces, f"read {digest[:19]}"), maxlen=0)
            verified.add(digest)


def _choose_hint(image: ImageDrift) -> str:
    if image.manifests[0].is_schema1:
        return f"it has schema 1, which registry 2.8 accepts only with compatibility.schema1.enabled; else {_HINT}"
    return _HINT
