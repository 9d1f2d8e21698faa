"""What the readers of YAML and JSON share: the text of a file, and its data with the line of every value."""

import errno
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from runbook._util.paths import NotText, decode, read_regular
from runbook.errors import ParameterError, Problem
from runbook.site import characters
from runbook.site.limits import LARGEST, LARGEST_FILE, LONGEST_NUMBER, MOST_PROBLEMS, SMALLEST

Location = tuple[str | int, ...]
"""The keys and list positions that lead to a value."""

_NO_TEXT = re.compile("[\0\ud800-\udfff]")
"""NUL, and halves of surrogate pairs, which cannot be written as UTF-8."""
_NUMBER = re.compile(r"[-+]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][-+]?[0-9]+)?")


@dataclass
class ParameterFile:
    """The content of a file: its data as plain dicts, lists and scalars, the line of each value, and its problems.

    `refused` contains the locations of values that cannot be used; in `data` these values may be None. `written`
    has numbers and booleans as the file spells them. With `any_key`, keys may have invisible characters, such as a
    tab: the caller checks them. `omitted` has the keys without a value, which are None like a written `null`.
    """

    path: Path
    data: dict[str, Any] = field(default_factory=dict)
    lines: dict[Location, int] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)
    refused: set[Location] = field(default_factory=set)
    written: dict[Location, str] = field(default_factory=dict)
    any_key: bool = False
    omitted: set[Location] = field(default_factory=set)

    @property
    def directory(self) -> Path:
        """The directory of the file, from which relative paths are resolved."""
        return self.path.parent.absolute()

    def problem(self, location: Location | str, message: str, hint: str) -> Problem:
        """Return a problem with the value at a location or dotted name.

        Its line is that of the value, or, if the file lacks the value, of the nearest mapping or list around it.
        """
        location = as_location(location)
        line = next((self.lines[place] for place in _walk_outwards(location) if place in self.lines), 0)
        name = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location)
        return Problem(self.path, line, name.removeprefix("."), message, hint)

    def refuse(self, location: Location, message: str, hint: str) -> None:
        """Record a problem with a value that cannot be used. Raises ParameterError once the file has too many."""
        self._record_problem(location, self.problem(location, message, hint))

    def _record_problem(self, location: Location, problem: Problem) -> None:
        """Store a problem, and mark its location as refused. Raises ParameterError at `MOST_PROBLEMS`."""
        self.problems.append(problem)
        self.refused.add(location)
        if len(self.problems) >= MOST_PROBLEMS:
            message = f"stopped reading after {MOST_PROBLEMS:,} problems"
            ending = Problem(self.path, 0, "", message, "check that this is the right file")
            raise ParameterError([ending, *self.problems])

    def refuse_value(self, location: Location, value: object, message: str, hint: str) -> None:
        """Record a problem as `refuse` does. If the key or value has a look-alike of ASCII, name that as the cause."""
        texts = [text for text in (*location[-1:], value) if isinstance(text, str)]
        if character := characters.lookalike("".join(texts)):
            cause, hint = characters.describe_lookalike(character)
            message = f"{message}: it {cause}"
        self.refuse(location, message, hint)

    def refuse_duplicate(self, location: Location, line: int) -> None:
        """Record that the key at a location occurs again in `line`."""
        message = f"duplicate key, first used in line {self.lines[location]}"
        self._record_problem(location, replace(self.problem(location, message, "remove one of the two"), line=line))

    def accepts_key(self, location: Location, key: str | None, line: int) -> bool:
        """Whether a key of the mapping at a location is visible text; if not, record the problem."""
        if self.any_key and key is not None and not _NO_TEXT.search(key):
            return True
        character = characters.hidden(key or "")
        if key is not None and character is None:
            return True
        place = (*location, f"(key in line {line})")
        self.lines[place] = line
        if character:
            self.refuse(place, f"the key {characters.describe_hidden(character)}", "remove the character")
        else:
            self.refuse(place, "the key is not a string of visible characters", "put the key in quotes")
        return False

    def number(self, text: str, location: Location, convert: type[int | float]) -> float | None:
        """Return the number in `text`, and store its spelling in `written`.

        If programs may disagree on it, record a problem and return None.
        """
        if len(text) > LONGEST_NUMBER:
            problem = f"the number has {len(text)} characters", "write a smaller number, or put it in quotes"
        elif not _NUMBER.fullmatch(text) or (convert is int and not text.lstrip("+-").isdigit()):
            problem = "not a finite decimal number", "write it in decimal digits, or put it in quotes"
        elif not abs(number := convert(text)) < LARGEST:
            problem = "the number is too large", "write a smaller one"
        elif abs(number) < SMALLEST and re.search("[1-9]", re.split("[eE]", text)[0]):
            problem = "the number is too small", "write 0, or a larger one"
        else:
            self.written[location] = text
            return number
        self.refuse(location, *problem)
        return None

    def is_refused(self, location: Location) -> bool:
        """Whether a value, or something that contains it, is refused."""
        return bool(self.refused) and any(place in self.refused for place in _walk_outwards(location))

    def gives(self, name: str) -> bool:
        """Whether the file has a value for a field, so that its default does not apply."""
        return as_location(name) in self.lines


def as_location(name: Location | str) -> Location:
    """Return the location of a field by its dotted name (`mesos.master.port`)."""
    return tuple(name.split(".")) if isinstance(name, str) else name


def _walk_outwards(location: Location) -> Iterator[Location]:
    return (location[:length] for length in range(len(location), -1, -1))


def unreadable(path: Path, line: int, message: str, hint: str) -> ParameterError:
    """Return the error for a problem that ends the reading of a file."""
    return ParameterError.of(path, "", message, hint, line=line)


def read_text(path: Path, largest: int = LARGEST_FILE, errors: str = "surrogateescape") -> str:
    """Return the text of a file that a person wrote; `runbook._util.paths.decode` names the encodings.

    By default, bytes of another encoding become surrogates, which the YAML parser accepts only in comments. Raises
    ParameterError if the file cannot be read or decoded, is not a regular file (a device or a FIFO would never end), or
    is longer than `largest` bytes.
    """
    try:
        content = read_regular(path, largest)
    except OSError as error:
        message, hint = f"cannot be read: {error.strerror}", "name an existing file that you may read"
        if error.errno == errno.EFBIG:
            message = f"cannot be read: larger than the limit of {largest >> 20} MiB"
            hint = "check that this is the right file; if it defines apps, spread them over several files"
        raise unreadable(path, 0, message, hint) from error
    try:
        return decode(content, errors)
    except NotText as error:
        raise unreadable(path, error.line, error.message, "save the file as UTF-8") from None
