"""The digest by which plans, rollouts and open notebooks notice an edit of the parameters."""

import re
from pathlib import Path

from runbook._util.hashing import file_sha256, sha256
from runbook.errors import ParameterError
from runbook.site.yaml_source import parse

SUFFIXES = (".yml", ".yaml")

_KEY = "accepted_warnings"
_SECTION = re.compile(rf"^(?:\r?\n)*{_KEY}:.*\n?(?:(?:\r?\n|#.*\n)*[ -].*\n?)*".encode(), re.MULTILINE)
"""The key with its entries, and the empty lines before it."""


def digest_in_effect(path: Path) -> str:
    """Return the SHA-256 of a file without its `accepted_warnings`, which change nothing on a cluster."""
    if path.suffix not in SUFFIXES:
        return file_sha256(path)
    content = path.read_bytes()
    rest = _SECTION.sub(b"", content, count=1)
    if rest != content and _has_same_values(content, rest, path):
        return sha256(rest)
    return sha256(content)


def _has_same_values(content: bytes, rest: bytes, path: Path) -> bool:
    """Return whether the YAML `rest` has the same data as `content`, except for `accepted_warnings`.

    The lines that were cut may be part of a string, or define an anchor that another parameter uses.
    """
    try:
        whole, remaining = parse(content.decode(), path), parse(rest.decode(), path)
    except ParameterError, UnicodeDecodeError:
        return False
    return {key: value for key, value in whole.data.items() if key != _KEY} == remaining.data
