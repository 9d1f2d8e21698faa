"""Lines for a terminal, a log or a mail: indented, coloured, and wrapped so that names and commands stay whole."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

lazy from rich.cells import cell_len
lazy from rich.text import Text

from runbook._util.stdio import VISIBLE

INDENT = "  "
UNWRAPPED = 10_000
"""The width for a pipe or a file: nothing is wrapped or truncated, so that other programs see whole names."""
_WORD = re.compile(r"( *)((?:`[^`]*`|[^ ])+)")
"""Blanks, and the word after them. What stands in backticks counts as one word."""


@dataclass(frozen=True)
class Line:
    """A line at a level of indentation. `style` is one of rich; the text must be clear without it.

    A `literal` line, such as a command or a row of a diff, is left to the terminal to wrap: it is copied as one line.
    `hang` is the column, counted from its indentation, in which the further rows of a wrapped line begin.
    """

    text: str = ""
    depth: int = 0
    style: str = ""
    literal: bool = False
    hang: int = 0


def paragraphs(*blocks: Iterable[Line]) -> list[Line]:
    """Join blocks, with an empty line between those that have lines."""
    lines: list[Line] = []
    for block in map(list, blocks):
        if lines and block:
            lines.append(Line())
        lines += block
    return lines


def fitted(lines: Iterable[Line], width: int) -> Iterator[Text]:
    """Yield the lines as they are printed in `width` columns, with control characters as symbols."""
    for line in lines:
        for part in line.text.split("\n"):
            text = (INDENT * line.depth + part).translate(VISIBLE)
            if line.literal or cell_len(text) <= width:
                yield Text(text, line.style)
            else:
                yield from (Text(row, line.style) for row in _wrap_text(text, width, line))


def plain(lines: Iterable[Line], width: int) -> list[str]:
    """Return the lines as they are printed in `width` columns, as strings without colours."""
    return [text.plain for text in fitted(lines, width)]


def _wrap_text(text: str, width: int, line: Line) -> Iterator[str]:
    """Break the text of a line between words. Further rows begin at its `hang`, or one level deeper."""
    margin = " " * (len(text) - len(text.lstrip(" "))) + INDENT
    if line.hang:
        margin = INDENT * line.depth + " " * line.hang
    row = ""
    for blanks, word in _WORD.findall(text):
        if len(row.strip()) > 1 and cell_len(row + blanks + word) > width:
            yield row
            row = margin + word
        else:
            row += blanks + word
    yield row
