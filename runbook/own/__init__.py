"""The modules in `own/` of the working directory: `from runbook.own.clocks import Clocks` imports `own/clocks.py`.

So a notebook finds them wherever its kernel starts: at the top, in `notebooks/`, or in the directory of a record.
"""

from __future__ import annotations

import importlib
import os
import sys
from pathlib import Path

from runbook.paths import upwards

VARIABLE = "RUNBOOK_OWN"
"""Environment variable that passes the directory to the Jupyter kernels that a command starts."""


def beside(notebooks: Path) -> Path:
    """Return `own/` of the working directory, given its `notebooks/` or a directory below that. It may be absent."""
    path = Path(os.path.abspath(notebooks))
    top = next((place for place in (path, *path.parents[:2]) if place.name == "notebooks"), None)
    return (top or (path.parent if path.name == "operations" else path)).parent / "own"


def use(directory: Path | None = None) -> None:
    """Import the modules from this directory from now on, as they are now.

    By default it is the one that VARIABLE names, otherwise `own/` here or in a parent directory.
    """
    for name in [name for name in sys.modules if name.startswith(f"{__name__}.")]:
        del sys.modules[name]
    __path__[:] = [str(directory or os.environ.get(VARIABLE) or upwards("own").absolute())]
    importlib.invalidate_caches()


use()
