"""Write parameters as a commented file. The comments are the descriptions in the schema."""

import inspect
import json
import re
import textwrap
import typing
from collections.abc import Iterator, Mapping
from functools import cache
from io import StringIO
from pathlib import Path
from typing import Any

from pydantic import BaseModel
from ruamel.yaml import YAML
from ruamel.yaml.comments import CommentedMap, CommentedSeq
from ruamel.yaml.representer import RoundTripRepresenter
from ruamel.yaml.scalarstring import DoubleQuotedScalarString

from runbook.operations.adopt.draft import Location, Section
from runbook.site import editor_schema
from runbook.site.characters import lookalike
from runbook.site.schema import SiteParameters
from runbook.site.values import as_switch

HEADER = """\
# The parameters of the cluster {name}, as `runbook adopt` read them from its hosts. Values that equal the defaults are
# left out. parameters/README.md names a file with every parameter, and explains secrets, gates, and settings that
# others maintain.
"""
WIDTH = 120
MOST_IN_YAML = 20
"""The largest number of apps under `apps`. Each chapter reads the parameters, and reads JSON faster."""


def text(data: Section, notes: Mapping[Location, str]) -> str:
    """Return the content of the parameter file. `notes`: comments by location; that of `()` follows the header."""
    parts = [editor_schema.COMMENT + HEADER.format(name=data["name"])]
    if preface := notes.get(()):
        parts.append("".join(f"# {line}".rstrip() + "\n" for line in preface.splitlines()))
    for name in (name for name in SiteParameters.model_fields if name in data):
        section = CommentedMap(
            {name: _convert_for_yaml(data[name], _get_section_model(SiteParameters, name), (name,), notes)}
        )
        description = notes.get((name,)) or description_of(SiteParameters, name)
        if isinstance(data[name], dict | list):
            heading = "".join(f"# {line}\n" for line in textwrap.wrap(description, WIDTH - 2))
        else:
            heading = ""
            section.yaml_add_eol_comment(description, name, column=0)
        parts.append(heading + _dump_yaml(section))
    return "\n".join(parts)


def files(data: Section, notes: Mapping[Location, str], path: Path) -> dict[Path, str]:
    """Return the content of each file to write: the parameter file `path`, and before it a JSON file for many apps."""
    if len(data.get("apps", ())) <= MOST_IN_YAML:
        return {path: text(data, notes)}
    apps_path = path.with_name(f"{path.stem}.apps.json")
    apps = [{"id": f"/{key}", **app} for key, app in data["apps"].items()]
    rest = {name: value for name, value in data.items() if name != "apps"} | {"app_files": [apps_path.name]}
    return {apps_path: json.dumps(apps, ensure_ascii=False, indent=2) + "\n", path: text(rest, notes)}


class _NullRepresenter(RoundTripRepresenter):
    """Writes None as `null`: where null has a meaning, a key without a value is refused."""


_NullRepresenter.add_representer(
    type(None), lambda writer, _: writer.represent_scalar("tag:yaml.org,2002:null", "null")
)


def _dump_yaml(section: CommentedMap) -> str:
    yaml, stream = YAML(), StringIO()
    yaml.Representer = _NullRepresenter
    yaml.width = 4096
    yaml.indent(mapping=2, sequence=4, offset=2)
    yaml.dump(section, stream)
    return stream.getvalue()


def _convert_for_yaml(value: Any, model: type[BaseModel] | None, place: Location, notes: Mapping[Location, str]) -> Any:
    """Return a value as ruamel.yaml writes it, with a comment for each field of `model`, and lists on one line."""
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, str) and (lookalike(value) or as_switch(value) != value):
        return DoubleQuotedScalarString(value)  # without quotes, it reads as mistyped punctuation, or as a switch
    if isinstance(value, str) and re.search(r"^[:?]|:\?|[\x85\u2028\u2029]", value):
        return DoubleQuotedScalarString(value)  # without quotes and escapes, libyaml refuses it
    if isinstance(value, list | tuple):
        items = CommentedSeq(_convert_for_yaml(item, None, (*place, index), notes) for index, item in enumerate(value))
        if not any(isinstance(item, Mapping) for item in value):
            items.fa.set_flow_style()
        return items
    if not isinstance(value, Mapping):
        return value
    return _convert_mapping_for_yaml(value, model, place, notes)


def _convert_mapping_for_yaml(
    value: Mapping[Any, Any], model: type[BaseModel] | None, place: Location, notes: Mapping[Location, str]
) -> CommentedMap:
    """Return a mapping for ruamel.yaml, in which each key has its comment from `notes` or from `model`."""
    commented = CommentedMap()
    if place[:-1] == ("as_found",) and len(f"{place[-1]}{value}") < WIDTH:
        commented.fa.set_flow_style()
    for key, inner in ((_convert_for_yaml(key, None, place, notes), inner) for key, inner in value.items()):
        known = model is not None and key in model.model_fields
        commented[key] = _convert_for_yaml(
            inner, _get_section_model(model, key) if model and known else None, (*place, key), notes
        )
        comment = notes.get((*place, key)) or (description_of(model, key) if model and known else "")
        if comment:
            _add_comment(commented, key, comment, depth=len(place))
    return commented


def _add_comment(mapping: CommentedMap, key: Any, comment: str, depth: int) -> None:
    """Put a comment at the end of the line of `key` if it fits there, or else above it."""
    value = mapping[key]
    if len(f"{key}{value}{comment}") < WIDTH - 20 and not isinstance(value, Mapping):
        mapping.yaml_add_eol_comment(comment, key, column=0)
    else:
        lines = "\n".join(textwrap.wrap(comment, WIDTH - 20, break_long_words=False, break_on_hyphens=False))
        mapping.yaml_set_comment_before_after_key(key, before=lines, indent=2 * depth)


def _get_section_model(model: type[BaseModel], name: str) -> type[BaseModel] | None:
    """Return the model of a field that is a section; None for other fields."""
    annotation = model.model_fields[name].annotation
    kinds = typing.get_args(annotation) or (annotation,)
    sections = [kind for kind in kinds if isinstance(kind, type) and issubclass(kind, BaseModel)]
    return sections[0] if sections and typing.get_origin(annotation) not in (dict, tuple) else None


@cache  # `inspect` parses the whole schema for each class
def description_of(model: type[BaseModel], name: str) -> str:
    """Return the description of a field: the comment in the schema, or the first sentence about its model."""
    if comment := " ".join(filter(None, _read_field_comments(model, name))):
        return comment
    section = _get_section_model(model, name)
    return re.split(r"(?<=\.)\s", inspect.getdoc(section) or "", maxsplit=1)[0] if section else ""


def _read_field_comments(model: type[BaseModel], name: str) -> Iterator[str]:
    """Yield the lines of the comment on a field, which stand above it or at its end."""
    above: list[str] = []
    for kind in model.__mro__:
        if kind is BaseModel:
            return
        for line in inspect.getsource(kind).splitlines():
            if line.startswith(f"    {name}: "):
                yield from above
                yield from line.partition("  # ")[2:]
                return
            above = [*above, line.strip(" #")] if line.startswith("    # ") else []
