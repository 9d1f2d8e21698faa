"""`pip install -e '.[lab]'` once installed the lab, which is now a distribution of its own in rehearsal/."""

from __future__ import annotations

import sys
from importlib.metadata import EntryPoint, EntryPoints
from importlib.util import find_spec
from pathlib import Path

SOURCE = Path(__file__).parents[2] / "rehearsal" / "src"


def with_lab(plugins: EntryPoints) -> EntryPoints:
    """Return the commands of other distributions, and the lab of this checkout if only its extra is installed."""
    if "lab" in plugins.names or not (SOURCE / "rehearsal").is_dir() or find_spec("yaml") is None:
        return plugins
    if str(SOURCE) not in sys.path:
        sys.path.append(str(SOURCE))
    return EntryPoints((*plugins, EntryPoint("lab", "rehearsal.cli:lab", "runbook.commands")))
