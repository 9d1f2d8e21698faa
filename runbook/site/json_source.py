"""Read a file as JSON. Duplicate keys, NaN and Infinity are refused.

`json` keeps no positions, so only an error of syntax has a line. Other problems name their field.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from runbook.site import characters
from runbook.site.limits import DEEPEST, LARGEST_JSON_FILE, MOST_JSON_VALUES
from runbook.site.source import Location, ParameterFile, read_text, unreadable

_TOO_DEEP = f"more than {DEEPEST} JSON lists or objects inside each other", "look for brackets that are not closed"


@dataclass(slots=True)
class _WrittenNumber:
    text: str


def load_apps(path: Path, *, any_key: bool = False) -> tuple[ParameterFile, Any]:
    """Return the problems of a JSON file, and its data.

    `any_key`: as in `ParameterFile`. Raises ParameterError if the file is unreadable, not JSON, or exceeds a limit.
    """
    text = read_text(path, LARGEST_JSON_FILE, errors="strict")
    if sum(map(text.count, ",[{")) > MOST_JSON_VALUES:
        message = f"more than {MOST_JSON_VALUES:,} values, counted by commas and opening brackets"
        raise unreadable(path, 0, message, "spread the apps over several files")
    number = _WrittenNumber
    try:
        root = json.loads(text, object_pairs_hook=tuple, parse_int=number, parse_float=number, parse_constant=number)
    except json.JSONDecodeError as error:
        raise unreadable(path, error.lineno, *_explain_syntax_error(error)) from None
    except RecursionError:
        raise unreadable(path, 0, *_TOO_DEEP) from None
    file = ParameterFile(path, any_key=any_key)
    return file, _build_value(root, (), file)


def _build_value(value: Any, location: Location, file: ParameterFile) -> Any:
    """Return a parsed value as plain data; None if it is refused. Record its location and problems in `file`."""
    file.lines[location] = 0
    if isinstance(value, list | tuple) and len(location) >= DEEPEST:
        raise unreadable(file.path, 0, *_TOO_DEEP)
    if isinstance(value, tuple):
        return _build_object(value, location, file)
    if isinstance(value, list):
        return [_build_value(item, (*location, position), file) for position, item in enumerate(value)]
    if isinstance(value, _WrittenNumber):
        return file.number(value.text, location, int if value.text.lstrip("-").isdigit() else float)
    if isinstance(value, bool):
        file.written[location] = json.dumps(value)
    return value


def _build_object(pairs: tuple[tuple[str, Any], ...], location: Location, file: ParameterFile) -> dict[str, Any]:
    """Return the pairs of an object as a dict. Record duplicate and invalid keys in `file`."""
    data: dict[str, Any] = {}
    for key, value in pairs:
        if key in data:
            file.refuse((*location, key), "duplicate key", "remove one of the two")
        elif file.accepts_key(location, key, line=0):
            data[key] = _build_value(value, (*location, key), file)
    return data


def _explain_syntax_error(error: json.JSONDecodeError) -> tuple[str, str]:
    """Return message and hint for a syntax error. They quote no value, which may be a secret."""
    before, rest = error.doc[: error.pos].rstrip(), error.doc[error.pos :]
    line = error.doc[error.pos - error.colno + 1 : error.pos + 1]
    if not error.doc.strip():
        return "is not JSON: the file is empty", 'write {"id": "name", …}, or remove the file'
    if character := characters.lookalike(rest[:1]) or characters.lookalike(line, of='"'):
        message, hint = characters.describe_lookalike(character)
        return f"is not JSON: the line {message}", hint
    if rest.startswith("```"):
        return "is not JSON: the line is a Markdown code fence", "remove the line"
    if rest.startswith(("//", "/*", "#")):
        return "is not JSON: JSON has no comments", "remove the comment, or name the file *.yml and write # comments"
    if re.match(r",\s*[\]}]", before[-1:] + rest) or re.match(r",\s*[\]}]", rest):
        return "is not JSON: trailing comma before a closing bracket", "remove the comma"
    if rest.startswith(("$", "{{", "{%")) or (before.endswith("{") and rest.startswith(("{", "%"))):
        return "is not JSON: it has a placeholder of a template", "fill in the template, and use the resulting file"
    if rest and (character := characters.hidden(rest[0])):
        hint = "remove the character; inside a text, write \\n or \\t, or close its quotes"
        return f"is not JSON: the line {characters.describe_hidden(character)}", hint
    return f"is not JSON: {error.msg} (column {error.colno})", "check commas, brackets and double quotes up to here"
