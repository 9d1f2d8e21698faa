"""The values of Mesos resources and attributes (scalars, ranges and sets), as written in flags and in the state.

Sources: Mesos' documentation, 'Mesos Attributes & Resources' (the grammar of `--resources` and `--attributes`);
`src/common/values.cpp`, `src/common/resources.cpp` and `src/common/attributes.cpp` (which values are equal).
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from runbook.site.ports import PortRanges

_NUMBER = re.compile(r"[+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?")

Value = float | PortRanges | frozenset[str]
"""The value of a resource: SCALAR, RANGES or SET."""

Resources = Mapping[tuple[str, str], Value]
"""Resource values by name and role. Every framework may use resources of the role `*`."""


def parse_value(text: str) -> Value | str:
    """Parse a value by its syntax: `[1-2]` is ranges, `{a,b}` a set, a number a scalar, and anything else text."""
    text = text.strip()
    if text.startswith("["):
        return PortRanges.of_mesos(text)
    if text.startswith("{") and text.endswith("}"):
        return frozenset(item.strip() for item in text[1:-1].split(",") if item.strip())
    return scalar(float(text)) if _NUMBER.fullmatch(text) else text


def scalar(number: float) -> float:
    """Round a number to three decimals, the precision with which Mesos compares scalars."""
    return round(float(number), 3)


def parse_resources(text: str | None, default_role: str = "*") -> dict[tuple[str, str], Value]:
    """Parse the value of `--resources` (or the file `/etc/mesos-slave/resources`).

    `text`: entries such as `cpus:4;mem(prod):1024;ports:[8401-8599,8601-9100]`, separated by `;` or line ends, or a
    JSON list of Resource objects. `default_role`: the role of entries that name none. As in Mesos, the amounts of
    repeated resources are added up, and empty resources are left out. Raises ValueError if Mesos would refuse the flag.
    """
    text = (text or "").strip()
    if text.startswith("[") and text.endswith("]"):
        try:
            return resources_of_json(json.loads(text), default_role)
        except (KeyError, TypeError, AttributeError, OverflowError, RecursionError) as error:
            raise ValueError("not a JSON list of resources, each with name, type and value") from error
    resources: dict[tuple[str, str], Value] = {}
    for name, colon, value_text in _split_entries(text):
        match = re.fullmatch(r"\s*([^()\s]+)\s*(?:\(\s*([^()]+?)\s*\))?\s*", name)
        value = parse_value(value_text)
        if not colon or match is None or isinstance(value, str):
            entry = f"{name}{colon}{value_text}".strip()
            raise ValueError(f"{entry!r} is not a resource such as cpus:4 or ports:[8401-8599,8601-9100]")
        _add_resource(resources, (match[1], match[2] or default_role), value)
    return resources


def resources_of_json(items: Iterable[Mapping[str, Any]], default_role: str = "*") -> dict[tuple[str, str], Value]:
    """Parse a list of Resource objects: the JSON form of the flag, or `*_resources_full` in the state."""
    resources: dict[tuple[str, str], Value] = {}
    for item in items:
        _add_resource(resources, (str(item["name"]), str(item.get("role", default_role))), value_of_json(item))
    return resources


def value_of_json(item: Mapping[str, Any]) -> Value:
    """Return the value of a Resource object, or of an Attribute object that is not a text.

    Raises ValueError for an unknown type.
    """
    match str(item["type"]):
        case "SCALAR":
            return scalar(item["scalar"]["value"])
        case "RANGES":
            return PortRanges((int(span["begin"]), int(span["end"])) for span in item["ranges"].get("range", ()))
        case "SET":
            return frozenset(map(str, item["set"].get("item", ())))
        case kind:
            raise ValueError(f"{item['name']} has the unknown type {kind}; expected SCALAR, RANGES or SET")


def parse_attributes(text: str | None) -> dict[str, Value | str]:
    """Parse the value of `--attributes`: `rack:r1;level:3`, separated by `;` or line ends.

    Raises ValueError if Mesos would refuse the flag.
    """
    attributes = {}
    for name, _, value in _split_entries(text or ""):
        if not name.strip() or not value.strip():
            raise ValueError(f"{name.strip()!r} is not an attribute such as rack:r1")
        attributes[name.strip()] = parse_value(value)
    return attributes


def _split_entries(text: str) -> Iterator[tuple[str, str, str]]:
    """Yield name, colon and value of each entry of a flag."""
    return (part.partition(":") for part in re.split(r"[;\n]", text) if part.strip())


def _add_resource(resources: dict[tuple[str, str], Value], key: tuple[str, str], value: Value) -> None:
    """Add `value` to `resources[key]` in place, unless the sum is empty. Raises ValueError if the types differ."""
    match resources.get(key), value:
        case None, _:
            total = value
        case float(before), float(more):
            total = scalar(before + more)
        case PortRanges() as before, PortRanges() as more:
            total = before | more
        case frozenset() as before, frozenset() as more:
            total = before | more
        case _:
            raise ValueError(f"{key[0]} has values of two types")
    if total:  # Mesos ignores resources with the value 0, [] or {}
        resources[key] = total


def show(value: Value | str) -> str:
    """Format a value as Mesos accepts it in a flag."""
    match value:
        case float():
            return f"{value:.3f}".rstrip("0").rstrip(".")
        case frozenset():
            return f"{{{', '.join(sorted(value))}}}"
        case _:
            return str(value)
