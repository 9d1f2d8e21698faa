"""Find the values that a comma cuts in two: YAML reads `{roles: web,batch}` as `{roles: web, batch: null}`."""

import re
from collections.abc import Iterator
from typing import TypeGuard

from runbook.site.yaml_nodes import MappingNode, ScalarNode, SequenceNode, YamlNode

CUT = "a comma ends this value, and YAML reads the rest as another entry"
_COLON = re.compile(r"\s*:")
_COMMA = re.compile(r"\s*,")
_TIGHT_COMMA = re.compile(r",\S")


def is_omitted(node: YamlNode) -> bool:
    """Return whether nothing is written for a value, not even `null`."""
    return node.kind == "null" and node.value == ""


def is_lone(key: YamlNode, value: YamlNode, text: str) -> bool:
    """Return whether an entry of a mapping in the document `text` has neither a colon nor a value."""
    return is_omitted(value) and isinstance(key, ScalarNode) and not _COLON.match(text, key.end)


def remainders(node: MappingNode, text: str) -> dict[YamlNode, YamlNode]:
    """Return each key that is the rest of the value before it, with that value."""
    rests: dict[YamlNode, YamlNode] = {}
    previous = None
    for key, value in node.value:
        if not is_lone(key, value, text):
            previous = value
        elif isinstance(previous, ScalarNode) and previous.value and _COMMA.match(text, previous.end):
            rests[key] = previous
    return rests


def cut_items(node: SequenceNode, text: str) -> Iterator[int]:
    """Yield the positions of items that go on after their comma: `[zone=a,b]`, `[--roles, web,batch]`.

    `[a,b]`, `[a=1,b=2]` and `[run,--port=80,fast]` are ordinary lists.
    """
    items = node.value
    for position, (before, item, after) in enumerate(zip([None, *items], items, items[1:], strict=False)):
        if not (_is_plain(item) and _is_plain(after) and _TIGHT_COMMA.match(text, item.end)):
            continue
        if after.value.startswith("-") or (isinstance(before, ScalarNode) and _TIGHT_COMMA.match(text, before.end)):
            continue
        follows_option = _is_plain(before) and before.value.startswith("-")
        is_option = item.value.startswith("-")
        assigns = "=" in item.value and (is_option or "=" not in after.value)
        if assigns or (follows_option and not is_option):
            yield position


def _is_plain(node: YamlNode | None) -> TypeGuard[ScalarNode]:
    return isinstance(node, ScalarNode) and not node.style
