"""The variables of the notebook that runs in this kernel, and which of them papermill has set."""

from __future__ import annotations

import copy
from collections.abc import Mapping
from typing import Any

from IPython.core.getipython import get_ipython

from runbook._util.names import PAPERMILL_PATHS
from runbook.run.cells import notebook_copy, outline
from runbook.run.cells.parameter_cells import is_injected, list_assigned


def read_all() -> dict[str, Any]:
    """Return the variables by their names, without IPython's own; none outside a kernel."""
    shell = get_ipython()
    if shell is None:
        return {}
    return {name: value for name, value in shell.user_ns.items() if name not in shell.user_ns_hidden}


def select_plain(variables: Mapping[str, Any]) -> dict[str, Any]:
    """Return copies of the public variables whose values a parameter could have."""
    return {
        name: copy.copy(value)
        for name, value in variables.items()
        if isinstance(value, str | int | float | list | dict | tuple | None) and not name.startswith("_")
    }


def read_injected() -> dict[str, Any]:
    """Return the parameters that papermill was given."""
    names = list_assigned(_find_injected_cell()) - PAPERMILL_PATHS
    return {name: value for name, value in select_plain(read_all()).items() if name in names}


def list_declared() -> set[str]:
    """Return the names that the notebook's own cells have assigned so far."""
    cells = _list_cells()
    if injected := _find_injected_cell():
        cells.remove(injected)
    return {name for source in cells for name in list_assigned(source)}


def rebind(values: Mapping[str, Any]) -> dict[str, Any]:
    """Set those of the variables that the notebook has, and return them."""
    shell = get_ipython()
    assert shell is not None
    present = {name: value for name, value in values.items() if name in shell.user_ns}
    shell.user_ns.update(present)
    return present


def _list_cells() -> list[str]:
    shell = get_ipython()
    return list(shell.history_manager.input_hist_parsed) if shell and shell.history_manager else []


def _find_injected_cell() -> str:
    """Return the source of the cell that papermill has added; empty if there is none."""
    source = next(filter(is_injected, reversed(_list_cells())), "")
    path = notebook_copy.find_running()
    if source and path and source.strip() in map(str.strip, outline.read_cells(path, "code")):
        return ""  # the author has begun a cell with the same comment
    return source
