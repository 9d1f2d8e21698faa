"""Read a file as JSON, with the line of every value.

`json.loads` checks the syntax but keeps no positions, and scripts read an app's `FILE:LINE` as `origin` from the report
of an export. So a second pass over the tokens of the valid text builds the data. Duplicate keys, NaN and Infinity are
refused.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from runbook.site import characters
from runbook.site.limits import DEEPEST, MOST_JSON_VALUES
from runbook.site.source import Location, ParameterFile, unreadable

_TOKEN = re.compile(r'"(?>[^"\\]++|\\.)*+"|[\[\]{}\n]|[^\s\[\]{},:"]++')
_TOO_DEEP = f"more than {DEEPEST} JSON lists or objects inside each other", "look for brackets that are not closed"


def parse_apps(text: str, path: Path, *, any_key: bool = False) -> tuple[ParameterFile, Any]:
    """Return the lines and problems of a JSON text, and its data.

    `any_key`: as in `ParameterFile`. Raises ParameterError if the text is not JSON, or exceeds a limit.
    """
    if sum(map(text.count, ",[{")) > MOST_JSON_VALUES:
        message = f"more than {MOST_JSON_VALUES:,} values, counted by commas and opening brackets"
        raise unreadable(path, 0, message, "spread the apps over several files")
    try:
        json.loads(text, parse_int=str, parse_float=str)
    except json.JSONDecodeError as error:
        raise unreadable(path, error.lineno, *_explain_syntax_error(error)) from None
    except RecursionError:
        raise unreadable(path, 1, *_TOO_DEEP) from None
    file = ParameterFile(path, any_key=any_key)
    tokens = _tokenize(text)
    return file, _read_value(*next(tokens), tokens, (), file)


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


def _tokenize(text: str) -> Iterator[tuple[str, int]]:
    """Yield the brackets and scalars of valid JSON, each with its line."""
    line = 1
    for match in _TOKEN.finditer(text):
        if match[0] == "\n":
            line += 1
        else:
            yield match[0], line


def _read_value(
    token: str, line: int, tokens: Iterator[tuple[str, int]], location: Location, file: ParameterFile
) -> Any:
    """Consume and return the value that begins with `token`; None if refused. Record lines and problems in `file`."""
    file.lines.setdefault(location, line)
    if token[0] == '"':
        return _decode_string(token)
    if token in ("[", "{") and len(location) >= DEEPEST:
        raise unreadable(file.path, line, *_TOO_DEEP)
    if token == "{":
        return _read_object(tokens, location, file)
    if token == "[":
        items: list[Any] = []
        while (first := next(tokens))[0] != "]":
            items.append(_read_value(*first, tokens, (*location, len(items)), file))
        return items
    if token in ("true", "false"):
        file.written[location] = token
        return token == "true"
    return None if token == "null" else file.number(token, location, int if token.lstrip("-").isdigit() else float)


def _read_object(tokens: Iterator[tuple[str, int]], location: Location, file: ParameterFile) -> dict[str, Any]:
    """Consume an object's tokens up to `}`, and return it. Record lines, and duplicate or invalid keys, in `file`."""
    data: dict[str, Any] = {}
    for token, line in tokens:
        if token == "}":
            break
        key = _decode_string(token)
        place = (*location, key)
        if key in data:
            file.refuse_duplicate(place, line)
        elif file.accepts_key(location, key, line):
            file.lines[place] = line
            data[key] = _read_value(*next(tokens), tokens, place, file)
            continue
        _read_value(*next(tokens), tokens, place, ParameterFile(file.path))  # skipped
    return data


def _decode_string(token: str) -> str:
    return str(json.loads(token)) if "\\" in token else token[1:-1]
