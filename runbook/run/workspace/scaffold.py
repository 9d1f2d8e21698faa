"""`runbook new`: the module and the notebook of a user's own chapter or operation, as a start that works."""

from __future__ import annotations

import keyword
import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

import jinja2
import nbformat
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

import runbook
from runbook import own
from runbook.errors import COMMAND_LINE, ParameterError, RunbookError
from runbook.run.notebooks import KERNEL, notebooks_in
from runbook.site import GATES
from runbook.site.values import shortened

TEMPLATES = Path(__file__).parent / "templates"
NUMBERS = range(20, 100)
"""The numbers of own chapters. Lower ones are left to later versions of the runbook."""
_PARAMETERS = """\
site_file: str = "parameters/lab.yml"  # The parameter file of the cluster.
mode: str = "plan"  # plan shows the changes, apply makes them, and verify reports drift.
approve_all: bool = False  # Approve every gate without asking.
reason: str = ""  # Why you run this, for the record. It approves nothing."""
_OPTIONS = "mode=mode, approve_all=approve_all, reason=reason"


def chapter(notebooks: Path, name: str) -> tuple[Path, Path]:
    """Write a chapter that runs after all others. Return the paths of its module and its notebook.

    Raises, before anything is written, ParameterError for a name that is invalid or taken.
    """
    names = _derive_names(notebooks, name)
    number = max([NUMBERS[0], *(int(notebook.number) + 1 for notebook in notebooks_in(notebooks))])
    if number not in NUMBERS:
        hint = (
            f"in {notebooks}, rename {NUMBERS[-1]}_*.ipynb to a free lower number, and change the number in its module"
        )
        raise _build_name_error(
            f"a new chapter needs a higher number than all others, and {NUMBERS[-1]} is taken", hint
        )
    cells = (
        _PARAMETERS,
        f"from {own.__name__}.{name} import {names['kind']}\n\n"
        f"chapter = {names['kind']}.open(site_file, {_OPTIONS})\nchapter",
        "chapter.write()",
        "chapter.readable()",
        "chapter.finish()",
    )
    heading = f"# {number} · {names['title']}\n\nState what this chapter does, and why."
    path = notebooks / f"{number}_{name}.ipynb"
    return _write_module_and_notebook(notebooks, "chapter", {**names, "number": str(number)}, path, heading, cells)


def operation(notebooks: Path, name: str) -> tuple[Path, Path]:
    """Write an operation. Return the paths of its module and its notebook. Raises as `chapter` does."""
    names = _derive_names(notebooks, name)
    cells = (
        f'{_PARAMETERS}\nhosts: str = ""  # The hosts that get the note.\nnote: str = "hello"  # The text to leave.',
        f"from {own.__name__}.{name} import {names['kind']}\n\n"
        f"operation = {names['kind']}.open(site_file, {_OPTIONS}, hosts=hosts, note=note)\noperation",
        "operation.write()",
        "operation.finish()",
    )
    heading = f"# {names['title']}\n\nState what this operation does, and how to undo it."
    return _write_module_and_notebook(
        notebooks, "operation", names, notebooks / "operations" / f"{name}.ipynb", heading, cells
    )


def _derive_names(notebooks: Path, name: str) -> dict[str, str]:
    """Validate `name`, and return the names of module, class, title and gate. Raises ParameterError."""
    if not notebooks.is_dir():
        raise ParameterError.of(notebooks, "", "no such directory", "run `runbook init`, or give --notebooks DIRECTORY")
    if not re.fullmatch(r"(?=.{1,40}\Z)[a-z][a-z0-9]*(_[a-z0-9]+)*", name) or keyword.iskeyword(name):
        hint = "use up to 40 of a-z and 0-9, with _ between words, for instance restart_kafka"
        raise _build_name_error(f"{shortened(ascii(name))} is not the name of a Python module", hint)
    kind, gate = name.title().replace("_", ""), name.replace("_", "-")
    if _is_taken(kind) or keyword.iskeyword(kind) or {gate, f"change-{gate}"}.intersection(GATES):
        raise _build_name_error(
            f"the name {name} would clash with a built-in class or gate of the runbook", "choose another name"
        )
    return {"name": name, "kind": kind, "title": name.replace("_", " ").capitalize(), "gate": gate}


def _is_taken(kind: str) -> bool:
    """Return whether the runbook has a class of this name. That of a fact, such as `Disk`, is free for a chapter."""
    if kind in ("FileText", "HostFacts"):  # the template imports these
        return True
    return kind in runbook.__all__ and not getattr(runbook, kind).__module__.startswith("runbook.hosts.facts.")


def _write_module_and_notebook(
    notebooks: Path, template: str, names: Mapping[str, str], path: Path, heading: str, cells: Sequence[str]
) -> tuple[Path, Path]:
    """Write the module from `template`, and the notebook at `path`. Return both paths; refuse if one exists."""
    module = own.beside(notebooks) / f"{names['name']}.py"
    if taken := next((file for file in (module, path) if file.exists()), None):
        raise _build_name_error(f"{taken} exists", "choose another name")
    source = jinja2.Template(
        (TEMPLATES / f"{template}.py.j2").read_text("utf-8"),
        undefined=jinja2.StrictUndefined,
        keep_trailing_newline=True,
    ).render(names, notebook=Path(os.path.abspath(path)).relative_to(module.parents[1]).as_posix())
    parameters = new_code_cell(cells[0], metadata={"tags": ["parameters"]})
    notebook = new_notebook(
        cells=[new_markdown_cell(heading), parameters, *map(new_code_cell, cells[1:])],
        metadata={"kernelspec": {"name": KERNEL, "display_name": "Python 3", "language": "python"}},
    )
    try:
        for file, text in ((module, source), (path, f"{nbformat.writes(notebook)}\n")):
            file.parent.mkdir(exist_ok=True)
            file.write_text(text, encoding="utf-8")
    except OSError as error:
        if module.is_file():
            module.unlink()
        raise RunbookError(
            f"{file}: cannot be written: {error.strerror}", f"check the permissions and the free space of {file.parent}"
        ) from error
    return module, path


def _build_name_error(message: str, hint: str) -> ParameterError:
    return ParameterError.of(COMMAND_LINE, "NAME", message, hint)
