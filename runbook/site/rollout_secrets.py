"""The secrets that a rollout must be able to resolve before it begins, and those that it masks."""

import contextlib
from collections.abc import Iterable, Iterator

from runbook.errors import SecretError
from runbook.secrets import SecretReference, references
from runbook.site.app_chapters import own_apps
from runbook.site.site import Site

_MARATHON = "4"
"""The chapter for which `Site.check_secrets` resolves the secrets of all apps."""


def check_rollout_secrets(site: Site, chapters: Iterable[str]) -> None:
    """Raise ParameterError if a secret that the chapters need cannot be resolved, including those of own apps.

    `Site.check_secrets` leaves those out, because operations open chapters without deploying their apps.
    """
    numbers = set(chapters)
    if numbers.intersection(own_apps(site).values()):
        numbers.add(_MARATHON)
    site.check_secrets(numbers)


def register_secrets(site: Site) -> None:
    """Resolve all secrets of the site, so that this process masks also those that it does not use."""
    for reference in secret_references(site):
        with contextlib.suppress(SecretError):  # no cell can resolve it either
            reference.resolve()


def secret_references(site: Site) -> Iterator[SecretReference]:
    yield from references(site.model_dump())
    for text in _find_strings(site.own):  # their models are not imported, so any text may be a reference
        with contextlib.suppress(SecretError):
            yield SecretReference(text).within(site.file.parent)


def _find_strings(data: object) -> Iterator[str]:
    """Yield every string among the values of JSON-like data, at any depth."""
    if isinstance(data, str):
        yield data
    elif isinstance(data, dict):
        yield from _find_strings(list(data.values()))
    elif isinstance(data, list):
        for item in data:
            yield from _find_strings(item)
