"""Decide whether a named value has a secret: a flag, a variable, or a key of a daemon's configuration."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping

from runbook.secrets import literals
from runbook.secrets.words import is_path, is_secret_value

_OPAQUE = re.compile(
    r"""\{\s*\\?" | https?://[^\s/?]+/*[/?][^\s/,] | (?:key|licen[cs]e|auth|dsn)['"]?[=:]""", re.I | re.X
)
_OPTION = re.compile(r"""(?<!\S)(-[\w.-]+)=([^\s'"]+)""")
_DEEPEST = 100


def holds_secret(name: str, value: object) -> bool:
    """Return whether a text or JSON-like value is a secret by its name, or contains one.

    >>> holds_secret("JAVA_OPTS", "-Xmx1g -Ddb.pw=tiger"), holds_secret("ssl_key_file", "/etc/mesos/key")
    (True, False)
    """
    if isinstance(value, Mapping):
        return any(holds_secret(*field) for field in _fields(value))
    if isinstance(value, list):
        return any(holds_secret(name, item) for item in value)
    if value is None:
        return False
    text = str(value)
    if is_secret_value(name, text):
        return True
    if data := _json_in(text):
        return holds_secret(name, data)
    if any(is_secret_value(*option) for option in _OPTION.findall(text)):
        return True
    return bool(literals.spans(_OPTION.sub(_unless_file, text), ()))


def may_hold_secret(name: str, value: object) -> bool:
    """Like `holds_secret`, for a value that no person has looked at.

    This includes texts in which a secret can have any name or form, such as JSON and the path of a URL.
    """
    if isinstance(value, Mapping):
        return any(may_hold_secret(*field) for field in _fields(value))
    if isinstance(value, list):
        return any(may_hold_secret(name, item) for item in value)
    return holds_secret(name, value) or _OPAQUE.search(str(value)) is not None


def _fields(data: Mapping[str, object]) -> list[tuple[str, object]]:
    """Return the names and values of a mapping. `{"key": NAME, "value": …}` is one of them."""
    for label in ("key", "name"):
        if label in data and "value" in data:
            others = [(name, value) for name, value in data.items() if name not in (label, "value")]
            return [(str(data[label]), data["value"]), *others]
    return list(data.items())


def _json_in(text: str) -> object:
    """Return the mapping or list that a text is; None for another text, and for one that may be nested too deeply."""
    if not text.startswith(("{", "[")) or text.count("{") + text.count("[") > _DEEPEST:
        return None
    try:
        return json.loads(text)
    except ValueError:
        return None


def _unless_file(option: re.Match[str]) -> str:
    return "" if is_path(option[2]) else option[0]
