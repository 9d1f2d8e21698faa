"""Read the sizes of a backup's items, and find those that lost most of theirs, as when a disk is not mounted."""

import re
from collections.abc import Mapping

from runbook._util.wording import plural, size
from runbook.store.manifest import BackupManifest

ItemSizes = dict[str, dict[str, int]]
"""By item, and by a unit of `_NOISE`."""

ITEMS = "items"
"""The unit of what has no size of its own: the items with content are counted."""
_ARCHIVE = "bytes of its archive"
_NOISE = {"files": 5, "bytes": 64 << 10, "rows": 100, _ARCHIVE: 64 << 10}
"""Up to this much of each unit may go in ordinary work, however small the item is."""
_ANONYMOUS = re.compile(r"data [^:]+:(/@.*?)\+*")
"""The item of an anonymous volume. That of each further task on a host has one more `+`."""


def read_sizes(manifest: BackupManifest, part: str) -> ItemSizes:
    """Return the sizes of a part's data directories or tables. Backups of 0.6.0 and earlier count no files."""
    summary = manifest.parts.get(part, {})
    sizes: ItemSizes = {f"table {name}": {"rows": rows} for name, rows in summary.get("rows", {}).items()}
    for name, entry in manifest.entries.items():
        if name.startswith(f"{part}/") and part == "data":
            item = f"data {entry.facts.get('host')}:{entry.facts.get('path')}"
            sizes[item] = {_ARCHIVE: entry.size, **summary.get("sizes", {}).get(item, {})}
    return sizes


def name_measured(item: str) -> str:
    """Return the item under which the size of this one counts.

    An anonymous volume follows its task. So those of an app at one path count together, as `data *:/@APP/INSIDE`.
    """
    match = _ANONYMOUS.fullmatch(item)
    return f"data *:{match[1]}" if match else item


def find_shrunk(earlier: ItemSizes, later: ItemSizes) -> dict[str, str]:
    """Describe each item that has lost more than half of its files, bytes or rows."""
    described = {}
    for item in sorted(earlier.keys() & later.keys()):
        if unit := find_lost_unit(earlier[item], later[item]):
            described[item] = describe_fall(unit, earlier[item][unit], later[item][unit])
    return described


def find_lost_unit(before: Mapping[str, int], after: Mapping[str, int]) -> str | None:
    """Return the unit in which a size has lost more than half, or at least half of its `ITEMS`."""
    units = [unit for unit in _NOISE if unit in before and unit in after]
    if "bytes" in units and after.get("logs"):  # the archive shrinks when logs rotate, which leaves some log
        units = [unit for unit in units if unit != _ARCHIVE]
    for unit in units:
        if before[unit] - after[unit] > max(after[unit], _NOISE[unit]):
            return unit
    if before.get(ITEMS) and ITEMS in after and 2 * after[ITEMS] <= before[ITEMS]:
        return ITEMS
    return None


def describe_fall(unit: str, before: int, after: int) -> str:
    """Return words such as `from 4,000 rows to 1,000`."""
    if unit in ("bytes", _ARCHIVE):
        return f"from {size(before)} to {size(after)}"
    if unit == ITEMS:
        return f"from {plural(before, 'item')} with content to {after:,}"
    return f"from {before:,} {unit} to {after:,}"
