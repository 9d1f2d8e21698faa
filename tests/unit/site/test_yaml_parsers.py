"""libyaml reads a text as ruamel.yaml does, or leaves it to ruamel.yaml."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from runbook.site import Site, yaml_libyaml, yaml_ruamel
from runbook.site.limits import DEEPEST
from runbook.site.yaml_nodes import MappingNode, ScalarNode, SequenceNode, YamlNode

ROOT = Path(__file__).parents[3]
PRODUCTION = ROOT / "parameters" / "production.yml"

ORDINARY = [
    "a: [b, c]\nd: {e: f, g: [h]}\n",
    "a:\n  - b\n  - c: d\n    e:\n  -\n  - - g\n",
    "a: |\n  b\n\n   c\nd: >-\n  e\n  f\n\n  g\nh: i\n",
    "é: &x {b: c}\nd:\n  <<: *x\n  e: [*x, 1]\nf: &x [*x]\n",
    "a: \"b\n  c\\\n  d\\u00e9\"\ne: 'f\n\n  g'\nh: i\n  j\n",
    '- {"a":1, secret: env:NAME,\n  c: [1.5, x y]}\n- [&x {a: b}, c]\n',
    "---\r\n# c\r\na:\r\n- b # c\r\n",
    "[yes, no, on, 1:30, 010, 0o10, 0x1f, 0b1, 1_0, _1, 1e3, .5, .5e3, -.inf, .nan, ~, Null, TRUE, 2026-01-02, =]",
    "[" * DEEPEST + "]" * DEEPEST,
]
UNUSUAL = [
    *("", "text", "a: [", "a: *x", "a: 1\n---\nb: 2", "a: 1\n...\n...\n", "%YAML 1.1\n---\na: yes", "a: !!str 1"),
    *("a:\tb", "a: b\rc: d", "a: b\x85c: d", "a: b\u2028c: d", "a: \ud800", 'a: "\\ud800"', "a: \x00"),
    *("a: &x:y b", "a: &x b\n*x: c", "[a:]", "['a':b]", "[?a]", "{: a}", "[a]: b", "a: |#\n  b", "a: |\n \n  b"),
    "[" * (DEEPEST + 1) + "]" * (DEEPEST + 1),
    "[" * 100_000,
]
FRAGMENTS = [
    *"ab01.e_+-~=:,[]{}\"'#|>?!%@`\\ \n\té😀\xa0\u3000",
    *(
        "",
        "k: ",
        "- ",
        "? ",
        "<<: ",
        "\n  ",
        "\r\n",
        " #c",
        "&x ",
        "*x",
        "|\n  ",
        ">-\n  ",
        "|+2\n",
        "---",
        "...",
        "0x",
    ),
]


def tree(node: YamlNode, seen: dict[YamlNode, int], *, has_key: bool = False) -> Any:
    """Return all that `yaml_source.py` reads of a node, and a number for a node that occurred before."""
    if node in seen:
        return seen[node]
    seen[node] = len(seen)
    kind = "str" if node.kind in ("timestamp", "value") else node.kind
    if isinstance(node, SequenceNode):
        return kind, node.line, node.anchor, node.in_brackets, [tree(item, seen) for item in node.value]
    if isinstance(node, MappingNode):
        pairs = [(tree(key, seen), tree(value, seen, has_key=True)) for key, value in node.value]
        return kind, node.line, node.anchor, pairs
    assert isinstance(node, ScalarNode)
    # A value is reported in the line of its key. ruamel.yaml places an omitted one at whatever follows it.
    is_omitted = has_key and not (node.value or node.style or node.anchor)
    return kind, None if is_omitted else node.line, node.anchor, node.style, node.value


def is_read_by_libyaml(text: str) -> bool:
    """Return whether libyaml reads a text, and assert that ruamel.yaml then has the same tree."""
    if (fast := yaml_libyaml.compose(text)) is None:
        return False
    reference = yaml_ruamel.compose(text, Path("site.yml"))
    assert reference is not None
    assert tree(fast, {}) == tree(reference, {})
    return True


@pytest.mark.parametrize("text", ORDINARY)
def test_ordinary_yaml_is_read_by_libyaml(text: str) -> None:
    assert is_read_by_libyaml(text)


def test_the_example_with_every_parameter_is_ordinary() -> None:
    assert is_read_by_libyaml(PRODUCTION.read_text())


@pytest.mark.parametrize("text", UNUSUAL, ids=lambda text: ascii(text[:20]))
def test_unusual_yaml_is_left_to_ruamel(text: str) -> None:
    assert yaml_libyaml.compose(text) is None


@settings(max_examples=500, derandomize=True, deadline=None)
@given(
    st.sampled_from(ORDINARY), st.lists(st.tuples(st.integers(0, 99), st.integers(0, 2), st.sampled_from(FRAGMENTS)))
)
def test_edited_texts_are_read_alike(text: str, edits: list[tuple[int, int, str]]) -> None:
    for position, removed, fragment in edits[:3]:
        position %= len(text) + 1
        text = text[:position] + fragment + text[position + removed :]
    if yaml_libyaml.compose(text) is not None:
        assert is_read_by_libyaml(text)


@settings(max_examples=300, derandomize=True, deadline=None)
@given(st.text("0189abefoxE_.+-", min_size=1, max_size=5))
def test_what_looks_like_a_number_has_the_same_type(word: str) -> None:
    assert is_read_by_libyaml(f"a: {word}\n") or word == "-"


def test_a_site_is_the_same_without_libyaml(monkeypatch: pytest.MonkeyPatch) -> None:
    site = Site.load(PRODUCTION)
    monkeypatch.setattr(yaml, "__with_libyaml__", False)
    monkeypatch.delattr(yaml, "CBaseLoader")
    assert Site.load(PRODUCTION) == site
