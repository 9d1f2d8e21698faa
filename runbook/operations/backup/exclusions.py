"""What `backups.exclude` leaves out: `PART`, `OWNER`, `OWNER:PLACE`, `znodes:/PATH` and `software:NAME`."""

from collections.abc import Iterable
from fnmatch import fnmatchcase

from runbook._util.wording import first
from runbook.site import Site


def is_excluded(site: Site, *names: str) -> bool:
    """Return whether the site excludes a thing under one of its names. `*` in a pattern fits any text."""
    patterns = [pattern.rstrip("/") for pattern in site.backups.exclude]
    return any(name == pattern or fnmatchcase(name, pattern) for name in names for pattern in patterns)


def advise_excluding(name: str) -> str:
    """Return the end of a reason why something was not saved."""
    return f"or add {name} to backups.exclude"


def describe_excluded(names: Iterable[str]) -> str:
    """Return the words on the excluded things that end the line of a part; none without any."""
    listed = sorted(set(names))
    return f"; excluded: {first(listed, 5)}" if listed else ""
