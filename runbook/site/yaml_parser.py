"""Parse YAML with libyaml into a tree of nodes, within the limits of input.

PyYAML's own composer has the types of YAML 1.1, forgets anchors, and has no limit on the depth. So the tree is built
from libyaml's events, and scalars get the types of YAML 1.2.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from runbook.site import characters, yaml_errors, yaml_stand_ins
from runbook.site.limits import DEEPEST, MOST_YAML_VALUES
from runbook.site.source import unreadable
from runbook.site.yaml_nodes import MappingNode, ScalarNode, SequenceNode, YamlNode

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
"""The plain scalars that are not texts: the core schema (YAML 1.2, 10.3.2), and what other parsers take for numbers."""
_UNPRINTABLE = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff\ufdd0-\ufdd6\ufffe\uffff]")
"""What libyaml refuses without naming a line, what it takes for the end of a line unlike editors, and the stand-ins."""
_AMBIGUOUS_ENTRY = re.compile(r"\?\S")
"""In brackets, `?a` is a text in YAML 1.2, and the key `a` for libyaml."""
_AMBIGUOUS_ANCHOR = re.compile(r"[&*][\w-]++[^\s,\]}]")
"""`&a:b` is one name in YAML 1.2, and the name `a` before the text `:b` for libyaml."""


def compose(text: str, path: Path) -> YamlNode | None:
    """Return the tree of a document; None if the text has none. Raises ParameterError for invalid YAML."""
    prepared = yaml_stand_ins.insert(text)
    suspects = _UNPRINTABLE.finditer(text)
    if unprintable := next((found for found in suspects if prepared[found.start()] == found[0]), None):
        line = text.count("\n", 0, unprintable.start()) + 1
        raise unreadable(path, line, characters.describe_hidden(unprintable[0]), "remove the character")
    try:
        return _Composer(prepared, path).build_document()
    except yaml.MarkedYAMLError as error:
        raise yaml_errors.explain(error, text, path) from None


class _Composer:
    """Builds nodes from libyaml's events. Its methods consume them, and raise ParameterError or MarkedYAMLError."""

    def __init__(self, text: str, path: Path) -> None:
        self._text, self._path = text, path
        self._next_event: Any = yaml.CBaseLoader(text).get_event
        self._anchors: dict[str, YamlNode] = {}
        self._values = 0
        self._end_of_quotes = 0

    def build_document(self) -> YamlNode | None:
        """Return the root of the only document; None if there is none."""
        root = None
        while not isinstance(event := self._next_event(), yaml.StreamEndEvent):
            if isinstance(event, yaml.DocumentStartEvent) and root is not None:
                hint = "keep one document; `---` may only appear at its beginning"
                raise unreadable(self._path, _get_line(event), "the file has several YAML documents", hint)
            if isinstance(event, yaml.NodeEvent):
                root = self._build_node(event, depth=1)
        self._refuse_unquoted_fold(len(self._text))
        return root

    def _build_node(self, event: Any, depth: int) -> YamlNode:
        """Return the node that begins with `event`, and store its anchors."""
        line = _get_line(event)
        if event.anchor is not None and _AMBIGUOUS_ANCHOR.match(self._text, event.start_mark.index):
            raise unreadable(self._path, line, *yaml_errors.ANCHOR_NAME)
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise unreadable(self._path, line, *yaml_errors.SPECIAL_BEGINNING)
            return self._anchors[event.anchor]
        if depth > DEEPEST:
            raise yaml_errors.too_deep(self._path, line)
        node = self._begin_node(event, line)
        if node.anchor is not None:
            self._anchors[node.anchor] = node
        if isinstance(node, SequenceNode):
            node.value += (self._build_node(item, depth + 1) for item in self._read_entries(event))
        elif isinstance(node, MappingNode):
            for key in self._read_entries(event):
                node.value.append((self._build_node(key, depth + 1), self._build_node(self._next_event(), depth + 1)))
        return node

    def _begin_node(self, event: Any, line: int) -> YamlNode:
        """Return a scalar, or a list or mapping that is still empty."""
        tag = None if event.tag in (None, "!") else event.tag.removeprefix("tag:yaml.org,2002:")
        if isinstance(event, yaml.SequenceStartEvent):
            return SequenceNode(tag or "seq", [], line, event.anchor, bool(event.flow_style))
        if isinstance(event, yaml.MappingStartEvent):
            return MappingNode(tag or "map", [], line, event.anchor)
        if yaml_stand_ins.UNDECODED in event.value:
            raise unreadable(self._path, line, "not UTF-8 text", "save the file as UTF-8")
        if event.style == "'":
            self._refuse_unquoted_fold(event.start_mark.index)
            self._end_of_quotes = event.end_mark.index
        has_stand_ins = not self._text[event.start_mark.index : event.end_mark.index].isascii()
        typed = None if event.style else _KINDS.fullmatch(event.value)
        kind = tag or (typed and typed.lastgroup) or "str"
        value = yaml_stand_ins.restore(event.value) if has_stand_ins else event.value
        return ScalarNode(kind, value, line, event.anchor, event.style or "", event.end_mark.index)

    def _refuse_unquoted_fold(self, end: int) -> None:
        """Raise ParameterError for an end of a line that editors do not show, between the last quotes and `end`."""
        position = self._text.find(yaml_stand_ins.FOLDED, self._end_of_quotes, end)
        if position >= 0:
            line = self._text.count("\n", 0, position) + 1
            raise unreadable(self._path, line, "contains U+0085, U+2028 or U+2029", "remove the character")

    def _read_entries(self, start: Any) -> Iterator[Any]:
        """Yield and count the first event of each entry of the list or mapping that `start` has opened."""
        while not isinstance(event := self._next_event(), yaml.CollectionEndEvent):
            self._values += 1
            if self._values > MOST_YAML_VALUES:
                message = f"more than {MOST_YAML_VALUES:,} values"
                raise unreadable(self._path, 0, message, "spread the apps over several files")
            if start.flow_style and _AMBIGUOUS_ENTRY.match(self._text, event.start_mark.index):
                raise unreadable(self._path, _get_line(event), *yaml_errors.PUNCTUATION_IN_BRACKETS)
            yield event


def _get_line(event: Any) -> int:
    return int(event.start_mark.line) + 1
