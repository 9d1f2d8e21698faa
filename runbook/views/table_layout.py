"""How a table is fitted into a width: which columns stand together, and how much room each needs."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import groupby

READABLE = 12
"""Minimum width of a cell in characters, unless its text is shorter."""
LONGEST_WORD = 18
"""Longer words, such as digests and ids of tasks, may be broken anywhere in HTML, where they are copied whole."""


@dataclass(frozen=True)
class TextColumn:
    """A column as text. `kind` is `number`, `state`, `literal`, `log` or `text`.

    Words of up to `longest_word` characters stay whole.
    """

    name: str
    cells: Sequence[str]
    kind: str = "text"
    longest_word: int = LONGEST_WORD

    @cached_property
    def width(self) -> int:
        """The least width of the cells in characters. Text is wrapped at spaces, and within a very long word."""
        longest = max(map(len, self.cells), default=0)
        words = (len(word) for cell in self.cells for word in cell.split())
        return max(min(longest, READABLE), min(max(words, default=0), self.longest_word))

    @property
    def least(self) -> int:
        """The least width of the cells and the heading."""
        return max([self.width, *map(len, self.name.split())])


def split(columns: Sequence[TextColumn], width: int, gap: int) -> Iterator[list[TextColumn]]:
    """Yield the columns in parts of at most `width` characters, where each column needs `gap` more than its text.

    Every further part repeats the columns that identify a row. Neighbours whose names begin with the same word
    (`CPUs total`, `CPUs used`) stay together, even if they do not fit. Empty columns are left out before a table
    is split.
    """

    def needed(part: Sequence[TextColumn]) -> int:
        return sum(column.least + gap for column in part)

    if needed(columns) > width:
        columns = [column for column in columns if any(column.cells)] or columns
    if needed(columns) <= width:
        yield list(columns)
        return
    key = _select_key_columns(columns)
    others = [column for column in columns if all(column is not member for member in key)]
    part: list[TextColumn] = []
    for _, neighbours in groupby(others, key=lambda column: column.name.partition(" ")[0]):
        group = list(neighbours)
        if part and needed([*key, *part, *group]) > width:
            yield [*key, *part]
            part = []
        part += group
    yield [*key, *part]


def _select_key_columns(columns: Sequence[TextColumn]) -> list[TextColumn]:
    """Return the first column and, if it has a value twice, one more that identifies the rows, short if possible."""
    first, *others = columns
    if len(set(first.cells)) == len(first.cells):
        return [first]
    distinct = [
        column
        for column in others
        if column.kind == "text" and len(set(zip(first.cells, column.cells, strict=True))) == len(first.cells)
    ]
    return [first, *sorted(distinct, key=lambda column: column.width >= LONGEST_WORD)[:1]]
