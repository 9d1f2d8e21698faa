"""What a kept notebook has of a cell's output, if there is too much."""

import pytest

from runbook.run.kernels import cell_log
from runbook.run.kernels.cell_log import RanCell

ERROR = {"ename": "ValueError", "evalue": "the error", "traceback": []}


@pytest.fixture
def cell(monkeypatch):
    monkeypatch.setattr(cell_log, "LARGEST_OUTPUT", 10)
    monkeypatch.setattr(cell_log, "_RESERVE", 200)
    return RanCell("", 1)


def write(cell, text, name="stdout"):
    cell.add("stream", {"name": name, "text": text})


def test_the_beginning_the_result_and_every_error_survive_the_limit(cell):
    for text in ("0123", "456789 and more", "still more"):
        write(cell, text)
    write(cell, "section 1.1 failed", "stderr")
    cell.add("display_data", {"data": {"text/plain": "x" * 500}})
    cell.add("execute_result", {"data": {"text/plain": "the result"}})
    write(cell, "y" * 500, "stderr")
    cell.add("error", ERROR)
    printed, warned, result, _, error = cell_log._select_static(cell.outputs)
    assert printed["text"] == "0123456789"
    assert warned["text"].splitlines() == [
        "runbook: output was cut here; a notebook keeps 10 characters per cell",
        "section 1.1 failed",
    ]
    assert result["data"] == {"text/plain": "the result"}
    assert error == {"output_type": "error", **ERROR}


def test_cleared_output_does_not_count(cell):
    for text in ("far more than the limit", "01234567", "the result"):
        cell.clears_next = True
        write(cell, text)
    assert cell_log._select_static(cell.outputs) == [{"output_type": "stream", "name": "stdout", "text": "the result"}]
