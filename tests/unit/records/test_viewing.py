"""Reading a record in JupyterLab does not modify it; editing does. The saved notebooks are from a real JupyterLab."""

from __future__ import annotations

import copy
import io
import json
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import nbformat
import pytest

from runbook.fleet import transfer
from runbook.records import closing, crate, files, notebook_files, viewing
from runbook.records.record import RECORD
from runbook.records.verification import verify
from tests.support.samples.records import begin, small
from tests.unit.records.test_attempts import INPUTS, NOTEBOOK, run

PAYLOADS = Path(__file__).parents[2] / "payloads" / "jupyterlab"
CHECKPOINT = ".ipynb_checkpoints/01_zookeeper-checkpoint.ipynb"


def payload(name: str) -> bytes:
    return (PAYLOADS / f"{name}.json").read_bytes()


def put(path: Path, content: bytes) -> None:
    """Write a file as root could, whatever its permissions."""
    path.parent.mkdir(exist_ok=True)
    files.replace(path, content)


def close_as_before(directory: Path) -> None:
    """Close a record as up to format 7, which hashed every file as it was."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(viewing, "seal_notebooks", lambda *_: None)
        patch.setattr(viewing, "_is_leftover", lambda _: False)
        closing.close(directory)


@pytest.fixture(params=["sealed", "format-7"])
def form(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def viewed(tmp_path: Path, form: str) -> Path:
    """A closed record whose notebook JupyterLab has saved, by hand: that also replaces the checkpoint."""
    directory = small(tmp_path / "outputs")
    put(directory / NOTEBOOK, payload(f"{form}.written"))
    close_as_before(directory)
    for name in (NOTEBOOK, CHECKPOINT):
        put(directory / name, payload(f"{form}.saved"))
    return directory


def test_sealed_form_follows_from_what_jupyterlab_saved() -> None:
    for notebook in (json.loads(payload("sealed.saved")), nbformat.reads(payload("sealed.saved").decode(), 4)):
        before = copy.deepcopy(notebook)
        assert notebook_files.to_bytes(notebook) == payload("sealed.written")
        assert notebook == before
    nbformat.validate(json.loads(payload("sealed.written")))


def test_viewed_record_is_intact_with_a_note(viewed: Path) -> None:
    result = verify(viewed)
    assert result.verdict == "intact"
    assert result.notes == [f"{viewed.name}/{NOTEBOOK}: saved again by a viewer; its sources and outputs are unchanged"]


EDITS: dict[str, Callable[[list[Any]], object]] = {
    "source": lambda cells: cells[2]["source"].append(" "),
    "text": lambda cells: cells[0].update(source="ok"),
    "stream": lambda cells: cells[2]["outputs"][0]["text"].append("more"),
    "table": lambda cells: cells[3]["outputs"][0]["data"].update({"text/html": "<b>40</b>"}),
    "added output": lambda cells: cells[3]["outputs"].append(cells[2]["outputs"][0]),
    "removed output": lambda cells: cells[3]["outputs"].pop(),
    "order of outputs": lambda cells: cells[2]["outputs"].reverse(),
    "added cell": lambda cells: cells.append(cells[0]),
    "removed cell": lambda cells: cells.pop(),
    "order of cells": lambda cells: cells.reverse(),
    "status": lambda cells: cells[2]["metadata"]["papermill"].update(status="failed"),
    "no cell": lambda cells: cells.append(7),
}


@pytest.mark.parametrize("edit", EDITS)
def test_edit_is_a_modification_even_beside_a_true_checkpoint(viewed: Path, form: str, edit: str) -> None:
    notebook = json.loads(payload(f"{form}.saved"))
    EDITS[edit](notebook["cells"])
    put(viewed / NOTEBOOK, json.dumps(notebook).encode())
    put(viewed / CHECKPOINT, payload(f"{form}.written"))
    assert [(fault.file.name, fault.message) for fault in verify(viewed).faults] == [(NOTEBOOK, "modified")]


def test_checkpoint_proves_a_notebook_of_any_writer(tmp_path: Path) -> None:
    directory = small(tmp_path)
    written = json.dumps(json.loads(payload("format-7.written")), indent=3).encode()
    put(directory / NOTEBOOK, written)
    close_as_before(directory)
    put(directory / NOTEBOOK, payload("format-7.saved"))
    assert verify(directory).verdict == "modified"
    put(directory / CHECKPOINT, written)
    assert verify(directory).verdict == "intact"


def test_export_and_transfer_carry_the_sealed_bytes(viewed: Path, form: str, tmp_path: Path) -> None:
    crate.export(viewed, tmp_path / "crate.zip")
    with zipfile.ZipFile(tmp_path / "crate.zip") as archive:
        archive.extractall(tmp_path / "crate")
    transfer._pack_record(viewed, packed := io.BytesIO())
    transfer._unpack_record(io.BytesIO(packed.getvalue()), tmp_path / viewed.name)
    for directory in (tmp_path / "crate" / viewed.name, tmp_path / viewed.name):
        assert (directory / NOTEBOOK).read_bytes() == payload(f"{form}.written")
        assert CHECKPOINT not in files.names(directory)
        assert verify(directory).verdict == "intact"


def test_closing_seals_and_protects_notebooks_and_leaves_checkpoints_out(tmp_path: Path) -> None:
    directory = small(tmp_path)
    for name in (NOTEBOOK, CHECKPOINT):
        put(directory / name, payload("sealed.saved"))
    closing.close(directory)
    assert (directory / NOTEBOOK).read_bytes() == payload("sealed.written")
    assert (directory / NOTEBOOK).stat().st_mode & 0o777 == 0o400
    assert CHECKPOINT not in json.loads((directory / RECORD).read_text())["files"]


def test_listed_checkpoint_is_part_of_its_record(tmp_path: Path) -> None:
    directory = small(tmp_path)
    put(directory / CHECKPOINT, b"{}")
    close_as_before(directory)
    assert CHECKPOINT in verify(directory).list_files()
    put(directory / CHECKPOINT, b"[]")
    assert verify(directory).verdict == "modified"


def test_viewed_record_is_resumed_and_gets_its_bytes_back(tmp_path: Path, form: str) -> None:
    directory = begin(tmp_path)
    run(directory, "failed")
    other = directory / "00_overview.ipynb"
    put(other, payload(f"{form}.written"))
    close_as_before(directory)
    put(other, payload(f"{form}.saved"))
    closing.resumable(directory)
    closing.reopen(directory, INPUTS)
    put(directory / "attempts/1" / CHECKPOINT, b"{}")
    assert verify(directory).verdict == "not closed"
    run(directory, "ok", outcome="changed")
    closing.close(directory)
    assert other.read_bytes() == payload(f"{form}.written")
    result = verify(directory)
    assert (result.verdict, result.notes) == ("intact", [])
