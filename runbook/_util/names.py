"""Unknown parameters of notebooks."""

import difflib
from collections.abc import Iterable
from pathlib import Path

from runbook.errors import Problem

PAPERMILL_PATHS = frozenset({"PAPERMILL_INPUT_PATH", "PAPERMILL_OUTPUT_PATH"})
"""The parameters that `papermill --inject-paths` gives to any notebook."""


def unknown(given: Iterable[str], known: frozenset[str], notebook: Path) -> list[Problem]:
    """Return a problem for each name in `given` that is not among the `known` parameters of `notebook`."""
    return [
        Problem(notebook, 0, name, "the notebook has no such parameter", _suggest_name(name, known))
        for name in given
        if name not in known | PAPERMILL_PATHS
    ]


def _suggest_name(name: str, known: frozenset[str]) -> str:
    similar = difflib.get_close_matches(name, known, n=1)
    return f"did you mean {similar[0]}?" if similar else f"its parameters are {', '.join(sorted(known)) or 'none'}"
