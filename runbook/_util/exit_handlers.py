"""Functions that run at the end of the process; in the runbook's kernels, before Python begins to shut down.

In a handler of `atexit`, thread pools refuse work. A chapter needs them to complete a running action.
"""

import atexit
import gc
import sys
from collections.abc import Callable

_handlers: list[Callable[[], None]] = []


def register(handler: Callable[[], None]) -> None:
    """Call `handler` in `call_all`, or else at the exit."""
    _handlers.append(handler)
    atexit.register(handler)


def unregister(handler: Callable[[], None]) -> None:
    """Undo `register`. Does nothing for an unknown handler."""
    _handlers[:] = [other for other in _handlers if other != handler]
    atexit.unregister(handler)


def call_all() -> None:
    """Call the handlers, the last one first. If one raises an error, it and the rest are left for the exit."""
    for handler in _handlers[::-1]:
        handler()
        unregister(handler)


def skip_final_collection() -> None:
    """Save up to half a second at the exit, by leaving the garbage to the operating system."""
    if "duckdb" not in sys.modules:  # DuckDB 1.5 aborts Python 3.14 if its objects outlive the interpreter
        gc.freeze()
