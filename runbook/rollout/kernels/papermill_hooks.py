"""Adjust papermill's command: it takes the former parameter `yes`, and does not replay the approvals of a record."""

from __future__ import annotations

import logging
import sys
from pathlib import Path
from typing import Any


def accept_yes() -> None:
    """Make papermill read the YAML key `yes` as a name, and keep it from warning that the parameter is unknown.

    Both apply to every notebook that this papermill runs. No working call changes: papermill ends with a TypeError
    for a parameter whose name is a boolean.
    """
    logging.getLogger("papermill").addFilter(_is_shown)
    # papermill has imported this before it loads its engines. An import here would be circular.
    loader = getattr(sys.modules.get("papermill.iorw"), "NoDatesSafeLoader", None)
    if loader is None:
        return
    import yaml

    def construct_document(self: yaml.SafeLoader, node: yaml.Node) -> object:
        if isinstance(node, yaml.MappingNode):
            for key, _ in node.value:
                if key.value == "yes":
                    key.tag = "tag:yaml.org,2002:str"
        return yaml.SafeLoader.construct_document(self, node)

    loader.construct_document = construct_document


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
        from runbook.records import record  # papermill's start does not need these
        from runbook.rollout import notebook_copy, parameter_cells

        notebook = load(notebook_path)
        notebook_copy.loaded_by_papermill.set(str(Path(str(notebook_path)).absolute()))
        if isinstance(notebook_path, str | Path) and (name := record.find_enclosing(Path(notebook_path))):
            parameter_cells.end_approvals(notebook, name)
        return notebook

    reading.load_notebook_node = load_notebook_node


def _is_shown(entry: logging.LogRecord) -> bool:
    return entry.msg != "Passed unknown parameter: yes"
