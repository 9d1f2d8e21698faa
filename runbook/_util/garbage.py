"""Spend less time on Python's search for garbage, which takes up to a quarter of a short run."""

import gc
import sys
from importlib import import_module
from types import ModuleType

from runbook._util.interactive import is_batch, is_kernel


def collect_rarely() -> None:
    """Search for garbage after 100,000 new objects, instead of 2,000. Imports and parsed files leave next to none."""
    gc.set_threshold(100_000)


def import_public(name: str) -> ModuleType:
    """Import a module for a notebook or a program. Only a Jupyter kernel gets another garbage collection."""
    if name in sys.modules or not is_kernel():
        return import_module(name)
    collect_rarely()
    module = import_module(name)
    if is_batch():
        gc.freeze()  # the kernel would search these objects several times while it exits
    return module
