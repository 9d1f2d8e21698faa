"""The content of notebook files, with secrets masked.

It works on plain JSON values: a kernel that imports nbformat spends over a second on the grammars of jsonschema.
"""

import json
from collections.abc import Mapping
from itertools import starmap
from typing import Any

from runbook.records import notebook_files
from runbook.secrets import mask_output, mask_outputs
from runbook.secrets.cells import GUARD, mask_cell


def serialize(nb: Mapping[str, Any]) -> bytes:
    """Return the notebook in the sealed form of a record, with its secrets masked. `nb` is not changed."""
    return NotebookSerializer().serialize(nb)


class NotebookSerializer:
    """Serializes a running notebook after each cell. Only cells that changed are masked and formatted again."""

    def __init__(self) -> None:
        self._known: dict[int, tuple[object, str]] = {}  # by position: a copy before masking, and the file's text

    def serialize(self, nb: Mapping[str, Any]) -> bytes:
        """Return the masked notebook, and cache its cells. A cached cell is not masked for secrets added later."""
        return notebook_files.join_cells(nb, starmap(self._format_cell, enumerate(nb["cells"])))

    def _format_cell(self, position: int, cell: Mapping[str, Any]) -> str:
        copy, text = self._known.get(position, (None, ""))
        if copy != cell:
            plain = json.loads(json.dumps(cell, default=notebook_files.encode_bytes))
            text = notebook_files.format_cell(mask_stored_cell(plain))
            self._known[position] = plain, text
        return text


def mask_stored_cell(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a notebook's cell, with the secrets masked in its outputs and its source."""
    cell = dict(stored)
    if "outputs" in cell:
        cell["outputs"] = mask_cell_outputs(cell)
    if cell["cell_type"] != "code":
        cell["source"] = mask_output(cell["source"], is_note=True)
    elif (source := mask_cell(cell["source"])) != cell["source"]:
        cell["source"] = GUARD + source.removeprefix(GUARD)
    return cell


def mask_cell_outputs(cell: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return a cell's outputs with the secrets masked. If its source has a secret, reduce tracebacks to the error."""
    outputs: list[dict[str, Any]] = mask_outputs(cell["outputs"])
    for output in outputs:
        if output["output_type"] == "error" and mask_cell(cell["source"]) != cell["source"]:
            output["traceback"] = [f"{output['ename']}: {output['evalue']}"]  # a traceback quotes the cell
    return outputs
