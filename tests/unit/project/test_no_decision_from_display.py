"""Decide on data, draw last: no code examines a mark, a summary, or the English name of a known failure."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import runbook

PACKAGE = Path(runbook.__file__).parent
DRAWING = "views"
"""The package that turns marks into colours. It decides nothing about the cluster."""

MARKS = re.compile("[✓✗⚠]")
DISPLAY = re.compile(r"(?:.*\.(?:summary|consequence|symbol)|(?:.*\.)?(?:failure|known)\.name)(?:\.str)?")
"""Expressions whose value is display text."""
EXAMINING = {
    *("startswith", "endswith", "contains", "find", "index", "count"),
    *("eq", "ne", "isin", "match", "fullmatch", "search"),
}


def operands(node: ast.AST) -> list[ast.AST]:
    """Return what a node compares or searches; nothing if it does neither."""
    if isinstance(node, ast.Compare):
        return [node.left, *node.comparators]
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in EXAMINING:
        return [node.func.value, *node.args]
    if isinstance(node, ast.Match):
        return [node.subject, *(case.pattern for case in node.cases)]
    return []


def has_mark(node: ast.AST) -> bool:
    return any(isinstance(part, ast.Constant) and MARKS.search(str(part.value)) for part in ast.walk(node))


def decisions(source: str) -> Iterator[str]:
    """Yield each place that examines display text, also by way of a constant of the module."""
    tree = ast.parse(source)
    constants = {
        ast.unparse(target)
        for node in tree.body
        if isinstance(node, ast.Assign) and not isinstance(node.value, ast.Dict) and has_mark(node.value)
        for target in node.targets
    }
    for node in ast.walk(tree):
        for operand in operands(node):
            text = ast.unparse(operand)
            if has_mark(operand) or text in constants or DISPLAY.fullmatch(text):
                yield f"{getattr(node, 'lineno', 0)}: {ast.unparse(node)}"
                break


@pytest.mark.parametrize(
    "source",
    [
        'result != "✓"',
        '"✗" in findings',
        'state in ("⚠ old", "new")',
        'table["read"].str.startswith("✓").all()',
        'table["read"].str.contains(f"✗ {why}")',
        'BAD = "✗ no"\nmark == BAD',
        'change.summary != "restart"',
        'result.summary.startswith("create")',
        'match change.summary:\n case "restart": pass',
        "known.name in NAMES",
    ],
)
def test_a_decision_from_display_text_is_found(source: str) -> None:
    assert len(list(decisions(source))) == 1


def test_drawing_is_no_decision() -> None:
    assert list(decisions('shown = "✓" if read == token else f"✗ {change.summary}"')) == []


def test_the_package_takes_no_decision_from_display_text() -> None:
    found = [
        f"{path.relative_to(PACKAGE)}:{place}"
        for path in sorted(PACKAGE.rglob("*.py"))
        if path.relative_to(PACKAGE).parts[0] != DRAWING
        for place in decisions(path.read_text())
    ]
    assert found == []
