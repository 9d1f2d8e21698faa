"""The part `registry`: every tag with its manifests and blobs, and the images to which apps refer by digest."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from itertools import count, groupby
from typing import Any

import pandas as pd

from runbook.errors import BackupError, NotFound, ServiceError, StepFailed
from runbook.events import emit
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.move_registry.steps import ImageName
from runbook.remote.diff import ABSENT, before_after
from runbook.remote.gate_request import GateRequest
from runbook.services.marathon.apps import image_of
from runbook.services.marathon.client import Marathon
from runbook.services.registry.client import Registry, reported
from runbook.services.registry.manifests import Manifest
from runbook.store import Backup, BackupWriter
from runbook.wording import plural

RESTORE_TAGS = "restore-tags"
"""The gate before tags get the images that they have in a backup."""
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
        name = _entry("manifests", reference)
        try:
            media_type = self.backup.entry(name).facts.get("media_type", "")
            return Manifest.parse(repository, self.backup.read(name), media_type, reference)
        except ValueError as error:
            raise BackupError(f"backup {self.backup.id}: {name} is not a manifest: {error}") from error

    @contextmanager
    def blob(self, repository: str, digest: str) -> Iterator[Iterator[bytes]]:
        """Yield an iterator over the bytes of a blob. Raises BackupError."""
        yield self.backup.chunks(_entry("blobs", digest))


@dataclass(frozen=True)
class RegistryPlan(RestorePlan):
    """`images`: the digest that each has now, if any, and the one that it gets."""

    images: Mapping[ImageName, tuple[str | None, str]] = field(default_factory=dict)


class RegistryPart(RestorablePart):
    """A restore creates and replaces tags, and uploads lost blobs. Tags that the backup lacks are kept."""

    name = "registry"
    summarizes_state = True

    def applies(self) -> bool:
        return self.site.registry_address is not None

    def preview(self) -> str:
        with Registry.of(self.site) as registry:
            return _counted(self._selected(_tags(registry), "the registry"))

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        with Registry.of(self.site) as registry:
            names = self._selected([*_tags(registry), *self._pinned(writer)], "the registry")
            return save_images(registry, names, writer)

    def save_overwritten(self, writer: BackupWriter, plan: RestorePlan) -> dict[str, Any]:
        assert isinstance(plan, RegistryPlan)
        with Registry.of(self.site) as registry:
            return save_images(registry, list(_replaced(plan.images)), writer)

    def needs(self, backup: Backup) -> list[str]:
        saved, names = SavedRegistry(backup), {IMAGES}
        for name, digest in self._images(backup).items():
            manifests = _tree(saved.manifest(name.repository, digest), saved.manifest)
            names |= {_entry("manifests", manifest.digest) for manifest in manifests}
            names |= {_entry("blobs", blob) for blob in _blobs(manifests)}
        return sorted(names)

    def plan(self, backup: Backup) -> RegistryPlan:
        saved, images = SavedRegistry(backup), self._images(backup)
        with Registry.of(self.site) as registry:
            registry.ping()  # another program at its port would seem to have no tags
            has_blob = cache(registry.has_blob)

            def state(name: ImageName) -> tuple[str | None, bool]:
                """Return the digest of an image, and whether the image is that of the backup, and whole."""
                digest = registry.find_digest(*name)
                if digest != images[name]:
                    return digest, False
                manifests = _tree(saved.manifest(name.repository, digest), saved.manifest)
                has_members = all(registry.find_digest(name.repository, member.digest) for member in manifests[1:])
                return digest, has_members and all(has_blob(name.repository, blob) for blob in _blobs(manifests))

            states = zip(images, registry.map(state, images), strict=True)
            changes = {name: (digest, images[name]) for name, (digest, is_equal) in states if not is_equal}
        differences = tuple(_difference(name, *digests) for name, digests in changes.items())
        rows = [(str(name), *digests) for name, digests in _replaced(changes).items()]
        question = f"replace the images of {plural(len(rows), 'tag')} with the saved ones"
        request = GateRequest(RESTORE_TAGS, question, pd.DataFrame(rows, columns=["tag", "now", "afterwards"]))
        return RegistryPlan(differences, (request,) if rows else (), images=changes)

    def restore(self, backup: Backup, plan: RestorePlan) -> None:
        assert isinstance(plan, RegistryPlan)
        saved, report = SavedRegistry(backup), _progress("restore images", len(plan.images))
        copied: dict[str, str] = {}

        def restore_in_turn(names: Iterable[ImageName]) -> None:
            for name in names:
                before, digest = plan.images[name]
                manifest = saved.manifest(name.repository, digest)
                registry.copy(saved, manifest, digest, copied)  # the long part; it touches no tag
                if registry.find_digest(*name) not in (None, before, digest):
                    raise StepFailed(f"{name} was pushed during the restore, and is kept", "run this again")
                registry.copy(saved, manifest, name.reference, copied)
                report()

        repositories = groupby(sorted(plan.images), key=lambda name: name.repository)
        with Registry.of(self.site) as registry:
            registry.map(restore_in_turn, [list(names) for _, names in repositories])

    def _images(self, backup: Backup) -> dict[ImageName, str]:
        images = SavedRegistry(backup).images()
        return {name: images[name] for name in self._selected(images, f"backup {backup.id}")}

    def _selected(self, names: Collection[ImageName], place: str) -> list[ImageName]:
        """Return the selected images, sorted. Raises BackupError for a selection that matches none."""
        chosen = set(self.selection.images)
        if unknown := chosen - {text for name in names for text in (name.repository, str(name))}:
            hint = "write REPOSITORY or REPOSITORY:TAG, without the address of the registry"
            raise BackupError(f"{place} has no {', '.join(sorted(unknown))}", hint)
        return sorted({name for name in names if not chosen or chosen & {name.repository, str(name)}})

    def _pinned(self, writer: BackupWriter) -> list[ImageName]:
        """Return the images that apps name by digest. The registry's API does not list those without a tag."""
        if not self.site.having("marathon"):
            return []
        try:
            with Marathon.of(self.site) as marathon:
                images = [image_of(app) for app in marathon.apps()]
        except ServiceError:
            writer.uncovered.append("images without a tag that apps use: Marathon does not answer")
            return []
        names = (ImageName.parse(image) for image in images if image.startswith(f"{self.site.registry_address}/"))
        return [name for name in names if name.is_pinned]


def save_images(registry: Registry, names: Collection[ImageName], writer: BackupWriter) -> dict[str, Any]:
    """Add images to a backup, and return the part's summary. Blobs that the store has are not transferred.

    An image of which the registry has lost something is named as uncovered: it cannot be pulled either, and must not
    prevent every backup of the others. Raises ServiceError, also for damaged content, and BackupError.
    """
    lost: dict[ImageName, str] = {}

    def read(name: ImageName) -> list[Manifest]:
        try:
            return _tree(registry.manifest(*name), registry.cached_manifest)
        except NotFound:
            lost[name] = "a manifest"
            return []

    trees = dict(zip(names, registry.map(read, names), strict=True))
    places: dict[str, set[str]] = {}
    for name, manifests in trees.items():
        for digest in _blobs(manifests):
            places.setdefault(digest, set()).add(name.repository)
    report = _progress("save blobs", len(places))

    def save_blob(digest: str) -> bool:
        is_saved = any(_save_blob(registry, repository, digest, writer) for repository in sorted(places[digest]))
        report()
        return is_saved

    def save_manifest(manifest: Manifest) -> None:
        writer.add(_entry("manifests", manifest.digest), [manifest.raw], media_type=manifest.media_type)

    missing = {digest for digest, is_saved in zip(places, registry.map(save_blob, places), strict=True) if not is_saved}
    lost |= {name: "a blob" for name, manifests in trees.items() if missing & _blobs(manifests)}
    whole = {name: manifests for name, manifests in trees.items() if name not in lost}
    registry.map(save_manifest, {item.digest: item for manifests in whole.values() for item in manifests}.values())
    writer.add_json(IMAGES, {str(name): manifests[0].digest for name, manifests in whole.items()})
    writer.uncovered += [f"image {name}: the registry lacks {what} of it" for name, what in sorted(lost.items())]
    return {"text": _counted(whole) + (f"; {len(lost):,} more cannot be pulled" if lost else "")}


def _save_blob(registry: Registry, repository: str, digest: str, writer: BackupWriter) -> bool:
    """Add a blob to a backup. Return False if neither the store nor the repository has it."""
    name, (algorithm, _, value) = _entry("blobs", digest), digest.partition(":")
    if algorithm == "sha256" and writer.reuse(name, value):
        return True
    try:
        with registry.blob(repository, digest) as pieces:
            writer.add(name, reported(pieces, f"save {repository}@{digest[:19]}"))
    except NotFound:
        return False
    return True


def _tags(registry: Registry) -> list[ImageName]:
    repositories = list(registry.repositories())
    tags = registry.map(lambda repository: registry.tags(repository, missing_ok=True), repositories)
    return [ImageName(repository, tag) for repository, own in zip(repositories, tags, strict=True) for tag in own]


def _tree(manifest: Manifest, read: Callable[[str, str], Manifest]) -> list[Manifest]:
    """Return a manifest, and after it all that it lists."""
    members = (read(manifest.repository, listed.digest) for listed in manifest.manifests)
    return [manifest, *(item for member in members for item in _tree(member, read))]


def _blobs(manifests: Iterable[Manifest]) -> set[str]:
    """Return the digests of the blobs, except foreign layers, which are not in a registry."""
    return {blob.digest for manifest in manifests for blob in manifest.blobs if not blob.urls}


def _entry(kind: str, digest: str) -> str:
    return f"registry/{kind}/{digest.replace(':', '/')}"


def _replaced(images: Mapping[ImageName, tuple[str | None, str]]) -> dict[ImageName, tuple[str, str]]:
    return {name: (now, saved) for name, (now, saved) in images.items() if now is not None and now != saved}


def _difference(name: ImageName, now: str | None, saved: str) -> Difference:
    summary = {None: "missing", saved: "lacks a manifest or blob"}.get(now, "has another image")
    diff = before_after({str(name): (now or ABSENT, saved)})
    return Difference("registry", f"image {name}", summary, diff, overwrites=now not in (None, saved))


def _counted(names: Collection[ImageName]) -> str:
    repositories = {name.repository for name in names}
    return f"{plural(len(names), 'image')} in {plural(len(repositories), 'repository', 'repositories')}"


def _progress(step: str, total: int) -> Callable[[], None]:
    """Return the function that reports one more of `total` things as done. Threads may call it."""
    done = count(1)
    return lambda: emit(event="progress", host="registry", step=step, done=next(done), total=total)
