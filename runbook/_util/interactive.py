"""Who runs this process, and whether a person can answer questions."""

import getpass
import os
import socket
import sys
from typing import Any

lazy from IPython.core.getipython import get_ipython


def is_interactive() -> bool:
    """Return True in a notebook that a person runs cell by cell, False under papermill, nbclient and in programs.

    Every request to execute a cell states whether its frontend can answer questions (`allow_stdin` in `execute_request`
    of Jupyter's messaging protocol): JupyterLab can; nbclient, and so papermill, cannot.
    """
    kernel = _get_kernel()
    return kernel is not None and bool(kernel.get_parent("shell").get("content", {}).get("allow_stdin", False))


def is_batch() -> bool:
    """Return True in a notebook that runs without a person, and ends with its first error."""
    return is_kernel() and not is_interactive()


def is_kernel() -> bool:
    """Return whether this process is a Jupyter kernel."""
    return _get_kernel() is not None


def _get_kernel() -> Any:
    if "IPython" not in sys.modules:  # no Jupyter kernel; importing IPython here would slow down every program
        return None
    return getattr(get_ipython(), "kernel", None)  # IPython in a terminal has no Jupyter kernel


def operator() -> str:
    """Return the user who runs this process, as `user@machine`."""
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # users of containers may have no name
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"
