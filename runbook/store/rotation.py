"""Tell the deletions of ordinary work, such as an old tag or last month's table, from the loss of an item."""

import re
from collections.abc import Iterable

_NUMBER = re.compile(r"\d+")
_DATED = re.compile(r"(?<!\d)(20\d\d[_-]?((0[1-9]|1[0-2])([_-]?\d\d){0,4}|[wW]\d\d|[qQ][1-4])|1[4-9]\d{8})(?!\d)")
"""A year with its month, week or quarter, or a Unix time. Any other number may be that of a shard or a customer."""
_PLACE = re.compile(r"data [^:]+:(.*?)(\++|#[0-9a-f-]{36})?")
"""A data directory. Its end tells the anonymous volumes of one host apart, or the persistent volumes of one name."""


def name_place(item: str) -> str:
    """Return what a data directory has in common with its successor, which another host or task has."""
    match = _PLACE.fullmatch(item)
    return match[1] if match else item


def name_series(item: str) -> str | None:
    """Return what a dated item has in common with its successors, such as `table shop.log_#`; None without a date."""
    if not _DATED.search(item):
        return None
    return _NUMBER.sub("#", item)


def rank_in_series(item: str) -> list[int]:
    """Return a key by which the items of a series sort, the oldest first."""
    return [int(number) for number in _NUMBER.findall(item)]


class LaterItems:
    """The items of a part that later backups hold, as far as they explain why an earlier item is gone."""

    def __init__(self, part: str) -> None:
        self._part = part
        self._repositories: set[str] = set()
        self._newest: dict[str, list[int]] = {}

    def add(self, items: Iterable[str]) -> None:
        for item in items:
            if self._part == "registry":
                self._repositories.add(_name_repository(item))
            elif series := name_series(item):
                self._newest[series] = max(rank_in_series(item), self._newest.get(series, []))

    def explain_deletion(self, item: str) -> bool:
        """Return whether ordinary work removes such an item: it has a successor, or holds no data."""
        if self._part == "registry":
            return _name_repository(item) in self._repositories
        if self._part == "database":
            series = name_series(item)
            return series is not None and rank_in_series(item) < self._newest.get(series, [])
        if self._part == "software":  # it has the images of the running containers, which each deployment changes
            return item.startswith("image ")
        return self._part in ("apps", "mesos")


def _name_repository(item: str) -> str:
    return re.split("[:@]", item)[0]
