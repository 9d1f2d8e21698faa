"""Python 3.11.0 to 3.11.4 match `(?:…)*+` wrongly, and Debian 12 has 3.11.2.

After a repetition that fails halfway, the match continues where that attempt ended (CPython, gh-106052). An atomic
group restores the position, so `(?>…)*+` is right in every version, and needs no more memory.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
_TOKEN = re.compile(r"\\.|\[\^?\]?(?:\\.|[^]\\])*\]|\(\?>|\(|\)(?:(?:[*+?]|\{[\d,]*\})\+)?", re.DOTALL)


def faulty_groups(pattern: str) -> Iterator[str]:
    """Yield the groups that are repeated possessively and are not atomic."""
    opened = []
    for token in _TOKEN.finditer(pattern):
        if token[0].startswith("("):
            opened.append(token.start())
        elif token[0].startswith(")"):
            group = pattern[opened.pop() if opened else 0 : token.end()]
            if token[0] != ")" and not group.startswith("(?>"):
                yield group


def texts(path: Path) -> Iterator[str]:
    """Yield the literal strings of a module. The values in an f-string are replaced by a letter."""
    pending: list[ast.AST] = [ast.parse(path.read_bytes())]
    while pending:
        match pending.pop():
            case ast.JoinedStr(values=parts):
                yield "".join(part.value if isinstance(part, ast.Constant) else "x" for part in parts)
            case ast.Constant(value=str(text)):
                yield text
            case ast.Constant(value=bytes(content)):
                yield content.decode("latin-1")
            case node:
                pending += ast.iter_child_nodes(node)


@pytest.mark.parametrize(
    ("pattern", "groups"),
    [
        (r"x(?:ab?c)*+", ["(?:ab?c)*+"]),
        (r"(?>(a|[()]){1,3}+\))++", ["(a|[()]){1,3}+"]),
        (r"(?>ab?c)*+[a-z]++\)?+(?:a)*", []),
    ],
)
def test_faulty_groups_are_recognised(pattern: str, groups: list[str]) -> None:
    assert list(faulty_groups(pattern)) == groups


def test_an_atomic_group_is_matched_rightly() -> None:
    assert re.findall(r"\A(?>ab?c)*+", "aca") == ["ac"]


def test_each_possessive_group_is_atomic() -> None:
    sources = [*ROOT.glob("runbook/**/*.py"), *ROOT.glob("rehearsal/src/**/*.py")]
    suspects = [path for path in sources if re.search(rb"\)([*+?]|\{[\d,{}]*\})\+", path.read_bytes())]
    assert suspects
    assert [(path.name, group) for path in suspects for text in texts(path) for group in faulty_groups(text)] == []
