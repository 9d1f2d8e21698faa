"""The content of notebook files, with secrets masked.

It works on plain JSON values: a kernel that imports nbformat spends over a second on the grammars of jsonschema.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from runbook.records import notebook_files
from runbook.secrets import redact_data
from runbook.secrets.cells import GUARD, mask_cell


def serialize(nb: Mapping[str, Any]) -> bytes:
    """Return the notebook in the sealed form of a record, with its secrets masked. `nb` is not changed."""
    return NotebookSerializer().serialize(nb)


class NotebookSerializer:
    """Serializes a running notebook after each cell. Only cells that changed are masked and formatted again."""

    def __init__(self) -> None:
        self._texts: dict[str, str] = {}  # the cells as they are in the file, by their JSON before masking

    def serialize(self, nb: Mapping[str, Any]) -> bytes:
        """Return the masked notebook, and cache its cells. A cached cell is not masked for secrets added later."""
        keys = [json.dumps(cell, default=notebook_files.encode_bytes) for cell in nb["cells"]]
        self._texts = {key: self._texts.get(key) or _mask_and_format_cell(key) for key in keys}
        return notebook_files.join_cells(nb, (self._texts[key] for key in keys))


def _mask_and_format_cell(plain: str) -> str:
    """Mask the secrets in a cell, given as JSON, and return its text for the notebook file."""
    return notebook_files.format_cell(mask_stored_cell(json.loads(plain)))


def mask_stored_cell(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a notebook's cell, with the secrets masked in its outputs and its code."""
    cell = dict(stored)
    if "outputs" in cell:
        cell["outputs"] = mask_outputs(cell)
    if cell["cell_type"] == "code" and (source := mask_cell(cell["source"])) != cell["source"]:
        cell["source"] = GUARD + source
    return cell


def mask_outputs(cell: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return a cell's outputs with the secrets masked. If its source has a secret, reduce tracebacks to the error."""
    outputs: list[dict[str, Any]] = redact_data(cell["outputs"])
    for output in outputs:
        if output["output_type"] == "error" and mask_cell(cell["source"]) != cell["source"]:
            output["traceback"] = [f"{output['ename']}: {output['evalue']}"]  # a traceback quotes the cell
    return outputs
