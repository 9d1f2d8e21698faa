"""The tasks and containers behind the ids in a gate's consequence."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace

UNKNOWN_DATA = "volumes that are unknown"
_TASK_ID = re.compile(r"([a-z0-9._-]+?)\.(?:instance-|marathon-)?[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?:\..+)?")


@dataclass(frozen=True)
class AffectedTask:
    """A task, or with `is_container` a container that is no task. `app` is empty if it is unknown.

    data: what it keeps outside its sandbox. fate: what becomes of it, if the gate does not state that for all tasks.
    is_share: the gate compares the number of such tasks with all that Marathon runs for the app.
    """

    id: str
    app: str = ""
    data: tuple[str, ...] = ()
    host: str = ""
    fate: str = ""
    is_container: bool = False
    is_share: bool = True


@dataclass(frozen=True)
class TaskListing:
    """The `passage` of a consequence that lists `tasks`. People read `words` in its place, and the apps below it.

    is_partial: further tasks may end, which could not be listed. is_repeated: an earlier step ends these tasks.
    """

    passage: str
    tasks: tuple[AffectedTask, ...]
    words: str = "the tasks below"
    is_partial: bool = False
    is_repeated: bool = False


def as_repeated(listings: Iterable[TaskListing]) -> tuple[TaskListing, ...]:
    """Return the listings for a step that follows the one which ends their tasks."""
    return tuple(replace(listing, is_repeated=True) for listing in listings)


def select_quoted(consequence: str, listings: Iterable[TaskListing]) -> list[TaskListing]:
    """Return the listings that a consequence quotes. A step may have dropped the text of the others."""
    return [listing for listing in listings if listing.passage and listing.passage in consequence]


def without_listings(consequence: str, listings: Iterable[TaskListing]) -> tuple[str, list[AffectedTask]]:
    """Return a consequence without its lists of tasks, and those tasks. A listing that it does not quote is ignored."""
    tasks: list[AffectedTask] = []
    for listing in sorted(listings, key=lambda listing: -len(listing.passage)):
        if listing.tasks and listing.passage and listing.passage in consequence:
            consequence = listing.words.join(consequence.rsplit(listing.passage, 1))
            tasks += listing.tasks
    return consequence, tasks


def app_of(task: str) -> str:
    """Return the app in the id of a task of Marathon (`Task.Id` in its source); empty for any other id."""
    if match := _TASK_ID.fullmatch(task):
        return "/" + match[1].replace("_", "/")
    return ""
