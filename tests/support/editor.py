"""What an editor reports about a parameter file."""

import json
import re
from pathlib import Path

from jsonschema import Draft7Validator

from runbook.site import editor_schema
from runbook.site.yaml_source import parse


def complaints(text: str, schema: Path = editor_schema.SOURCE) -> list[str]:
    """Return the places in a file that the schema refuses."""
    validator = Draft7Validator(json.loads(schema.read_text(encoding="utf-8")))
    return [error.json_path for error in validator.iter_errors(parse(text, Path("site.yml")).data)]


def complaints_by_own_schema(file: Path) -> list[str]:
    """Likewise, with the schema that the first line of the file names."""
    text = file.read_text(encoding="utf-8")
    return complaints(text, file.parent / re.match(r"# yaml-language-server: \$schema=(\S+)\n", text)[1])
