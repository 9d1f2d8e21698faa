"""Write YAML in block style.

Measured reason: with libyaml's emitter, the export of 1,000 apps takes 2.4 to 3.1 s of processor time instead of 1.9 s.

A string is plain only if YAML 1.1, which Kubernetes reads, and 1.2 both take it for a string.
"""

import functools
import re
from collections.abc import Iterator
from typing import Any

Json = dict[str, Any]

_PLAIN = re.compile(r"(?:[A-Za-z_/]|--?[A-Za-z])[\w./@=+-]*(?:[ :,][\w./@=+-]+)*|[0-9]+(?:Mi|m|s)", re.ASCII)
_RESERVED = frozenset(("y", "n", "yes", "no", "on", "off", "true", "false", "null"))
_LONGEST_KEY = 1000  # YAML reads a key only within 1024 characters, unless `?` announces it


def documents(*values: Json, comment: str = "") -> str:
    """Return a YAML stream. Entries whose value is None are left out."""
    texts = ("".join(f"{line}\n" for line in _format_block(value, "")) for value in values)
    return (f"# {comment}\n" if comment else "") + "---\n".join(texts)


@functools.lru_cache(maxsize=4096)
def scalar(text: str) -> str:
    """Return a string on one line, in quotes if it needs them."""
    if _PLAIN.fullmatch(text) and text.lower() not in _RESERVED:
        return text
    if text.isprintable():
        return f'"{text}"' if '"' not in text and "\\" not in text else "'" + text.replace("'", "''") + "'"
    return '"' + "".join(map(_escape_character, text)) + '"'


def _escape_character(char: str) -> str:
    if char in '"\\':
        return f"\\{char}"
    return char if char.isprintable() else char.encode("unicode_escape").decode()


def _format_block(value: Json | list[Any], indent: str) -> Iterator[str]:
    """Yield the lines of a mapping or a list in block style. Entries whose value is None are left out."""
    inner = f"{indent}  "
    if isinstance(value, list):
        for item in value:
            if item and isinstance(item, dict | list):
                lines = _format_block(item, inner)
                yield f"{indent}- {next(lines, inner + '{}').removeprefix(inner)}"
                yield from lines
            else:
                yield f"{indent}- {_format_leaf(item, inner)}"
        return
    for name, item in value.items():
        key = scalar(name) if len(scalar(name)) < _LONGEST_KEY else f"? {scalar(name)}\n{indent}"
        if item and isinstance(item, dict | list):
            lines = _format_block(item, inner)
            yield f"{indent}{key}:\n{first}" if (first := next(lines, "")) else f"{indent}{key}: {{}}"
            yield from lines
        elif item is not None:
            yield f"{indent}{key}: {_format_leaf(item, inner)}"


def _format_leaf(value: Any, indent: str) -> str:
    """Return a scalar or an empty collection as YAML. A plain text of several lines becomes a literal block."""
    if not isinstance(value, str):
        return str(value).lower()  # a boolean, an integer, [] or {}
    lines = value.removesuffix("\n").split("\n")
    if len(lines) > 1 and all(line.isprintable() and line.strip() for line in lines) and value[0] != " ":
        return ("|" if value.endswith("\n") else "|-") + "".join(f"\n{indent}{line}" for line in lines)
    return scalar(value)
