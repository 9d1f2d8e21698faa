"""Numbers as people write them: counts, sizes and durations."""

from collections.abc import Sequence

lazy import humanize

from runbook._util.numbering import is_chapter_number

FURTHER_GATES = "If tasks move to a host before its turn, the apply asks again."
"""Follows the gates of a plan that end tasks. Their successors may start on the host that is changed next."""


def plural(count: int, noun: str, nouns: str | None = None) -> str:
    """Return `1 task`, `2 tasks`, `10,000 repositories`; without `nouns` the plural ends with an s."""
    return f"{count:,} {noun if count == 1 else nouns or f'{noun}s'}"


def first(names: Sequence[str], most: int) -> str:
    """Return the first `most` names and the number of the others: `a, b and 3 more`."""
    more = f" and {len(names) - most:,} more" if len(names) > most else ""
    return f"{', '.join(names[:most])}{more}"


def chapter_heading(number: str, title: str) -> str:
    """Return `4 Marathon` for a chapter, and only the title for an operation, whose `number` is its name."""
    return f"{number} {title}" if is_chapter_number(number) else title


def size(count: int | None) -> str:
    """Return a number of bytes in decimal units, as Docker prints them (`1.5 MB`); empty if it is unknown."""
    return "" if count is None else humanize.naturalsize(count)


def number(amount: float) -> str:
    """Return an amount of a resource with the three decimals that Mesos keeps, as far as it has them: `1,472.5`."""
    return f"{amount:,.3f}".rstrip("0").removesuffix(".")


def megabytes(amount: float) -> str:
    """Return MB of memory or disk as people type them: `32 MB`, `1,000 MB`, `1.5 GB`. Nothing is rounded to a unit.

    A GB has 1024 MB, as in Mesos, Marathon and the parameters.
    """
    return f"{number(amount / 1024)} GB" if amount >= 1024 and amount % 256 == 0 else f"{number(amount)} MB"


def duration(seconds: float | None) -> str:
    """Return `0.3 s`, `12 s`, `3 min 20 s` or `1 h 5 min`; empty if it is unknown."""
    if seconds is None:
        return ""
    if seconds < 10:
        return f"{seconds:.1f} s"
    minutes, rest = divmod(round(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    if hours:
        return f"{hours} h {minutes} min"
    return f"{minutes} min {rest} s" if minutes else f"{rest} s"


def clock(seconds: float) -> str:
    """Return elapsed time as `MM:SS`, which lines up in a column."""
    minutes, rest = divmod(int(seconds), 60)
    return f"{minutes:02}:{rest:02}"


def chapter_name(number: str, title: str) -> str:
    """Return `chapter 6 MySQL`, because a bare number reads as a count. The `number` of an operation is its name."""
    name = f"{number} {title}".rstrip()
    return f"chapter {name}" if is_chapter_number(number) else name


def chapter_ending(number: str, title: str, outcome: str) -> str:
    """Return `chapter 6 MySQL: changed`; for an operation, `backup changed`."""
    return f"{chapter_name(number, title)}: {outcome}" if is_chapter_number(number) else f"{number} {outcome}"
