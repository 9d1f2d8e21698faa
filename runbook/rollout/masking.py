"""The content of notebook files, with secrets masked."""

from __future__ import annotations

import contextlib
import copy
import re
from collections.abc import Iterator

import nbformat
from nbformat import NotebookNode

from runbook.errors import SecretError
from runbook.secrets import SecretReference, redact_data, references
from runbook.site import Site


def register_secrets(site: Site) -> None:
    """Resolve all secrets of the site, so that this process masks also those that it does not use."""
    for reference in secret_references(site):
        with contextlib.suppress(SecretError):  # no cell can resolve it either
            reference.resolve()


def secret_references(site: Site) -> Iterator[SecretReference]:
    """Yield all references to secrets in the parameters."""
    yield from references(site.model_dump())
    for text in _texts(site.own):  # their models are not imported, so any text may be a reference
        with contextlib.suppress(SecretError):
            yield SecretReference(text).within(site.file.parent)


def _texts(data: object) -> Iterator[str]:
    if isinstance(data, str):
        yield data
    elif isinstance(data, dict | list):
        for item in data.values() if isinstance(data, dict) else data:
            yield from _texts(item)


def serialize(nb: NotebookNode) -> bytes:
    """Return the notebook as the content of an `.ipynb` file, with secrets in outputs masked. `nb` is not changed."""
    masked = copy.copy(nb)
    masked.cells = [copy.copy(cell) for cell in nb.cells]
    for cell in masked.cells:
        redact_outputs(cell)
    text: str = nbformat.v4.writes(masked)  # nbformat.writes would validate all cells again after each cell
    unindented = re.sub(r"\n +", "\n", text)  # a string of JSON has no line break, so this changes no content
    return f"{unindented}\n".encode()


def redact_outputs(cell: NotebookNode) -> None:
    """Mask secrets in the outputs of a cell."""
    if "outputs" in cell:
        cell.outputs = nbformat.from_dict(redact_data(cell.outputs))
