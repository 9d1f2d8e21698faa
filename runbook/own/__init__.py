"""The modules in `own/` of the working directory: `from runbook.own.clocks import Clocks` imports `own/clocks.py`.

So a notebook finds them wherever its kernel starts: at the top, in `notebooks/`, or in the directory of a record.
"""

import importlib
import os
import pwd
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from runbook._util.paths import SAFE_VARIABLE, foreign_owner, upwards
from runbook.errors import ParameterError

VARIABLE = "RUNBOOK_OWN"
"""Environment variable that passes the directory to the Jupyter kernels that a command starts."""


def is_shipped(definition: object) -> bool:
    """Return whether a class or function comes with the runbook, and not from `own/` or a notebook."""
    return definition.__module__.startswith("runbook.") and not definition.__module__.startswith(f"{__name__}.")


def beside(notebooks: Path) -> Path:
    """Return `own/` of the working directory, given its `notebooks/` or a directory below that. It may be absent."""
    path = Path(os.path.abspath(notebooks))
    top = next((place for place in (path, *path.parents[:2]) if place.name == "notebooks"), None)
    return (top or (path.parent if path.name == "operations" else path)).parent / "own"


def use(directory: Path | None = None) -> None:
    """Import the modules from this directory from now on, as they are now.

    By default it is the one that VARIABLE names, otherwise `own/` of the working directory.
    """
    for name in [name for name in sys.modules if name.startswith(f"{__name__}.")]:
        del sys.modules[name]
    __path__[:] = [str(directory or os.environ.get(VARIABLE) or upwards("own").absolute())]
    importlib.invalidate_caches()


def refuse_foreign(directory: Path, files: Iterable[Path]) -> None:
    """Raise ParameterError if a directory of programs, or one of these files in it, belongs to another user."""
    for path in (directory, *files):
        if (owner := foreign_owner(path)) is not None:
            message = f"belongs to the user {_user_name(owner)}, whose code would run with your rights"
            trusting = f"if you trust that user, add {directory.absolute()} to {SAFE_VARIABLE}"
            hint = f"use a working directory of your own; {trusting}"
            raise ParameterError.of(path, "", message, hint)


def _user_name(user: int) -> str:
    try:
        return pwd.getpwuid(user).pw_name
    except KeyError:
        return str(user)


class _CheckedPath(list[str]):
    """The `__path__` of this package. Python walks it for each import, whoever asks, so it refuses foreign modules."""

    def __iter__(self) -> Iterator[str]:
        for directory in super().__iter__():
            refuse_foreign(Path(directory), Path(directory).rglob("*"))
            yield directory


__path__ = _CheckedPath()
use()
