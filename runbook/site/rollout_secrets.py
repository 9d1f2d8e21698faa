"""The secrets that a rollout must be able to resolve before it begins."""

from __future__ import annotations

from collections.abc import Iterable

from runbook.site.app_chapters import own_apps
from runbook.site.site import Site

_MARATHON = "4"
"""The chapter for which `Site.check_secrets` resolves the secrets of all apps."""


def check_rollout_secrets(site: Site, chapters: Iterable[str]) -> None:
    """Like `Site.check_secrets`, and with the secrets of the apps if one of the chapters deploys an own app.

    `Site.check_secrets` leaves those out, because operations open chapters without deploying their apps.
    """
    numbers = set(chapters)
    if numbers.intersection(own_apps(site).values()):
        numbers.add(_MARATHON)
    site.check_secrets(numbers)
