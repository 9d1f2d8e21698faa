"""The variables of the notebook that runs in this kernel, and which of them papermill has set."""

import copy
from collections import Counter
from collections.abc import Mapping
from typing import Any

from IPython.core.getipython import get_ipython

from runbook._util.interactive import is_interactive
from runbook._util.names import PAPERMILL_PATHS
from runbook.run.cells import notebook_copy, outline
from runbook.run.cells.parameter_cells import is_injected, list_assigned, read_literals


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
    """Return the parameters as papermill was given them. A later cell may have assigned other values."""
    values = read_literals(_split_cells()[0])
    return {name: value for name, value in select_plain(values).items() if name not in PAPERMILL_PATHS}


def list_declared() -> set[str]:
    """Return the names that the notebook's own cells have assigned so far."""
    return {name for source in _split_cells()[1] for name in list_assigned(source)}


def rebind(values: Mapping[str, Any]) -> None:
    """Set those of the variables that the notebook has."""
    if shell := get_ipython():
        shell.user_ns.update({name: value for name, value in values.items() if name in shell.user_ns})


def _split_cells() -> tuple[str, list[str]]:
    """Return the source of the cell that papermill has added, if any, and those of the other cells that have run."""
    shell = get_ipython()
    cells = list(shell.history_manager.input_hist_parsed) if shell and shell.history_manager else []
    if is_interactive():  # papermill has no part in a person's run, whose edited cells may begin with its comment
        return "", cells
    candidates = Counter(source.strip() for source in cells if is_injected(source))
    if candidates and (path := notebook_copy.find_running()):  # an author may begin a cell with the same comment
        candidates -= Counter(source.strip() for source in outline.read_cells(path, "code"))
    injected = next((source for source in reversed(cells) if candidates[source.strip()]), "")
    if injected:
        cells.remove(injected)
    return injected, cells
