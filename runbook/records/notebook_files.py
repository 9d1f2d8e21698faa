"""The sealed form of a notebook: the bytes that a record keeps and hashes.

JupyterLab saves a notebook that was only read: it notes its own kernel, and what the reader has folded. The sealed form
holds none of that, so it can be derived again from what a viewer has saved. Records depend on these exact bytes.
"""

import json
import math
import os
import stat
from collections.abc import Iterable, Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any

from runbook.records import files

BANNER_TAG = "runbook-outcome"
"""The tag of the first cell, which describes the run."""
_NOTEBOOK_METADATA = ("papermill", "runbook", "widgets")
_CELL_METADATA = ("papermill", "runbook", "execution", "format", "raw_mimetype")
_CELL_LOCKS = ("editable", "deletable")
_LANGUAGE = {
    "codemirror_mode": {"name": "ipython", "version": 3},
    "file_extension": ".py",
    "mimetype": "text/x-python",
    "name": "python",
    "nbconvert_exporter": "python",
    "pygments_lexer": "ipython3",
}
"""What ipykernel reports as `language_info`, without the version of Python."""
_TEXT_TYPES = ("text/", "application/javascript", "image/svg+xml")
"""The types of output that nbformat stores as a list of lines."""


def to_bytes(notebook: Mapping[str, Any]) -> bytes:
    """Return the sealed form of a notebook. Secrets are not masked, and `notebook` is not changed."""
    return join_cells(notebook, map(format_cell, notebook["cells"]))


def format_cell(cell: Mapping[str, Any]) -> str:
    """Return a cell's JSON without the metadata that a viewer adds, and with its streams joined, for `join_cells`."""
    sealed = _copy_as_javascript(cell)
    metadata = sealed.get("metadata", {})
    sealed["metadata"] = {name: metadata[name] for name in _CELL_METADATA if name in metadata}
    # JupyterLab's property inspector fills in the defaults of these.
    sealed["metadata"]["tags"] = metadata.get("tags", [])
    sealed["metadata"] |= {name: False for name in _CELL_LOCKS if metadata.get(name) is False}
    if not sealed.get("attachments"):
        sealed.pop("attachments", None)
    if "outputs" in sealed:
        sealed["outputs"] = _join_streams(sealed["outputs"])
    return dump_cell(sealed)


def join_cells(notebook: Mapping[str, Any], cells: Iterable[str]) -> bytes:
    """Return a notebook's bytes with these cells from `format_cell`, and metadata that no viewer changes."""
    metadata = notebook.get("metadata", {})
    sealed = _copy_as_javascript({name: metadata[name] for name in _NOTEBOOK_METADATA if name in metadata})
    kernel = metadata.get("kernelspec", {}).get("name") or "python3"
    sealed["kernelspec"] = {"display_name": kernel, "language": "python", "name": kernel}
    if kernel == "python3":
        sealed["kernelspec"]["display_name"] = "Python 3"
    sealed["language_info"] = _LANGUAGE
    return dump_notebook({**notebook, "metadata": sealed}, cells)


def make_read_only(path: Path) -> None:
    """Remove the permissions to write a file, so that a viewer without root does not save it. Raises RecordError."""
    with files.writing(path):
        mode = path.lstat().st_mode
        if stat.S_ISREG(mode):
            os.chmod(path, stat.S_IMODE(mode) & ~0o222)


def _copy_as_javascript(value: Mapping[str, Any]) -> dict[str, Any]:
    """Return a deep copy with the numbers that a browser would send back: `1.0` is `1` there, and NaN is null."""
    text = json.dumps(value, default=encode_bytes)
    copy: dict[str, Any] = json.loads(
        text, parse_float=_round_number, parse_int=_round_number, parse_constant=_round_number
    )
    return copy


def encode_bytes(value: bytes) -> str:
    """Return the bytes of a picture as JSON stores them. They are base64 already."""
    return value.decode("ascii")


def _round_number(text: str) -> float | None:
    """Parse a JSON number as JavaScript would write it back: an int if it is whole, None if it is not finite."""
    number = float(text)
    if not math.isfinite(number):
        return None
    if number.is_integer() and abs(number) < 1e21:  # from there on, JavaScript writes an exponent
        return int(Decimal(repr(number)))
    return number


def _join_streams(outputs: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the outputs with consecutive texts of one stream merged into the first, which is changed in place."""
    joined: list[dict[str, Any]] = []
    for output in outputs:
        last = joined[-1] if joined else {}
        if output["output_type"] == last.get("output_type") == "stream" and output["name"] == last["name"]:
            last["text"] = "".join(last["text"]) + "".join(output["text"])
        else:
            joined.append(output)
    return joined


def dump_cell(cell: dict[str, Any]) -> str:
    """Split the texts of `cell` into lines, and return its JSON. It is not indented, which is many times slower."""
    cell["source"] = _split_lines(cell["source"])
    bundles = list(cell.get("attachments", {}).values())
    for output in cell.get("outputs", ()):
        bundles.append(output.get("data", {}))
        if output["output_type"] == "stream":
            output["text"] = _split_lines(output["text"])
    for bundle in bundles:
        bundle |= {kind: _split_lines(text) for kind, text in bundle.items() if kind.startswith(_TEXT_TYPES)}
    return json.dumps(cell, ensure_ascii=False, sort_keys=True, separators=(",\n", ": "))


def _split_lines(text: object) -> object:
    """Return a text, or a list of texts, as a list of lines with their ends; any other value unchanged."""
    if isinstance(text, list) and all(isinstance(line, str) for line in text):
        text = "".join(text)
    if isinstance(text, str):
        return text.splitlines(keepends=True)
    return text


def dump_notebook(notebook: Mapping[str, Any], cells: Iterable[str]) -> bytes:
    """Return the JSON of a notebook, with these texts for its cells."""
    frame = json.dumps({**notebook, "cells": []}, ensure_ascii=False, sort_keys=True, indent=0)
    text = ",\n".join(cells)
    return (frame.replace('"cells": []', f'"cells": [\n{text}\n]', 1) + "\n").encode()  # the first key
