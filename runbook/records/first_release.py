"""Records of the first release (format 1), which words steps, checks and their results differently."""

from __future__ import annotations

import re
from collections.abc import Collection

FORMER_FIELDS = {"hint": ("remedy",)}
"""The earlier names of fields of journal entries."""


def reworded(old: Collection[str], new: Collection[str]) -> dict[str, str]:
    """Return today's name for each step, or each check, of one section that the first release named differently.

    Two names match if they are the only ones with the same paths that the other record lacks.
    """

    def by_paths(names: Collection[str], others: Collection[str]) -> dict[tuple[str, ...], list[str]]:
        groups: dict[tuple[str, ...], list[str]] = {}
        for name in (name for name in names if name not in others):
            groups.setdefault(tuple(re.findall(r"(?<!\S)/\S+", name)), []).append(name)
        return groups

    successors = by_paths(new, old)
    return {
        names[0]: successors[paths][0]
        for paths, names in by_paths(old, new).items()
        if len(names) == len(successors.get(paths, ())) == 1
    }
