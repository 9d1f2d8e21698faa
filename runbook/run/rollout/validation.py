"""Find the problems of a working directory from its files alone: parameter files, `own/` and notebooks.

The modules of `own/` are imported. No cell is run, no secret is resolved, and no host is contacted.
"""

import ast
import importlib
import re
import warnings
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import nbformat.validator
from IPython.core.inputtransformer2 import TransformerManager

from runbook import own
from runbook.engine.step import FactStep
from runbook.errors import ParameterError, Problem
from runbook.run.cells.outline import REPAIR, read_document
from runbook.run.notebooks import ELSEWHERE, Notebook
from runbook.run.rollout import own_code
from runbook.run.workspace.layout import FILES
from runbook.site import Site
from runbook.site.errors import did_you_mean

Fault = tuple[int, str, str]
"""A line of a cell, a message and a hint."""


@dataclass(frozen=True)
class ValidatedFiles:
    """The valid sites, the notebooks that were read, and all problems in the order of files and lines."""

    sites: Sequence[Site]
    notebooks: Sequence[Path]
    problems: Sequence[Problem]


def validate_files(site_files: Sequence[Path], directory: Path) -> ValidatedFiles:
    """Validate parameter files, the notebooks in `directory`, and `own/` beside it."""
    sites, problems = [], set[Problem]()
    for file in site_files:
        try:
            sites.append(Site.load(file, standalone=True))
        except ParameterError as error:
            problems.update(error.problems)
    problems |= own_code.find_problems(sites, directory)
    # `init --upgrade` keeps outdated copies as changed-NAME, which nothing runs.
    paths = sorted(directory.rglob("*.ipynb"))
    paths = [path for path in paths if path.parent.name != ".ipynb_checkpoints" and not path.match("changed-*")]
    if not paths:
        problems.add(Problem(directory, 0, "", "no notebooks were found", ELSEWHERE))
    numbered: dict[tuple[Path, str], Path] = {}
    for path in paths:
        if not _is_shipped_copy(path, FILES / "notebooks" / path.relative_to(directory)):
            problems.update(_find_notebook_problems(path))
        number = Notebook(path).number
        if path.match("[0-9][0-9]_*") and (other := numbered.setdefault((path.parent, number), path)) != path:
            problems.add(Problem(path, 0, "", f"{other.name} has the number {number} too", "rename one of them"))
    return ValidatedFiles(sites, paths, sorted(problems))


def _is_shipped_copy(path: Path, shipped: Path) -> bool:
    """Return whether a notebook is an unchanged copy of the package's. Validating those would import all chapters."""
    try:
        return not path.samefile(shipped) and path.read_bytes() == shipped.read_bytes()  # a checkout has the originals
    except OSError:
        return False


def _find_notebook_problems(path: Path) -> list[Problem]:
    """Return the problems of a notebook's format, or else those of its cells and parameters."""
    try:
        document = read_document(path)
    except OSError as error:
        return [Problem(path, 0, "", f"not a notebook: {error}", REPAIR)]
    except ParameterError as error:
        return list(error.problems)
    # Jupyter and papermill accept cells with or without the ids of format 4.5.
    cells = [{k: v for k, v in x.items() if k != "id"} if isinstance(x, dict) else x for x in document["cells"]]
    if invalid := next(nbformat.validator.iter_validate(document | {"nbformat_minor": 4, "cells": cells}), None):
        place = "/".join(map(str, invalid.relative_path))
        return [Problem(path, 1, place, f"not a valid notebook: {invalid.message[-200:]}", REPAIR)]
    # Jupyter writes each line of a cell on a line of the file, below this key.
    lines = path.read_text("utf-8").split("\n")
    starts = [number for number, line in enumerate(lines, 1) if line.startswith('   "source": ')]
    problems: list[Problem] = []
    imported: dict[str, Any] = {}
    for position, cell in enumerate(document["cells"]):
        if cell["cell_type"] != "code":
            continue
        for line, message, hint in _find_cell_faults("".join(cell["source"]), imported):
            in_file = 0
            if len(starts) == len(document["cells"]):
                in_file = starts[position] + (line if isinstance(cell["source"], list) else 0)
            problems.append(Problem(path, in_file, f"cell {position + 1}, line {line}", message, hint))
    if not problems and path.match("[0-9][0-9]_*"):
        try:
            Notebook(path).prepare({"site_file": "", "mode": "plan"}, {})
        except ParameterError as error:
            problems += error.problems
        except SyntaxError:
            problems.append(Problem(path, 0, "", "its parameters are not plain Python", "move magics to another cell"))
    return problems


def _find_cell_faults(source: str, imported: dict[str, Any]) -> Iterator[Fault]:
    """Yield the faults of a code cell. Add what it imports from `runbook` to `imported`, by the name that it binds."""
    code = re.sub(r"\A\s*%%(time|capture)\b.*", "", source)  # the body of these magics is Python
    skipped = code[: len(code) - len(code.lstrip())].count("\n")  # IPython drops leading empty lines
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse("\n" * skipped + TransformerManager().transform_cell(code))
            compile(tree, "cell", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True)
    except (SyntaxError, ValueError) as error:
        message = f"{type(error).__name__}: {getattr(error, 'msg', error)}"
        yield getattr(error, "lineno", None) or 1, message, "correct the cell"
        return
    for node in ast.walk(tree):
        match node:
            case ast.Import(names=names):
                for alias in names:
                    yield from _find_import_faults(alias.name, [], node.lineno, imported)
            case ast.ImportFrom(module=str(module), names=names, level=0):
                yield from _find_import_faults(module, names, node.lineno, imported)
            case ast.Call(func=ast.Name(id=name)) if name in imported:
                yield from _find_step_faults(imported[name], node)


def _find_import_faults(
    name: str, aliases: Sequence[ast.alias], line: int, imported: dict[str, Any]
) -> Iterator[Fault]:
    """Import a module of `runbook` and these names from it into `imported`. Yield a fault for each that is missing."""
    if name.partition(".")[0] != "runbook":
        return
    try:
        module = importlib.import_module(name)
    except (Exception, SystemExit) as error:
        missing = error.name if isinstance(error, ModuleNotFoundError) else None
        if missing and f"{name}.".startswith(f"{missing}."):
            yield line, f"there is no module {name}", "correct the import, or add the module to git"
        elif not missing and not name.startswith(f"{own.__name__}."):
            raise
        return  # an extra is not installed, or `own_code` has reported the module
    for alias in aliases:
        if alias.name == "*":
            continue
        try:
            imported[alias.asname or alias.name] = getattr(module, alias.name)
        except ImportError as error:
            if not isinstance(error, ModuleNotFoundError):  # else an extra is not installed
                yield alias.lineno, str(error), "correct the import"
        except AttributeError:
            if not hasattr(module, "__path__") or any(_find_import_faults(f"{name}.{alias.name}", [], line, {})):
                hint = did_you_mean(alias.name, dir(module)) or "correct the import"
                yield alias.lineno, f"{name} has no {alias.name}", hint


def _find_step_faults(kind: Any, call: ast.Call) -> Iterator[Fault]:
    """Construct a built-in step whose arguments are all literal, and yield its refusal."""
    if not (isinstance(kind, type) and issubclass(kind, FactStep) and own.is_shipped(kind)):
        return
    try:
        values = [ast.literal_eval(value) for value in call.args]
        named = {keyword.arg: ast.literal_eval(keyword.value) for keyword in call.keywords}
    except ValueError, TypeError:  # known only when the notebook runs
        return
    try:
        kind(*values, **named.pop(None, {}), **{str(name): value for name, value in named.items()})
    except (ValueError, TypeError, re.error) as error:
        yield call.lineno, str(error), f"see `help({kind.__name__})`"
