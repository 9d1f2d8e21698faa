"""Read a parameter file as YAML 1.2, with the line of every value.

Anything that two people or two programs could read differently is refused: duplicate keys, aliases, tags, numbers that
are not decimal, control and invisible characters.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.composer import MaxDepthExceededError
from ruamel.yaml.error import MarkedYAMLError
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode
from ruamel.yaml.reader import ReaderError

from runbook.errors import ParameterError, Problem
from runbook.paths import read_regular

Location = tuple[str | int, ...]
"""The keys and list positions that lead to a value."""

LARGEST_FILE = 4 << 20
"""The largest size of a parameter file in bytes: a hundred times that of a file with 200 hosts."""
LONGEST_NUMBER = 40
"""The largest number of characters in a number. No parameter needs more, and Python converts at most 4,300 digits."""
LARGEST, SMALLEST = 2.0**63, 1e-9
"""The bounds of non-zero numbers: the limit of 64-bit JSON readers, and a nanosecond or a billionth of a CPU."""
DEEPEST = 50
"""The largest depth of nested lists and mappings."""


@dataclass
class ParameterFile:
    """The content of a parameter file: its data as plain dicts, lists and scalars, the line of each value, and the
    problems found so far.

    `refused` contains the locations of values that cannot be used; in `data` these values may be None.
    """

    path: Path
    data: dict[str, Any] = field(default_factory=dict)
    lines: dict[Location, int] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)
    refused: set[Location] = field(default_factory=set)

    @property
    def directory(self) -> Path:
        """The directory of the file, from which relative paths are resolved."""
        return self.path.parent.absolute()

    def problem(self, location: Location | str, message: str, hint: str) -> Problem:
        """Return a problem with the value at a location or dotted name.

        Its line is that of the value, or, if the file lacks the value, of the nearest mapping or list around it.
        """
        location = as_location(location)
        line = next((self.lines[place] for place in _outwards(location) if place in self.lines), 0)
        name = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location)
        return Problem(self.path, line, name.removeprefix("."), message, hint)

    def refuse(self, location: Location, message: str, hint: str) -> None:
        """Record a problem with a value that cannot be used."""
        self.problems.append(self.problem(location, message, hint))
        self.refused.add(location)

    def is_refused(self, location: Location) -> bool:
        """Whether a value, or something that contains it, is refused."""
        return any(place in self.refused for place in _outwards(location))

    def gives(self, name: str) -> bool:
        """Whether the file has a value for a field, so that its default does not apply."""
        return as_location(name) in self.lines


def as_location(name: Location | str) -> Location:
    """Return the location of a field by its dotted name (`mesos.master.port`)."""
    return tuple(name.split(".")) if isinstance(name, str) else name


def _outwards(location: Location) -> Iterator[Location]:
    return (location[:length] for length in range(len(location), -1, -1))


def read_text(path: Path) -> str:
    """Return the text of a parameter file.

    Raises ParameterError if it cannot be read, is not a regular file (a device or a FIFO would never end), is longer
    than `LARGEST_FILE`, or is not UTF-8.
    """
    try:
        content = read_regular(path, LARGEST_FILE)
    except OSError as error:
        message, hint = f"cannot be read: {error.strerror}", "name an existing file that you may read"
        raise ParameterError([Problem(path, 0, "", message, hint)]) from error
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise ParameterError([Problem(path, line, "", "not UTF-8 text", "save the file as UTF-8")]) from None


def parse(text: str, path: Path) -> ParameterFile:
    """Return the content of a YAML text. `path` is the name of the file in messages.

    Problems of single values are collected in the result. Raises ParameterError for a text that is not a YAML mapping.
    """

    def unreadable(line: int, message: str, hint: str) -> ParameterError:
        return ParameterError([Problem(path, line, "", message, hint)])

    yaml = YAML(typ="safe", pure=True)
    yaml.max_depth = DEEPEST
    yaml.composer.warn_double_anchors = False  # an anchor without an alias has no effect, and aliases are refused
    try:
        root = yaml.compose(text)
    except ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise unreadable(line, f"contains {_description(chr(error.character))}", "remove the character") from None
    except MaxDepthExceededError as error:
        message = f"more than {DEEPEST} lists or mappings inside each other"
        raise unreadable(_line(error), message, "look for brackets that are not closed") from None
    except MarkedYAMLError as error:
        raise unreadable(_line(error), *_syntax_error(error.problem or "")) from None
    except (AssertionError, OverflowError, ValueError):  # ruamel.yaml does not check these before it uses them
        message = "not valid YAML: invalid \\U escape, or unknown version in %YAML"
        raise unreadable(0, message, "correct the escape, or remove the directive") from None
    if root is None or _kind(root) == "null":
        raise unreadable(1, "the file is empty", "start from parameters/production.yml, which has every parameter")
    if not isinstance(root, MappingNode):
        hint = "write `name: …`, `ssh: …`, `hosts: …` at the top level"
        raise unreadable(root.start_mark.line + 1, "the file is not a mapping", hint)
    file = ParameterFile(path, lines={(): 1})
    file.data = _Builder(file).value(root, ())
    return file


def _line(error: MarkedYAMLError) -> int:
    mark = error.problem_mark or error.context_mark
    return mark.line + 1 if mark else 1


def _syntax_error(problem: str) -> tuple[str, str]:
    """Return message and hint for a syntax error that ruamel.yaml reports.

    Frequent errors are reworded. Undefined aliases and tags are not quoted: they may be secrets that begin with * or !.
    """
    if r"'\t'" in problem:
        return "a tab is used for indentation", "indent with blanks"
    if "undefined alias" in problem or "undefined tag handle" in problem:
        return "a value begins with * or !, which have a special meaning in YAML", "put the value in quotes"
    if "found another document" in problem:
        return "the file has several YAML documents", "keep one document; `---` may only appear at its beginning"
    return (
        f"not valid YAML: {problem}",
        "check this line and the one before it: indentation, a missing `: `, quotes",
    )


# values

_TEXTS = frozenset({"str", "timestamp", "merge", "value"})
"""The YAML types whose values are kept as strings, as written in the file."""
_NUMBER = re.compile(r"[-+]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][-+]?[0-9]+)?")
_INVISIBLE = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]"
)
"""Letters and marks that are not visible: Unicode's Default_Ignorable_Code_Point beyond Cf, and the Braille blank."""


class _Builder:
    """Builds plain data from YAML nodes, and records lines and problems in a file."""

    def __init__(self, file: ParameterFile) -> None:
        self._file = file
        self._built: set[int] = set()

    def value(self, node: Node, location: Location) -> Any:
        """Return the data of a node; None if it cannot be used."""
        self._file.lines.setdefault(location, node.start_mark.line + 1)
        if id(node) in self._built:  # ruamel.yaml returns the anchor's node for an alias
            return self._file.refuse(location, "YAML aliases are not supported", "write the value out")
        self._built.add(id(node))
        kind = _kind(node)
        if isinstance(node, MappingNode) and kind == "map":
            return self._mapping(node, location)
        if isinstance(node, SequenceNode) and kind == "seq":
            return [self.value(item, (*location, position)) for position, item in enumerate(node.value)]
        if isinstance(node, ScalarNode) and kind in _TEXTS:
            return self._text(node.value, location)
        if isinstance(node, ScalarNode) and kind in ("int", "float"):
            return self._number(node.value, location, int if kind == "int" else float)
        if isinstance(node, ScalarNode) and kind == "bool" and node.value.lower() in ("true", "false"):
            return node.value.lower() == "true"
        if isinstance(node, ScalarNode) and kind == "null":
            return None
        return self._file.refuse(location, "YAML tags are not supported", "remove the `!…`, or put the value in quotes")

    def _mapping(self, node: MappingNode, location: Location) -> dict[str, Any]:
        data: dict[str, Any] = {}
        for key_node, value_node in node.value:
            line = key_node.start_mark.line + 1
            if _kind(key_node) not in _TEXTS or _hidden_character(key_node.value):
                place = (*location, f"(key in line {line})")
                self._file.lines[place] = line
                self._file.refuse(place, "the key is not a string of visible characters", "put the key in quotes")
                continue
            key = key_node.value
            place = (*location, key)
            if key in data:
                first, self._file.lines[place] = self._file.lines[place], line
                self._file.refuse(place, f"duplicate key, first used in line {first}", "remove one of the two")
                self._file.lines[place] = first
                continue
            self._file.lines[place] = line
            data[key] = self.value(value_node, place)
        return data

    def _text(self, text: str, location: Location) -> str:
        if character := _hidden_character(text):
            hint = "write one line of visible characters (`>-` in YAML folds lines into one)"
            self._file.refuse(location, f"contains {_description(character)}", hint)
        return text

    def _number(self, text: str, location: Location, convert: Callable[[str], float]) -> float | None:
        if len(text) > LONGEST_NUMBER:
            problem = f"the number has {len(text)} characters", "write a smaller number, or put it in quotes"
        elif not _NUMBER.fullmatch(text):
            problem = "not a finite decimal number", "write it in decimal digits, or put it in quotes"
        elif not abs(number := convert(text)) < LARGEST:
            problem = "the number is too large", "write a smaller one"
        elif abs(number) < SMALLEST and re.search("[1-9]", re.split("[eE]", text)[0]):
            problem = "the number is too small", "write 0, or a larger one"
        else:
            return number
        self._file.refuse(location, *problem)
        return None


def _kind(node: Node) -> str:
    """Return the name of a node's type in YAML's own schema, or the tag that the file gives it."""
    return str(node.tag).removeprefix("tag:yaml.org,2002:")


def _hidden_character(text: str) -> str | None:
    """Return the first character of a text that is not visible, or None.

    These are control characters, line separators, invisible letters, and code points that are unassigned or for private
    use.
    """
    hidden = ("Cc", "Cf", "Cs", "Co", "Cn", "Zl", "Zp")
    return next((char for char in text if unicodedata.category(char) in hidden or _INVISIBLE.match(char)), None)


def _description(character: str) -> str:
    names: Mapping[str, str] = {"\n": "a newline", "\t": "a tab", "\r": "a carriage return"}
    return f"{names.get(character, 'a control or invisible character')} (U+{ord(character):04X})"
