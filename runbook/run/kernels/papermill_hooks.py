"""Adjust papermill's command, so that it does not replay the approvals of a record."""

import sys
from pathlib import Path
from typing import Any

lazy from runbook.records import record
lazy from runbook.run.cells import notebook_copy, parameter_cells


def end_recorded_approvals() -> None:
    """Patch papermill's loader, so that a notebook from a closed record cannot reuse its parameters and approvals.

    A working copy, and a notebook of a format before 8, do not name their record. Only papermill knows their path.
    """
    reading: Any = sys.modules.get("papermill.iorw")
    load = getattr(reading, "load_notebook_node", None)
    if load is None:
        return

    def load_notebook_node(notebook_path: Any) -> Any:
        """Load a notebook, and remember its path. If it lies in a record, revoke its approvals in the loaded copy."""
        notebook = load(notebook_path)
        notebook_copy.loaded_by_papermill.set(str(Path(str(notebook_path)).absolute()))
        if isinstance(notebook_path, str | Path) and (name := record.find_enclosing(Path(notebook_path))):
            parameter_cells.end_approvals(notebook, name)
        return notebook

    reading.load_notebook_node = load_notebook_node
