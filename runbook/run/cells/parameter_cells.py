"""The cells that set a notebook's parameters: its own with the defaults, and the one that papermill injects."""

import ast
import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

lazy from nbformat.v4 import new_code_cell

DEFAULTS, INJECTED = "parameters", "injected-parameters"
"""The tags of the two cells. papermill replaces the second whenever it is given parameters."""
RECORD = "_runbook_record"
"""The variable that ties the parameters, and so the approvals, of a record's notebook to that record."""
HARMLESS = {
    "mode": "plan",
    "plan": "",
    "approve": "",
    "approve_all": False,
    "yes": False,
    "active_checks": False,
    "reason": "",
}
"""The defaults in a record's notebook, which apply if papermill runs it again. Older records have `yes`."""
COMMON = frozenset({"site_file", *HARMLESS})
"""The parameters that mean the same in every notebook."""


def select_own(parameters: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters that are not `COMMON`, as a journal stores them."""
    own = {name: value for name, value in parameters.items() if name not in COMMON}
    return dict(json.loads(json.dumps(own, default=str, skipkeys=True)))


def is_injected(source: str) -> bool:
    """Return whether papermill has written a cell. A kernel gets no tags."""
    return source.startswith("# Parameters\n")


def end_approvals(notebook: Any, record: str) -> None:
    """Edit the notebook of a closed record in place: set harmless defaults, and bind its injected values to it."""
    tags = [cell.metadata.get("tags", ()) for cell in notebook.cells]
    for cell in notebook.cells:
        if DEFAULTS in cell.metadata.get("tags", ()):
            cell.source = with_values(cell.source, HARMLESS)
    if not any(INJECTED in names for names in tags):
        position = next((index + 1 for index, names in enumerate(tags) if DEFAULTS in names), 0)
        notebook.cells.insert(position, new_code_cell("", metadata={"tags": [INJECTED], "papermill": {}}))
    bind_to_record(notebook, record)


def bind_to_record(notebook: Mapping[str, Any], record: str) -> None:
    """Add to the injected cell of a notebook that its parameters are valid only in the record of this name."""
    for cell in notebook["cells"]:
        if INJECTED in cell["metadata"].get("tags", ()):
            binding = f"{RECORD} = {record!r}  # these values are valid in this record only"
            cell["source"] = f"{cell['source'].rstrip()}\n{binding}".lstrip()


def assignments(statements: Iterable[ast.stmt]) -> list[tuple[str, ast.expr]]:
    """Return the name and the value of each `name = value` and `name: type = value` among these statements."""
    assigned = []
    for statement in statements:
        match statement:
            case ast.Assign(targets=[ast.Name(id=name), *_], value=value):
                assigned.append((name, value))
            case ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value):
                assigned.append((name, value))
    return assigned


def read_literals(source: str) -> dict[str, Any]:
    """Return the values that a cell assigns, without those that it computes when it runs."""
    values = {}
    with suppress(SyntaxError):
        for name, value in assignments(ast.parse(source).body):
            with suppress(ValueError):
                values[name] = ast.literal_eval(value)
    return values


def list_assigned(source: str) -> set[str]:
    """Return the names that a cell assigns anywhere; none if it is no valid Python."""
    try:
        nodes = ast.walk(ast.parse(source))
    except SyntaxError, ValueError:
        return set()
    return {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}


def list_constants(source: str) -> set[str]:
    """Return the names that a cell assigns, if it does nothing else and calls nothing; otherwise an empty set."""
    try:
        tree = ast.parse(source)
    except SyntaxError, ValueError:
        return set()
    assigned = assignments(tree.body)
    if len(assigned) < len(tree.body) or any(isinstance(node, ast.Call) for node in ast.walk(tree)):
        return set()
    return {name for name, _ in assigned}


def with_values(source: str, values: Mapping[str, Any]) -> str:
    """Return the source of a parameters cell with its assignments updated from `values`. No names are added.

    Comments and other lines stay as they are.
    """
    text = source.encode()
    starts = [0]
    for line in text.splitlines(keepends=True):
        starts.append(starts[-1] + len(line))
    assigned = assignments(ast.parse(source).body)
    for name, value in reversed(assigned):  # from the end, so that earlier positions stay valid
        if name in values:
            assert value.end_lineno is not None
            assert value.end_col_offset is not None
            begin = starts[value.lineno - 1] + value.col_offset
            end = starts[value.end_lineno - 1] + value.end_col_offset
            text = text[:begin] + repr(values[name]).encode() + text[end:]
    return text.decode()
