"""Reading a record in JupyterLab does not modify it; editing does. The saved notebooks are from a real JupyterLab."""

import copy
import io
import json
import shutil
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import nbformat
import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.errors import RecordError
from runbook.fleet import transfer
from runbook.records import attempts, closing, crate, files, notebook_files, viewing
from runbook.records.record import RECORD
from runbook.records.verification import verify
from tests.support.samples.attempts import INPUTS, NOTEBOOK, run
from tests.support.samples.records import begin, small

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


@pytest.fixture
def resumed(tmp_path: Path) -> Path:
    """A record with the notebook of each of its two attempts."""
    directory = begin(tmp_path)
    run(directory, "failed")
    put(directory / NOTEBOOK, payload("sealed.saved"))
    closing.close(directory)
    closing.reopen(directory, INPUTS)
    attempts.move(directory, NOTEBOOK, 1)
    run(directory, "ok", outcome="changed")
    put(directory / NOTEBOOK, payload("format-7.saved"))
    closing.close(directory)
    return directory


def read_files(directory: Path) -> dict[str, bytes]:
    return {name: (directory / name).read_bytes() for name in files.names(directory)}


@pytest.mark.parametrize("name", [NOTEBOOK, f"attempts/1/{NOTEBOOK}"])
@pytest.mark.parametrize("is_removed", [False, True])
def test_overwritten_notebook_is_reported_and_made_again(resumed: Path, name: str, is_removed: bool) -> None:
    before = read_files(resumed)
    put(resumed / name, nbformat.writes(nbformat.v4.new_notebook()).encode())
    if is_removed:
        (resumed / name).unlink()
    verified = CliRunner().invoke(main, ["record", "verify", str(resumed)])
    assert verified.exit_code == 1
    assert f"its sealed bytes are intact; run: runbook record restore-notebooks {resumed}" in verified.output
    restored = CliRunner().invoke(main, ["record", "restore-notebooks", str(resumed)])
    assert restored.output == f"{resumed / name}: restored\n"
    assert read_files(resumed) == before
    assert (resumed / name).stat().st_mode & 0o222 == 0
    assert verify(resumed).verdict == "intact"


@pytest.mark.parametrize("pattern", ["sealed/*", "report.html"])
def test_nothing_is_restored_in_a_record_with_another_modification(resumed: Path, pattern: str) -> None:
    for path in (resumed / NOTEBOOK, *resumed.glob(pattern)):
        put(path, b"{}")
    before = read_files(resumed)
    with pytest.raises(RecordError, match="no sealed copy can restore this"):
        closing.restore_notebooks(resumed)
    assert read_files(resumed) == before


def test_removed_sealed_bytes_are_a_modification(resumed: Path) -> None:
    shutil.rmtree(resumed / "sealed")
    assert {fault.message for fault in verify(resumed).faults} == {"removed"}
