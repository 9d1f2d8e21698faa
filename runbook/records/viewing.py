"""Tolerate the traces of reading a record in Jupyter: the viewer's own files, and notebooks that it saved again.

Neither is a modification. A saved notebook counts as unchanged only if bytes with the recorded hash follow from it.
"""

import copy
import hashlib
import json
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Any

from runbook._util.hashing import sha256
from runbook.errors import RecordError
from runbook.records import files, notebook_files, sealed
from runbook.records.journal import MALFORMED

_CHECKPOINTS = ".ipynb_checkpoints"
_LEFTOVER = re.compile(r"\.ipynb_checkpoints|\.virtual_documents|\.jupyter_ystore\.db|\.~.+\.ipynb|\.DS_Store")
"""The files of Jupyter: checkpoints, those of lsp and collaboration, the copy during a save. And that of macOS."""
_VIEW = ("collapsed", "scrolled", "jupyter", "editable", "slideshow", "trusted", "jp-MarkdownHeadingCollapsed")
"""The metadata that JupyterLab adds to a cell while somebody reads it."""
_KERNEL_TITLES = ("Python 3", "Python 3 (ipykernel)")
_PYTHON_VERSIONS = tuple(f"3.{minor}.{patch}" for minor in range(11, 16) for patch in range(30))
_ANY_VERSION = "PYTHON-VERSION"
_UNREADABLE = (OSError, RecordError, *MALFORMED)


def list_own_files(directory: Path, listed: Collection[str] = ()) -> list[str]:
    """Return `files.names` of a record without what a viewer has left there, unless that is `listed`."""
    return [name for name in files.names(directory) if name in listed or not _is_leftover(name)]


def _is_leftover(name: str) -> bool:
    return any(_LEFTOVER.fullmatch(part) for part in name.split("/"))


def recover_notebook(path: Path, digest: str) -> bytes | None:
    """Return the original bytes, with this SHA-256, of a notebook that Jupyter saved again; None if it was edited."""
    if path.suffix != ".ipynb":
        return None
    with suppress(*_UNREADABLE):  # the caller reports the file as modified
        notebook = json.loads(files.read(path))
        derived = notebook_files.to_bytes(notebook)
        if sha256(derived) == digest:
            return derived
        notebook["metadata"].setdefault("kernelspec", {})["name"] = "python3"  # the viewer may have another name for it
        derived = notebook_files.to_bytes(notebook)
        if sha256(derived) == digest:
            return derived
        return _recover_from_checkpoint(path, derived, digest) or _recover_unsealed(notebook, digest)
    return None


def seal_notebooks(directory: Path, earlier: Collection[Path]) -> None:
    """Rewrite the notebooks of a record in the sealed form, and store their bytes where no viewer writes.

    Those in `earlier` have their hash already, and keep their form. Raises RecordError if a file cannot be written.
    """
    for path in _list_notebooks(directory):
        try:
            content = files.read(path)
        except _UNREADABLE:
            continue
        final = content
        if path not in earlier:
            with suppress(*MALFORMED):  # a damaged notebook is evidence as it is
                final = notebook_files.to_bytes(json.loads(content))
        if final != content:
            files.replace(path, final)
        sealed.store(directory, final)


def protect_notebooks(directory: Path) -> None:
    """Make the notebooks of a record, and their sealed bytes, read-only. Raises RecordError."""
    for path in (*_list_notebooks(directory), *(directory / sealed.DIRECTORY).glob("*.json")):
        notebook_files.make_read_only(path)


def _list_notebooks(directory: Path) -> list[Path]:
    return [directory / name for name in list_own_files(directory) if name.endswith(".ipynb")]


# notebooks of records up to format 7, which were hashed as their writer had left them


def _recover_from_checkpoint(path: Path, derived: bytes, digest: str) -> bytes | None:
    """Return the copy that JupyterLab made when it opened a notebook, if it has this hash and this sealed form."""
    with suppress(*_UNREADABLE):
        content = files.read(path.parent / _CHECKPOINTS / f"{path.stem}-checkpoint.ipynb")
        if sha256(content) == digest and notebook_files.to_bytes(json.loads(content)) == derived:
            return content
    return None


def _recover_unsealed(notebook: dict[str, Any], digest: str) -> bytes | None:
    """Return the bytes with this hash that differ from a saved notebook only in what JupyterLab changes, or None."""
    for template in _list_templates(notebook):
        head, _, tail = template.rpartition(_ANY_VERSION.encode())
        begun = hashlib.sha256(head)  # nearly all of the file
        for version in _PYTHON_VERSIONS:
            rest = version.encode() + tail
            hashed = begun.copy()
            hashed.update(rest)
            if hashed.hexdigest() == digest:
                return head + rest
    return None


def _list_templates(saved: dict[str, Any]) -> Iterator[bytes]:
    """Yield each content that a saved notebook may have had, with `_ANY_VERSION` for the version of Python."""
    for notebook, title in product((_undo_viewing(saved), saved), _KERNEL_TITLES):
        metadata = notebook["metadata"]
        metadata["kernelspec"]["display_name"] = title
        metadata["language_info"]["version"] = _ANY_VERSION
        yield notebook_files.dump_notebook(notebook, map(notebook_files.dump_cell, notebook["cells"]))
        yield f"{json.dumps(notebook, ensure_ascii=False, sort_keys=True, indent=1)}\n".encode()  # as nbformat writes


def _undo_viewing(saved: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy without `_VIEW`, and with papermill's durations as floats: a browser writes `2` for `2.0`."""
    notebook = copy.deepcopy(dict(saved))
    for cell in notebook["cells"]:
        cell["metadata"] = {name: value for name, value in cell["metadata"].items() if name not in _VIEW}
    for part in (notebook, *notebook["cells"]):
        papermill = part["metadata"].get("papermill", {})
        if type(papermill.get("duration")) is int:
            papermill["duration"] = float(papermill["duration"])
    return notebook
