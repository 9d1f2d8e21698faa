"""Determine the user of a container.

Sources: `src/docker/docker.cpp` and `src/launcher/fetcher.cpp` of Mesos 0.28.
"""

import re

from runbook.export.causes import DETAIL
from runbook.export.decisions import AppDecisions
from runbook.export.ledger import Cause, Harm
from runbook.export.model import Executable, Sourced

USER = Cause("user-id", "The app may run as another user, or not own its files", Harm.EXPOSURE)
HINT = "decide the app's `user` as UID:GID"
OPTIONS = ("user", "u")
"""The options of `docker run` that `user_of` accounts for."""


def user_of(container: Executable, decided: AppDecisions) -> Sourced[str]:
    """Return the user as USER[:GROUP], or "" if that of the image applies. Record the choice in the ledger."""
    options = [Sourced(option.value[1], option.at) for option in container.options if option.value[0] in OPTIONS]
    for user in (container.user, *options):
        user.at.mapped("replaced by decision" if decided.user else "the user of the container")
    if decided.user:
        return Sourced(decided.user, container.user.at)
    if options:
        return options[-1]
    if container.by_docker and container.user.value:
        reason = "not applied: Mesos 0.28 does not apply it inside a Docker container either"
        container.user.at.approximated(reason, f"if your Mesos did, {HINT}", DETAIL)
        return Sourced("", container.user.at)
    return container.user


def numbers(user: str) -> list[int]:
    """Return the numbers in USER[:GROUP]; none if it has a name that only an image can resolve."""
    parts = ["0" if part == "root" else part for part in user.split(":", 1)]
    return [int(part) for part in parts] if all(re.fullmatch("[0-9]{1,9}", part) for part in parts) else []


def sandbox_owner(container: Executable, decided: AppDecisions) -> str:
    """Return UID:GID for the fetched files (0 if unknown), and record the user in the ledger; "" under Docker."""
    if container.by_docker:
        return ""
    user = user_of(container, decided)
    uid, gid, *_ = *numbers(user.value), 0, 0
    return f"{uid}:{gid}"
