"""The sections that a notebook calls, in the order of its cells.

No cell is run. The cells are parsed, and only the module of the chapter that they open is imported.
"""

import ast
import contextlib
import inspect
import json
import os
import pkgutil
import sys
from annotationlib import Format
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

lazy from IPython.core.inputtransformer2 import TransformerManager

from runbook._util.paths import may_import_from_here
from runbook.errors import ParameterError, RunbookError
from runbook.run.cells.parameter_cells import INJECTED

ATTRIBUTE = "section_number"
"""The attribute in which `@section` keeps the number of a method, or the function that returns it."""

REPAIR = "resolve any merge conflict, or restore the file from git"
"""The hint for a damaged notebook."""

Methods = Mapping[str, Callable[[ast.Call], str | None]]
"""For each section of a chapter, by the name of its method, a function that returns the number of a call."""


def sections_of(notebook: Path) -> tuple[str, ...]:
    """Return the numbers of the sections that a notebook's cells call, in order. Imports its chapter's class.

    Calls inside functions are left out, and so are those of a chapter that cannot be imported.
    """
    imported: dict[str, str] = {}  # dotted names, by the name that the notebook binds
    known: dict[str, Methods] = {}  # the classes that the notebook defines, and the chapters that it opens

    def find_sections(node: ast.expr) -> Methods:
        name, dot, rest = ast.unparse(node).partition(".")
        return known.get(name) or (_import_sections(f"{imported[name]}{dot}{rest}") if name in imported else {})

    numbers: list[str | None] = []
    for node in _walk_code_cells(notebook):
        match node:
            case ast.Import(names=names):
                for alias in names:
                    package = alias.name.partition(".")[0]
                    imported[alias.asname or package] = alias.name if alias.asname else package
            case ast.ImportFrom(module=str(module), names=names):
                imported |= {alias.asname or alias.name: f"{module}.{alias.name}" for alias in names}
            case ast.ClassDef(name=name, bases=bases):
                inherited = {key: number for base in reversed(bases) for key, number in find_sections(base).items()}
                known[name] = inherited | _find_declared_sections(node)
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Call(func=ast.Attribute(value=kind, attr="open"))):
                known[name] = find_sections(kind)
            case ast.Call(func=ast.Attribute(value=ast.Name(id=name), attr=method), args=arguments) if name in known:
                if method in known[name]:
                    numbers.append(known[name][method](node))
                elif method == "section" and arguments and isinstance(arguments[0], ast.Constant):
                    numbers.append(str(arguments[0].value))
    return tuple(filter(None, numbers))


def imports_of(notebook: Path) -> list[tuple[str, str, str]]:
    """Return the module, name and alias of each `from … import` in the cells of a notebook."""
    statements = (node for node in _walk_code_cells(notebook) if isinstance(node, ast.ImportFrom))
    return [(node.module or "", alias.name, alias.asname or alias.name) for node in statements for alias in node.names]


def read_document(notebook: Path) -> dict[str, Any]:
    """Return the JSON of a notebook. Raises OSError, and ParameterError if the file is no notebook."""
    try:
        document = json.loads(notebook.read_text("utf-8"))
    except ValueError as error:
        line = getattr(error, "lineno", 0)
        raise ParameterError.of(notebook, "", f"not a notebook: {error}", REPAIR, line=line) from None
    if not isinstance(document, dict) or document.get("nbformat") != 4:
        raise ParameterError.of(notebook, "", "not a notebook of format 4", "save it in JupyterLab", line=1)
    if type(document.get("nbformat_minor")) is not int or not isinstance(document.get("cells"), list):
        raise ParameterError.of(notebook, "", "not a notebook: it lacks `nbformat_minor` or `cells`", REPAIR, line=1)
    return document


def read_cells(notebook: Path, kind: str, tag: str = "") -> list[str]:
    """Return the source of each `code` or `markdown` cell, or of those with a tag. That of papermill is left out."""
    cells = (cell for cell in read_document(notebook)["cells"] if cell["cell_type"] == kind)
    tagged = (("".join(cell["source"]), cell.get("metadata", {}).get("tags", ())) for cell in cells)
    return [source for source, tags in tagged if INJECTED not in tags and (not tag or tag in tags)]


def _walk_code_cells(notebook: Path) -> Iterator[ast.AST]:
    """Yield the AST nodes of the code cells in order of evaluation, without the bodies of functions and classes."""

    def walk(node: ast.AST) -> Iterator[ast.AST]:
        if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda | ast.ClassDef):
            for child in ast.iter_child_nodes(node):
                yield from walk(child)
        yield node

    for source in read_cells(notebook, "code"):
        body = source.partition("\n")[2] if source.startswith("%%") else source  # that of %%time is Python
        with contextlib.suppress(SyntaxError):  # such a cell calls nothing
            yield from walk(ast.parse(TransformerManager().transform_cell(body)))


def _find_declared_sections(kind: ast.ClassDef) -> dict[str, Callable[[ast.Call], str | None]]:
    """Return a numbering function for each `@section` method of a class that the notebook defines."""

    def constant(number: str) -> Callable[[ast.Call], str]:
        return lambda _: number

    sections: dict[str, Callable[[ast.Call], str | None]] = {}
    for method in (node for node in kind.body if isinstance(node, ast.FunctionDef)):
        for decorator in method.decorator_list:
            match decorator:
                case ast.Call(func=ast.Name(id="section"), args=[ast.Constant(value=str(number)), *_]):
                    sections[method.name] = constant(number)
    return sections


def _import_sections(name: str) -> Methods:
    """Import the class with this dotted name as a kernel would. Return its sections; {} if the import fails."""
    path = list(sys.path)
    sys.path += filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    if may_import_from_here():
        sys.path.append(os.getcwd())
    try:
        kind = pkgutil.resolve_name(name)
    except ImportError, AttributeError, ValueError:
        return {}
    finally:
        sys.path[:] = path
    members = inspect.getmembers(kind, lambda member: inspect.isfunction(member) and hasattr(member, ATTRIBUTE))
    return {key: _build_numbering(method) for key, method in members}


def _build_numbering(method: Callable[..., Any]) -> Callable[[ast.Call], str | None]:
    """Return a function that maps a call of `method` to its section number. A non-literal argument counts as text."""

    def value(node: ast.expr) -> object:
        try:
            return ast.literal_eval(node)
        except ValueError:
            return ast.unparse(node)

    def number_of(call: ast.Call) -> str | None:
        """Return the section number of a call; None if it cannot be computed before the notebook runs."""
        number = getattr(method, ATTRIBUTE)
        if isinstance(number, str):
            return number
        try:
            keywords = {keyword.arg: value(keyword.value) for keyword in call.keywords if keyword.arg}
            bound = inspect.signature(method, annotation_format=Format.FORWARDREF).bind(
                None, *map(value, call.args), **keywords
            )
            bound.apply_defaults()
            return str(number(**dict(list(bound.arguments.items())[1:])))
        except RunbookError, OSError, LookupError, TypeError, ValueError:  # known only when the notebook runs
            return None

    return number_of
