"""All images of a registry, from more sources than its catalog.

Registry 2.3.0 to 2.5.0 report an error in their walk of the storage as the end of the catalog, with status 200. No
version 2 lists a repository that has lost its directory `_layers`.

Source: `registry/storage/catalog.go` of distribution 2.3.0 and 2.8.2.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from runbook._util.wording import first
from runbook.engine.checks import NOT_ANSWERING
from runbook.errors import NameInvalid, RegistryReadOnly, RequestMalformed, ServiceError, StepFailed, UnexpectedAnswer
from runbook.secrets import mask
from runbook.services.registry.client import Registry
from runbook.services.registry.directory import StoredFiles
from runbook.services.registry.names import ImageName, is_repository


@dataclass(frozen=True)
class RegistryInventory:
    """All images of a registry, even damaged ones. `unlisted`: why a place could not be listed, by place."""

    images: frozenset[ImageName]
    unlisted: Mapping[str, str]

    @classmethod
    def read(cls, registry: Registry, files: StoredFiles, expected: Collection[ImageName]) -> RegistryInventory:
        """List the images in the repositories of the catalog, the files and `expected`. Raises ServiceError."""
        unlisted = {"directory repositories": first(files.errors, 3)} if files.errors else {}
        repositories = {*files.repositories, *(name.repository for name in expected)}
        try:
            catalog = set(registry.repositories())
        except UnexpectedAnswer as error:
            catalog, reason = set(), own_failure(registry, error)
            if not files.repositories:
                unlisted["catalog"] = reason

        def list_images(repository: str) -> list[ImageName]:
            """Return the tagged images of a repository. If that fails, store the reason in `unlisted`."""
            try:
                return [ImageName(repository, tag) for tag in registry.tags(repository, missing_ok=True)]
            except NameInvalid:  # no client can have pushed to it
                return []
            except ServiceError as error:
                unlisted[f"repository {repository}"] = own_failure(registry, error)
                return []

        images = {name for names in registry.map(list_images, sorted(repositories | catalog)) for name in names}
        if files.unavailable and (hidden := {name.repository for name in images} - catalog):
            unlisted.setdefault("catalog", f"it omits {first(sorted(hidden), 3)}, and perhaps other repositories")
        images |= {ImageName(repository, tag) for repository, tag in files.tags if is_repository(repository)}
        images |= {name for name in expected if name.is_pinned and _has_manifest(registry, files, name)}
        return cls(frozenset(images), unlisted)

    def require_complete(self, registry: Registry, host: str) -> None:
        """Raise StepFailed if there may be further images. `host` is the name of the registry's host."""
        if self.unlisted:
            reasons = first([f"{place}: {reason}" for place, reason in sorted(self.unlisted.items())], 3)
            hint = f"repair the registry's directory on {host}, then repeat this command"
            raise StepFailed(f"{registry.endpoint.address} cannot list all its images: {reasons}", hint)


def own_failure(registry: Registry, error: ServiceError) -> str:
    """Return the masked message of an error about one item. Raises ServiceError if the whole registry fails."""
    if isinstance(error, (*NOT_ANSWERING, RegistryReadOnly)):
        raise error
    registry.ping()
    return mask(error.message)


def _has_manifest(registry: Registry, files: StoredFiles, name: ImageName) -> bool:
    """Return whether the files or the registry have the manifest of `name`, even a damaged one."""
    try:
        return files.links_manifest(*name) or registry.find_digest(*name) is not None
    except RequestMalformed:
        return False
    except UnexpectedAnswer:  # its manifest is damaged
        return True
