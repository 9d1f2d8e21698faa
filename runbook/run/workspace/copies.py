"""Working copies of the notebooks in a record: with the parameters of the site, and without outputs."""

import contextlib
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import nbformat
from nbformat import NotebookNode
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook, new_output

from runbook import own
from runbook.errors import ParameterError
from runbook.records import files, journal, record, viewing
from runbook.run.cells.masking import serialize
from runbook.run.cells.parameter_cells import with_values
from runbook.run.kernels.engine import has_parameters
from runbook.run.notebooks import KERNEL, needs
from runbook.run.workspace.start_page import StartPage, StatusPanel
from runbook.run.workspace.state import chapters, find_record
from runbook.site import Site

START = "start.ipynb"
"""The name of the start page."""
_TEXT = """\
Each chapter sets up or checks one part of this cluster. The chapters follow "the 2016 guide", a Chinese installation
document, and keep its section numbers. You do not need to read it.

The notebooks in this directory are working copies for one record, with the parameters of `{file}` and mode `{mode}`.
To change a chapter's mode, edit `mode` in its first cell of code, and run the chapter from the top.
The record keeps each run as a notebook of its own, so you need not save. Ctrl-C in the terminal closes the record."""
_CODE = """\
# To refresh this page, choose Run > Run All Cells.
from runbook.pages import start

start.show({file!r})"""
"""The hidden cell of the start page. JupyterLab shows the first line in its place."""


def create(
    site: Site,
    mode: str,
    notebooks: Path,
    directory: Path,
    status: Callable[[Path], StatusPanel] | None = None,
    reason: str = "",
) -> list[str]:
    """Copy the notebooks into `directory`, which is a record or its `WORKING_COPIES`, and add the start page.

    `status` asks the cluster for that page. Chapters about a role that no host has are left out; returns a note
    for each. Raises ParameterError if there is no notebook, or one cannot be read or belongs to another user.
    """
    paths = sorted(_list_notebooks(notebooks))
    if not paths:
        hint = "run `runbook init`, or give --notebooks DIRECTORY"
        raise ParameterError.of(notebooks, "", "no notebooks found", hint)
    own.refuse_foreign(notebooks, [notebooks / "operations", *paths])
    notes = []
    for path in paths:
        notebook = _read_notebook(path)
        if missing := [role for role in needs(notebook) if not site.having(role)]:
            notes.append(f"{path.name} is left out: no host has the role {missing[0]}")
            continue
        values = {"site_file": str(site.file.absolute()), "mode": str(mode)}
        if reason:
            values["reason"] = reason
        _prepare_notebook(notebook, values)
        _write_notebook(directory / path.relative_to(notebooks), notebook)
    panel = status(site.file) if status else None
    _write_notebook(directory / START, _build_start_page(site, mode, directory, panel))
    return notes


def remove_unused(notebooks: Path, directory: Path) -> None:
    """Remove the copies in which no cell was run or edited, so that the record has only notebooks that were used."""
    for path in _list_notebooks(notebooks):
        copy = directory / path.relative_to(notebooks)
        with contextlib.suppress(ParameterError):  # a damaged notebook is evidence as well
            if copy.is_file() and not _is_used(_read_notebook(copy), _read_notebook(path)):
                copy.unlink()
    operations = directory / "operations"
    if operations.is_dir() and not any(operations.iterdir()):
        operations.rmdir()


def mask_commands(directory: Path) -> None:
    """Rewrite every notebook below `directory`, with the secrets masked that were typed into its commands."""
    for path in directory.rglob("*.ipynb"):
        with contextlib.suppress(ParameterError):  # a damaged notebook stays as it is
            files.replace(path, serialize(_read_notebook(path)))


def is_unused(directory: Path) -> bool:
    """Return whether no chapter was started in a record, and it has no files but the journal and the start page."""
    if record.history_of(find_record(directory)).chapters:
        return False
    return set(viewing.list_own_files(directory)) <= {journal.NAME, START}


def _list_notebooks(directory: Path) -> Iterator[Path]:
    """Yield the notebooks of one language: those in other subdirectories are translations."""
    yield from (path for path in directory.glob("*.ipynb") if path.stem != "fleet")  # it is not about one site
    yield from directory.glob("operations/*.ipynb")


def _read_notebook(path: Path) -> NotebookNode:
    """Return the notebook in a file. Raises ParameterError if it is missing or damaged."""
    try:
        notebook: NotebookNode = nbformat.read(path, as_version=4)
    except (OSError, ValueError, nbformat.ValidationError, nbformat.reader.NotJSONError) as error:
        raise ParameterError.of(path, "", f"cannot be read: {error}", "restore the notebook, or remove it") from error
    return notebook


def _write_notebook(path: Path, notebook: NotebookNode) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    files.create(path, f"{nbformat.writes(notebook)}\n".encode())


def _prepare_notebook(notebook: NotebookNode, values: Mapping[str, Any]) -> None:
    """Clear the notebook's outputs, and set `values` in its parameters cell."""
    for cell in notebook.cells:
        if cell.cell_type == "code":
            cell.outputs, cell.execution_count = [], None
            if has_parameters(cell):
                cell.source = with_values(cell.source, values)


def _is_used(copy: NotebookNode, original: NotebookNode) -> bool:
    """Return whether any cell of a working copy was run or edited. Edits to the parameters cell do not count."""

    def texts(notebook: NotebookNode) -> list[str]:
        return [cell.source for cell in notebook.cells if not has_parameters(cell)]

    return any(cell.get("execution_count") for cell in copy.cells) or texts(copy) != texts(original)


def _build_start_page(site: Site, mode: str, directory: Path, status: StatusPanel | None) -> NotebookNode:
    """Return the start page. Its cell has a first output already, because JupyterLab runs none by itself."""
    shown = StartPage(status, chapters(directory))
    output = new_output("display_data", data={"text/html": shown._repr_html_(), "text/plain": repr(shown)})
    code = _CODE.format(file=str(site.file.absolute()))
    page: NotebookNode = new_notebook(
        cells=[
            new_markdown_cell(f"# {site.name}", id="title"),
            new_code_cell(code, id="page", outputs=[output], metadata={"jupyter": {"source_hidden": True}}),
            new_markdown_cell(_TEXT.format(file=site.file, mode=mode), id="text"),
        ],
        metadata={"kernelspec": {"name": KERNEL, "display_name": "Python 3", "language": "python"}},
    )
    return page
