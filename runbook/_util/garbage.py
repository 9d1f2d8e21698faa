"""Spend less time on Python's search for garbage, which takes up to a quarter of a short run."""

import atexit
import gc

from runbook._util.interactive import is_batch, is_kernel


def collect_rarely() -> None:
    """Search for garbage after 100,000 new objects, instead of 2,000. Imports and parsed files leave next to none."""
    gc.set_threshold(100_000)


def tune_kernel() -> None:
    """Let a Jupyter kernel search for garbage rarely, and in a batch not at its exit. Others stay as they are."""
    if not is_kernel():
        return
    collect_rarely()
    if is_batch():
        atexit.register(gc.freeze)  # it would search all objects several times
