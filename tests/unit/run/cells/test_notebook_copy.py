"""The copy of a saved notebook, which programs of earlier releases may ask for, and the masking of notebooks."""

import json
from pathlib import Path

import nbformat
import pytest
from nbformat.v4 import new_code_cell, new_notebook, new_output

from runbook import secrets
from runbook.records import notebook_files
from runbook.run.cells import notebook_copy
from runbook.run.cells.masking import NotebookSerializer


@pytest.fixture
def notebook(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A notebook that printed a secret."""
    monkeypatch.delenv(notebook_copy.SESSION, raising=False)
    monkeypatch.setenv("PRINTED", "a-printed-secret")
    secrets.SecretReference("env:PRINTED").resolve()
    path = tmp_path / "01_zookeeper.ipynb"
    output = new_output("stream", text="it is a-printed-secret")
    nbformat.write(new_notebook(cells=[new_code_cell("1", outputs=[output])]), path)
    return path


def test_serializer_follows_every_change_of_a_running_notebook(notebook: Path) -> None:
    nb, serializer = nbformat.read(notebook, as_version=4), NotebookSerializer()
    nb.metadata["runbook"] = {"cells": []}
    nb.cells.append(new_code_cell('[\n  "cells": []\n]'))
    serializer.serialize(nb)
    nb.cells[0].outputs[0].text += "\n  and again a-printed-secret"  # as `update_display` changes an earlier cell
    nb.cells[1].metadata["tags"] = ["later"]
    content = serializer.serialize(nb).decode()
    assert "a-printed-secret" in nb.cells[0].outputs[0].text
    expected = notebook_files.to_bytes(nb).decode().replace("a-printed-secret", "***")
    assert content == expected
    assert len(json.loads(content)["cells"]) == 2
