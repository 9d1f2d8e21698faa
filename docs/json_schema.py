"""Generate the JSON Schema of a parameter file, with which editors complete and check it.

It must accept every file that loads. So it knows keys and types, and leaves the rules between fields to the loader.
"""

import json
from collections.abc import Callable
from typing import Any

from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue

from runbook.site import GATES
from runbook.site.overrides import OVERRIDABLE
from runbook.site.schema import SiteParameters

Describe = Callable[[type[BaseModel], str], str]


def text(describe: Describe) -> str:
    """Return the schema as JSON. `describe` returns the description of a model's field."""

    class Generator(GenerateJsonSchema):
        def field_title_should_be_set(self, schema: Any) -> bool:
            return False

        def model_schema(self, schema: Any) -> JsonSchemaValue:
            section = super().model_schema(schema)
            for name, field in section["properties"].items():
                if description := describe(schema["cls"], name):
                    field["description"] = description
            return section

    schema = SiteParameters.model_json_schema(ref_template="#/definitions/{model}", schema_generator=Generator)
    sections = schema["definitions"] = schema.pop("$defs")  # draft 7 is the one that editors support best
    for section in (schema, *sections.values()):
        for field in section.get("properties", {}).values():
            _allow_empty(field)
            if "$ref" in field:
                field.pop("default", None)  # each field of the section has its own
    for section in sections.values():
        _allow_empty(section)
    _add_short_forms(schema["properties"])
    _add_overrides(schema)
    schema["patternProperties"] = {"^x-": {"description": "A place for an anchor; the runbook does not read it."}}
    heading = {"$schema": "http://json-schema.org/draft-07/schema#", "title": "The parameters of a cluster"}
    return json.dumps(schema | heading, indent=1, sort_keys=True) + "\n"


def _allow_empty(value: JsonSchemaValue) -> None:
    """Accept a section or list with nothing below its key, as `Parameters` does."""
    if value.get("type") in ("object", "array") and "required" not in value:
        value["type"] = [value["type"], "null"]


def _add_short_forms(fields: JsonSchemaValue) -> None:
    """Accept the name of a gate as an approval, and one number of approvers for all gates."""
    gate = {"type": "string", "examples": list(GATES)}  # no enum: a site may have gates of its own
    fields["approvals"]["items"] = {"anyOf": [gate, fields["approvals"]["items"]]}
    fields["approvers"] |= {"type": ["integer", "object", "null"], "minimum": 1, "maximum": 2, "default": 1}


def _add_overrides(schema: JsonSchemaValue) -> None:
    """Give each key of a host's `overrides` the schema of its parameter."""
    sections = schema["definitions"]
    keys = {}
    for name in OVERRIDABLE:
        field = schema
        for part in name.split("."):
            if "$ref" in field:
                field = sections[field["$ref"].rpartition("/")[2]]
            field = field["properties"][part]
        keys[name] = {key: value for key, value in field.items() if key != "default"}
    sections["HostParameters"]["properties"]["overrides"] |= {"properties": keys, "additionalProperties": False}
