"""The part `registry`: every tag with its manifests and blobs, and the images to which apps refer by digest."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

import pandas as pd

from runbook._util.wording import first, plural
from runbook.engine.checks import CheckOutcome, Precondition, require
from runbook.engine.diff import ABSENT, before_after
from runbook.engine.gates.request import GateRequest
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError, EndpointTimeout, EndpointUnreachable, ServiceError
from runbook.events import Note, emit_note
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.registry.drift import ImageDrift, RegistryComparison
from runbook.operations.backup.registry.entries import IMAGES, SavedRegistry, entry_name, save_images
from runbook.operations.backup.registry.repair import RegistryRepair
from runbook.operations.backup.selection import BackupSelection
from runbook.services.registry.checks import answers
from runbook.services.registry.client import Registry
from runbook.services.registry.container import inspect
from runbook.services.registry.directory import StorageDirectory, StoredFiles
from runbook.services.registry.inventory import RegistryInventory
from runbook.services.registry.manifests import stored_blobs
from runbook.services.registry.names import ImageName
from runbook.services.registry.replacement import READ_ONLY
from runbook.services.registry.usage import images_from
from runbook.steps.containers import RECREATE
from runbook.store import Backup, BackupWriter

RESTORE_TAGS = "restore-tags"
"""The gate before tags get the images that they have in a backup."""


@dataclass(frozen=True, kw_only=True)
class RegistryPlan(RestorePlan):
    """`images`: those that differ and have no obstacle. `restarts`: whether the registry is restarted."""

    state: RegistryComparison
    images: list[ImageDrift]
    restarts: bool


class RegistryPart(RestorablePart):
    """A restore creates and replaces tags, and repairs blobs. Tags that the backup lacks are kept."""

    name = "registry"
    summarizes_state = True

    def __init__(self, hosts: Hosts, selection: BackupSelection) -> None:
        super().__init__(hosts, selection)
        self._directory = StorageDirectory(hosts)

    def applies(self) -> bool:
        return self.site.registry_address is not None

    def preview(self) -> str:
        with Registry.of(self.site) as registry:
            inventory = RegistryInventory.read(registry, self._directory.read(registry), ())
        text = _describe_images(self._select_images(inventory.images, "the registry"))
        return text + (f"; cannot be listed: {first(sorted(inventory.unlisted), 3)}" if inventory.unlisted else "")

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Add the selected images to `writer`, and return the summary, whose `lacks` are the unreadable ones. Note the
        images that apps use or the previous backup had, and that the registry lacks.
        """
        used, earlier = self._list_used_images(writer), self._list_previous_images(writer)
        expected = used | {name for name in earlier if not name.is_pinned}
        with Registry.of(self.site) as registry:
            files = self._directory.read(registry)
            inventory = RegistryInventory.read(registry, files, expected)
            names = self._select_images(inventory.images, "the registry")
            failures = save_images(registry, names, writer)
            saved = set(names) - failures.keys()
            if failures:  # what was deleted meanwhile is no lack
                later = RegistryInventory.read(registry, self._directory.read(registry), expected)
                failures = {name: why for name, why in failures.items() if name in later.images or later.unlisted}
        if files.unavailable:
            writer.uncovered.append(f"repositories that the registry's catalog may omit: {files.unavailable}")
        absent = expected - inventory.images
        if files.errors:  # a deletion leaves the directory of the repository
            hidden = {name for name in absent if name.repository not in files.repositories}
            failures |= dict.fromkeys(hidden, "its repository may be in a directory that cannot be listed")
            absent -= hidden
        writer.uncovered += [
            f"image {name}: an app uses it, but the registry lacks it" for name in sorted(absent & used)
        ]
        if gone := sorted(map(str, absent - used)):
            emit_note(Note.warning(f"in the previous backup, but no longer in the registry: {first(gone, 10)}"))
        summary = _build_summary(saved, _key_by_item_name(failures) | dict(inventory.unlisted))
        if needed := absent & used:  # `prune` keeps their last copies
            summary["needed"] = sorted(f"image {name}" for name in needed)
        return summary

    def save_overwritten(self, writer: BackupWriter, plan: RestorePlan) -> dict[str, Any]:
        """Add to `writer` only the present images whose tags the plan gives to other images."""
        assert isinstance(plan, RegistryPlan)
        names = [image.name for image in plan.images if image.replaces]
        with Registry.of(self.site) as registry:
            failures = save_images(registry, names, writer)
        return _build_summary(set(names) - failures.keys(), _key_by_item_name(failures))

    def needs(self, backup: Backup) -> list[str]:
        """Return the entries of the list of images, and of the selected images' manifests and blobs."""
        saved, names = SavedRegistry(backup), {IMAGES}
        for name, digest in self._select_saved_images(backup).items():
            manifests = saved.tree(name.repository, digest)
            names |= {entry_name("manifests", manifest.digest) for manifest in manifests}
            names |= {entry_name("blobs", blob) for blob in stored_blobs(manifests)}
        return sorted(names)

    def plan(self, backup: Backup) -> RegistryPlan:
        """Compare the selected images with the registry. Plan a restart if it may have cached a blob's wrong size."""
        saved, images = SavedRegistry(backup), self._select_saved_images(backup)
        with Registry.of(self.site) as registry:
            _require_running(registry)
            state = RegistryComparison(registry, self._directory, saved, images)
        feasible = [image for image in state.drift if not self._find_obstacle(image)]
        unavailable = state.files.unavailable
        restarts = not unavailable and any(image.missized for image in feasible)
        return RegistryPlan(
            tuple(self._build_difference(image, state.files) for image in state.drift),
            tuple(self._build_gate_requests(feasible, restarts)),
            (Note.warning(f"not compared: the content and the links of the registry's blobs: {unavailable}"),)
            if unavailable
            else (),
            state=state,
            images=feasible,
            restarts=restarts,
        )

    def preconditions(self, backup: Backup, plan: RestorePlan) -> list[Precondition]:
        return [Precondition("the registry is not known to be read-only", self._check_writable, patience=0)]

    def _check_writable(self) -> CheckOutcome:
        """Check that the registry's container does not have the variable that makes it read-only."""
        (report,) = inspect(self.hosts.having("registry"), self.site.registry.container, lines=1)
        if "true" in report.environment.get(READ_ONLY, ""):
            hint = "wait for the end of the garbage collection, if one runs; otherwise run chapter 7 of the rollout"
            return CheckOutcome(False, f"its container has {READ_ONLY}", hint=hint)
        return CheckOutcome(True, report.problem or f"its container does not have {READ_ONLY}")

    def compare(self, backup: Backup) -> tuple[Difference, ...]:
        plan = self.plan(backup)
        for text in plan.notes:
            emit_note(text)
        return plan.differences

    def restore(self, backup: Backup, plan: RestorePlan) -> dict[str, str]:
        """Replace damaged files, restart the registry if planned, and push the images. Return the failures by item."""
        assert isinstance(plan, RegistryPlan)
        with Registry.of(self.site) as registry:
            repair = RegistryRepair(registry, self._directory, SavedRegistry(backup), plan.state)
            repair.replace_files(plan.images)
            if plan.restarts:
                self._directory.restart_registry()
                require([Precondition("the registry answers again", partial(answers, self.site, None))])
            repair.push(plan.images)
        return _key_by_item_name(repair.failures)

    def _build_difference(self, image: ImageDrift, files: StoredFiles) -> Difference:
        """Return the plan's row for an image that differs. A tag that cannot be read counts as overwritten."""
        may_replace = image.fails and bool(files.unavailable) and not image.name.is_pinned
        return Difference(
            "registry",
            f"image {image.name}",
            image.summary,
            before_after({str(image.name): (image.current or ABSENT, image.digest)}),
            overwrites=image.replaces or may_replace,
            unreadable=may_replace,
            obstacle=self._find_obstacle(image),
        )

    def _find_obstacle(self, image: ImageDrift) -> str:
        """Return why the site's registry cannot accept an image; empty if it can. Its API reveals no version."""
        program = self.site.images.get(self.site.registry.image)
        is_3 = program is not None and re.search(r":v?3(?:[.-][^/]*)?$", program.tag)
        if is_3 and any(manifest.is_schema1 for manifest in image.manifests):
            return (
                "registry 3 has no schema 1: restore it to a registry 2, pull it, and push it with Docker 1.10 or later"
            )
        return ""

    def _build_gate_requests(self, images: Iterable[ImageDrift], restarts: bool) -> Iterator[GateRequest]:
        """Yield the gate requests for replacing tags and for restarting the registry, as far as needed."""
        if rows := [(str(image.name), image.current, image.digest) for image in images if image.replaces]:
            question = f"replace the images of {plural(len(rows), 'tag')} with the saved ones"
            yield GateRequest(RESTORE_TAGS, question, pd.DataFrame(rows, columns=["tag", "now", "afterwards"]))
        if restarts:
            question = "restart the registry, whose cache keeps the wrong size of a damaged blob"
            row = {"host": self._directory.host, "consequence": "pulls and pushes fail during the restart"}
            yield GateRequest(RECREATE, question, pd.DataFrame([row]))

    def _select_saved_images(self, backup: Backup) -> dict[ImageName, str]:
        images = SavedRegistry(backup).images()
        return {name: images[name] for name in self._select_images(images, f"backup {backup.id}")}

    def _select_images(self, names: Collection[ImageName], place: str) -> list[ImageName]:
        """Return the selected images, sorted. Raises BackupError for a selection that matches none."""
        chosen = set(self.selection.images)
        if unknown := chosen - {text for name in names for text in (name.repository, str(name))}:
            hint = "write REPOSITORY or REPOSITORY:TAG, without the address of the registry"
            raise BackupError(f"{place} has no {', '.join(sorted(unknown))}", hint)
        return sorted({name for name in names if not chosen or chosen & {name.repository, str(name)}})

    def _list_previous_images(self, writer: BackupWriter) -> set[ImageName]:
        """Return the images that the previous backup holds or lacks."""
        previous = writer.previous(self.name)
        items = (*previous.holds, *previous.lacks) if previous else ()
        return {ImageName.parse(f"/{item.removeprefix('image ')}") for item in items if item.startswith("image ")}

    def _list_used_images(self, writer: BackupWriter) -> set[ImageName]:
        """Return the images that apps use: the registry's API does not list those without a tag.

        If Marathon does not answer, say so in `writer.uncovered`, and return none.
        """
        try:
            images = images_from(self.site, self.site)
        except ServiceError:
            writer.uncovered.append("images without a tag that apps use: Marathon does not answer")
            return set()
        return {ImageName.parse(image) for image in images.values()}


def _require_running(registry: Registry) -> None:
    """Raise ServiceError unless a registry answers. Another program at its port would seem to have no tags."""
    try:
        registry.ping()
    except (EndpointUnreachable, EndpointTimeout) as error:
        way_out = "chapter 7 of the rollout starts the registry, and move_registry replaces a host that is lost"
        error.hint = f"{error.hint or 'check its host'}; {way_out}"
        raise


def _key_by_item_name(reasons: Mapping[ImageName, str]) -> dict[str, str]:
    return {f"image {name}": reason for name, reason in sorted(reasons.items())}


def _build_summary(saved: Collection[ImageName], lacks: Mapping[str, str]) -> dict[str, Any]:
    return {"text": _describe_images(saved), "holds": sorted(f"image {name}" for name in saved), "lacks": lacks}


def _describe_images(names: Collection[ImageName]) -> str:
    repositories = {name.repository for name in names}
    return f"{plural(len(names), 'image')} in {plural(len(repositories), 'repository', 'repositories')}"
