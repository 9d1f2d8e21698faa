"""Show the fate of each place: as the table of a plan, and as the lines that a terminal prints."""

from collections.abc import Mapping, Sequence

import pandas as pd

from runbook._util.wording import first, size
from runbook.operations.backup.data.directory import AppDirectory
from runbook.operations.backup.data.fates import BackupFate, DataFates, PlaceFate
from runbook.places.place import NoData, Place
from runbook.places.volumes import Storage
from runbook.views.cells import Cell
from runbook.views.tables import Table

_COLUMNS = ["owner", "host", "path", "size", "fate", "reason"]
_SYMBOLS = {BackupFate.NOT_SAVED: "✗", BackupFate.SAVED: "✓"}


def tabulate_fates(fates: DataFates, usage: Mapping[AppDirectory, int]) -> Table:
    """Return a row for each place, those that are not saved first. Equal rows, as of an app's tasks, are merged."""
    rows = [
        (*_describe_place(item.place), _size_cell(item, usage), item.fate.value, str(item.reason))
        for item in _sort_fates(fates)
    ]
    frame = pd.DataFrame(list(dict.fromkeys(rows)), columns=_COLUMNS, dtype=object)
    return Table(frame, "every place where something is kept, and its fate in the backup")


def list_fate_lines(fates: DataFates, usage: Mapping[AppDirectory, int]) -> list[str]:
    """Return a line for each place that has data, or that an ended task has left behind."""
    lines = []
    for item in _sort_fates(fates):
        if item.fate is not BackupFate.DISPOSABLE or item.reason in (NoData.LEFT_BEHIND, NoData.DECLARED):
            owner, host, path = _describe_place(item.place)
            amount = _size_cell(item, usage)
            words = [owner, _join_host(host, path), f"({amount})" if amount else ""]
            fate = ": ".join(filter(None, [item.fate, item.reason]))
            lines.append(f"  {_SYMBOLS.get(item.fate, '–')} {' '.join(filter(None, words))}: {fate}")
    return list(dict.fromkeys(lines))


def describe_left_behind(fates: DataFates, retired: Sequence[str]) -> list[str]:
    """Describe what no owner uses any more. `retired`: the items of the last backup that this one no longer has."""
    places = (item.place for item in _sort_fates(fates) if item.reason is NoData.LEFT_BEHIND)
    left = list(dict.fromkeys(f"{_join_host(*at)} of {owner}" for owner, *at in map(_describe_place, places)))
    texts = [f"{NoData.LEFT_BEHIND}: {first(left, 10)}"] if left else []
    shared = {f"data {item.place.host}:{item.place.path}" for item in fates.fates if item.copy}
    if gone := [item.removeprefix("data ") for item in retired if item not in shared and ":/@" not in item]:
        texts.append(f"no longer, because the owner is gone or excludes it: {first(gone, 10)}")
    return texts


def _sort_fates(fates: DataFates) -> list[PlaceFate]:
    """Return the fates in the order of the table, without the paths that a definition names and a host lacks."""
    order = list(BackupFate)
    shown = (item for item in fates.fates if item.fate is not BackupFate.VANISHED or item.place.container)
    return sorted(shown, key=lambda item: (order.index(item.fate), _describe_place(item.place)))


def _describe_place(place: Place) -> tuple[str, str, str]:
    """Return the owner, the host and the path of a place; where it has none that tells, its description."""
    volume = place.described
    if volume.storage is Storage.ANONYMOUS and place.path:
        return place.owner, place.host, f"{place.path} ({volume})"
    if volume.storage is Storage.HOST:
        return place.owner, place.host, volume.name
    is_telling = place.path and volume.storage is not Storage.SANDBOX
    return place.owner, place.host, place.path if is_telling else str(volume)


def _join_host(host: str, path: str) -> str:
    if not host:
        return path
    return f"{host}:{path}" if path.startswith("/") else f"{path} on {host}"


def _size_cell(item: PlaceFate, usage: Mapping[AppDirectory, int]) -> Cell:
    amount = usage.get(item.copy) if item.copy and item.place.is_data else None
    return Cell(size(amount), amount, "Int64")
