"""Chapter 0: the planned cluster and the state of its hosts.

Begin with `chapter`. The command `runbook status` begins in `status`.

chapter      the methods of the notebook
preflight    whether files and hosts are ready; `host_report` asks the hosts, `checks` evaluates their answers
leftovers    what a manual installation left on the hosts
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from runbook.overview.chapter import Overview

__all__ = ["Overview"]


def __getattr__(name: str) -> object:
    """Import the chapter when it is used: `runbook check` and `runbook status` need neither it nor IPython."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.chapter"), name)
