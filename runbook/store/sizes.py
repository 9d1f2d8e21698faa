"""How large the items of a backup are, and which have lost most of that. A disk that is not mounted looks like this."""

from __future__ import annotations

from collections.abc import Mapping

from runbook._util.wording import size
from runbook.store.manifest import BackupManifest

ItemSizes = dict[str, dict[str, int]]
"""By item, and by a unit of `_NOISE`."""

_ARCHIVE = "bytes of its archive"
_NOISE = {"files": 5, "bytes": 64 << 10, "rows": 100, _ARCHIVE: 64 << 10}
"""Up to this much of each unit may go in ordinary work, however small the item is."""


def read_sizes(manifest: BackupManifest, part: str) -> ItemSizes:
    """Return the sizes of a part's data directories or tables. Backups of 0.6.0 and earlier count no files."""
    summary = manifest.parts.get(part, {})
    sizes: ItemSizes = {f"table {name}": {"rows": rows} for name, rows in summary.get("rows", {}).items()}
    for name, entry in manifest.entries.items():
        if name.startswith(f"{part}/") and part == "data":
            item = f"data {entry.facts.get('host')}:{entry.facts.get('path')}"
            sizes[item] = {_ARCHIVE: entry.size, **summary.get("sizes", {}).get(item, {})}
    return sizes


def find_shrunk(earlier: ItemSizes, later: ItemSizes) -> dict[str, str]:
    """Describe each item that has lost more than half of its files, bytes or rows."""
    described = {item: _describe_loss(earlier[item], later[item]) for item in earlier.keys() & later.keys()}
    return {item: text for item, text in sorted(described.items()) if text}


def _describe_loss(before: Mapping[str, int], after: Mapping[str, int]) -> str:
    units = [unit for unit in _NOISE if unit in before and unit in after]
    if "bytes" in units and after.get("logs"):  # the archive shrinks when logs rotate, which leaves some log
        units.remove(_ARCHIVE)
    for unit in units:
        if before[unit] - after[unit] > max(after[unit], _NOISE[unit]):
            if unit in ("bytes", _ARCHIVE):
                return f"from {size(before[unit])} to {size(after[unit])}"
            return f"from {before[unit]:,} {unit} to {after[unit]:,}"
    return ""
