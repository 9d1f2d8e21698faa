"""Read the text of the notebook that a kernel runs, and find the place in it of each cell that has run."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from runbook.records.drafts import Cell
from runbook.records.journal import MALFORMED
from runbook.records.notebook_files import BANNER_TAG
from runbook.run.cells import parameter_cells
from runbook.run.kernels.cell_log import RanCell
from runbook.secrets import mask_output

_OF_EARLIER_RUNS = frozenset({BANNER_TAG, "papermill-error-cell-tag"})
"""The tags of cells that a program has added to describe another run."""


@dataclass(frozen=True)
class Passage:
    """A code cell of a notebook, with the Markdown and raw cells above it as `texts`. The last one may lack `code`."""

    texts: tuple[Cell, ...]
    code: str = ""
    cell_id: str = ""
    has_parameters: bool = False


def read_passages(notebook: Path) -> list[Passage]:
    """Return the passages of a notebook, with secrets masked in their texts; none if it cannot be read."""
    passages: list[Passage] = []
    texts: list[Cell] = []
    try:
        for cell in json.loads(notebook.read_bytes())["cells"]:
            tags = cell["metadata"].get("tags", ())
            if cell["cell_type"] == "code":
                code = "".join(cell["source"]).strip()
                passages.append(Passage(tuple(texts), code, cell.get("id", ""), parameter_cells.DEFAULTS in tags))
                texts = []
            elif _OF_EARLIER_RUNS.isdisjoint(tags):
                texts.append(_copy_text_cell(cell))
    except (OSError, *MALFORMED):  # the cells that have run are the evidence; the text only explains them
        return []
    return [*passages, Passage(tuple(texts))]


def find_position(passages: Sequence[Passage], ran: RanCell, stored: Cell, previous: int) -> int | None:
    """Return the position of the passage whose cell has run, even if it was edited; None for any other cell.

    Without an id, as under papermill, it is the next one with the same code after the position `previous`.
    """
    if parameter_cells.DEFAULTS in stored["metadata"]["tags"]:
        return next((position for position, passage in enumerate(passages) if passage.has_parameters), None)
    with_code = [(position, passage) for position, passage in enumerate(passages) if passage.code]
    matches = [position for position, passage in with_code if passage.cell_id == ran.cell_id]
    if not matches:
        matches = [position for position, passage in with_code if passage.code == ran.source.strip()]
    return min(matches, key=lambda position: position <= previous, default=None)


def _copy_text_cell(cell: Cell) -> Cell:
    """Return a Markdown or raw cell with its pasted pictures, and without secrets or metadata."""
    copy = {
        "cell_type": cell["cell_type"],
        "metadata": {},
        "source": mask_output("".join(cell["source"]), is_note=True),
    }
    if cell.get("attachments"):
        copy["attachments"] = cell["attachments"]
    return copy
