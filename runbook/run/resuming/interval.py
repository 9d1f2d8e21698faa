"""`--from` and `--to` as an interval in the order of execution.

The 2016 guide's numbers do not give that order: chapter 1 has sections 2.2.1 and 2.2.2, and 6.3 runs before 6.2.
Nothing here reads a file or asks a host.

    spans = select({"1": ["1.1", "2.2.1", "1.2"], "6": ["6.1", "6.3", "6.2"]}, first="2.2.1", last="6.3")
    spans["6"].includes("6.2", after=["6.1", "6.3"])  # False
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from runbook.errors import COMMAND_LINE, ParameterError

Outline = Mapping[str, Sequence[str]]
"""The numbers of each chapter's sections, by the number of the chapter; both in the order in which they run."""


@dataclass(frozen=True)
class Span:
    """The part of a chapter that runs. `start` and `end` are positions in `order`, both included; None is no limit."""

    order: tuple[str, ...] = ()
    start: int | None = None
    end: int | None = None

    def includes(self, section: str, after: Sequence[str] = ()) -> bool:
        """Return whether a section runs. `after` has the sections that the notebook called before it.

        A section that `order` lacks, because a function of the notebook calls it, runs if both its neighbours do.
        """
        position = -0.5
        for number in (*after, section):
            position = self._locate_section(number, position)
        return (self.start is None or position >= self.start) and (self.end is None or position <= self.end)

    def _locate_section(self, section: str, previous: float) -> float:
        """Return the position of `section` in `order`: its first index after `previous`, or else its last (a loop).

        An unlisted section gets the index of a neighbour with the same digits, or else the gap after `previous` (x.5).
        """
        same = [position for position, number in enumerate(self.order) if number == section]
        if same:
            return next((position for position in same if position > previous), same[-1])
        last = int(previous // 1)
        for position in (last, last + 1):  # `4.3 /web` is at `4.3`: its number depends on a value in the notebook
            if 0 <= position < len(self.order) and parts(self.order[position]) == parts(section):
                return position
        return last + 0.5


def select(outline: Outline, first: str = "", last: str = "") -> dict[str, Span]:
    """Return the chapters from `first` to `last` by their numbers, each with the part of it that runs.

    A bound is the number of a chapter, with all its sections; the number of a section, with those below it; or empty.
    Raises ParameterError if a bound names nothing, or `first` runs after `last`.
    """
    chapters = list(outline)
    begin, start = _resolve_bound(outline, "from", first)[0] if first else (0, None)
    finish, end = _resolve_bound(outline, "to", last)[-1] if last else (len(chapters) - 1, None)
    if begin > finish or (begin == finish and start is not None and end is not None and start > end):
        hint = f"the range follows the order of execution; use --from {last} --to {first}"
        raise ParameterError.of(COMMAND_LINE, "--from", f"{first} runs after {last}", hint)
    return {
        chapter: Span(tuple(outline[chapter]), start if index == begin else None, end if index == finish else None)
        for index, chapter in enumerate(chapters)
        if begin <= index <= finish
    }


def parts(number: str) -> tuple[int, ...]:
    """Return the numbers at the beginning of a section's number: (2, 2, 7) for `2.2.7 lines`."""
    match = re.match(r"\d+(\.\d+)*", number)
    return tuple(map(int, match[0].split("."))) if match else ()


def _resolve_bound(outline: Outline, option: str, bound: str) -> Sequence[tuple[int, int | None]]:
    """Return the (chapter, section) indexes that match a bound. Raises ParameterError if there are none.

    If sections of several chapters match, as for 2.2, those of the chapter with the bound's first number count.
    """
    bound_parts, chapters = parts(bound), list(outline)
    named_chapters = [index for index, chapter in enumerate(chapters) if parts(chapter) == bound_parts[:1]]
    if len(bound_parts) == 1 and named_chapters:
        return [(named_chapters[0], None)]
    places = [
        (index, position)
        for index, chapter in enumerate(chapters)
        for position, section in enumerate(outline[chapter])
        if len(bound_parts) > 1 and parts(section)[: len(bound_parts)] == bound_parts
    ]
    if places:
        return [place for place in places if place[0] in named_chapters] or places
    sections = dict.fromkeys(
        section.partition(" ")[0] for index in named_chapters for section in outline[chapters[index]]
    )
    hint = f"chapter {bound_parts[0]} runs {', '.join(sections)}" if sections else f"available: {', '.join(chapters)}"
    message = f"there is no section {bound}"
    if len(bound_parts) == 1:
        message = f"no chapter from {bound} to the last" if option == "from" else f"there is no chapter {bound}"
    raise ParameterError.of(COMMAND_LINE, f"--{option}", message, hint)
