"""The tree of a YAML document."""

from dataclasses import dataclass
from typing import Any


@dataclass(slots=True, eq=False)
class YamlNode:
    """A value in a document. An alias is the node of its anchor, so a node may occur twice, or inside itself.

    kind: the name of its type in YAML's own schema (`str`, `int`, `map`, …), or the tag that the file gives it.
    line: where it begins, from 1.
    """

    kind: str
    value: Any
    line: int
    anchor: str | None


@dataclass(slots=True, eq=False)
class ScalarNode(YamlNode):
    """`value` is a text. `style` is the quote or the indicator of a block, and empty for a plain scalar.

    `end` is the position in the document after its last character.
    """

    style: str
    end: int = 0


@dataclass(slots=True, eq=False)
class SequenceNode(YamlNode):
    """`value` is a list of nodes."""

    in_brackets: bool


@dataclass(slots=True, eq=False)
class MappingNode(YamlNode):
    """`value` is a list of pairs of nodes: key and value."""
