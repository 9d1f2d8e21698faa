"""Derive the health of a part from a manifest of format 1, which describes it in sentences.

These sentences no longer change. Tables, apps and images are named only inside entries, which may be encrypted: such a
part is `unlisted`, and may hold any item that it is not known to lack.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from runbook.store.health import PartHealth

_DATA_ARCHIVE = re.compile(r"data/(?P<host>[^/]+)(?P<path>/.*)\.tar")
_LOST_IMAGE = re.compile(r"(?P<item>images? .+?): (?P<reason>.*)")
_LOST_SOFTWARE = re.compile(
    r".*: (?P<item>package \S+|ZooKeeper|Java)(?:'s \S+)?, which (?P<reason>(?:is not|belongs to no) .*)"
)


def health(part: str, summary: Mapping[str, Any], digests: Mapping[str, str], uncovered: Sequence[str]) -> PartHealth:
    """Return a part's items as far as its summary and entries name them. `digests`: SHA-256 by non-empty entry."""
    counts_any = not str(summary.get("text")).startswith("0 ")  # it begins with the number of apps or tables
    match part:
        case "apps" if counts_any:
            return PartHealth(unlisted=digests.get("apps/apps.json", ""))
        case "configuration":
            return PartHealth(frozenset(f"host {name}" for name in summary.get("hosts", ())))
        case "data":
            archives = filter(None, map(_DATA_ARCHIVE.fullmatch, digests))
            return PartHealth(frozenset(f"data {archive['host']}:{archive['path']}" for archive in archives))
        case "database":
            databases = frozenset(f"database {name}" for name in summary.get("databases", ()))
            return PartHealth(databases, unlisted=digests.get("database/dump.sql", "") if counts_any else "")
        case "registry":
            has_images = any(name.startswith("registry/manifests/") for name in digests)
            images = digests.get("registry/images.json", "") if has_images else ""
            return PartHealth(lacks=_parse_lacks(uncovered, _LOST_IMAGE), unlisted=images)
        case "software":
            contents = digests.get("software/contents.json", "")
            return PartHealth(lacks=_parse_lacks(uncovered, _LOST_SOFTWARE), unlisted=contents)
        case "znodes":
            items = frozenset({"znodes"})
            empty = frozenset() if "znodes/znodes.jsonl" in digests else items
            return PartHealth(items, empty, unfinished=bool(summary.get("unfinished")))
    return PartHealth()


def _parse_lacks(uncovered: Sequence[str], sentence: re.Pattern[str]) -> dict[str, str]:
    return {match["item"]: match["reason"] for text in uncovered if (match := sentence.match(text))}
