"""The shape of recorded JSON: which fields there are, which of them always, and their types."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

MAPS = ("flags", "attributes")
"""Objects whose keys are data: only their values are compared."""

OPTIONAL = {
    *("ports", "discovery", "labels", "container"),  # of a task, by the request of its framework
    *("volumes", "host_path", "port_mappings", "protocol", "parameters", "force_pull_image"),  # of a container
    *("environment", "location"),  # of a discovery
    *("container_status", "healthy"),  # of a status, by its source
    *("git_sha", "git_tag", "git_branch"),  # by the tree from which Mesos was built
    *("attributes", "executor_ids", "unavailability"),  # of an offer, by its slave
    *("frameworks.pid", "completed_frameworks.pid"),  # of frameworks that use a driver instead of the HTTP API
    "reregistered_time",  # of a slave or framework that registered again
    *("cluster", "log_dir", "external_log_file", "principal"),  # by the flags
}
"""Fields, or `parent.field`, that may be missing or additional. A recorded one still has the recorded type.

Source: the optional fields of `include/mesos/mesos.proto`, and the recorded payloads.
"""


@dataclass
class Shape:
    """The types and fields of the values at one place. Numbers are one type, as in JSON."""

    types: set[str] = field(default_factory=set)
    objects: int = 0
    fields: dict[str, Shape] = field(default_factory=dict)
    counts: dict[str, int] = field(default_factory=dict)
    elements: Shape | None = None

    @classmethod
    def of(cls, samples: Iterable[Any]) -> Shape:
        shape = cls()
        for sample in samples:
            shape.add(sample)
        return shape

    def add(self, value: Any, name: str = "") -> None:
        self.types.add(json_type(value))
        if isinstance(value, dict):
            self.objects += 1
            for key, content in value.items():
                key = "*" if name in MAPS else key
                self.fields.setdefault(key, Shape()).add(content, key)
                self.counts[key] = self.counts.get(key, 0) + 1
        elif isinstance(value, list):
            self.elements = self.elements or Shape()
            for content in value:
                self.elements.add(content)

    def differences(self, value: Any, place: str = "$", name: str = "") -> Iterator[str]:
        """Yield other types, unknown fields and missing fields of `value`."""
        if json_type(value) not in self.types:
            yield f"{place} is {json_type(value)}, recorded as {sorted(self.types)}"
        elif isinstance(value, dict):
            for key, content in value.items():
                known = self.fields.get("*" if name in MAPS else key)
                if known:
                    yield from known.differences(content, f"{place}.{key}", key)
                elif not is_optional(place, key) and name not in MAPS:
                    yield f"{place}.{key} was never recorded"
            for key, count in self.counts.items():
                if count == self.objects and key not in value and not is_optional(place, key) and key != "*":
                    yield f"{place}.{key} is missing"
        elif isinstance(value, list) and self.elements and self.elements.types:
            for number, content in enumerate(value):
                yield from self.elements.differences(content, f"{place}[{number}]")


def is_optional(place: str, key: str) -> bool:
    parent = place.rpartition(".")[2].partition("[")[0]
    return key in OPTIONAL or f"{parent}.{key}" in OPTIONAL


def json_type(value: Any) -> str:
    if isinstance(value, bool):
        return "boolean"
    for types, name in (((int, float), "number"), (str, "string"), (dict, "object"), (list, "array")):
        if isinstance(value, types):
            return name
    return "null"
