"""Put the text of a chapter's notebook between the cells that a kernel has run."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from runbook.records.journal import MALFORMED
from runbook.rollout import parameter_cells
from runbook.rollout.kernels.cell_log import RanCell
from runbook.secrets import redact

Cell = dict[str, Any]
"""A cell as a notebook stores it."""


@dataclass(frozen=True)
class Passage:
    """A code cell of a notebook, with the `texts` of the Markdown cells above it. The last passage may lack `code`."""

    texts: tuple[str, ...]
    code: str = ""
    cell_id: str = ""
    has_parameters: bool = False

    def matches(self, ran: RanCell, stored: Cell) -> bool:
        """Return whether a cell that has run is this one, even if it was edited."""
        if parameter_cells.DEFAULTS in stored["metadata"]["tags"]:
            return self.has_parameters
        return bool(self.code) and (ran.cell_id == self.cell_id or ran.source.strip() == self.code)


def read_passages(notebook: Path | None) -> list[Passage]:
    """Return the passages of a notebook; none without a notebook, or if it cannot be read."""
    if notebook is None:
        return []
    passages, texts = [], []
    try:
        for cell in json.loads(notebook.read_bytes())["cells"]:
            source = "".join(cell["source"])
            if cell["cell_type"] != "code":
                texts.append(source)
                continue
            has_parameters = parameter_cells.DEFAULTS in cell["metadata"].get("tags", ())
            passages.append(Passage(tuple(texts), source.strip(), cell.get("id", ""), has_parameters))
            texts = []
    except (OSError, *MALFORMED):  # the cells that have run are the evidence; the text only explains them
        return []
    return [*passages, Passage(tuple(texts))]


def interleave(passages: Sequence[Passage], cells: Sequence[tuple[RanCell, Cell]]) -> list[Cell]:
    """Return the stored cells in order and with new ids, each after its passage's text on its first run.

    The text of a cell that never ran stays at its place, and a remark follows it.
    """
    positions = [_find_position(passages, ran, stored) for ran, stored in cells]
    unused = [position for position in range(len(passages)) if position not in positions]
    introduced = set()
    result: list[Cell] = []
    for position, (_, stored) in zip(positions, cells, strict=True):
        if position is not None and position not in introduced:
            introduced.add(position)
            while unused and unused[0] < position:
                result += _build_skipped_cells(passages[unused.pop(0)])
            result += map(_build_text_cell, passages[position].texts)
        result.append(stored)
    for position in unused:
        result += _build_skipped_cells(passages[position])
    return [{**cell, "id": f"cell-{number}"} for number, cell in enumerate(result, 1)]


def _find_position(passages: Sequence[Passage], ran: RanCell, stored: Cell) -> int | None:
    return next((position for position, passage in enumerate(passages) if passage.matches(ran, stored)), None)


def _build_skipped_cells(passage: Passage) -> list[Cell]:
    """Return the text of a passage whose cell has not run, and a remark on that."""
    texts = list(passage.texts)
    if passage.code and texts:
        texts.append("**The cell at this place was not run.**")
    return list(map(_build_text_cell, texts))


def _build_text_cell(text: str) -> Cell:
    return {"cell_type": "markdown", "metadata": {}, "source": redact(text)}
