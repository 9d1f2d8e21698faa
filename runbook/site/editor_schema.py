"""The JSON Schema that editors find beside a parameter file. `python -m docs.reference` generates it.

Source of the comment's form: 'Using inlined schema' in the README of redhat-developer/yaml-language-server.
"""

from pathlib import Path

SOURCE = Path(__file__).with_suffix(".json")
NAME = ".runbook.schema.json"
"""The name of the copy. It is hidden, so that `app_files: ["*.json"]` does not take it for an app."""
COMMENT = f"# yaml-language-server: $schema=./{NAME}\n"
"""The first line of a parameter file, which refers to that copy."""
