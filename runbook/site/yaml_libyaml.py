"""Parse ordinary YAML with libyaml, which is about ten times as fast as ruamel.yaml.

libyaml implements YAML 1.1. So it only supplies the structure, of documents that both versions read alike; the types of
scalars are those of 1.2. It reports no error: any other text is left to `yaml_ruamel.py`, which defines what a file
means. tests/unit/site/test_yaml_parsers.py compares the two.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import yaml

from runbook.site.limits import DEEPEST
from runbook.site.yaml_nodes import MappingNode, ScalarNode, SequenceNode, YamlNode

_UNUSUAL_TEXT = re.compile(
    r"""  [\t\x85\u2028\u2029\ufeff] | \r(?!\n)  # tabs; what only 1.1 takes for the end of a line; a byte order mark
        | ^% | ^\.\.\.                           # a directive; the end of a document
        | [|>][-+0-9]*\#                         # a comment that touches the header of a block
    """,
    re.VERBOSE | re.MULTILINE,
)
_KINDS = re.compile(
    r"""  (?P<null>  ~ | null | Null | NULL | )
        | (?P<bool>  true | True | TRUE | false | False | FALSE )
        | (?P<float> [-+]?[0-9][0-9_]* (?: \.[0-9_]* (?:[eE][-+]?[0-9]+)? | [eE][-+]?[0-9]+ )
                   | [-+]?\.(?: [0-9_]+ (?:[eE][-+][0-9]+)? | inf | Inf | INF ) | \.(?: nan | NaN | NAN ) )
        | (?P<int>   (?!_) [-+]? (?: [0-9_]+ | 0b[01_]+ | 0o[0-7_]+ | 0x[0-9a-fA-F_]+ ) )
        | (?P<merge> << )
    """,
    re.VERBOSE,
)
"""The plain scalars that are not texts: the core schema (YAML 1.2, 10.3.2) with the additions of ruamel.yaml."""


class _Unusual(Exception):
    """The document has something that ruamel.yaml may read differently, or refuses."""


def compose(text: str) -> YamlNode | None:
    """Return the tree of an ordinary document; None for any other text."""
    if not yaml.__with_libyaml__ or _UNUSUAL_TEXT.search(text):
        return None
    try:
        return _Composer(text).document()
    except (_Unusual, yaml.YAMLError, UnicodeError):
        return None


class _Composer:
    """Builds nodes from libyaml's events. PyYAML's own composer has the types of 1.1, and no limit on the depth."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._next_event: Any = yaml.CBaseLoader(text).get_event
        self._anchors: dict[str, YamlNode] = {}

    def document(self) -> YamlNode:
        """Consume all events, and return the root. Raises _Unusual unless it is one document with a list or mapping."""
        self._expect_events(yaml.StreamStartEvent, yaml.DocumentStartEvent)
        root = self._build_node(self._next_event(), depth=1, in_brackets=False)
        self._expect_events(yaml.DocumentEndEvent, yaml.StreamEndEvent)
        if isinstance(root, ScalarNode):
            raise _Unusual
        return root

    def _expect_events(self, *kinds: type) -> None:
        if not all(isinstance(self._next_event(), kind) for kind in kinds):
            raise _Unusual

    def _build_node(self, event: Any, depth: int, in_brackets: bool) -> YamlNode:
        """Return the node that begins with `event`, consuming its events and storing its anchors. Raises _Unusual."""
        if event.anchor is not None:
            self._check_anchor(event)
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise _Unusual
            return self._anchors[event.anchor]
        if event.tag is not None or depth > DEEPEST:
            raise _Unusual
        line = event.start_mark.line + 1
        end = event.end_mark.index
        if isinstance(event, yaml.ScalarEvent):
            style = event.style or ""
            kind = _classify_scalar(event.value, style, in_brackets)
            return self._register_anchor(ScalarNode(kind, event.value, line, event.anchor, style, end))
        if isinstance(event, yaml.SequenceStartEvent):
            node = self._register_anchor(SequenceNode("seq", [], line, event.anchor, bool(event.flow_style)))
            node.value += self._build_children(depth + 1, bool(event.flow_style))
        elif in_brackets and self._text[end - 1] != "{":
            raise _Unusual  # a pair without braces: `["a":b]`
        else:
            node = self._register_anchor(MappingNode("map", [], line, event.anchor))
            children = self._build_children(depth + 1, bool(event.flow_style))
            node.value += zip(children, children, strict=True)
            if not all(isinstance(key, ScalarNode) and key.value for key, _ in node.value):
                raise _Unusual
        return node

    def _build_children(self, depth: int, in_brackets: bool) -> Iterator[YamlNode]:
        while not isinstance(event := self._next_event(), yaml.CollectionEndEvent):
            yield self._build_node(event, depth, in_brackets)

    def _register_anchor(self, node: YamlNode) -> YamlNode:
        if node.anchor is not None:
            self._anchors[node.anchor] = node
        return node

    def _check_anchor(self, event: Any) -> None:
        """Raise _Unusual if libyaml ends an anchor or alias at punctuation that 1.2 takes for part of it: `*a:`."""
        end = event.start_mark.index + 1 + len(event.anchor)
        if self._text[end : end + 1] not in " \r\n,]}":
            raise _Unusual


def _classify_scalar(text: str, style: str, in_brackets: bool) -> str:
    """Return the YAML 1.2 type of a scalar, such as `int`. Raises _Unusual if the parsers may disagree on it."""
    if style in ("|", ">") and text[:1] in "\n":
        raise _Unusual  # the parsers disagree on the indentation of a block that begins with an empty line
    if style:
        return "str"
    if in_brackets and (not text or text[0] == ":" or text[-1] == ":" or "?" in text):
        raise _Unusual  # the versions disagree on where such a scalar begins and ends
    typed = _KINDS.fullmatch(text)
    return (typed and typed.lastgroup) or "str"
