"""Adapters for `runbook.services.registry` and the console of the first release. Most are members: see `names`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import pandas as pd

from runbook._released.tables import table
from runbook.errors import AccessDenied, RequestMalformed
from runbook.services.common.typed_table import TIME
from runbook.services.registry.client import PAGE, Registry
from runbook.services.registry.manifests import Descriptor, ImageConfig, Manifest
from runbook.services.registry.tables import TaggedImage

if TYPE_CHECKING:
    from runbook.pages.console import RegistryConsole
    from runbook.steps.api import ApiStep


@dataclass(frozen=True)
class ReleasedFacts:
    """`limits_pages`: whether the registry refuses large pages of its catalog, as 2.8.2 and later do."""

    api: str | None
    limits_pages: bool | None


def facts(self: Registry) -> ReleasedFacts:
    """Ask the registry for its API version, and whether it refuses large pages of its catalog."""
    api = self._request("GET", "/v2/").headers.get("docker-distribution-api-version")
    try:
        self._request("GET", "/v2/_catalog", params={"n": PAGE + 1})
    except RequestMalformed:
        return ReleasedFacts(api, True)
    except AccessDenied:
        return ReleasedFacts(api, None)
    return ReleasedFacts(api, False)


def page(self: Registry, size: int = 100, after: str | None = None) -> tuple[list[str], str | None]:
    """Return a page of the catalog, and `after` for the next one; None after the last."""
    pages = self.catalog(size, after)
    names = next(pages)
    return names, names[-1] if names and next(pages, []) else None


def members(self: Registry, manifest: Manifest) -> tuple[Manifest, ...]:
    """Return the manifest of an image, or those that an index lists and the registry has."""
    if not manifest.is_index:
        return (manifest,)
    name = manifest.repository
    present = (member.digest for member in manifest.manifests if self.find_digest(name, member.digest))
    return tuple(self.cached_manifest(name, digest) for digest in present)


address = property(lambda self: self.endpoint.address)
is_old = property(lambda self: facts(self).limits_pages is False)
manifest_size = property(lambda self: len(self.raw))


class ReleasedTagged(TaggedImage):
    def __init__(
        self,
        repository: str,
        tag: str,
        digest: str | None = None,
        manifest: Manifest | None = None,
        images: tuple[Manifest, ...] = (),
        configs: tuple[ImageConfig, ...] = (),
        problem: str | None = None,
    ) -> None:
        manifests = tuple(dict.fromkeys(filter(None, (manifest, *images))))
        super().__init__(repository, tag, digest, manifests, configs, problem)


def _collect_layers(tagged: TaggedImage) -> dict[str, Descriptor]:
    return {layer.digest: layer for image in tagged.manifests for layer in image.layers}


def _sum_blob_sizes(tagged: TaggedImage) -> int | None:
    sizes = [blob.size for blob in tagged.blobs.values()]
    return sum(filter(None, sizes)) if sizes and None not in sizes else None


images = property(lambda self: tuple(item for item in self.manifests if not item.is_index))
layers = property(_collect_layers)
manifest = property(lambda self: next(iter(self.manifests), None))
size = property(_sum_blob_sizes)


def history_table(image: Manifest, config: ImageConfig) -> pd.DataFrame:
    """Return the steps that built an image, and the layer that each left."""
    remaining, rows = iter(image.layers), []
    for number, step in enumerate(config.history, 1):
        layer = None if step.empty else next(remaining, None)
        row = {"step": number, "created": step.created and step.created.timestamp(), "created_by": step.created_by}
        rows.append(row | {"layer": layer and layer.digest, "size": layer and layer.size})
    return table(rows, "step created created_by layer size", step="Int64", created=TIME, size="Int64")


def act(self: RegistryConsole, action: ApiStep[Any, Any]) -> bool:
    return self.session.start(action)


busy = property(lambda self: self.session.busy)
ending = property(lambda self: self.session.closed)
