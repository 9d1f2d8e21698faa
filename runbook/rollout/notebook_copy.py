"""Copy the notebook of a chapter that is run by hand into the chapter's record."""

from __future__ import annotations

import os
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from runbook._util.interactive import is_kernel
from runbook.errors import RecordError
from runbook.events import Note
from runbook.records import files
from runbook.records.journal import MALFORMED

SESSION = "JPY_SESSION_NAME"
"""Environment variable of a Jupyter kernel with the path of its notebook (jupyter_server, `get_kernel_env`)."""


def keep(directory: Path, chapter: str, note: Callable[[str], None], path: Path | None = None) -> None:
    """Copy the notebook that runs in this Jupyter kernel to a record, with secrets masked.

    Jupyter writes a notebook to its file from time to time, so that the copy may lack the last outputs: a note states
    when the file was written, or why there is no copy. Does nothing in a process that is not a Jupyter kernel.
    `path` is the result of an earlier `find`.
    """
    if not is_kernel():
        return
    path = path or find()
    if path is None:
        note("the record has no notebook: its file could not be found")
        return
    prefix = f"{chapter.zfill(2)}_"
    target = directory / (path.name if path.name.startswith(prefix) or path.stem == chapter else f"{prefix}{path.name}")
    try:
        saved = datetime.fromtimestamp(path.stat().st_mtime, UTC)
        files.replace(target, _masked(path))
    except (OSError, RecordError, *MALFORMED) as error:
        note(f"the record has no notebook: {path} cannot be copied: {error}")
        return
    note(Note.detail(f"{target.name} is a copy of the notebook as saved at {saved:%H:%M:%S} UTC"))


def find() -> Path | None:
    """Return the file of the notebook that runs in this Jupyter kernel, or None if it is unknown."""
    names = [os.environ.get(SESSION, ""), *reversed(_arguments_of_papermill())]
    paths = (Path(name).absolute() for name in names if name.endswith(".ipynb"))
    return next((path for path in paths if path.is_file()), None)


def _arguments_of_papermill() -> list[str]:
    """Return the arguments of the process that started this kernel, if it is `papermill INPUT OUTPUT`; else none.

    papermill passes no path to the kernel. Its output file is the last notebook among its arguments.
    """
    process = Path(f"/proc/{os.getppid()}")
    try:
        arguments = process.joinpath("cmdline").read_bytes().decode(errors="replace").split("\0")
        here = process.joinpath("cwd").readlink()
    except OSError:  # not Linux, or the process ended
        return []
    if not any(Path(argument).name == "papermill" for argument in arguments[:3]):
        return []
    return [str(here / argument) for argument in arguments if argument.endswith(".ipynb")]


def _masked(path: Path) -> bytes:
    import nbformat  # a starting kernel does not need it

    from runbook.rollout.masking import serialize

    return serialize(nbformat.reads(files.read(path).decode(), as_version=4))
