"""All images of a registry, from more sources than its catalog.

Registry 2.3.0 to 2.5.0 report an error in their walk of the storage as the end of the catalog, with status 200. No
version 2 lists a repository that has lost its directory `_layers`.

Source: `registry/storage/catalog.go` of distribution 2.3.0 and 2.8.2.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from runbook._util.wording import first
from runbook.errors import NameInvalid, RegistryReadOnly, RequestMalformed, ServiceError, StepFailed, UnexpectedAnswer
from runbook.remote.checks import NOT_ANSWERING
from runbook.secrets import mask
from runbook.services.registry.client import Registry
from runbook.services.registry.directory import StoredFiles
from runbook.services.registry.names import ImageName, is_repository


@dataclass(frozen=True)
class RegistryInventory:
    """The images that exist, whole or not. `unlisted`: the reason for each place that may hide further ones."""

    images: frozenset[ImageName]
    unlisted: Mapping[str, str]

    @classmethod
    def read(cls, registry: Registry, files: StoredFiles, expected: Collection[ImageName]) -> RegistryInventory:
        """Ask for the repositories of the catalog, of the files, and of `expected`. Raises ServiceError."""
        unlisted = {"directory repositories": first(files.errors, 3)} if files.errors else {}
        repositories = {*files.repositories, *(name.repository for name in expected)}
        try:
            catalog = set(registry.repositories())
        except UnexpectedAnswer as error:
            catalog, reason = set(), own_failure(registry, error)
            if not files.repositories:
                unlisted["catalog"] = reason

        def tags(repository: str) -> list[ImageName]:
            try:
                return [ImageName(repository, tag) for tag in registry.tags(repository, missing_ok=True)]
            except NameInvalid:  # no client can have pushed to it
                return []
            except ServiceError as error:
                unlisted[f"repository {repository}"] = own_failure(registry, error)
                return []

        images = {name for names in registry.map(tags, sorted(repositories | catalog)) for name in names}
        if files.unavailable and (hidden := {name.repository for name in images} - catalog):
            unlisted.setdefault("catalog", f"it omits {first(sorted(hidden), 3)}, and perhaps other repositories")
        images |= {ImageName(repository, tag) for repository, tag in files.tags if is_repository(repository)}
        images |= {name for name in expected if name.is_pinned and _exists(registry, files, name)}
        return cls(frozenset(images), unlisted)

    def require_complete(self, registry: Registry, host: str) -> None:
        """Raise StepFailed if there may be further images. `host` is the name of the registry's host."""
        if self.unlisted:
            reasons = first([f"{place}: {reason}" for place, reason in sorted(self.unlisted.items())], 3)
            hint = f"repair the registry's directory on {host}, and run this again"
            raise StepFailed(f"{registry.endpoint.address} cannot list all its images: {reasons}", hint)


def own_failure(registry: Registry, error: ServiceError) -> str:
    """Return the message of an error that concerns one item. Raises ServiceError if it concerns the whole registry."""
    if isinstance(error, (*NOT_ANSWERING, RegistryReadOnly)):
        raise error
    registry.ping()
    return mask(error.message)


def _exists(registry: Registry, files: StoredFiles, name: ImageName) -> bool:
    try:
        return files.links_manifest(*name) or registry.find_digest(*name) is not None
    except RequestMalformed:
        return False
    except UnexpectedAnswer:  # its manifest is damaged
        return True
